//! Compiles forms to operations, and expands macros on the way.
//!
//! Registers are allocated like a stack. Every use of a variable is first compiled as a copy;
//! [`liveness`] then turns each last use into a move.

mod calls;
pub(crate) mod functions;
mod liveness;
mod map_patterns;
pub(crate) mod patterns;
mod templates;
mod warnings;

use crate::code::{Operation, Register};
use crate::loader::{Loader, Resolved};
use crate::natives::Native;
use crate::source::{SourceError, Span, nearest};
use crate::value::Value;
use functions::{Arity, FunctionScope, Recursion};
use std::mem;

/// Maximum nesting of forms. Each expansion of a macro counts as a level.
pub(crate) const NESTING_MAX: usize = 2_048;
/// Maximum number of registers, and of variables, of a function.
const REGISTERS_MAX: usize = 4_096;
/// The fuel for compiling one form.
const FORM_STEPS: usize = 8;

/// The forms that the compiler knows, with the text for `doc`.
#[rustfmt::skip]
pub(crate) const SPECIAL_FORMS: [(&str, &str); 29] = [
    ("def", "(def name value)\nDefines a name at the top of a file."),
    ("defn", "(defn name :: [types]? \"doc\"? [parameters] body…)\nDefines a function."),
    ("defmacro", "(defmacro name \"doc\"? [forms] body…)\nDefines a function from forms to a form, which runs when a call is compiled."),
    ("defactor", "(defactor name [state…] (init [] …)? (receive clauses…) (terminate [reason] …)? (upgrade [old…] …)?)\nDefines an actor."),
    ("defsupervisor", "(defsupervisor name :strategy :one-for-one :children [{:id :name :start (spawn …)}])\nDefines a supervisor and starts it."),
    ("deftrigger", "(deftrigger name :on :log :state value? :on-fault :stop? [state? record] body…)\nRuns once for every record of a log."),
    ("defproc", "(defproc name [parameters] body…)\nTwo procedures may read the same snapshot: updates that must not race belong in a durable actor.\nAll appends of a call are committed, or none."),
    ("defudf", "(defudf name :: [Type… -> Type] [parameters] body…)\nDefines a function for SQL."),
    ("defquery", "(defquery name [parameters] (from :log clauses…))\nDefines a function that returns a query for `execute`."),
    ("defflock", "(defflock name :pattern pattern)\nNames a live set of actors."),
    ("deftest", "(deftest name body…)\nDefines a test. It fails if it has a fault."),
    ("ns", "(ns name)\nNames the namespace of the file."),
    ("require", "(require '[lib.prices :as p])\nLoads the file lib/prices.ba."),
    ("fn", "(fn name? [parameters] body…) or (fn name? ([parameters] body…)…)\nA function."),
    ("let", "(let [pattern value…] body…)\nBinds names."),
    ("do", "(do forms…)\nEvaluates the forms and returns the last value."),
    ("if", "(if test then else?)\nOnly nil and false are false."),
    ("loop", "(loop [pattern value…] body…)\nLike `let`, but `recur` starts the body again."),
    ("recur", "(recur values…)\nStarts the innermost loop or function again, or sets the state of an actor."),
    ("match", "(match value pattern when test? -> form …)\nEvaluates the first clause that matches."),
    ("receive", "(receive clauses… :after ms -> form?)\nWaits for the first message that matches."),
    ("receive-timeout", "(receive-timeout ms clauses… timeout -> form)\nThe same as `receive` with `:after`."),
    ("?", "(? result default?)\nThe value of {:ok value}. An error gives the default, or is returned from the function."),
    ("quote", "'form\nThe form itself, not its value."),
    ("syntax-quote", "`form\nA template: ~x inserts a value, ~@xs inserts elements, and name# is a new name."),
    ("unquote", "~form\nInserts a value into a template."),
    ("unquote-splicing", "~@form\nInserts elements into a template."),
    ("doc", "(doc name)\nPrints the documentation of a name."),
    ("source", "(source name)\nPrints the definition of a name."),
];

pub(crate) type Compiled<T = ()> = Result<T, SourceError>;

/// Where the value of a form is stored.
#[derive(Clone, Copy)]
pub(crate) struct ResultTarget {
    /// Without a register, the function returns the value.
    register: Option<Register>,
    /// True if the register holds no variable, so the form may use it for intermediate values.
    is_scratch: bool,
    /// True if the form is in tail position of the innermost loop or function.
    can_recur: bool,
}

