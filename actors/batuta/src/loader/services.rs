//! The declarations that a host runs: actors, supervisors, triggers and flocks.

use super::definitions::{Annotations, NewDefinition};
use super::{Loader, Resolved};
use crate::compiler::functions::{Arity, FunctionBody};
use crate::compiler::patterns::ReceiveClauses;
use crate::compiler::{Compiled, Compiler};
use crate::declarations::{
    ActorDeclaration, ChildDeclaration, ChildRestart, FlockDeclaration, SupervisorDeclaration,
    SupervisorStrategy, TriggerDeclaration, TriggerStart,
};
use crate::source::{SourceError, Span};
use crate::value::Value;
use crate::value::text::LongText;
use std::collections::{BTreeMap, BTreeSet};
use std::slice;

/// Each tick of a trigger is a commit.
const TICK_MS_MIN: u64 = 10;

/// The keywords and forms at the start of a declaration.
struct DeclarationOptions<'a> {
    forms: BTreeMap<&'a str, &'a Value>,
    span: Span,
}

impl<'a> DeclarationOptions<'a> {
    /// Returns the options and the forms after them.
    fn parse(mut forms: &'a [Value], known: &[&str], span: Span) -> Compiled<(Self, &'a [Value])> {
        let mut options = DeclarationOptions { forms: BTreeMap::new(), span };
        while let Some(key) = forms.first().filter(|key| key.as_keyword().is_some()) {
            let error = |problem: &str| {
                SourceError::new(format!("the option {} {problem}", key.shown()), span)
            };
            let name = key.as_keyword().unwrap_or_default();
            if !known.contains(&name) {
                return Err(match name {
                    "discover-via" => error("is not needed: the registry finds the members"),
                    _ => error("is unknown").help(format!("the options are :{}", known.join(" :"))),
                });
            }
            if options
                .forms
                .insert(name, forms.get(1).ok_or_else(|| error("has no value"))?)
                .is_some()
            {
                return Err(error("occurs twice"));
            }
            forms = &forms[2..];
        }
        Ok((options, forms))
    }

    fn required(&self, name: &str) -> Compiled<&'a Value> {
        self.forms
            .get(name)
            .copied()
            .ok_or_else(|| SourceError::new(format!("the option :{name} is missing"), self.span))
    }

    /// Evaluates an option and converts its value.
    fn value<T>(
        &self,
        loader: &mut Loader,
        name: &str,
        expected: &str,
        convert: impl Fn(&Value) -> Option<T>,
    ) -> Compiled<Option<T>> {
        let Some(form) = self.forms.get(name) else { return Ok(None) };
        let value = loader.constant(form, self.span)?;
        let wrong = || {
            SourceError::new(format!(":{name} needs {expected}, not {}", value.shown()), self.span)
        };
        convert(&value).ok_or_else(wrong).map(Some)
    }

    /// The choice that the keyword of an option stands for. The first choice is the default.
    fn choice<T: Copy>(
        &self,
        loader: &mut Loader,
        name: &str,
        choices: &[(&str, T)],
    ) -> Compiled<T> {
        let expected =
            choices.iter().map(|(word, _)| format!(":{word}")).collect::<Vec<_>>().join(" or ");
        let find = |value: &Value| {
            choices
                .iter()
                .find(|(word, _)| value.as_keyword() == Some(word))
                .map(|(_, choice)| *choice)
        };
        Ok(self.value(loader, name, &expected, find)?.unwrap_or(choices[0].1))
    }

    /// Compiles a call of the function in an option, so that the compiler checks the number of its parameters.
    fn function(
        &self,
        loader: &mut Loader,
        option: &str,
        owner: &str,
        arity: usize,
    ) -> Compiled<Option<Value>> {
        let Some(form) = self.forms.get(option).copied() else { return Ok(None) };
        let span = loader.span_of(form, self.span);
        let declared = form
            .as_sequence()
            .filter(|_| form.operator() == Some("fn"))
            .and_then(|it| it.get(1).cloned());
        let is_wrong = matches!(declared, Some(Value::Vector(names)) if names.len() != arity);
        if is_wrong || form.operator().is_none() && form.as_symbol().is_none() {
            let example = if arity == 0 { "(fn [] …)" } else { "(fn [state] …)" };
            return Err(SourceError::new(
                format!(":{option} needs a function such as {example}"),
                span,
            ));
        }
        let parameters = vec![Value::symbol("#argument"); arity];
        let call = [Value::list([form.clone()].into_iter().chain(parameters.clone()))];
        let arities = [Arity { parameters, body: FunctionBody::Script(&call) }];
        Compiler::new(loader, span).top_function(owner, &arities).map(Some)
    }

    fn name(&self, loader: &mut Loader, option: &str) -> Compiled<String> {
        self.required(option)?;
        Ok(self
            .value(loader, option, "a keyword or a string", |value| {
                value.as_name().map(str::to_owned)
            })?
            .unwrap_or_default())
    }
}

