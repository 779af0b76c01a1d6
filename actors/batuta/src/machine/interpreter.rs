//! The loop that executes operations.

use super::calls::{call_pure, code_of};
use super::meter::{Meter, Raised};
use super::{
    ITERATION, Machine, Pause, release, store, store_bool, store_int, store_taken, transfer,
};
use crate::code::{OPERATIONS_PER_STEP, Operation};
use crate::natives::{NativeBody, collections, results};
use crate::program::Program;
use crate::value::Value;
use crate::value::number::Arithmetic;
use std::mem;

impl Machine {
    /// The outer loop has one turn for each call and return, and checks fuel and memory. The inner
    /// loop executes the operations of the innermost frame.
    pub(super) fn interpret(&mut self, program: &Program) -> Result<Pause, Raised> {
        // A machine whose fuel is exactly used must go on, so that it ends or fails.
        self.meter.check_fuel()?;
        let mut may_pause = self.meter.slice > 0;
        'frames: loop {
            if self.meter.slice <= 0 || self.meter.unmeasured < 0 {
                if self.meter.unmeasured < 0 {
                    self.measure()?;
                }
                self.meter.check_fuel()?;
                if self.meter.slice <= 0
                    && mem::replace(&mut may_pause, true)
                    && !self.frames.is_empty()
                {
                    return Ok(Pause::Slice);
                }
            }
            let Some(frame) = self.frames.last_mut() else { return Ok(Pause::Done) };
            if frame.code == ITERATION {
                let frame = *frame;
                self.step_iteration(program, frame)?;
                if self.effect.is_some() {
                    return Ok(Pause::Effect);
                }
                continue;
            }
            let code = &program.codes[frame.code as usize];
            let operations = &code.operations[..];
            let base = frame.base;
            let mut next = frame.next as usize;
            let (below, registers) = self.stack[..base + code.registers].split_at_mut(base);
            let own_slot = &mut below[base - 1];
            let meter = &mut self.meter;

            macro_rules! register {
                ($index:expr) => {
                    registers[usize::from($index)]
                };
            }
            macro_rules! constant {
                ($index:expr) => {
                    &code.constants[usize::from($index)]
                };
            }
            // Like `?`, but the fault gets the place of this operation.
            macro_rules! check {
                ($result:expr) => {
                    match $result {
                        Ok(value) => value,
                        Err(raised) => {
                            frame.next = next as u32;
                            return Err(raised);
                        }
                    }
                };
            }
            macro_rules! put {
                ($index:expr, $value:expr) => {{
                    let value = $value;
                    store(&mut register!($index), value);
                }};
            }
            macro_rules! jump_unless {
                ($test:expr, $to:expr) => {
                    if !$test {
                        next = usize::from($to);
                    }
                };
            }
            // Leaves the inner loop if the slice is used, or if the memory must be measured.
            macro_rules! poll {
                () => {
                    if meter.slice <= 0 || meter.unmeasured < 0 {
                        frame.next = next as u32;
                        continue 'frames;
                    }
                };
            }
            macro_rules! arithmetic {
                ($kind:ident, $d:expr, $a:expr, $right:expr) => {
                    match (&register!($a), $right) {
                        (Value::Int(a), Value::Int(b))
                            if let Some(result) = Arithmetic::$kind.small(*a, *b) =>
                        {
                            store_int(&mut register!($d), result);
                        }
                        (a, b) => {
                            put!($d, check!(calculate(Arithmetic::$kind, a, b, meter)));
                            poll!();
                        }
                    }
                };
            }
            macro_rules! arithmetic_int {
                ($kind:ident, $d:expr, $a:expr, $v:expr) => {
                    match &register!($a) {
                        Value::Int(a)
                            if let Some(result) = Arithmetic::$kind.small(*a, $v.into()) =>
                        {
                            store_int(&mut register!($d), result);
                        }
                        a => put!(
                            $d,
                            check!(calculate(Arithmetic::$kind, a, &Value::Int($v.into()), meter))
                        ),
                    }
                };
            }
            macro_rules! leave {
                ($s:expr) => {{
                    store_taken(own_slot, &mut register!($s));
                    registers.iter_mut().for_each(release);
                    self.frames.pop();
                    continue 'frames;
                }};
            }
            macro_rules! after_call {
                () => {{
                    if self.effect.is_some() {
                        return Ok(Pause::Effect);
                    }
                    continue 'frames;
                }};
            }

            loop {
                let operation = &operations[next];
                next += 1;
                match *operation {
                    Operation::Const { d, k } => put!(d, constant!(k).clone()),
                    Operation::Int { d, v } => store_int(&mut register!(d), v.into()),
                    Operation::Bool { d, v } => store_bool(&mut register!(d), v),
                    Operation::Nil { d } => put!(d, Value::Nil),
                    Operation::Move { d, s } => match &register!(s) {
                        &Value::Int(number) => store_int(&mut register!(d), number),
                        value => put!(d, value.clone()),
                    },
                    Operation::Take { d, s } => transfer(registers, d.into(), s.into()),
                    Operation::Global { d, g } => {
                        put!(d, check!(global(program, g, &mut self.met_unbound)).clone());
                    }
                    Operation::Captured { d, i } => {
                        let Value::Function(closure) = &*own_slot else {
                            unreachable!("the caller puts a closure that is read into its slot")
                        };
                        put!(d, closure.captured[usize::from(i)].clone());
                    }
                    Operation::CurrentFunction { d } => put!(d, own_slot.clone()),
                    Operation::Closure { d, code: index, n } => {
                        let captured = &mut registers[usize::from(d)..usize::from(d + n)];
                        put!(d, check!(closure(index, code.origin, captured, meter)));
                    }

                    Operation::Add { d, a, b } => arithmetic!(Add, d, a, &register!(b)),
                    Operation::Sub { d, a, b } => arithmetic!(Subtract, d, a, &register!(b)),
                    Operation::Mul { d, a, b } => arithmetic!(Multiply, d, a, &register!(b)),
                    Operation::Mod { d, a, b } => arithmetic!(Modulo, d, a, &register!(b)),
                    Operation::AddInt { d, a, v } => arithmetic_int!(Add, d, a, v),
                    Operation::SubInt { d, a, v } => arithmetic_int!(Subtract, d, a, v),

                    Operation::Conj { d, s } => {
                        let Ok([collection, item]) =
                            registers.get_disjoint_mut([d, s].map(usize::from))
                        else {
                            unreachable!(
                                "the compiler gives both arguments a register of their own"
                            )
                        };
                        check!(collections::conj_in_place(collection, item, meter));
                        poll!();
                    }

                    Operation::Jump { to } => next = to.into(),
                    Operation::JumpIf { a, to } => jump_unless!(!register!(a).is_truthy(), to),
                    Operation::JumpUnless { a, to } => jump_unless!(register!(a).is_truthy(), to),
                    Operation::JumpUnlessOrder { order, a, b, to } => {
                        match (&register!(a), &register!(b)) {
                            (Value::Int(a), Value::Int(b)) => {
                                jump_unless!(order.integers(*a, *b), to)
                            }
                            (a, b) => jump_unless!(check!(order.test(a, b, meter)), to),
                        }
                    }
                    Operation::JumpUnlessOrderInt { order, a, v, to } => match &register!(a) {
                        Value::Int(a) => jump_unless!(order.integers(*a, v.into()), to),
                        a => jump_unless!(check!(order.test(a, &Value::Int(v.into()), meter)), to),
                    },
                    Operation::JumpUnlessOrderConst { order, a, k, to } => {
                        match (&register!(a), constant!(k)) {
                            (Value::Int(a), Value::Int(b)) => {
                                jump_unless!(order.integers(*a, *b), to)
                            }
                            (a, b) => jump_unless!(check!(order.test(a, b, meter)), to),
                        }
                    }
                    Operation::JumpUnlessEqual { a, b, to } => {
                        jump_unless!(check!(equal(&register!(a), &register!(b), meter)), to);
                    }
                    Operation::JumpUnlessEqualInt { a, v, to } => {
                        jump_unless!(register!(a).as_int() == Some(v.into()), to);
                    }
                    Operation::JumpUnlessEqualConst { a, k, to } => {
                        jump_unless!(check!(equal(&register!(a), constant!(k), meter)), to);
                    }
                    Operation::Repeat { d, s, to } => {
                        if d != s {
                            transfer(registers, d.into(), s.into());
                        }
                        meter.slice -= 1 + ((next - usize::from(to)) / OPERATIONS_PER_STEP) as i64;
                        if meter.slice <= 0 || meter.unmeasured < 0 {
                            check!(meter.check_fuel());
                            frame.next = to.into();
                            continue 'frames;
                        }
                        next = to.into();
                    }

                    Operation::JumpUnlessLength { a, n, to } => {
                        jump_unless!(
                            register!(a)
                                .as_sequence()
                                .is_some_and(|items| items.len() == usize::from(n)),
                            to
                        );
                    }
                    Operation::JumpUnlessMinLength { a, n, to } => {
                        jump_unless!(
                            register!(a).as_sequence().is_some_and(|items| items.len() >= n.into()),
                            to
                        );
                    }
                    Operation::JumpUnlessMap { a, to } => {
                        jump_unless!(matches!(register!(a), Value::Map(_)), to);
                    }
                    Operation::JumpUnlessHas { a, k, to } => {
                        jump_unless!(
                            check!(field(&register!(a), constant!(k), meter)).is_some(),
                            to
                        );
                    }
                    Operation::Nth { d, a, i } => {
                        let item = register!(a).as_sequence().and_then(|items| items.get(i.into()));
                        put!(d, item.cloned().unwrap_or_default());
                    }
                    Operation::Tail { d, a, i } => {
                        put!(d, check!(tail(&register!(a), i.into(), meter)))
                    }
                    Operation::Field { d, a, k } => {
                        put!(
                            d,
                            check!(field(&register!(a), constant!(k), meter))
                                .cloned()
                                .unwrap_or_default()
                        );
                    }
                    Operation::NoMatch { s } => check!(no_match(&register!(s))),

                    Operation::Call { at, n } => {
                        frame.next = next as u32;
                        self.call(program, base + usize::from(at), n.into())?;
                        after_call!();
                    }
                    Operation::CallGlobal { at, n, g } => {
                        frame.next = next as u32;
                        let function = global(program, g, &mut self.met_unbound)?;
                        let at = base + usize::from(at);
                        // Cloning a closure is an atomic operation, and most functions do not need it.
                        if let Value::Function(closure) = function
                            && let Some(called) = code_of(closure, program)
                            && !called.reads_closure
                        {
                            self.enter(program, closure.code, called, at, n.into())?;
                            continue 'frames;
                        }
                        store(&mut self.stack[at], function.clone());
                        self.call(program, at, n.into())?;
                        after_call!();
                    }
                    Operation::CallNative { at, n, k } => {
                        let native = code.natives[usize::from(k)];
                        let NativeBody::Pure(function) = native.body else {
                            frame.next = next as u32;
                            self.call_native(program, native, base + usize::from(at), n.into())?;
                            after_call!();
                        };
                        let window = &mut registers[usize::from(at)..usize::from(at + n) + 1];
                        check!(call_pure(native, function, window, meter));
                        poll!();
                    }
                    Operation::TailCall { at, n } => {
                        let (at, count) = (usize::from(at), usize::from(n));
                        // The frame stays for every call that may fail, so that the fault has a place.
                        // A `Return` follows.
                        if !is_callable_in_place(&registers[at], count, program) {
                            frame.next = next as u32;
                            self.call(program, base + at, count)?;
                            after_call!();
                        }
                        store(own_slot, mem::take(&mut registers[at]));
                        (0..count).for_each(|index| transfer(registers, index, at + 1 + index));
                        registers[count..].iter_mut().for_each(release);
                        self.frames.pop();
                        self.call(program, base - 1, count)?;
                        continue 'frames;
                    }
                    Operation::Return { s } => leave!(s),
                    Operation::Try { d, s } => {
                        match check!(results::value_of("?", &register!(s))) {
                            Some(value) => put!(d, value),
                            None => leave!(s),
                        }
                    }
                }
            }
        }
    }
}

