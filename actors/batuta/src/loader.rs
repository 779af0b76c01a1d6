//! Loads the files of a program: follows `require`, resolves names, runs macros, and evaluates the
//! definitions that have no effect.

mod definitions;
mod queries;
mod services;
mod uses;

use crate::compiler::functions::{Arity, FunctionBody};
use crate::compiler::{
    Compiled, Compiler, NESTING_MAX, SPECIAL_FORMS, malformed, too_deep, with_stack,
};
use crate::fault::{FaultKind, ProgramFault};
use crate::machine::meter::{BYTES_PER_STEP, MachineLimits};
use crate::machine::{Machine, RunResult};
use crate::natives::{self, Native};
use crate::program::{CORE, DefinitionKind, FileScope, Program, TopLevelStep};
use crate::reader::{self, DEFAULT_NAMESPACE};
use crate::source::{
    DIAGNOSTICS_MAX, ProgramSource, SOURCE_BYTES_MAX, SourceDiagnostic, SourceError, Span,
};
use crate::value::Value;
use crate::value::pattern::RegexBudget;
use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::mem;
use uses::NameUses;

/// Maximum fuel for one expansion of a macro.
const MACRO_FUEL: u64 = 10_000_000;
/// Maximum length of a chain of files that require each other.
const REQUIRE_DEPTH_MAX: usize = 64;
/// Maximum size of all sources of a prompt. Offsets in them have 32 bits.
const EXTENDED_BYTES_MAX: u32 = 64 << 20;
const BUILT_IN_NAMESPACES: [&str; 6] = ["core", "str", "math", "json", "time", "pyralog"];
/// Further names for built-in namespaces. A file of the program with such a name takes precedence.
const OTHER_NAMESPACES: [(&str, &str); 8] = [
    ("set", "set"),
    ("base64", "base64"),
    ("http", "http"),
    ("clojure.core", "core"),
    ("clojure.math", "math"),
    ("clojure.set", "set"),
    ("clojure.string", "str"),
    ("Math", "math"),
];

