//! The forms that define a name: `def`, `defn` and their relatives.

use super::{Evaluation, Loader, fault_error};
use crate::compiler::functions::{Arity, FunctionBody};
use crate::compiler::{Compiled, Compiler, SPECIAL_FORMS, malformed};
use crate::declarations::{FunctionDeclaration, SqlFunctionDeclaration, SqlFunctionType};
use crate::program::{DefinitionKind, GlobalDefinition};
use crate::source::{SourceError, Span};
use crate::value::Value;
use std::sync::OnceLock;

/// A definition while it is compiled.
pub(super) struct NewDefinition<'a> {
    /// The special form.
    pub(super) form: &'static str,
    /// The name as it is written.
    pub(super) short_name: &'a str,
    /// The name in the program.
    pub(super) name: String,
    pub(super) span: Span,
    index: u16,
}

impl NewDefinition<'_> {
    pub(super) fn malformed(&self) -> SourceError {
        malformed(self.form, self.span)
    }
}

/// The optional types and text between a name and its parameters.
#[derive(Default)]
pub(super) struct Annotations<'a> {
    types: Option<&'a Value>,
    pub(super) text: Option<&'a str>,
}

impl<'a> Annotations<'a> {
    pub(super) fn parse(mut forms: &'a [Value]) -> (Annotations<'a>, &'a [Value]) {
        let mut found = Annotations::default();
        loop {
            match forms {
                [colons, types @ Value::Vector(_), rest @ ..]
                    if found.types.is_none() && colons.as_symbol() == Some("::") =>
                {
                    (found.types, forms) = (Some(types), rest);
                }
                [text, rest @ ..]
                    if found.text.is_none() && text.as_str().is_some() && !rest.is_empty() =>
                {
                    (found.text, forms) = (text.as_str(), rest);
                }
                _ => return (found, forms),
            }
        }
    }

    fn documentation(&self, name: &str, arities: &[Arity]) -> String {
        let call = |arity: &Arity| {
            Value::list([Value::symbol(name)].into_iter().chain(arity.parameters.iter().cloned()))
                .brief(200)
        };
        let mut lines = vec![arities.iter().map(call).collect::<Vec<_>>().join(" or ")];
        lines.extend(self.types.map(|types| format!(":: {}", types.brief(200))));
        lines.extend(self.text.map(str::to_owned));
        lines.join("\n")
    }
}

impl Loader {
    /// Makes the name of a definition known before its file is compiled, so that functions can call
    /// each other in any order. A wrong name is reported when its form is compiled.
    pub(super) fn announce(&mut self, form: &Value) {
        let defines = |operator: &str| {
            operator.starts_with("def")
                && !matches!(operator, "defmacro" | "deftest")
                && (matches!(operator, "deferror" | "defn-" | "defonce")
                    || SPECIAL_FORMS.iter().any(|(name, _)| *name == operator))
        };
        if form.operator().is_some_and(defines)
            && let Some(name) = form.as_sequence().and_then(|items| items.get(1)?.as_symbol())
            && let Ok(index) = self.slot(name, form.span())
        {
            self.program.definitions[usize::from(index)].is_private =
                form.operator() == Some("defn-");
        }
    }

    /// The index of a name of this file. A new name gets a slot without a value.
    fn slot(&mut self, short_name: &str, span: Span) -> Compiled<u16> {
        if SPECIAL_FORMS.iter().any(|(name, _)| *name == short_name) {
            return Err(SourceError::new(
                format!("`{short_name}` is a special form and cannot be defined"),
                span,
            )
            .help("choose another name"));
        }
        if short_name.contains('/') && !self.is_prelude
            || short_name.len() > 255
            || short_name.contains(char::is_control)
        {
            let message = format!(
                "`{}` cannot be the name of a definition",
                Value::symbol(short_name).shown()
            );
            return Err(
                SourceError::new(message, span).help("`/` separates a namespace from a name")
            );
        }
        let name = format!("{}{short_name}", self.scope.prefix);
        if let Some(index) = self.program.names.get(name.as_str()) {
            return Ok(*index);
        }
        let index = u16::try_from(self.program.globals.len())
            .map_err(|_| SourceError::new("the program has more than 65535 definitions", span))?;
        let name: std::sync::Arc<str> = name.into();
        self.program.names.insert(name.clone(), index);
        self.program.globals.push(OnceLock::new());
        self.program.definitions.push(GlobalDefinition {
            documentation: name.clone(),
            name,
            kind: DefinitionKind::Announced,
            is_private: false,
            span,
        });
        Ok(index)
    }