#[inline(always)]
fn global<'p>(
    program: &'p Program,
    index: u16,
    met_unbound: &mut bool,
) -> Result<&'p Value, Raised> {
    program.globals[usize::from(index)].get().ok_or_else(|| {
        *met_unbound = true;
        unbound(program, index)
    })
}

#[cold]
fn unbound(program: &Program, index: u16) -> Raised {
    Raised::from(format!("'{}' has no value yet", program.definitions[usize::from(index)].name))
        .help("the top level runs from the first form to the last; define it before it is used")
}

#[inline(never)]
fn calculate(
    kind: Arithmetic,
    left: &Value,
    right: &Value,
    meter: &mut Meter,
) -> Result<Value, Raised> {
    let mut result = kind.apply(left, right, meter)?;
    meter.admit(&mut result)?;
    Ok(result)
}

#[inline(never)]
fn closure(
    code: u16,
    origin: u64,
    captured: &mut [Value],
    meter: &mut Meter,
) -> Result<Value, Raised> {
    let mut closure =
        Value::closure(code.into(), origin, captured.iter_mut().map(mem::take).collect());
    meter.charge(1 + captured.len() / 8)?;
    meter.admit(&mut closure)?;
    Ok(closure)
}

#[inline(never)]
fn equal(left: &Value, right: &Value, meter: &mut Meter) -> Result<bool, Raised> {
    meter.charge_comparison(left, right)?;
    Ok(left == right)
}