impl ResultTarget {
    const RETURN: ResultTarget =
        ResultTarget { register: None, is_scratch: false, can_recur: true };

    fn scratch(register: Register) -> ResultTarget {
        ResultTarget { register: Some(register), is_scratch: true, can_recur: false }
    }
}

#[derive(Clone, Copy)]
enum Variable {
    Register(Register),
    Captured(u16),
    CurrentFunction,
}

/// Compiles one form of the top level.
pub(crate) struct Compiler<'a> {
    loader: &'a mut Loader,
    /// The function whose operations are emitted.
    function: FunctionScope,
    /// The functions around it, the outermost first.
    outer: Vec<FunctionScope>,
    /// The span of the innermost form that has one.
    span: Span,
    nesting: usize,
}

impl<'a> Compiler<'a> {
    pub(crate) fn new(loader: &'a mut Loader, span: Span) -> Compiler<'a> {
        Compiler { loader, function: FunctionScope::default(), outer: Vec::new(), span, nesting: 0 }
    }

    fn error(&self, message: impl Into<String>) -> SourceError {
        SourceError::new(message, self.span)
    }

    fn error_at(&self, form: &Value, message: impl Into<String>) -> SourceError {
        SourceError::new(message, self.loader.span_of(form, self.span))
    }

    /// Compiles a subform with its span, and makes sure that there is enough native stack.
    fn nested<T>(
        &mut self,
        form: &Value,
        compile: impl FnOnce(&mut Self) -> Compiled<T>,
    ) -> Compiled<T> {
        let span = self.loader.span_of(form, self.span);
        if self.nesting >= NESTING_MAX {
            return Err(too_deep(span));
        }
        self.loader.charge(FORM_STEPS, span)?;
        let outer_span = mem::replace(&mut self.span, span);
        self.nesting += 1;
        let result = with_stack(|| compile(self));
        self.nesting -= 1;
        self.span = outer_span;
        result
    }

    /// Frees the registers and the variables that `compile` allocates.
    fn scoped<T>(&mut self, compile: impl FnOnce(&mut Self) -> Compiled<T>) -> Compiled<T> {
        let (free, variables) = (self.function.free, self.function.variables.len());
        let result = compile(self);
        self.function.free = free;
        self.function.variables.truncate(variables);
        result
    }

    fn allocate(&mut self) -> Compiled<Register> {
        let register = self.function.free;
        if usize::from(register) >= REGISTERS_MAX {
            return Err(self.too_many_values());
        }
        self.function.free += 1;
        self.function.registers = self.function.registers.max(self.function.free);
        Ok(register)
    }

    fn too_many_values(&self) -> SourceError {
        self.error(format!("a function needs more than {REGISTERS_MAX} values at the same time"))
            .help("divide the form into several functions")
    }

    fn bind(&mut self, name: &str, register: Register) -> Compiled {
        if self.function.variables.len() >= REGISTERS_MAX {
            return Err(self.too_many_values());
        }
        self.function.known_values.truncate(self.function.variables.len());
        self.function.known_values.push(None);
        self.function.variables.push((name.to_owned(), register));
        Ok(())
    }

    /// Appends an operation and returns its index.
    fn emit(&mut self, operation: Operation) -> Compiled<u16> {
        let index = self.here();
        if index == u16::MAX {
            return Err(self
                .error("a function has more than 65535 operations")
                .help("divide it into several functions"));
        }
        self.function.operations.push(operation);
        self.function.spans.push(self.span);
        Ok(index)
    }

    fn here(&self) -> u16 {
        self.function.operations.len() as u16
    }

    /// Patches these jumps to point to the next operation.
    fn land(&mut self, jumps: impl IntoIterator<Item = u16>) {
        let here = self.here();
        for jump in jumps {
            *self.function.operations[usize::from(jump)].target().expect("it is a jump") = here;
        }
    }

    /// Jumps over the other branches, unless the branch has returned.
    fn leave_branch(&mut self, to: ResultTarget) -> Compiled<Option<u16>> {
        to.register.map(|_| self.emit(Operation::Jump { to: 0 })).transpose()
    }

    fn add_constant(&mut self, value: Value) -> Compiled<u16> {
        self.loader.retain(value.size_bytes(), self.span)?;
        self.function.constants.push(value);
        Ok((self.function.constants.len() - 1) as u16)
    }

    /// Emits an operation that computes the value of a form.
    fn produce(
        &mut self,
        to: ResultTarget,
        operation: impl FnOnce(Register) -> Operation,
    ) -> Compiled {
        let register = to.register.map_or_else(|| self.allocate(), Ok)?;
        self.emit(operation(register))?;
        self.deliver(register, to)
    }

    /// Moves a value from a register to its destination.
    fn deliver(&mut self, s: Register, to: ResultTarget) -> Compiled {
        match to.register {
            Some(d) if d == s => return Ok(()),
            Some(d) => self.emit(Operation::Move { d, s })?,
            None => self.emit(Operation::Return { s })?,
        };
        Ok(())
    }

    fn constant(&mut self, value: &Value, to: ResultTarget) -> Compiled {
        match value {
            &Value::Bool(v) => self.produce(to, |d| Operation::Bool { d, v }),
            Value::Nil => self.produce(to, |d| Operation::Nil { d }),
            Value::Int(number) if let Ok(v) = i32::try_from(*number) => {
                self.produce(to, |d| Operation::Int { d, v })
            }
            _ => {
                let k = self.add_constant(value.clone())?;
                self.produce(to, |d| Operation::Const { d, k })
            }
        }
    }

    fn expression(&mut self, form: &Value, to: ResultTarget) -> Compiled {
        self.nested(form, |this| {
            this.scoped(|this| match form {
                Value::Symbol(symbol) => this.name(&symbol.name, to),
                Value::List(items) if items.len() > 0 => this.list(form, &items.to_vec(), to),
                Value::Vector(_) | Value::Map(_) | Value::Set(_) => this.collection(form, to),
                _ => this.constant(form, to),
            })
        })
    }

    /// Compiles a form into a new register.
    fn temporary(&mut self, form: &Value) -> Compiled<Register> {
        let register = self.allocate()?;
        self.expression(form, ResultTarget::scratch(register))?;
        Ok(register)
    }

    /// Returns a register with the value of a form. The caller must not write to it.
    fn operand(&mut self, form: &Value) -> Compiled<Register> {
        match self.register_of(form)? {
            Some(register) => Ok(register),
            None => self.temporary(form),
        }
    }

    fn register_of(&mut self, form: &Value) -> Compiled<Option<Register>> {
        Ok(match form.as_symbol().map(|name| self.variable(name)).transpose()?.flatten() {
            Some(Variable::Register(register)) => Some(register),
            _ => None,
        })
    }

    /// Looks up a local name, and captures it if it belongs to an outer function.
    fn variable(&mut self, name: &str) -> Compiled<Option<Variable>> {
        let searched: usize = self
            .outer
            .iter()
            .chain([&self.function])
            .map(|scope| 1 + scope.variables.len() + scope.captures.len())
            .sum();
        self.loader.charge(searched / 8, self.span)?;
        if let Some(variable) = self.function.own_variable(name) {
            return Ok(Some(variable));
        }
        if self.outer.iter().all(|scope| scope.own_variable(name).is_none()) {
            return Ok(None);
        }
        let captures = &mut self.function.captures;
        let index = captures.iter().position(|captured| captured == name).unwrap_or(captures.len());
        if index == captures.len() {
            captures.push(name.to_owned());
        }
        if index >= REGISTERS_MAX {
            return Err(self.too_many_values());
        }
        Ok(Some(Variable::Captured(index as u16)))
    }

    fn name(&mut self, name: &str, to: ResultTarget) -> Compiled {
        match self.variable(name)? {
            Some(Variable::Register(register)) => self.deliver(register, to),
            Some(Variable::Captured(i)) => self.produce(to, |d| Operation::Captured { d, i }),
            Some(Variable::CurrentFunction) => {
                self.produce(to, |d| Operation::CurrentFunction { d })
            }
            None => match self.record_use(self.loader.resolve(name)) {
                Some(Resolved::Global(g)) => self.produce(to, |d| Operation::Global { d, g }),
                Some(Resolved::Native(native)) => {
                    self.check_native_value(native);
                    self.constant(&Value::Native(native), to)
                }
                Some(Resolved::Macro(_) | Resolved::Special(_)) => Err(self
                    .error(format!("'{name}' is a macro or a special form and has no value"))
                    .help(format!("call it, as in `({name} …)`, or wrap it in a function"))),
                None => Err(self.undefined(name)),
            },
        }
    }

    fn record_use(&mut self, meaning: Option<Resolved>) -> Option<Resolved> {
        if let Some(Resolved::Global(index)) = meaning {
            self.loader.uses.add(index, self.span);
        }
        meaning
    }

    fn undefined(&self, name: &str) -> SourceError {
        let error = self.error(format!("'{}' is not defined", Value::symbol(name).shown()));
        let scopes = self.outer.iter().chain([&self.function]);
        let locals = scopes.flat_map(|scope| &scope.variables).map(|(name, _)| name.as_str());
        let globals = self.loader.program.visible_names();
        let prefix = &self.loader.scope.prefix;
        let globals = globals.iter().map(|name| name.strip_prefix(prefix).unwrap_or(name));
        match (name, nearest(name, locals.chain(globals))) {
            ("try" | "catch" | "throw", _) => error.help(
                "expected failures are values: see `ok`, `error` and `?`; `panic` ends the process",
            ),
            ("atom" | "swap!" | "reset!" | "set!", _) => {
                error.help("values never change; state lives in a `loop` or in an actor")
            }
            ("iterate" | "cycle" | "lazy-seq", _) => {
                error.help("nothing is lazy; use `loop`, `range` or `reductions`")
            }
            ("defmulti" | "defmethod" | "defprotocol" | "defrecord", _) => {
                error.help("use maps, and `match` to tell them apart")
            }
            ("memoize", _) => {
                error.help("values never change; keep the results in a map or an actor")
            }
            ("print" | "printf", _) => error.help("use `println`, with `format` or `str`"),
            ("System/currentTimeMillis", _) => error.help("use `(now)`"),
            ("Integer/parseInt" | "Long/parseLong", _) => error.help("use `parse-long`"),
            (_, Some(known)) => error.help(format!("did you mean `{known}`?")),
            _ if name.starts_with('%') => error.help("`%` is a parameter inside `#(…)` only"),
            _ if name.contains('/') => {
                error.help("load another file with `(require '[name :as alias])`")
            }
            _ => error,
        }
    }

    /// The meaning of the first form of a list, unless it is a variable or an expression.
    fn operator(&mut self, head: &Value) -> Compiled<Option<Resolved>> {
        if let Value::Native(native) = head {
            return Ok(Some(Resolved::Native(native)));
        }
        let Some(name) = head.as_symbol() else { return Ok(None) };
        Ok(if self.variable(name)?.is_some() { None } else { self.loader.resolve(name) })
    }

    fn list(&mut self, form: &Value, items: &[Value], to: ResultTarget) -> Compiled {
        let (head, arguments) = (&items[0], &items[1..]);
        self.loader.charge(items.len(), self.span)?;
        let operator = self.operator(head)?;
        match self.record_use(operator) {
            Some(Resolved::Special(name)) => self.special(name, arguments, to),
            Some(Resolved::Macro(index)) => {
                let expansion = self.loader.expand(index, form, self.span)?;
                let result = self.expression(&expansion.form, to);
                self.loader.release(expansion);
                result
            }
            Some(Resolved::Native(native)) => match self.check_native_call(native, arguments)? {
                Some((native, arguments)) => self.native_call(native, &arguments, to),
                None => self.native_call(native, arguments, to),
            },
            Some(Resolved::Global(index)) => self.global_call(index, arguments, to),
            None => self.value_call(head, arguments, to),
        }
    }

    fn special(&mut self, name: &'static str, arguments: &[Value], to: ResultTarget) -> Compiled {
        match (name, arguments) {
            ("quote", [form]) => self.constant(form, to),
            ("syntax-quote", [template]) => {
                let form = self.template(template)?;
                self.expression(&form, to)
            }
            ("do", _) => self.body(arguments, to),
            ("if", [test, then]) => self.conditional(test, then, &Value::Nil, to),
            ("if", [test, then, otherwise]) => self.conditional(test, then, otherwise, to),
            ("let", [Value::Vector(bindings), body @ ..]) => {
                for [pattern, value] in self.pairs(&bindings.to_vec())? {
                    self.binding(pattern, value)?;
                }
                self.body(body, to)
            }
            ("loop", [Value::Vector(bindings), body @ ..]) => {
                self.repetition(&bindings.to_vec(), body, to)
            }
            ("recur", _) => self.recur(arguments, to),
            ("fn", [first, rest @ ..]) => {
                let (own_name, forms) =
                    first.as_symbol().map_or((None, arguments), |name| (Some(name), rest));
                let arities = Arity::parse(forms).ok_or_else(|| malformed("fn", self.span))?;
                self.closure(own_name, &arities, to)
            }
            ("match", [value, clauses @ ..]) => self.match_value(value, clauses, to),
            ("receive" | "receive-timeout", _) => self.selective_receive(name, arguments, to),
            ("?", [result]) => {
                let s = self.operand(result)?;
                self.produce(to, |d| Operation::Try { d, s })
            }
            ("?", [result, default]) => self.value_or_default(result, default, to),
            ("doc" | "source", [Value::Symbol(symbol)]) => {
                let text = self.loader.describe(&symbol.name, name == "source");
                let text = text.ok_or_else(|| self.undefined(&symbol.name))?;
                self.native_call(built_in("println"), &[text.into()], to)
            }
            ("unquote" | "unquote-splicing", _) => Err(self
                .error("`~` is allowed only inside a template")
                .help("a template starts with a backquote")),
            _ if name.starts_with("def") || matches!(name, "ns" | "require") => Err(self
                .error(format!("`{name}` is allowed only at the top of a file"))
                .help("`let` binds a local name")),
            _ => Err(malformed(name, self.span)),
        }
    }

    /// One pair of `let`.
    fn binding(&mut self, pattern: &Value, value: &Value) -> Compiled {
        let known = self.known_value(value)?;
        for key in map_patterns::keys_of_names(pattern) {
            self.check_lookup(value, &key)?;
        }
        let register = self.operand(value)?;
        self.destructure(pattern, register, &mut Vec::new())?;
        if pattern.as_symbol().is_some_and(|name| name != "_") {
            self.function.known_values[self.function.variables.len() - 1] = known;
        }
        Ok(())
    }

    fn pairs<'f>(&self, bindings: &'f [Value]) -> Compiled<&'f [[Value; 2]]> {
        match bindings.as_chunks() {
            (pairs, []) => Ok(pairs),
            (_, [last, ..]) => Err(self
                .error_at(last, format!("`{}` has no value", last.shown()))
                .help("bindings are pairs: [name value name value]")),
        }
    }

    fn body(&mut self, forms: &[Value], to: ResultTarget) -> Compiled {
        let Some((last, others)) = forms.split_last() else {
            return self.constant(&Value::Nil, to);
        };
        for form in others {
            self.scoped(|this| this.temporary(form))?;
        }
        self.expression(last, to)
    }

    fn conditional(
        &mut self,
        test: &Value,
        then: &Value,
        otherwise: &Value,
        to: ResultTarget,
    ) -> Compiled {
        self.check_test(test)?;
        let skip = self.jump_unless(test)?;
        self.expression(then, to)?;
        let end = self.leave_branch(to)?;
        self.land([skip]);
        self.expression(otherwise, to)?;
        self.land(end);
        Ok(())
    }

    fn value_or_default(&mut self, result: &Value, default: &Value, to: ResultTarget) -> Compiled {
        let a = self.operand(result)?;
        let k = self.add_constant(Value::keyword("ok"))?;
        let failed = self.emit(Operation::JumpUnlessHas { a, k, to: 0 })?;
        self.scoped(|this| this.produce(to, |d| Operation::Field { d, a, k }))?;
        let end = self.leave_branch(to)?;
        self.land([failed]);
        self.scoped(|this| this.native_with_registers("%check-result", &[a]))?;
        self.expression(default, to)?;
        self.land(end);
        Ok(())
    }

    fn repetition(&mut self, bindings: &[Value], body: &[Value], to: ResultTarget) -> Compiled {
        let pairs = self.pairs(bindings)?;
        let mut registers = Vec::new();
        for [pattern, value] in pairs {
            let register = self.temporary(value)?;
            self.destructure(pattern, register, &mut Vec::new())?;
            registers.push(register);
        }
        let start = self.here();
        // The initial values above may use the earlier patterns, so those are bound already. Each
        // iteration destructures the values again.
        for ([pattern, _], register) in pairs.iter().zip(&registers) {
            self.destructure(pattern, *register, &mut Vec::new())?;
        }
        let outer =
            mem::replace(&mut self.function.recursion, Recursion::Jump { registers, start });
        let result = self.body(body, ResultTarget { can_recur: true, ..to });
        self.function.recursion = outer;
        result
    }

    fn recur(&mut self, values: &[Value], to: ResultTarget) -> Compiled {
        let recursion = self.function.recursion.clone();
        let expected = match &recursion {
            Recursion::None => {
                return Err(
                    self.error("`recur` is outside a loop, a function and a clause of an actor")
                );
            }
            Recursion::Jump { registers, .. } => registers.len(),
            Recursion::ActorState(count) => *count,
        };
        if !to.can_recur {
            return Err(
                self.error("`recur` must be the last thing that its loop, function or clause does")
            );
        }
        if values.len() != expected {
            return Err(self
                .error(crate::natives::arity_message("recur", &expected.to_string(), values.len()))
                .help(
                    "it needs one value for each variable of the innermost loop, function or actor",
                ));
        }
        let Recursion::Jump { registers, start } = recursion else {
            return self.native_call(built_in("%state"), values, to);
        };
        let mut changed = Vec::new();
        for (value, register) in values.iter().zip(registers) {
            if self.register_of(value)? != Some(register) {
                changed.push((value, register));
            }
        }
        // No other value is computed after the last one, so it can replace its variable at once.
        let last = changed.pop();
        let mut moves = Vec::new();
        for (value, d) in changed {
            moves.push((d, self.temporary(value)?));
        }
        if let Some((value, d)) = last {
            self.expression(
                value,
                ResultTarget { register: Some(d), is_scratch: false, can_recur: false },
            )?;
        }
        let (d, s) = moves.pop().unwrap_or((0, 0));
        for (d, s) in moves {
            self.emit(Operation::Take { d, s })?;
        }
        self.emit(Operation::Repeat { d, s, to: start }).map(drop)
    }

    fn collection(&mut self, form: &Value, to: ResultTarget) -> Compiled {
        self.loader.charge(form.size_bytes() / 64, self.span)?;
        if is_literal(form) {
            return self.constant(form, to);
        }
        let (builder, items): (_, Vec<Value>) = match form {
            Value::Map(table) => {
                // The reader has sorted the entries. Effects happen in the order of the source.
                let mut entries: Vec<_> = table.iter().collect();
                entries.sort_by_key(|(key, value)| key.span().or(value.span()).start);
                (
                    "hash-map",
                    entries
                        .into_iter()
                        .flat_map(|(key, value)| [key.clone(), value.clone()])
                        .collect(),
                )
            }
            Value::Set(table) => {
                let mut items: Vec<Value> = table.keys().cloned().collect();
                items.sort_by_key(|item| item.span().start);
                ("hash-set", items)
            }
            _ => ("vector", form.items().into_iter().flatten().cloned().collect()),
        };
        self.native_call(built_in(builder), &items, to)
    }
}