    pub(super) fn definition(
        &mut self,
        form: &'static str,
        arguments: &[Value],
        span: Span,
    ) -> Compiled {
        let Some((Value::Symbol(symbol), rest)) = arguments.split_first() else {
            return Err(malformed(form, span));
        };
        let (short_name, name) = (&*symbol.name, format!("{}{}", self.scope.prefix, symbol.name));
        if form == "deftest" {
            let function = self.script(&name, rest, span)?;
            self.uses.end_committing_form();
            self.program.declarations.tests.push(FunctionDeclaration {
                name,
                parameters: 0,
                function,
            });
            return Ok(());
        }
        let index = self.slot(short_name, span)?;
        let earlier = &self.program.definitions[usize::from(index)];
        if !self.defined.insert(index) {
            let place = self
                .program
                .sources
                .place(earlier.span)
                .map(|place| format!(" at {place}"))
                .unwrap_or_default();
            return Err(SourceError::new(
                format!("'{short_name}' is already defined{place}"),
                self.span_of(&arguments[0], span),
            )
            .help("a definition never changes; choose another name"));
        }
        if earlier.kind != DefinitionKind::Announced {
            self.program.declarations.remove(&name);
        }
        let new = NewDefinition { form, short_name, name, span, index };
        match form {
            "def" => self.value_definition(&new, rest),
            "defactor" => self.actor(&new, rest),
            "defsupervisor" => self.supervisor(&new, rest),
            "deftrigger" => self.trigger(&new, rest),
            "defflock" => self.flock(&new, rest),
            _ => self.function_definition(&new, rest),
        }?;
        if form == "defproc" {
            self.uses.add_procedure(index);
        }
        let is_durable = self.program.declarations.actor(&new.name).is_some_and(|it| it.durable);
        if is_durable || matches!(form, "defproc" | "deftrigger") {
            self.uses.end_committing_form();
        }
        Ok(())
    }

    /// Stores the value of a definition. Without a value, a step of the top level will set it.
    pub(super) fn set(
        &mut self,
        new: &NewDefinition,
        value: Option<Value>,
        documentation: String,
    ) -> Compiled {
        self.retain(
            value.as_ref().map_or(0, Value::size_bytes).saturating_add(documentation.len()),
            new.span,
        )?;
        let definition = &mut self.program.definitions[usize::from(new.index)];
        definition.kind = match &value {
            None => DefinitionKind::TopLevel,
            Some(_) if new.form == "defmacro" => DefinitionKind::Macro,
            Some(_) => DefinitionKind::Constant,
        };
        (definition.span, definition.documentation) = (new.span, documentation.into());
        if let Some(Value::Function(closure)) = &value {
            self.program.function_names.entry(closure.code).or_insert(new.index);
        }
        self.program.globals[usize::from(new.index)] =
            value.map_or_else(OnceLock::new, OnceLock::from);
        Ok(())
    }

    fn value_definition(&mut self, new: &NewDefinition, forms: &[Value]) -> Compiled {
        let (annotations, forms @ [_]) = Annotations::parse(forms) else {
            return Err(new.malformed());
        };
        let function = self.script(&new.name, forms, new.span)?;
        let value = match self.evaluate(function.clone(), Vec::new(), u64::MAX) {
            Evaluation::Value(value) => Some(value),
            Evaluation::Fault(fault) => {
                return Err(fault_error(fault, self.span_of(&forms[0], new.span)));
            }
            Evaluation::Impure(_) => {
                let form =
                    Value::list([Value::symbol("def"), Value::symbol(&new.name), forms[0].clone()]);
                self.add_step(function, Some(new.name.clone()), &form, new.span)?;
                None
            }
        };
        let text = annotations.text.map(|text| format!("\n{text}")).unwrap_or_default();
        self.set(new, value, format!("{}{text}", new.short_name))
    }

    /// Compiles the arities and stores the function.
    pub(super) fn set_function(
        &mut self,
        new: &NewDefinition,
        annotations: &Annotations,
        arities: &[Arity],
    ) -> Compiled<Value> {
        let shown_name = if self.is_prelude { new.short_name } else { &new.name };
        if new.form == "defmacro" {
            // A template of the macro may name the macro itself, but its body cannot use it.
            self.program.definitions[usize::from(new.index)].kind = DefinitionKind::Announced;
        }
        let function = Compiler::new(self, new.span).top_function(shown_name, arities)?;
        self.set(new, Some(function.clone()), annotations.documentation(new.short_name, arities))?;
        Ok(function)
    }