fn natural<T: TryFrom<i64>>(value: &Value) -> Option<T> {
    value.as_int()?.try_into().ok()
}

impl Loader {
    pub(super) fn actor(&mut self, new: &NewDefinition, forms: &[Value]) -> Compiled {
        let (annotations, [Value::Vector(state), forms @ ..]) = Annotations::parse(forms) else {
            return Err(new.malformed());
        };
        let state = state.to_vec();
        let names = state
            .iter()
            .map(|name| name.as_symbol().filter(|name| *name != "&").map(str::to_owned));
        let names: Vec<String> = names.collect::<Option<_>>().ok_or_else(|| {
            SourceError::new("the state variables of an actor must be names", new.span)
        })?;
        let (options, parts) = DeclarationOptions::parse(forms, &["durable"], new.span)?;
        let truth =
            |value: &Value| if let Value::Bool(truth) = value { Some(*truth) } else { None };
        let mut actor = ActorDeclaration {
            name: new.name.clone(),
            state: names,
            durable: options.value(self, "durable", "true or false", truth)?.unwrap_or(false),
            init: None,
            receive: Value::Nil,
            after: None,
            terminate: None,
            upgrade: None,
            upgrade_form: None,
        };
        for part in parts {
            self.actor_part(&mut actor, &state, part, self.span_of(part, new.span))?;
        }
        if !actor.receive.is_truthy() {
            return Err(SourceError::new("the actor has no `receive`", new.span)
                .help("add (receive pattern -> form …)"));
        }
        let spawn =
            Value::list(["spawn", new.short_name].into_iter().map(Value::symbol).chain(state));
        let documentation =
            format!("{}\n{}", spawn.brief(200), annotations.text.unwrap_or("An actor."));
        self.program.declarations.actors.push(actor);
        self.set(new, Some(Value::Definition(LongText::new(new.name.as_str()))), documentation)
    }

    fn actor_part(
        &mut self,
        actor: &mut ActorDeclaration,
        state: &[Value],
        part: &Value,
        span: Span,
    ) -> Compiled {
        let operator = part
            .operator()
            .map(|name| name.strip_prefix("core/").unwrap_or(name))
            .unwrap_or_default();
        let forms: Vec<Value> = part.items().into_iter().flatten().skip(1).cloned().collect();
        let name = actor.name.clone();
        let compile = |loader: &mut Loader, parameters: Vec<Value>, body: FunctionBody| {
            Compiler::new(loader, span).top_function(&name, &[Arity { parameters, body }])
        };
        match (operator, &forms[..]) {
            ("receive" | "receive-timeout", _) if !actor.receive.is_truthy() => {
                let ReceiveClauses { clauses, after } =
                    ReceiveClauses::parse(operator, &forms, span)?;
                actor.receive = compile(
                    self,
                    [state, &[Value::symbol("_")]].concat(),
                    FunctionBody::Message(&clauses),
                )?;
                if let Some((time, body)) = after {
                    let time = self.constant(time, span).map_err(|error| {
                        error.help(
                            "the timeout of an actor is a constant; `send-after` takes any time",
                        )
                    })?;
                    let time_ms =
                        natural(&time).filter(|time_ms| *time_ms > 0).ok_or_else(|| {
                            SourceError::new(
                                format!(
                                    ":after needs a positive number of milliseconds, not {}",
                                    time.shown()
                                ),
                                span,
                            )
                        })?;
                    actor.after = Some((
                        time_ms,
                        compile(self, state.to_vec(), FunctionBody::Timeout(body))?,
                    ));
                }
            }
            ("init", [Value::Vector(none), body @ ..])
                if none.len() == 0 && actor.init.is_none() =>
            {
                actor.init = Some(compile(self, state.to_vec(), FunctionBody::Script(body))?);
            }
            ("terminate", [Value::Vector(reason), body @ ..])
                if reason.len() == 1 && actor.terminate.is_none() =>
            {
                actor.terminate = Some(compile(
                    self,
                    [state, &reason.to_vec()].concat(),
                    FunctionBody::Script(body),
                )?);
            }
            ("upgrade", [Value::Vector(old), body @ ..])
                if actor.upgrade.is_none()
                    && old.iter().all(|name| name.as_symbol() != Some("&")) =>
            {
                actor.upgrade_form = Some(part.brief(4 * crate::SOURCE_BYTES_MAX));
                actor.upgrade =
                    Some((old.len(), compile(self, old.to_vec(), FunctionBody::Script(body))?));
            }
            _ => {
                return Err(SourceError::new(format!("`{}` cannot be a part of this actor", part.brief(40)), span)
                    .help("an actor has (init [] …), (receive …), (terminate [reason] …) and (upgrade [old…] …), each at most once"));
            }
        }
        Ok(())
    }

