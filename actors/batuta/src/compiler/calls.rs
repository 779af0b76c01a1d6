//! Compiles calls. Arithmetic and comparisons with two arguments get operations of their own.

use super::{Compiled, Compiler, ResultTarget, built_in};
use crate::code::{Operation, Register};
use crate::loader::Resolved;
use crate::natives::Native;
use crate::value::Value;
use crate::value::number::Comparison;

fn small_int(form: &Value) -> Option<i16> {
    i16::try_from(form.as_int()?).ok()
}

/// Whether a form is a scalar constant.
fn is_atom(form: &Value) -> bool {
    form.depth() == 0 && form.as_symbol().is_none()
}

impl Compiler<'_> {
    /// The register for the function and the result of a call. The arguments follow it.
    fn call_register(&mut self, to: ResultTarget) -> Compiled<Register> {
        match to.register {
            Some(register) if to.is_scratch && register + 1 == self.function.free => Ok(register),
            _ => self.allocate(),
        }
    }

    fn arguments(&mut self, arguments: &[Value]) -> Compiled<u16> {
        arguments.iter().try_for_each(|argument| self.temporary(argument).map(drop))?;
        Ok(arguments.len() as u16)
    }

    fn is_tail_call(&self, to: ResultTarget) -> bool {
        to.register.is_none() && !self.function.keeps_frame
    }

    pub(super) fn value_call(
        &mut self,
        function: &Value,
        arguments: &[Value],
        to: ResultTarget,
    ) -> Compiled {
        if let Some(map) = arguments.first().filter(|_| function.as_keyword().is_some()) {
            self.check_lookup(map, function)?;
        }
        let at = self.call_register(to)?;
        self.expression(function, ResultTarget::scratch(at))?;
        let n = self.arguments(arguments)?;
        self.emit(if self.is_tail_call(to) {
            Operation::TailCall { at, n }
        } else {
            Operation::Call { at, n }
        })?;
        self.deliver(at, to)
    }

    pub(super) fn global_call(
        &mut self,
        g: u16,
        arguments: &[Value],
        to: ResultTarget,
    ) -> Compiled {
        let at = self.call_register(to)?;
        let n = self.arguments(arguments)?;
        // A fault in the prelude is reported at the call site, so the caller's frame must stay.
        if self.is_tail_call(to) && !self.loader.is_from_prelude(g) {
            self.emit(Operation::Global { d: at, g })?;
            self.emit(Operation::TailCall { at, n })?;
        } else {
            self.emit(Operation::CallGlobal { at, n, g })?;
        }
        self.deliver(at, to)
    }

    pub(super) fn native_call(
        &mut self,
        native: &'static Native,
        arguments: &[Value],
        to: ResultTarget,
    ) -> Compiled {
        native.check_arity(arguments.len()).map_err(|raised| {
            self.error(raised.message()).help(format!("write {}", native.usage()))
        })?;
        match (native.name, arguments) {
            ("conj", [collection, item]) => {
                let d = self.call_register(to)?;
                self.expression(collection, ResultTarget::scratch(d))?;
                let s = self.temporary(item)?;
                self.emit(Operation::Conj { d, s })?;
                self.deliver(d, to)
            }
            (name, [_, _]) if name == "=" || Comparison::named(name).is_some() => {
                let operator = Value::Native(native);
                let test = Value::list([operator].into_iter().chain(arguments.iter().cloned()));
                self.conditional(&test, &Value::Bool(true), &Value::Bool(false), to)
            }
            ("inc", [number]) => self.arithmetic("+", number, &Value::Int(1), to),
            ("dec", [number]) => self.arithmetic("-", number, &Value::Int(1), to),
            (name @ ("+" | "-" | "*" | "mod"), [left, right]) => {
                self.arithmetic(name, left, right, to)
            }
            _ => {
                let at = self.call_register(to)?;
                let n = self.arguments(arguments)?;
                self.emit_native(native, at, n)?;
                self.deliver(at, to)
            }
        }
    }

    /// Calls a native function with values from registers. Returns the register of the result.
    pub(super) fn native_with_registers(
        &mut self,
        name: &str,
        arguments: &[Register],
    ) -> Compiled<Register> {
        let at = self.allocate()?;
        for &s in arguments {
            let d = self.allocate()?;
            self.emit(Operation::Move { d, s })?;
        }
        self.emit_native(built_in(name), at, arguments.len() as u16)?;
        self.function.free = at + 1;
        Ok(at)
    }

    fn emit_native(&mut self, native: &'static Native, at: Register, n: u16) -> Compiled {
        let natives = &mut self.function.natives;
        let k =
            natives.iter().position(|known| std::ptr::eq(*known, native)).unwrap_or(natives.len());
        if k == natives.len() {
            natives.push(native);
        }
        self.emit(Operation::CallNative { at, n, k: k as u16 }).map(drop)
    }

    fn arithmetic(
        &mut self,
        name: &str,
        left: &Value,
        right: &Value,
        to: ResultTarget,
    ) -> Compiled {
        let a = self.operand(left)?;
        match (name, small_int(right)) {
            ("+", Some(v)) => return self.produce(to, |d| Operation::AddInt { d, a, v }),
            ("-", Some(v)) => return self.produce(to, |d| Operation::SubInt { d, a, v }),
            _ => {}
        }
        let b = self.operand(right)?;
        self.produce(to, |d| match name {
            "+" => Operation::Add { d, a, b },
            "-" => Operation::Sub { d, a, b },
            "*" => Operation::Mul { d, a, b },
            _ => Operation::Mod { d, a, b },
        })
    }

    /// Emits a jump that is taken if the test is false, and returns its index.
    pub(super) fn jump_unless(&mut self, test: &Value) -> Compiled<u16> {
        self.nested(test, |this| {
            this.scoped(|this| {
                let jump = this.test_operation(test)?;
                this.emit(jump)
            })
        })
    }

    fn test_operation(&mut self, test: &Value) -> Compiled<Operation> {
        let items = match test {
            Value::List(items) if (2..=3).contains(&items.len()) => items.to_vec(),
            _ => Vec::new(),
        };
        let operator = match items.first().map(|head| self.operator(head)).transpose()?.flatten() {
            Some(Resolved::Native(native)) => native.name,
            _ => "",
        };
        Ok(match (operator, items.get(1..).unwrap_or_default()) {
            ("not", [value]) => Operation::JumpIf { a: self.operand(value)?, to: 0 },
            ("=", [constant, value] | [value, constant]) if is_atom(constant) => {
                let a = self.operand(value)?;
                self.equality_test(a, constant)?
            }
            ("=", [left, right]) => Operation::JumpUnlessEqual {
                a: self.operand(left)?,
                b: self.operand(right)?,
                to: 0,
            },
            (name, [left, right]) if let Some(order) = Comparison::named(name) => {
                let a = self.operand(left)?;
                match small_int(right) {
                    Some(v) => Operation::JumpUnlessOrderInt { order, a, v, to: 0 },
                    None if is_atom(right) => Operation::JumpUnlessOrderConst {
                        order,
                        a,
                        k: self.add_constant(right.clone())?,
                        to: 0,
                    },
                    None => Operation::JumpUnlessOrder { order, a, b: self.operand(right)?, to: 0 },
                }
            }
            _ => Operation::JumpUnless { a: self.operand(test)?, to: 0 },
        })
    }

    pub(super) fn equality_test(&mut self, a: Register, constant: &Value) -> Compiled<Operation> {
        Ok(match small_int(constant) {
            Some(v) => Operation::JumpUnlessEqualInt { a, v, to: 0 },
            None => Operation::JumpUnlessEqualConst {
                a,
                k: self.add_constant(constant.clone())?,
                to: 0,
            },
        })
    }
}
