//! Calls of closures, native functions, keywords and collections.

use super::meter::{Meter, Raised};
use super::{CallFrame, ITERATION, Machine, release, store, store_taken, transfer};
use crate::code::FunctionCode;
use crate::fault::FaultKind;
use crate::natives::iteration::IterationStep;
use crate::natives::{Native, NativeBody, PureFunction, collections};
use crate::program::Program;
use crate::value::{Closure, SLOT_BYTES, Value};
use std::mem;

/// The fuel for an effect, without its arguments.
const EFFECT_STEPS: usize = 20;

/// The code of a closure, if it belongs to this program.
#[inline(always)]
pub(super) fn code_of<'p>(closure: &Closure, program: &'p Program) -> Option<&'p FunctionCode> {
    let code = program.codes.get(closure.code as usize)?;
    (code.origin == closure.origin).then_some(code)
}

/// Calls a pure native function with the arguments in `window[1..]`, and stores its result in
/// `window[0]`.
#[inline(always)]
pub(super) fn call_pure(
    native: &'static Native,
    function: PureFunction,
    window: &mut [Value],
    meter: &mut Meter,
) -> Result<(), Raised> {
    let (slot, arguments) = window.split_first_mut().expect("the window has a slot for the result");
    meter.function = native.name;
    meter.slice -= 1;
    let mut result = function(arguments, meter);
    let Ok(value) = &mut result else { return result.map(drop) };
    meter.admit(value)?;
    store_taken(slot, value);
    // The value was moved out of the result, so skip the call of its destructor.
    mem::forget(result);
    arguments.iter_mut().for_each(release);
    Ok(())
}

impl Machine {
    /// Calls the value in slot `at` with the `count` values after it. Afterwards the slot has the
    /// result, or there is a new frame, or `effect` is set.
    pub(super) fn call(
        &mut self,
        program: &Program,
        at: usize,
        count: usize,
    ) -> Result<(), Raised> {
        match &self.stack[at] {
            Value::Function(closure) => match code_of(closure, program) {
                Some(code) => self.enter(program, closure.code, code, at, count),
                None => Err(Raised::from(
                    "the function belongs to another program, or to an earlier version",
                )
                .help("send data instead of functions")),
            },
            Value::Native(native) => {
                native.check_arity(count)?;
                self.call_native(program, native, at, count)
            }
            _ => self.call_data(at, count),
        }
    }

    #[inline(always)]
    pub(super) fn enter(
        &mut self,
        program: &Program,
        index: u32,
        code: &FunctionCode,
        at: usize,
        count: usize,
    ) -> Result<(), Raised> {
        let base = at + 1;
        if code.parameters != count
            || code.has_rest
            || base + code.registers > self.stack.len()
            || self.frames.len() >= self.meter.limits.call_depth
        {
            return self.enter_slowly(program, index as usize, base, count);
        }
        self.meter.slice -= code.steps;
        self.frames.push(CallFrame { code: index, next: 0, base });
        Ok(())
    }

    /// Chooses the arity, grows the stack, and collects the arguments after `&`.
    #[inline(never)]
    fn enter_slowly(
        &mut self,
        program: &Program,
        first: usize,
        base: usize,
        count: usize,
    ) -> Result<(), Raised> {
        let mut index = first;
        while !program.codes[index].accepts(count) {
            if !program.codes[index].has_next {
                return Err(wrong_arity(&program.codes[first..=index], count));
            }
            index += 1;
        }
        let code = &program.codes[index];
        self.push_frame(index as u32, base, code.registers)?;
        self.meter.slice -= code.steps;
        if code.has_rest {
            let fixed = code.parameters - 1;
            self.meter.charge(count - fixed)?;
            let rest = &mut self.stack[base + fixed..base + count];
            let mut rest = if rest.is_empty() {
                Value::Nil
            } else {
                Value::list(rest.iter_mut().map(mem::take))
            };
            self.meter.admit(&mut rest)?;
            self.stack[base + fixed] = rest;
        }
        Ok(())
    }

    fn push_frame(&mut self, code: u32, base: usize, registers: usize) -> Result<(), Raised> {
        let limit = self.meter.limits.call_depth;
        if self.frames.len() >= limit {
            return Err(Raised::new(FaultKind::Depth, format!("calls are nested too deeply: the limit is {limit}"))
                .help("look for a recursion that does not end; `recur` and calls in tail position do not nest"));
        }
        self.grow_stack(base + registers)?;
        self.frames.push(CallFrame { code, next: 0, base });
        Ok(())
    }

