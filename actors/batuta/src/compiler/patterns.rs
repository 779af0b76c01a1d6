//! Compiles patterns, and the clauses of `match` and `receive`.

use super::{Compiled, Compiler, ResultTarget, malformed};
use crate::code::{Operation, Register};
use crate::source::{SourceError, Span};
use crate::value::Value;

/// `pattern when guard -> body`.
pub(crate) struct Clause<'a> {
    pattern: &'a Value,
    guard: Option<&'a Value>,
    body: &'a Value,
}

/// A pattern while it is compiled.
pub(super) struct PatternState<'a> {
    /// True in `let`, `loop` and parameters, where a mismatch is a fault. False in a clause.
    pub(super) must_match: bool,
    /// The jumps for a mismatch.
    pub(super) failures: Vec<u16>,
    bound: &'a mut Vec<String>,
}

/// The content of `receive` or `receive-timeout`.
pub(crate) struct ReceiveClauses<'a> {
    pub(crate) clauses: Vec<Clause<'a>>,
    /// The milliseconds and the body.
    pub(crate) after: Option<(&'a Value, &'a Value)>,
}

fn is_arrow(form: &Value) -> bool {
    form.as_symbol() == Some("->")
}

fn is_when(form: &Value) -> bool {
    matches!(form.as_symbol().or(form.as_keyword()), Some("when" | "core/when"))
}

fn parse_clauses(mut forms: &[Value], span: Span) -> Compiled<Vec<Clause<'_>>> {
    let mut clauses = Vec::new();
    while let Some(pattern) = forms.first() {
        let (guard, body, rest) = match &forms[1..] {
            [arrow, body, rest @ ..] if is_arrow(arrow) => (None, body, rest),
            [when, guard, arrow, body, rest @ ..] if is_when(when) && is_arrow(arrow) => {
                (Some(guard), body, rest)
            }
            _ => {
                let message =
                    format!("`->` and a form must follow the pattern `{}`", pattern.shown());
                return Err(SourceError::new(message, pattern.span().or(span))
                    .help("a clause is `pattern -> form` or `pattern when test -> form`; put several forms into `(do …)`"));
            }
        };
        clauses.push(Clause { pattern, guard, body });
        forms = rest;
    }
    Ok(clauses)
}

impl<'a> ReceiveClauses<'a> {
    pub(crate) fn parse(
        name: &str,
        forms: &'a [Value],
        span: Span,
    ) -> Compiled<ReceiveClauses<'a>> {
        let (forms, after) = match (name, forms) {
            ("receive", [clauses @ .., after, time, arrow, body])
                if after.as_keyword() == Some("after") && is_arrow(arrow) && !is_when(time) =>
            {
                // `:after` may also be the body of the clause before.
                match clauses.last().is_some_and(is_arrow) {
                    true => (forms, None),
                    false => (clauses, Some((time, body))),
                }
            }
            ("receive", [_, ..]) => (forms, None),
            (_, [time, clauses @ .., timeout, arrow, body])
                if timeout.as_symbol() == Some("timeout") && is_arrow(arrow) =>
            {
                (clauses, Some((time, body)))
            }
            _ => return Err(malformed(name, span)),
        };
        Ok(ReceiveClauses { clauses: parse_clauses(forms, span)?, after })
    }
}