    pub(super) fn supervisor(&mut self, new: &NewDefinition, forms: &[Value]) -> Compiled {
        let (annotations, forms) = Annotations::parse(forms);
        let known = ["strategy", "max-restarts", "max-seconds", "children"];
        let (options, []) = DeclarationOptions::parse(forms, &known, new.span)? else {
            return Err(new.malformed());
        };
        let Value::Vector(forms) = options.required("children")? else {
            return Err(new.malformed());
        };
        let (mut children, mut ids) = (Vec::new(), BTreeSet::new());
        for form in forms.iter() {
            let span = self.span_of(form, new.span);
            let child = self.child(new, form, span)?;
            if !ids.insert(child.id.clone()) {
                return Err(SourceError::new(
                    format!("two children have the id {}", Value::keyword(&child.id).shown()),
                    span,
                ));
            }
            children.push(child);
        }
        let strategies = [
            ("one-for-one", SupervisorStrategy::OneForOne),
            ("one-for-all", SupervisorStrategy::OneForAll),
            ("rest-for-one", SupervisorStrategy::RestForOne),
        ];
        let supervisor = SupervisorDeclaration {
            name: new.name.clone(),
            strategy: options.choice(self, "strategy", &strategies)?,
            max_restarts: options
                .value(self, "max-restarts", "an integer from 0 to 65535", natural::<u16>)?
                .unwrap_or(3)
                .into(),
            max_seconds: options
                .value(self, "max-seconds", "a number of seconds", natural::<u32>)?
                .unwrap_or(5)
                .into(),
            children,
        };
        self.program.declarations.supervisors.push(supervisor);
        let definition = Value::Definition(LongText::new(new.name.as_str()));
        self.set(
            new,
            Some(definition.clone()),
            format!("{}\n{}", new.short_name, annotations.text.unwrap_or("A supervisor.")),
        )?;

        let start = Value::list([Value::symbol("core/spawn"), definition]);
        let function = self.script(&new.name, slice::from_ref(&start), new.span)?;
        self.supervisor_steps.push((self.program.top_level.len(), new.name.clone()));
        self.add_step(function, None, &start, new.span)
    }

    fn child(
        &mut self,
        supervisor: &NewDefinition,
        form: &Value,
        span: Span,
    ) -> Compiled<ChildDeclaration> {
        let entries = form.entries().ok_or_else(|| supervisor.malformed())?;
        let forms: Vec<Value> =
            entries.flat_map(|(key, value)| [key.clone(), value.clone()]).collect();
        let (options, []) = DeclarationOptions::parse(&forms, &["id", "start", "restart"], span)?
        else {
            return Err(supervisor.malformed());
        };
        let start = options.required("start")?;
        if let Some(Resolved::Native(native)) = start.operator().and_then(|name| self.resolve(name))
            && native.name == "spawn"
            && let Some(started) = start.as_sequence().and_then(|items| items.get(1)?.as_symbol())
            && let Some(Resolved::Global(index)) = self.resolve(started)
        {
            let started = self.program.definitions[usize::from(index)].name.to_string();
            if started == supervisor.name {
                return Err(SourceError::new("a supervisor cannot be its own child", span));
            }
            self.supervised.insert(started);
        }
        let restarts = [
            ("permanent", ChildRestart::Permanent),
            ("transient", ChildRestart::Transient),
            ("temporary", ChildRestart::Temporary),
        ];
        Ok(ChildDeclaration {
            id: options.name(self, "id")?,
            start: self.script(&supervisor.name, slice::from_ref(start), span)?,
            restart: options.choice(self, "restart", &restarts)?,
        })
    }

