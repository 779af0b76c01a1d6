//! Compiles functions: their arities, parameters and captured variables.

use super::patterns::Clause;
use super::warnings::KnownValue;
use super::{Compiled, Compiler, ResultTarget, Variable, liveness};
use crate::code::{FunctionCode, OPERATIONS_PER_STEP, Operation, Register};
use crate::declarations::UNMATCHED_MARK;
use crate::natives::Native;
use crate::source::Span;
use crate::value::Value;
use std::mem;

/// The memory that is charged for a function, apart from its operations.
const CODE_BYTES: usize = 256;
const ARITIES_MAX: usize = 32;

/// The parameters and the body of a function for one number of arguments.
pub(crate) struct Arity<'a> {
    pub(crate) parameters: Vec<Value>,
    pub(crate) body: FunctionBody<'a>,
}

pub(crate) enum FunctionBody<'a> {
    Forms(Vec<Value>),
    /// Forms in which `recur` is not allowed. They make no tail calls, so that every fault has a
    /// source location.
    Script(&'a [Value]),
    /// The parameters are the state of an actor and a message for these clauses.
    Message(&'a [Clause<'a>]),
    /// The parameters are the state of an actor.
    Timeout(&'a Value),
}

impl Arity<'_> {
    /// Parses `[parameters] body…`, or several of these in lists.
    pub(crate) fn parse(forms: &[Value]) -> Option<Vec<Arity<'static>>> {
        let single = |forms: &[Value]| match forms {
            [Value::Vector(parameters), body @ ..] => Some(Arity {
                parameters: parameters.to_vec(),
                body: FunctionBody::Forms(body.to_vec()),
            }),
            _ => None,
        };
        let listed = |form: &Value| {
            if let Value::List(items) = form { single(&items.to_vec()) } else { None }
        };
        match forms.first()? {
            Value::Vector(_) => Some(vec![single(forms)?]),
            _ => forms.iter().map(listed).collect(),
        }
    }

    pub(crate) fn has_rest(&self) -> bool {
        self.parameters.iter().any(|parameter| parameter.as_symbol() == Some("&"))
    }
}

/// The meaning of `recur`.
#[derive(Clone, Default)]
pub(super) enum Recursion {
    #[default]
    None,
    Jump {
        registers: Vec<Register>,
        start: u16,
    },
    /// `recur` returns this many values as the new state of an actor.
    ActorState(usize),
}

/// A function while it is compiled.
#[derive(Default)]
pub(super) struct FunctionScope {
    /// The name for faults.
    name: String,
    /// The name by which a `fn` calls itself.
    own_name: Option<String>,
    /// The variables of outer functions that it reads. All arities share them.
    pub(super) captures: Vec<String>,
    pub(super) variables: Vec<(String, Register)>,
    /// For each variable, what warnings may assume about it.
    pub(super) known_values: Vec<Option<KnownValue>>,
    /// The first register that is not in use.
    pub(super) free: Register,
    pub(super) registers: Register,
    pub(super) recursion: Recursion,
    /// True if calls in tail position are compiled as ordinary calls.
    pub(super) keeps_frame: bool,
    pub(super) operations: Vec<Operation>,
    pub(super) spans: Vec<Span>,
    pub(super) constants: Vec<Value>,
    pub(super) natives: Vec<&'static Native>,
}

impl FunctionScope {
    pub(super) fn known_value(&self, name: &str) -> Option<KnownValue> {
        self.known_values[self.variables.iter().rposition(|(known, _)| known == name)?]
    }

    pub(super) fn own_variable(&self, name: &str) -> Option<Variable> {
        match self.variables.iter().rev().find(|(known, _)| known == name) {
            Some((_, register)) => Some(Variable::Register(*register)),
            None => (self.own_name.as_deref() == Some(name)).then_some(Variable::CurrentFunction),
        }
    }
}