/// The meaning of a name that is no variable.
#[derive(Clone, Copy)]
pub(crate) enum Resolved {
    Special(&'static str),
    Native(&'static Native),
    Global(u16),
    Macro(u16),
}

/// The result of a macro. Its memory counts until it is released.
pub(crate) struct MacroExpansion {
    pub(crate) form: Value,
    bytes: usize,
}

pub(crate) struct Loader {
    pub(crate) program: Program,
    /// The scope of the file that is being loaded.
    pub(crate) scope: FileScope,
    /// The limits of this load. Their `fuel` is the remaining fuel.
    limits: MachineLimits,
    /// The size of the constants, the code and the definitions so far.
    retained_bytes: usize,
    /// The fuel or the memory is used up, so later forms would only repeat the error.
    is_exhausted: bool,
    is_prelude: bool,
    regexes: RegexBudget,
    /// The definitions of this load. An extension may redefine only the other ones.
    defined: BTreeSet<u16>,
    /// The namespaces whose files are not loaded completely.
    loading: Vec<String>,
    /// The steps that start supervisors, with their names.
    supervisor_steps: Vec<(usize, String)>,
    /// The supervisors that another supervisor starts.
    supervised: BTreeSet<String>,
    /// The logs that the forms since the start of the last trigger name in appends.
    pub(crate) appended_logs: Vec<(String, Span)>,
    pub(crate) uses: NameUses,
    /// The start offsets of the forms that already have a warning. A macro may cause a form to be
    /// compiled several times.
    warned: BTreeSet<u32>,
    diagnostics: Vec<SourceDiagnostic>,
}

pub(crate) fn load_prelude() -> Program {
    let mut loader = Loader::new(Program::without_prelude(), MachineLimits::default());
    loader.is_prelude = true;
    loader.scope = FileScope::new("core", CORE);
    let source = ProgramSource {
        name: "prelude.ba".to_owned(),
        text: concat!(include_str!("prelude.ba"), include_str!("clojure.ba")).to_owned(),
    };
    loader.file(&source, &[]);
    assert!(loader.diagnostics.is_empty(), "the prelude has errors: {:?}", loader.diagnostics);
    loader.program
}

pub(crate) fn load(
    mut program: Program,
    sources: &[ProgramSource],
    limits: MachineLimits,
) -> Result<Program, Vec<SourceDiagnostic>> {
    let refuse = |message: String| Err(vec![SourceDiagnostic { message, place: None, help: None }]);
    let Some(main) = sources.first() else { return refuse("a program needs a file".to_owned()) };
    let bytes: usize = sources.iter().map(|source| source.text.len()).sum();
    if bytes > SOURCE_BYTES_MAX {
        return refuse(format!(
            "the source has {bytes} bytes, but a program may have {SOURCE_BYTES_MAX}; keep data in a log"
        ));
    }
    if program.sources.end() > EXTENDED_BYTES_MAX {
        return refuse("the prompt has read more than 64 MiB of source; start it again".to_owned());
    }
    let mut hasher = DefaultHasher::new();
    program.origin.hash(&mut hasher);
    sources.iter().for_each(|source| (&source.name, &source.text).hash(&mut hasher));
    program.origin = hasher.finish();
    program.top_level.clear();
    program.warnings.clear();

    let mut loader = Loader::new(program, limits);
    loader.file(main, sources);
    if !loader.diagnostics.is_empty() {
        loader.diagnostics.truncate(DIAGNOSTICS_MAX);
        return Err(loader.diagnostics);
    }
    loader.uses.end_form();
    let calls = loader.uses.calls_without_commit().take(DIAGNOSTICS_MAX);
    let calls: Vec<_> = calls.map(|call| loader.program.sources.diagnostic(call)).collect();
    loader.program.warnings.extend_from_slice(&calls);
    loader.program.calls_without_commit = calls;
    for (step, name) in loader.supervisor_steps.iter().rev() {
        if loader.supervised.contains(name) {
            loader.program.top_level.remove(*step);
        }
    }
    Ok(Program { main_scope: loader.scope, ..loader.program })
}

/// The files that a text requires, as paths from the folder of the main file.
pub fn required_files(text: &str) -> Vec<String> {
    if text.len() > SOURCE_BYTES_MAX {
        return Vec::new();
    }
    let forms = reader::read(text, 1, DEFAULT_NAMESPACE, None).forms;
    let lists = forms.iter().filter(|(form, _)| form.operator() == Some("require"));
    let specifications = lists.flat_map(|(form, _)| form.items().into_iter().flatten().skip(1));
    specifications.filter_map(|form| file_of(requirement(form)?.0)).collect()
}

/// The namespace and the alias of `'name` or `'[name :as alias]`.
fn requirement(form: &Value) -> Option<(&str, Option<&str>)> {
    let form = if form.operator() == Some("quote") { form.as_sequence()?.get(1)? } else { form };
    let Value::Vector(items) = form else { return Some((form.as_symbol()?, None)) };
    match items.iter().take(4).collect::<Vec<_>>()[..] {
        [name] => Some((name.as_symbol()?, None)),
        [name, option, alias] if option.as_keyword() == Some("as") => {
            Some((name.as_symbol()?, Some(alias.as_symbol()?)))
        }
        _ => None,
    }
}

/// The file of a namespace. The path never leaves the program's folder.
fn file_of(namespace: &str) -> Option<String> {
    let is_plain = |part: &str| {
        !part.is_empty()
            && part.chars().all(|character| character.is_alphanumeric() || "-_".contains(character))
    };
    let is_file = !BUILT_IN_NAMESPACES.contains(&namespace) && namespace.split('.').all(is_plain);
    is_file.then(|| format!("{}.ba", namespace.replace('.', "/")))
}

/// The result of running a function while the program is compiled.
enum Evaluation {
    Value(Value),
    /// It has an effect, or needs a definition of the top level. The text says which.
    Impure(String),
    Fault(ProgramFault),
}

impl Loader {
    fn new(program: Program, limits: MachineLimits) -> Loader {
        Loader {
            scope: program.main_scope.clone(),
            program,
            limits,
            retained_bytes: 0,
            is_exhausted: false,
            is_prelude: false,
            regexes: RegexBudget::default(),
            defined: BTreeSet::new(),
            loading: Vec::new(),
            supervisor_steps: Vec::new(),
            supervised: BTreeSet::new(),
            appended_logs: Vec::new(),
            uses: NameUses::default(),
            warned: BTreeSet::new(),
            diagnostics: Vec::new(),
        }
    }

    fn report(&mut self, error: SourceError) {
        self.diagnostics.push(self.program.sources.diagnostic(error));
    }

    pub(crate) fn warn_of_append(&mut self, warning: SourceError) {
        let diagnostic = self.program.sources.diagnostic(warning.clone());
        let known = &mut self.program.unclear_appends;
        if known.len() < DIAGNOSTICS_MAX && !known.contains(&diagnostic) {
            known.push(diagnostic);
        }
        self.warn(warning);
    }

    pub(crate) fn warn(&mut self, warning: SourceError) {
        if self.program.warnings.len() < DIAGNOSTICS_MAX && self.warned.insert(warning.span.start) {
            let warning = self.program.sources.diagnostic(warning);
            self.program.warnings.push(warning);
        }
    }

    fn file(&mut self, source: &ProgramSource, sources: &[ProgramSource]) {
        let base = self.program.sources.add(source);
        let read = reader::read(&source.text, base, &self.scope.namespace, Some(&mut self.regexes));
        if !read.errors.is_empty() {
            read.errors.into_iter().for_each(|error| self.report(error));
            // Stop here, because the other files would report each definition of this one as
            // missing.
            self.is_exhausted = true;
            return;
        }
        read.forms.iter().for_each(|(form, _)| self.announce(form));
        for (form, span) in &read.forms {
            if self.is_exhausted || self.diagnostics.len() >= DIAGNOSTICS_MAX {
                return;
            }
            if let Err(error) = self.top_form(form, *span, 0, sources) {
                self.report(error);
            }
        }
    }

    fn top_form(
        &mut self,
        form: &Value,
        span: Span,
        nesting: usize,
        sources: &[ProgramSource],
    ) -> Compiled {
        let span = self.span_of(form, span);
        self.uses.end_form();
        if nesting >= NESTING_MAX {
            return Err(too_deep(span));
        }
        let arguments: Vec<Value> = form.items().into_iter().flatten().skip(1).cloned().collect();
        self.charge(8 + arguments.len(), span)?;
        with_stack(|| match form.operator().and_then(|name| self.resolve(name)) {
            // `comment` and `declare` add no step, because the last step of the top level gives its
            // result and may wait for ever.
            Some(Resolved::Macro(index))
                if matches!(
                    &*self.program.definitions[usize::from(index)].name,
                    "core/comment" | "core/declare"
                ) =>
            {
                Ok(())
            }
            Some(Resolved::Macro(index)) => {
                let expansion = self.expand(index, form, span)?;
                let result = self.top_form(&expansion.form, span, nesting + 1, sources);
                self.release(expansion);
                result
            }
            Some(Resolved::Special("do")) if !arguments.is_empty() => arguments
                .iter()
                .try_for_each(|form| self.top_form(form, span, nesting + 1, sources)),
            Some(Resolved::Special("ns")) => self.namespace(&arguments, span),
            Some(Resolved::Special("require")) if !arguments.is_empty() => {
                arguments.iter().try_for_each(|argument| self.require(argument, span, sources))
            }
            Some(Resolved::Special("require")) => Err(malformed("require", span)),
            Some(Resolved::Special(name)) if name.starts_with("def") => {
                self.definition(name, &arguments, span)
            }
            _ => {
                let function = self.script("the top level", std::slice::from_ref(form), span)?;
                self.add_step(function, None, form, span)
            }
        })
    }

    fn add_step(
        &mut self,
        function: Value,
        binds: Option<String>,
        form: &Value,
        span: Span,
    ) -> Compiled {
        self.charge(form.size_bytes() / 16, span)?;
        let form = form.brief(4 * SOURCE_BYTES_MAX);
        self.retain(form.len(), span)?;
        self.program.top_level.push(TopLevelStep { function, binds, form });
        Ok(())
    }

    fn namespace(&mut self, arguments: &[Value], span: Span) -> Compiled {
        let [Value::Symbol(symbol)] = arguments else { return Err(malformed("ns", span)) };
        let name = &*symbol.name;
        if file_of(name).is_none() {
            return Err(SourceError::new(
                format!("`{name}` cannot be the name of a namespace"),
                span,
            ));
        }
        if !self.scope.prefix.is_empty() && name != self.scope.namespace {
            return Err(SourceError::new(
                format!(
                    "the file is required as `{}`, but its namespace is `{name}`",
                    self.scope.namespace
                ),
                span,
            ));
        }
        name.clone_into(&mut self.scope.namespace);
        Ok(())
    }

    fn require(&mut self, form: &Value, span: Span, sources: &[ProgramSource]) -> Compiled {
        if self.is_exhausted {
            return Ok(());
        }
        let (namespace, alias) = requirement(form).ok_or_else(|| malformed("require", span))?;
        if let Some(alias) = alias {
            self.scope.aliases.insert(alias.to_owned(), namespace.to_owned());
        }
        if BUILT_IN_NAMESPACES.contains(&namespace) {
            return Ok(());
        }
        let file = file_of(namespace).ok_or_else(|| malformed("require", span))?;
        if sources[0].name == file || self.loading.iter().any(|name| name == namespace) {
            return Err(SourceError::new(format!("{file} requires itself"), span)
                .help("move the shared definitions to a third file"));
        }
        if self.program.namespaces.contains(namespace) {
            return Ok(());
        }
        let Some(source) = sources.iter().find(|source| source.name == file) else {
            if OTHER_NAMESPACES.iter().any(|(name, _)| *name == namespace) {
                return Ok(());
            }
            self.is_exhausted = true;
            return Err(SourceError::new(format!("the program has no file {file}"), span)
                .help("the path starts at the folder of the main file"));
        };
        if self.loading.len() >= REQUIRE_DEPTH_MAX {
            return Err(SourceError::new(
                format!("more than {REQUIRE_DEPTH_MAX} files require each other in a chain"),
                span,
            ));
        }
        self.program.namespaces.insert(namespace.to_owned());
        self.loading.push(namespace.to_owned());
        let outer =
            mem::replace(&mut self.scope, FileScope::new(namespace, &format!("{namespace}/")));
        self.file(source, sources);
        self.scope = outer;
        self.loading.pop();
        Ok(())
    }

    /// The place of a form, or `around` if a macro has made the form.
    pub(crate) fn span_of(&self, form: &Value, around: Span) -> Span {
        let span = form.span();
        if self.is_prelude || !self.program.sources.is_in_prelude(span) {
            span.or(around)
        } else {
            around
        }
    }

    pub(crate) fn charge(&mut self, steps: usize, span: Span) -> Compiled {
        self.limits.fuel = self.limits.fuel.checked_sub(steps as u64).ok_or_else(|| {
            self.is_exhausted = true;
            SourceError::new("out of fuel while the program is compiled", span)
                .help("macros and definitions share the fuel of one message")
        })?;
        Ok(())
    }

    /// Counts memory that stays in the program.
    pub(crate) fn retain(&mut self, bytes: usize, span: Span) -> Compiled {
        self.retained_bytes = self.retained_bytes.saturating_add(bytes);
        if self.retained_bytes <= self.limits.memory_bytes {
            return Ok(());
        }
        self.is_exhausted = true;
        let message = format!(
            "out of memory: the code and the definitions are larger than {} bytes",
            self.limits.memory_bytes
        );
        Err(SourceError::new(message, span))
    }

    /// Frees the memory charge of a macro expansion after it is compiled.
    pub(crate) fn release(&mut self, expansion: MacroExpansion) {
        self.retained_bytes -= expansion.bytes;
    }

    pub(crate) fn resolve(&self, name: &str) -> Option<Resolved> {
        if name.len() > 512 {
            return None;
        }
        let own = |name: &str| self.global(&format!("{}{name}", self.scope.prefix));
        let Some((qualifier, rest)) = name.split_once('/').filter(|_| name != "/") else {
            return own(name).or_else(|| self.built_in(name));
        };
        match self.scope.aliases.get(qualifier).map_or(qualifier, String::as_str) {
            "core" => self.built_in(rest),
            namespace if BUILT_IN_NAMESPACES.contains(&namespace) => {
                self.built_in(&format!("{namespace}/{rest}"))
            }
            namespace if namespace == self.scope.namespace => own(rest),
            namespace => self.global(&format!("{namespace}/{rest}")).or_else(|| {
                match OTHER_NAMESPACES.iter().find(|(name, _)| *name == namespace)? {
                    (_, "core") => self.built_in(rest),
                    (_, built_in) => self.built_in(&format!("{built_in}/{rest}")),
                }
            }),
        }
    }

    fn built_in(&self, name: &str) -> Option<Resolved> {
        let special = SPECIAL_FORMS.iter().find(|(known, _)| *known == name);
        special
            .map(|(name, _)| Resolved::Special(name))
            .or_else(|| natives::find(name).map(Resolved::Native))
            .or_else(|| self.global(&format!("{CORE}{name}")))
    }

    fn global(&self, name: &str) -> Option<Resolved> {
        let index = *self.program.names.get(name)?;
        let is_macro = self.program.definitions[usize::from(index)].kind == DefinitionKind::Macro;
        Some(if is_macro { Resolved::Macro(index) } else { Resolved::Global(index) })
    }

    /// Qualifies a symbol in a template with its namespace, so that it means the same in every
    /// file. Templates of the main file are used nowhere else, and keep their names.
    pub(crate) fn qualified(&self, name: &str) -> String {
        match self.resolve(name).filter(|_| !self.scope.prefix.is_empty() && name != "->") {
            Some(Resolved::Global(index) | Resolved::Macro(index)) => {
                self.program.definitions[usize::from(index)].name.to_string()
            }
            Some(Resolved::Native(native)) => format!("{CORE}{}", native.name),
            Some(Resolved::Special(name)) if self.is_prelude => format!("{CORE}{name}"),
            _ => name.to_owned(),
        }
    }

    /// Whether a file of the program refers to a definition of the prelude.
    pub(crate) fn is_from_prelude(&self, index: u16) -> bool {
        !self.is_prelude && self.program.definitions[usize::from(index)].name.starts_with(CORE)
    }

    /// The text for `doc`, or for `source`.
    pub(crate) fn describe(&self, name: &str, wants_source: bool) -> Option<String> {
        let text = match self.resolve(name)? {
            Resolved::Special(_) | Resolved::Native(_) if wants_source => {
                return Some(format!("{name} is written in Rust."));
            }
            Resolved::Special(name) => SPECIAL_FORMS.iter().find(|(known, _)| *known == name)?.1,
            Resolved::Native(native) => native.documentation,
            Resolved::Global(index) | Resolved::Macro(index) => {
                let definition = &self.program.definitions[usize::from(index)];
                let source = self.program.sources.text(definition.span).filter(|_| wants_source);
                source.unwrap_or(&definition.documentation)
            }
        };
        Some(text.to_owned())
    }

    /// Compiles forms as a function without parameters.
    fn script(&mut self, name: &str, forms: &[Value], span: Span) -> Compiled<Value> {
        Compiler::new(self, span).top_function(
            name,
            &[Arity { parameters: Vec::new(), body: FunctionBody::Script(forms) }],
        )
    }

    fn evaluate(&mut self, function: Value, arguments: Vec<Value>, fuel_max: u64) -> Evaluation {
        let mut machine =
            Machine::new(MachineLimits { fuel: self.limits.fuel.min(fuel_max), ..self.limits });
        machine.start(function, arguments);
        machine.meter.generated_names = self.program.generated_names;
        let evaluation = loop {
            match machine.run(&self.program, u64::MAX) {
                RunResult::OutOfFuel => {}
                RunResult::Done(value) => break Evaluation::Value(value),
                RunResult::Effect(effect) if effect.is_savepoint() => machine.resume(Value::Nil),
                RunResult::Effect(effect) => {
                    break Evaluation::Impure(format!("`{}` is an effect", effect.name()));
                }
                RunResult::Fault(fault) if machine.met_unbound => {
                    break Evaluation::Impure(fault.message);
                }
                RunResult::Fault(fault) => break Evaluation::Fault(fault),
            }
        };
        self.program.generated_names = machine.meter.generated_names;
        self.limits.fuel -= machine.fuel_used();
        self.is_exhausted |= self.limits.fuel == 0;
        evaluation
    }

    /// The value of a form in a declaration.
    fn constant(&mut self, form: &Value, span: Span) -> Compiled<Value> {
        let span = self.span_of(form, span);
        let function = self.script("the top level", std::slice::from_ref(form), span)?;
        match self.evaluate(function, Vec::new(), u64::MAX) {
            Evaluation::Value(value) => self.retain(value.size_bytes(), span).map(|()| value),
            Evaluation::Impure(cause) => Err(SourceError::new(
                format!("this value is computed when the program is compiled, but {cause}"),
                span,
            )),
            Evaluation::Fault(fault) => Err(fault_error(fault, span)),
        }
    }

    pub(crate) fn expand(
        &mut self,
        index: u16,
        form: &Value,
        span: Span,
    ) -> Compiled<MacroExpansion> {
        let function = self.program.globals[usize::from(index)].get().cloned().unwrap_or_default();
        let arguments: Vec<Value> = form.items().into_iter().flatten().skip(1).cloned().collect();
        self.charge(32, span)?;
        let name =
            form.operator().map(|name| name.strip_prefix(CORE).unwrap_or(name)).unwrap_or_default();
        let fuel = self.limits.fuel;
        match self.evaluate(function, arguments, MACRO_FUEL) {
            Evaluation::Value(form) => {
                // Charge only what the macro can have allocated. The arguments that it passes
                // through are already charged to the outer form.
                let steps = (fuel - self.limits.fuel) as usize;
                let bytes = form.size_bytes().min(steps * BYTES_PER_STEP);
                self.retain(bytes, span).map(|()| MacroExpansion { form, bytes })
            }
            Evaluation::Impure(cause) => Err(SourceError::new(
                format!("the macro `{name}` runs when the program is compiled, but {cause}"),
                span,
            )),
            Evaluation::Fault(fault) => {
                let documentation = &self.program.definitions[usize::from(index)].documentation;
                let help = match (&fault.place, fault.kind) {
                    (Some(place), kind) if kind != FaultKind::Panic => {
                        format!("it failed at {place}")
                    }
                    _ => format!("write {}", documentation.lines().next().unwrap_or_default()),
                };
                Err(SourceError::new(format!("in the macro `{name}`: {}", fault.message), span)
                    .help(help))
            }
        }
    }
}

/// The error for a definition whose value has a fault.
fn fault_error(fault: ProgramFault, span: Span) -> SourceError {
    let inner = fault.calls.first().filter(|_| fault.calls.len() > 1);
    let message = inner.map_or(fault.message.clone(), |call| format!("{} ({call})", fault.message));
    SourceError { message, span, help: fault.help }
}