    /// Stores a function that runs the body of a procedure between `BeginProcedure` and
    /// `EndProcedure`, so that its caller can commit after `{:error …}`.
    fn set_procedure(
        &mut self,
        new: &NewDefinition,
        annotations: &Annotations,
        arities: &[Arity],
    ) -> Compiled<Value> {
        let body = Compiler::new(self, new.span).top_function(&new.name, arities)?;
        let parameters: Vec<Value> = (0..arities[0].parameters.len())
            .map(|index| Value::symbol(&format!("#{index}")))
            .collect();
        let [savepoint, result] = ["#savepoint", "#result"].map(Value::symbol);
        let bindings = Value::vector([
            savepoint.clone(),
            Value::list([Value::symbol("core/%begin-procedure")]),
            result.clone(),
            Value::list([body].into_iter().chain(parameters.clone())),
        ]);
        let end = Value::list([Value::symbol("core/%end-procedure"), savepoint, result.clone()]);
        let forms = [Value::list([Value::symbol("core/let"), bindings, end, result])];
        let arity = Arity { parameters, body: FunctionBody::Script(&forms) };
        // Without a place, this function is not among the calls of a fault.
        let function = Compiler::new(self, Span::NONE).top_function(&new.name, &[arity])?;
        self.set(new, Some(function.clone()), annotations.documentation(new.short_name, arities))?;
        Ok(function)
    }

    fn function_definition(&mut self, new: &NewDefinition, forms: &[Value]) -> Compiled {
        let (annotations, forms) = Annotations::parse(forms);
        let mut arities = Arity::parse(forms).ok_or_else(|| new.malformed())?;
        if matches!(new.form, "defn" | "defmacro") {
            return self.set_function(new, &annotations, &arities).map(drop);
        }
        let arity = match &mut arities[..] {
            [arity] if !arity.has_rest() => arity,
            _ => {
                return Err(SourceError::new(
                    format!("a `{}` has a fixed number of parameters", new.form),
                    new.span,
                ));
            }
        };
        if let ("defquery", FunctionBody::Forms(body)) = (new.form, &mut arity.body) {
            let [query] = &body[..] else { return Err(new.malformed()) };
            *body = vec![self.query(query, new.span)?];
        }
        let (name, parameters) = (new.name.clone(), arity.parameters.len());
        let function = match new.form {
            "defproc" => self.set_procedure(new, &annotations, &arities)?,
            _ => self.set_function(new, &annotations, &arities)?,
        };
        let declarations = &mut self.program.declarations;
        match new.form {
            "defproc" => {
                declarations.procedures.push(FunctionDeclaration { name, parameters, function })
            }
            "defquery" => {
                declarations.queries.push(FunctionDeclaration { name, parameters, function })
            }
            _ => {
                let (parameters, result) = sql_types(new, annotations.types, parameters)?;
                declarations.sql_functions.push(SqlFunctionDeclaration {
                    name,
                    parameters,
                    result,
                    function,
                });
            }
        }
        Ok(())
    }
}

/// Parses `[Type… -> Type]`.
fn sql_types(
    new: &NewDefinition,
    types: Option<&Value>,
    count: usize,
) -> Compiled<(Vec<SqlFunctionType>, SqlFunctionType)> {
    let types = types.ok_or_else(|| new.malformed())?;
    let span = types.span().or(new.span);
    let forms: Vec<&Value> = types.items().into_iter().flatten().collect();
    let (parameters, result) = match &forms[..] {
        [parameters @ .., arrow, result] if arrow.as_symbol() == Some("->") => (parameters, result),
        _ => return Err(new.malformed()),
    };
    if parameters.len() != count {
        return Err(SourceError::new(
            format!("the function has {count} parameters, but types for {}", parameters.len()),
            span,
        ));
    }
    let parse = |form: &&Value| match form.as_symbol() {
        Some("Int") => Ok(SqlFunctionType::Int),
        Some("Float") => Ok(SqlFunctionType::Float),
        Some("Bool") => Ok(SqlFunctionType::Bool),
        Some("String") => Ok(SqlFunctionType::String),
        Some("Bytes") => Ok(SqlFunctionType::Bytes),
        _ => Err(SourceError::new(
            format!("`{}` is not a type of a SQL function", form.shown()),
            form.span().or(span),
        )
        .help("the types are Int, Float, Bool, String and Bytes")),
    };
    Ok((parameters.iter().map(parse).collect::<Compiled<_>>()?, parse(result)?))
}