    pub(super) fn trigger(&mut self, new: &NewDefinition, forms: &[Value]) -> Compiled {
        let (annotations, forms) = Annotations::parse(forms);
        let (options, forms) = DeclarationOptions::parse(
            forms,
            &["on", "state", "on-fault", "from", "every", "on-tick", "upgrade"],
            new.span,
        )?;
        let arities = Arity::parse(forms).ok_or_else(|| new.malformed())?;
        let state = options.value(self, "state", "a value", |value| Some(value.clone()))?;
        if !matches!(&arities[..], [arity] if !arity.has_rest() && arity.parameters.len() == 1 + usize::from(state.is_some()))
        {
            let message = match state {
                Some(_) => "a trigger with :state has the parameters [state record]",
                None => "a trigger without :state has the parameter [record]",
            };
            return Err(SourceError::new(message, self.span_of(&forms[0], new.span)));
        }
        self.appended_logs.clear();
        let start = |value: &Value| match value.as_keyword() {
            Some("start") => Some(TriggerStart::Start),
            Some("end") => Some(TriggerStart::End),
            _ => value.as_int().map(TriggerStart::Time),
        };
        let start =
            options.value(self, "from", ":start, :end or milliseconds since 1970", start)?;
        let interval = |value: &Value| natural(value).filter(|ms| *ms >= TICK_MS_MIN);
        let every = options.value(
            self,
            "every",
            &format!("at least {TICK_MS_MIN} milliseconds"),
            interval,
        )?;
        let on_tick = options.function(self, "on-tick", &new.name, usize::from(state.is_some()))?;
        if every.is_some() != on_tick.is_some() {
            return Err(SourceError::new(":every and :on-tick belong together", new.span)
                .help("write :every 1000 :on-tick (fn [state] …)"));
        }
        let upgrade = options.function(self, "upgrade", &new.name, 1)?;
        if upgrade.is_some() && state.is_none() {
            return Err(SourceError::new(
                "a trigger without :state has nothing to :upgrade",
                new.span,
            ));
        }
        let upgrade_form =
            options.forms.get("upgrade").map(|form| form.brief(4 * crate::SOURCE_BYTES_MAX));
        let trigger = TriggerDeclaration {
            start: start.unwrap_or(TriggerStart::Start),
            tick: every.zip(on_tick),
            upgrade: upgrade_form.zip(upgrade),
            name: new.name.clone(),
            log: options.name(self, "on")?,
            state,
            skip_faults: options.choice(self, "on-fault", &[("stop", false), ("skip", true)])?,
            function: self.set_function(new, &annotations, &arities)?,
        };
        if let Some((log, span)) = self.appended_logs.iter().find(|(log, _)| *log == trigger.log) {
            let message = format!("the trigger appends to its own input '{log}'");
            let help = "each such record runs the trigger again; make sure that this ends";
            self.warn(SourceError::new(message, *span).help(help));
        }
        for (log, span) in std::mem::take(&mut self.appended_logs) {
            let outputs = &mut self.program.trigger_outputs;
            if outputs.len() < super::DIAGNOSTICS_MAX && outputs.iter().all(|(it, _)| *it != log) {
                let warning = SourceError::new(format!("there is no log '{log}'"), span)
                    .help("create it; the trigger stops at this append until then");
                outputs.push((log, self.program.sources.diagnostic(warning)));
            }
        }
        self.program.declarations.triggers.push(trigger);
        Ok(())
    }

    pub(super) fn flock(&mut self, new: &NewDefinition, forms: &[Value]) -> Compiled {
        let (options, []) = DeclarationOptions::parse(forms, &["pattern"], new.span)? else {
            return Err(new.malformed());
        };
        options.required("pattern")?;
        let check = |value: &Value| {
            (matches!(value, Value::Map(_)) || value.as_str().is_some()).then(|| value.clone())
        };
        let pattern =
            options.value(self, "pattern", "a map or a string", check)?.unwrap_or_default();
        self.program
            .declarations
            .flocks
            .push(FlockDeclaration { name: new.name.clone(), pattern: pattern.clone() });
        self.set(new, Some(pattern), format!("{}\nA flock.", new.short_name))
    }
}