    #[inline]
    fn grow_stack(&mut self, slots: usize) -> Result<(), Raised> {
        if slots > self.stack.len() {
            // The capacity of the stack may be twice its length.
            self.meter.check_size(2 * slots * SLOT_BYTES)?;
            self.meter.allocate((slots - self.stack.len()) * SLOT_BYTES);
            self.stack.resize(slots, Value::Nil);
        }
        Ok(())
    }

    /// Calls a native function whose number of arguments is checked.
    pub(super) fn call_native(
        &mut self,
        program: &Program,
        native: &'static Native,
        at: usize,
        count: usize,
    ) -> Result<(), Raised> {
        self.meter.function = native.name;
        let window = &mut self.stack[at..=at + count];
        match native.body {
            NativeBody::Pure(function) => call_pure(native, function, window, &mut self.meter),
            NativeBody::Effect(function) => {
                let bytes = window.iter().map(Value::size_bytes).fold(0, usize::saturating_add);
                self.meter.check_size(bytes)?;
                self.meter.charge(EFFECT_STEPS + bytes / 256)?;
                self.effect = Some(function(&mut window[1..], &mut self.meter, program)?);
                self.effect_slot = at;
                window.iter_mut().for_each(release);
                Ok(())
            }
            NativeBody::Iteration(function) => {
                self.meter.charge(2)?;
                let iteration = function(&mut window[1..], &mut self.meter)?;
                window.iter_mut().for_each(release);
                self.push_frame(ITERATION, at + 1, 1 + iteration.arguments())?;
                self.iterations.push(iteration);
                Ok(())
            }
        }
    }

    /// `(:key map)`, `(map key)`, `(set element)` and `(vector index)`.
    fn call_data(&mut self, at: usize, count: usize) -> Result<(), Raised> {
        let window = &mut self.stack[at..=at + count];
        match &window[0] {
            Value::ShortKeyword(_)
            | Value::Keyword(_)
            | Value::Map(_)
            | Value::Set(_)
            | Value::Vector(_)
                if !(1..=2).contains(&count) =>
            {
                return Err(
                    format!("{} takes 1 or 2 arguments, not {count}", window[0].shown()).into()
                );
            }
            Value::ShortKeyword(_) | Value::Keyword(_) => window.swap(0, 1),
            Value::Map(_) | Value::Set(_) | Value::Vector(_) => {}
            other => {
                let help = match other {
                    Value::Definition(_) => "`(spawn name arguments…)` starts an actor",
                    _ => {
                        "the first form of a list is called; write data as a vector, such as [1 2 3]"
                    }
                };
                return Err(Raised::from(format!("{} is not a function", other.shown())).help(help));
            }
        }
        self.meter.slice -= 1;
        let result = collections::get(window, &mut self.meter)?;
        window.iter_mut().for_each(release);
        store(&mut window[0], result);
        Ok(())
    }

    /// Lets the innermost iteration take the result of its last call and make the next one.
    #[inline(always)]
    pub(super) fn step_iteration(
        &mut self,
        program: &Program,
        frame: CallFrame,
    ) -> Result<(), Raised> {
        let iteration = self.iterations.last_mut().expect("the frame has an iteration");
        let window = &mut self.stack[frame.base..];
        match iteration.step(frame.next != 0, window, &mut self.meter)? {
            IterationStep::Call(count) => {
                if let Some(frame) = self.frames.last_mut() {
                    frame.next = 1;
                }
                if let Value::Function(closure) = &iteration.function
                    && let Some(code) = code_of(closure, program)
                    && !code.reads_closure
                {
                    let index = closure.code;
                    return self.enter(program, index, code, frame.base, count);
                }
                store(&mut window[0], iteration.function.clone());
                self.call(program, frame.base, count)
            }
            IterationStep::Done => {
                self.meter.admit(&mut window[0])?;
                self.iterations.pop();
                self.frames.pop();
                transfer(&mut self.stack, frame.base - 1, frame.base);
                Ok(())
            }
        }
    }
}

#[cold]
fn wrong_arity(arities: &[FunctionCode], count: usize) -> Raised {
    let describe = |code: &FunctionCode| match code.has_rest {
        true => format!("at least {}", code.parameters - 1),
        false => code.parameters.to_string(),
    };
    let accepted = arities.iter().map(describe).collect::<Vec<_>>().join(" or ");
    crate::natives::arity_message(&arities[0].name, &accepted, count).into()
}