/// Whether a form evaluates to itself.
fn is_literal(form: &Value) -> bool {
    match form {
        Value::Symbol(_) => false,
        Value::List(items) => items.len() == 0,
        Value::Vector(items) => items.iter().all(is_literal),
        Value::Map(table) | Value::Set(table) => {
            table.iter().all(|(key, value)| is_literal(key) && is_literal(value))
        }
        _ => true,
    }
}

fn built_in(name: &str) -> &'static Native {
    crate::natives::find(name).expect("the compiler names only native functions that exist")
}

/// Runs `work` with enough native stack to compare or drop the deepest value.
pub(crate) fn with_stack<T>(work: impl FnOnce() -> T) -> T {
    stacker::maybe_grow(768 << 10, 4 << 20, work)
}

pub(crate) fn too_deep(span: Span) -> SourceError {
    SourceError::new(
        format!("forms are nested deeper than {NESTING_MAX} levels after macros are expanded"),
        span,
    )
    .help("look for a macro that expands to itself")
}

/// The error for a special form of the wrong shape.
pub(crate) fn malformed(name: &str, span: Span) -> SourceError {
    let text = SPECIAL_FORMS.iter().find(|(known, _)| *known == name).map_or("", |(_, text)| text);
    SourceError::new(format!("`{name}` has the wrong form"), span)
        .help(format!("write {}", text.lines().next().unwrap_or_default()))
}