impl Compiler<'_> {
    /// Compiles a function at the top of a file.
    pub(crate) fn top_function(mut self, name: &str, arities: &[Arity]) -> Compiled<Value> {
        let (code, _) = self.function(name, None, arities)?;
        Ok(Value::closure(code.into(), self.loader.program.origin, Box::default()))
    }

    pub(super) fn closure(
        &mut self,
        own_name: Option<&str>,
        arities: &[Arity],
        to: ResultTarget,
    ) -> Compiled {
        // A function without a name is shown as a part of the function around it.
        let name = own_name.unwrap_or(&self.function.name).to_owned();
        let (code, captures) = self.function(&name, own_name, arities)?;
        if captures.is_empty() {
            return self.constant(
                &Value::closure(code.into(), self.loader.program.origin, Box::default()),
                to,
            );
        }
        let d = self.function.free;
        for captured in &captures {
            self.temporary(&Value::symbol(captured))?;
        }
        self.emit(Operation::Closure { d, code, n: captures.len() as u16 })?;
        self.deliver(d, to)
    }

    /// Adds the code of all arities to the program. Returns the first index and the captured names.
    fn function(
        &mut self,
        name: &str,
        own_name: Option<&str>,
        arities: &[Arity],
    ) -> Compiled<(u16, Vec<String>)> {
        if arities.len() > ARITIES_MAX {
            return Err(self.error(format!("a function has more than {ARITIES_MAX} bodies")));
        }
        let name = name[..name.floor_char_boundary(255)].to_owned();
        let scope = FunctionScope {
            name,
            own_name: own_name.map(str::to_owned),
            ..FunctionScope::default()
        };
        self.outer.push(mem::replace(&mut self.function, scope));
        let codes: Compiled<Vec<FunctionCode>> =
            arities.iter().map(|arity| self.arity(arity)).collect();
        let scope =
            mem::replace(&mut self.function, self.outer.pop().expect("it was pushed above"));
        let mut codes = codes?;

        // The machine takes the first arity that accepts the arguments.
        codes.sort_by_key(|code| (code.has_rest, code.parameters));
        if codes.windows(2).any(|pair| {
            pair[0].has_rest || !pair[1].has_rest && pair[0].parameters == pair[1].parameters
        }) {
            return Err(self
                .error("two bodies of the function take the same number of arguments")
                .help("use `match` to tell values apart"));
        }
        let first = self.loader.program.codes.len();
        if first + codes.len() > usize::from(u16::MAX) {
            return Err(
                self.error("the program has more than 65535 functions and forms at the top level")
            );
        }
        let reads_closure = codes.iter().any(|code| code.reads_closure);
        let last = codes.len() - 1;
        for (index, code) in codes.into_iter().enumerate() {
            self.loader.program.codes.push(FunctionCode {
                has_next: index < last,
                reads_closure,
                ..code
            });
        }
        Ok((first as u16, scope.captures))
    }

    /// A body may begin with `{:pre [tests] :post [tests]}`. In `:post`, `%` is its result.
    fn body_with_conditions(&mut self, forms: &[Value]) -> Compiled {
        let has_conditions = |first: &Value| first.field("pre").or(first.field("post")).is_some();
        let Some((conditions, body @ [_, ..])) =
            forms.split_first().filter(|(first, _)| has_conditions(first))
        else {
            return self.body(forms, ResultTarget::RETURN);
        };
        self.assert_all(conditions.field("pre"))?;
        if conditions.field("post").is_none() {
            return self.body(body, ResultTarget::RETURN);
        }
        let result = self.allocate()?;
        self.body(
            body,
            ResultTarget { register: Some(result), is_scratch: false, can_recur: true },
        )?;
        self.bind("%", result)?;
        self.assert_all(conditions.field("post"))?;
        self.deliver(result, ResultTarget::RETURN)
    }

    fn assert_all(&mut self, tests: Option<&Value>) -> Compiled {
        let tests = match tests {
            None => return Ok(()),
            Some(Value::Vector(tests)) => tests.to_vec(),
            Some(test) => vec![test.clone()],
        };
        tests.iter().try_for_each(|test| {
            let assertion = Value::list([Value::symbol("core/assert"), test.clone()]);
            self.nested(test, |this| this.scoped(|this| this.temporary(&assertion).map(drop)))
        })
    }

    fn arity(&mut self, arity: &Arity) -> Compiled<FunctionCode> {
        let is_marker = |parameter: &&Value| parameter.as_symbol() == Some("&");
        let patterns: Vec<&Value> =
            arity.parameters.iter().filter(|parameter| !is_marker(parameter)).collect();
        let has_rest = arity.has_rest();
        if has_rest
            && (patterns.len() + 1 != arity.parameters.len()
                || arity.parameters.iter().rev().position(|parameter| is_marker(&parameter))
                    != Some(1))
        {
            return Err(self
                .error("exactly one parameter must follow `&`")
                .help("write [a b & more]"));
        }
        self.function.variables.clear();
        (self.function.free, self.function.registers) = (0, 0);
        let registers = patterns.iter().map(|_| self.allocate()).collect::<Compiled<Vec<_>>>()?;
        let mut bound = Vec::new();
        for (pattern, register) in patterns.iter().zip(&registers) {
            self.destructure(pattern, *register, &mut bound)?;
        }
        self.function.keeps_frame = matches!(arity.body, FunctionBody::Script(_));
        match &arity.body {
            FunctionBody::Forms(forms) => {
                self.function.recursion = Recursion::Jump { registers, start: 0 };
                self.body_with_conditions(forms)?;
            }
            FunctionBody::Script(forms) => self.body(forms, ResultTarget::RETURN)?,
            FunctionBody::Message(clauses) => {
                let message = patterns.len() - 1;
                self.function.recursion = Recursion::ActorState(message);
                self.clauses(registers[message], clauses, None, ResultTarget::RETURN)?;
                self.constant(&Value::symbol(UNMATCHED_MARK), ResultTarget::RETURN)?;
            }
            FunctionBody::Timeout(form) => {
                self.function.recursion = Recursion::ActorState(patterns.len());
                self.expression(form, ResultTarget::RETURN)?;
            }
        }

        let scope = &mut self.function;
        let mut operations = mem::take(&mut scope.operations);
        let registers = usize::from(scope.registers);
        self.loader.retain(
            CODE_BYTES + scope.name.len() + 16 * (operations.len() + scope.constants.len()),
            self.span,
        )?;
        let (loader, span) = (&mut *self.loader, self.span);
        liveness::take_last_uses(&mut operations, registers, |steps| loader.charge(steps, span))?;
        Ok(FunctionCode {
            name: scope.name.as_str().into(),
            origin: self.loader.program.origin,
            parameters: patterns.len(),
            has_rest,
            has_next: false,
            reads_closure: operations.iter().any(|operation| {
                matches!(operation, Operation::Captured { .. } | Operation::CurrentFunction { .. })
            }),
            registers,
            steps: 1 + (operations.len().max(registers) / OPERATIONS_PER_STEP) as i64,
            operations: operations.into(),
            spans: mem::take(&mut scope.spans).into(),
            constants: mem::take(&mut scope.constants).into(),
            natives: mem::take(&mut scope.natives).into(),
        })
    }
}