impl Compiler<'_> {
    pub(super) fn match_value(
        &mut self,
        value: &Value,
        clauses: &[Value],
        to: ResultTarget,
    ) -> Compiled {
        let clauses = parse_clauses(clauses, self.span)?;
        let s = self.operand(value)?;
        let ends = self.clauses(s, &clauses, None, to)?;
        self.emit(Operation::NoMatch { s })?;
        self.land(ends);
        Ok(())
    }

    /// Tries the clauses in their order, and goes on to the next operation if none matches. Returns
    /// the jumps at the ends of their bodies.
    ///
    /// A clause that matches first accepts the message whose index is in `mailbox_index`.
    pub(super) fn clauses(
        &mut self,
        source: Register,
        clauses: &[Clause],
        mailbox_index: Option<Register>,
        to: ResultTarget,
    ) -> Compiled<Vec<u16>> {
        let mut ends = Vec::new();
        for clause in clauses {
            self.scoped(|this| {
                let bound = &mut Vec::new();
                let mut state = PatternState { must_match: false, failures: Vec::new(), bound };
                this.pattern(clause.pattern, source, &mut state)?;
                let mut failures = state.failures;
                failures.extend(clause.guard.map(|guard| this.jump_unless(guard)).transpose()?);
                if let Some(index) = mailbox_index {
                    this.scoped(|this| this.native_with_registers("%accept", &[index]))?;
                }
                this.expression(clause.body, to)?;
                ends.extend(this.leave_branch(to)?);
                this.land(failures);
                Ok(())
            })?;
        }
        Ok(ends)
    }

    /// A loop over the mailbox, which the host shows one message at a time.
    pub(super) fn selective_receive(
        &mut self,
        name: &str,
        forms: &[Value],
        to: ResultTarget,
    ) -> Compiled {
        let ReceiveClauses { clauses, after } = ReceiveClauses::parse(name, forms, self.span)?;
        let (time, after_body) = after.unwrap_or((&Value::Nil, &Value::Nil));
        let timeout = self.operand(time)?;
        let index = self.temporary(&Value::Int(0))?;
        let start = self.here();
        let message = self.native_with_registers("%receive", &[index, timeout])?;
        let timed_out = self.emit(Operation::JumpUnless { a: message, to: 0 })?;
        self.emit(Operation::Nth { d: message, a: message, i: 0 })?;
        let ends = self.clauses(message, &clauses, Some(index), to)?;
        self.emit(Operation::AddInt { d: index, a: index, v: 1 })?;
        self.emit(Operation::Repeat { d: 0, s: 0, to: start })?;
        self.land([timed_out]);
        self.expression(after_body, to)?;
        self.land(ends);
        Ok(())
    }

    /// Binds the names of a pattern that must match.
    pub(super) fn destructure(
        &mut self,
        pattern: &Value,
        s: Register,
        bound: &mut Vec<String>,
    ) -> Compiled {
        self.nested(pattern, |this| {
            let mut state = PatternState { must_match: true, failures: Vec::new(), bound };
            this.pattern(pattern, s, &mut state)?;
            if !state.failures.is_empty() {
                let matched = this.emit(Operation::Jump { to: 0 })?;
                this.land(state.failures);
                this.emit(Operation::NoMatch { s })?;
                this.land([matched]);
            }
            Ok(())
        })
    }

    /// Tests the value in `a`.
    pub(super) fn pattern(
        &mut self,
        pattern: &Value,
        a: Register,
        state: &mut PatternState,
    ) -> Compiled {
        self.nested(pattern, |this| match pattern {
            Value::Symbol(symbol) => this.name_pattern(&symbol.name, a, state.bound),
            Value::Vector(items) => this.vector_pattern(&items.to_vec(), a, state),
            Value::Map(_) => this.map_pattern(pattern, a, state),
            _ => {
                let constant = constant_of(pattern).ok_or_else(|| {
                    this.error(format!("`{}` is not a pattern", pattern.shown()))
                        .help("a pattern is a name, a constant, a vector or a map; put a test after `when`")
                })?;
                let test = this.equality_test(a, constant)?;
                state.failures.push(this.emit(test)?);
                Ok(())
            }
        })
    }

    fn name_pattern(
        &mut self,
        name: &str,
        register: Register,
        bound: &mut Vec<String>,
    ) -> Compiled {
        self.loader.charge(bound.len() / 8 + name.len() / 16, self.span)?;
        match name {
            "_" => Ok(()),
            "&" | "->" => Err(self.error(format!("`{name}` cannot be bound"))),
            _ if name.len() > 512 => Err(self.error("the name is too long")),
            _ if bound.iter().any(|known| known == name) => Err(self
                .error(format!("the name `{name}` is bound twice"))
                .help("use two names, and compare them after `when`")),
            _ => {
                if name.len() > 1 && name.starts_with('^') {
                    self.warn(format!("`{name}` is a name here, not a type hint"), "remove it");
                }
                bound.push(name.to_owned());
                self.bind(name, register)
            }
        }
    }

    fn vector_pattern(
        &mut self,
        items: &[Value],
        a: Register,
        state: &mut PatternState,
    ) -> Compiled {
        let (elements, name) = match items {
            [elements @ .., option, name]
                if option.as_keyword() == Some("as")
                    && name.as_symbol().is_some()
                    && !elements.is_empty() =>
            {
                (elements, name)
            }
            _ => return self.elements_pattern(items, a, state),
        };
        if elements.iter().any(|element| element.as_symbol() == Some("&")) {
            self.elements_pattern(elements, a, state)?;
            return self.pattern(name, a, state);
        }
        if !state.must_match {
            self.warn_of_as();
            return self.elements_pattern(items, a, state);
        }
        let count = self.temporary(&Value::count(elements.len()))?;
        let parts = self.native_with_registers("%vector-as", &[a, count])?;
        self.elements_pattern(&[Value::vector(elements.to_vec()), name.clone()], parts, state)
    }

    fn elements_pattern(
        &mut self,
        items: &[Value],
        a: Register,
        state: &mut PatternState,
    ) -> Compiled {
        let (fixed, rest) = match items.iter().position(|item| item.as_symbol() == Some("&")) {
            None => (items, None),
            Some(marker) if marker + 2 == items.len() => (&items[..marker], items.last()),
            Some(_) => {
                return Err(self
                    .error("exactly one pattern must follow `&`")
                    .help("write [a b & more]"));
            }
        };
        let n = u16::try_from(fixed.len()).map_err(|_| self.too_many_values())?;
        state.failures.push(self.emit(match rest {
            Some(_) => Operation::JumpUnlessMinLength { a, n, to: 0 },
            None => Operation::JumpUnlessLength { a, n, to: 0 },
        })?);
        for (i, item) in
            (0..=n).zip(fixed.iter().chain(rest)).filter(|(_, item)| item.as_symbol() != Some("_"))
        {
            let d = self.allocate()?;
            self.emit(if i < n {
                Operation::Nth { d, a, i }
            } else {
                Operation::Tail { d, a, i }
            })?;
            self.pattern(item, d, state)?;
        }
        Ok(())
    }
}

/// The value that a constant pattern stands for.
pub(super) fn constant_of(form: &Value) -> Option<&Value> {
    match form {
        Value::List(items)
            if items.len() == 2 && matches!(form.operator(), Some("quote" | "core/quote")) =>
        {
            items.get(1)
        }
        Value::Symbol(_) | Value::Regex(_) => None,
        _ => (form.depth() == 0).then_some(form),
    }
}