#[inline(never)]
fn field<'v>(map: &'v Value, key: &Value, meter: &mut Meter) -> Result<Option<&'v Value>, Raised> {
    meter.charge_key(key)?;
    Ok(if let Value::Map(table) = map { table.get(key) } else { None })
}

#[inline(never)]
fn tail(sequence: &Value, from: usize, meter: &mut Meter) -> Result<Value, Raised> {
    meter.charge(4 + from)?;
    let mut items = sequence.as_sequence().cloned().unwrap_or_default();
    items.drop_front(from);
    let mut rest = items.into_value(matches!(sequence, Value::List(_)));
    meter.admit(&mut rest)?;
    Ok(rest)
}

#[cold]
fn no_match(value: &Value) -> Result<(), Raised> {
    Err(Raised::from(format!("nothing matches {}", value.shown()))
        .help("a vector pattern needs its exact length and a map pattern all its keys; `_` matches everything"))
}

/// Whether the function is a closure of the program that accepts this many arguments.
fn is_callable_in_place(function: &Value, count: usize, program: &Program) -> bool {
    let Value::Function(closure) = function else { return false };
    if code_of(closure, program).is_none() {
        return false;
    }
    let mut index = closure.code as usize;
    while !program.codes[index].accepts(count) && program.codes[index].has_next {
        index += 1;
    }
    program.codes[index].accepts(count)
}
