//! Functions that call a function, such as `map` and `reduce`.
//!
//! Each is a state machine that asks the machine for one call at a time. The called function can
//! therefore have effects, and the machine can stop between any two steps.

use super::sequences::{append_all, elements, take_elements};
use super::{MANY, Native, NativeBody, Outcome, pure};
use crate::machine::meter::Meter;
use crate::machine::{store_copy, store_taken, transfer};
use crate::value::sequence::{Sequence, SequenceCursor};
use crate::value::{SLOT_BYTES, Value};
use std::mem;
use triomphe::Arc;

/// The first element of the list that `reduced` returns. No source can contain this symbol.
const REDUCED_MARK: &str = "#reduced";

const fn iterating(
    name: &'static str,
    arity: (usize, usize),
    documentation: &'static str,
    function: super::IterationFunction,
) -> Native {
    Native::new(name, arity, documentation, NativeBody::Iteration(function))
}

#[rustfmt::skip]
pub(super) static NATIVES: &[Native] = &[
    iterating("map", (2, MANY), "(map f colls…)\nThe results of f for the elements. With several collections, f gets an element of each.", |a, m| begin(Purpose::Map, a, m)),
    iterating("mapcat", (2, MANY), "(mapcat f colls…)\nThe elements of all results of f.", |a, m| begin(Purpose::Concatenate, a, m)),
    iterating("keep", (2, 2), "(keep f coll)\nThe results of f that are not nil.", |a, m| begin(Purpose::Keep, a, m)),
    iterating("filter", (2, 2), "(filter test coll)\nThe elements that pass the test.", |a, m| begin(Purpose::Filter(true), a, m)),
    iterating("remove", (2, 2), "(remove test coll)\nThe elements that fail the test.", |a, m| begin(Purpose::Filter(false), a, m)),
    iterating("take-while", (2, 2), "(take-while test coll)\nThe elements before the first that fails the test.", |a, m| begin(Purpose::TakeWhile, a, m)),
    iterating("some", (2, 2), "(some f coll)\nThe first true result of f, or nil.", |a, m| begin(Purpose::Some, a, m)),
    iterating("every?", (2, 2), "(every? test coll)\nWhether all elements pass the test.", |a, m| begin(Purpose::Every, a, m)),
    iterating("reduce", (2, 3), "(reduce f start? coll)\nCalls f with the result so far and each element.", reduce),
    pure("reduced", (1, 1), "(reduced value)\nAs a result of its function, it ends `reduce` with the value.", |a, _| Ok(Value::list([Value::symbol(REDUCED_MARK), mem::take(&mut a[0])]))),
    pure("reduced?", (1, 1), "(reduced? value)\nWhether the value is a result of `reduced`.", |a, _| Ok(reduced_value(&a[0]).is_some().into())),
    pure("unreduced", (1, 1), "(unreduced value)\nThe value in a result of `reduced`, or the value itself.", |a, _| Ok(reduced_value(&a[0]).unwrap_or(&a[0]).clone())),
    iterating("apply", (2, MANY), "(apply f values… coll)\nCalls f with the values and the elements as arguments.", apply),
];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Map,
    Concatenate,
    Keep,
    /// Keeps the elements whose test has this result.
    Filter(bool),
    TakeWhile,
    Some,
    Every,
    Reduce,
    /// One call with all elements.
    Apply(usize),
}

/// The state of a function that calls `function`.
pub(crate) struct Iteration {
    pub(crate) function: Value,
    name: &'static str,
    purpose: Purpose,
    source: SequenceCursor,
    other_sources: Vec<SequenceCursor>,
    /// The start of `reduce`.
    held: Value,
    output: Sequence,
    is_list: bool,
}

pub(crate) enum IterationStep {
    /// The window has this many arguments for the function.
    Call(usize),
    /// The first slot of the window has the result.
    Done,
}

#[inline]
fn reduced_value(value: &Value) -> Option<&Value> {
    let Value::List(items) = value else { return None };
    items.get(1).filter(|_| items.len() == 2 && value.operator() == Some(REDUCED_MARK))
}

fn check_callable(function: &Value, meter: &Meter) -> Outcome<()> {
    match function {
        Value::Function(_)
        | Value::Native(_)
        | Value::Map(_)
        | Value::Set(_)
        | Value::Vector(_) => Ok(()),
        _ if function.as_keyword().is_some() => Ok(()),
        _ => Err(meter.needs("a function as its first argument", function)),
    }
}

fn begin(purpose: Purpose, arguments: &mut [Value], meter: &mut Meter) -> Outcome<Iteration> {
    check_callable(&arguments[0], meter)?;
    if let (Value::Function(_) | Value::Native(_), Some(_)) =
        (&arguments[1], arguments[0].as_sequence())
    {
        return Err(meter
            .needs("a function as its first argument", &arguments[0])
            .help("the collection comes last; thread with `->>`"));
    }
    let (source, is_list) = take_elements(&mut arguments[1], meter)?;
    let (mut other_sources, mut bytes) = (Vec::new(), 0usize);
    for other in &mut arguments[2..] {
        let items = elements(mem::take(other), meter)?;
        bytes = bytes.saturating_add(items.size_bytes());
        meter.check_size(bytes)?;
        meter.charge(1)?;
        other_sources.push(SequenceCursor::new(items));
    }
    Ok(Iteration {
        function: mem::take(&mut arguments[0]),
        name: meter.function,
        purpose,
        source: SequenceCursor::new(source),
        other_sources,
        held: Value::Nil,
        output: Sequence::default(),
        is_list,
    })
}

fn reduce(arguments: &mut [Value], meter: &mut Meter) -> Outcome<Iteration> {
    if let [_, start, collection] = arguments {
        let held = mem::replace(start, mem::take(collection));
        return Ok(Iteration { held, ..begin(Purpose::Reduce, &mut arguments[..2], meter)? });
    }
    let mut iteration = begin(Purpose::Reduce, arguments, meter)?;
    match iteration.source.advance().cloned() {
        Some(first) => iteration.held = first,
        // The function gives the result for no elements: (reduce + []) is (+).
        None => iteration.purpose = Purpose::Apply(0),
    }
    Ok(iteration)
}

fn apply(arguments: &mut [Value], meter: &mut Meter) -> Outcome<Iteration> {
    let [function, leading @ .., last] = arguments else { unreachable!("the arity is checked") };
    let mut items = elements(mem::take(last), meter)?;
    meter.charge(items.len() + leading.len())?;
    leading
        .iter_mut()
        .rev()
        .for_each(|value| Arc::make_mut(&mut items).push_front(mem::take(value)));
    begin(Purpose::Apply(items.len()), &mut [mem::take(function), Value::Vector(items)], meter)
}

impl Iteration {
    /// The number of arguments of each call.
    pub(crate) fn arguments(&self) -> usize {
        match self.purpose {
            Purpose::Apply(count) => count,
            Purpose::Reduce => 2,
            _ => 1 + self.other_sources.len(),
        }
    }

    /// The memory that the iteration holds. `size_of` measures values that may be shared.
    pub(crate) fn size_bytes(&self, mut size_of: impl FnMut(&Value) -> usize) -> usize {
        let sources = self.other_sources.iter().chain([&self.source]).map(SequenceCursor::source);
        let shared = sources.chain([self.function.clone(), self.held.clone()]);
        shared.map(|value| size_of(&value)).fold(self.output.size_bytes(), usize::saturating_add)
    }

    /// Takes the result of the last call from `window[0]`, if there was one, and puts the arguments
    /// of the next call after it.
    #[inline(always)]
    pub(crate) fn step(
        &mut self,
        has_result: bool,
        window: &mut [Value],
        meter: &mut Meter,
    ) -> Outcome<IterationStep> {
        let purpose = self.purpose;
        match purpose {
            Purpose::Reduce => {
                if !has_result {
                    store_taken(&mut window[0], &mut self.held);
                } else if let Some(result) = reduced_value(&window[0]) {
                    window[0] = result.clone();
                    return Ok(IterationStep::Done);
                }
                let Some(item) = self.source.advance() else { return Ok(IterationStep::Done) };
                transfer(window, 1, 0);
                store_copy(&mut window[2], item);
                return Ok(IterationStep::Call(2));
            }
            Purpose::Apply(_) if has_result => return Ok(IterationStep::Done),
            Purpose::Apply(count) => return Ok(self.spread(&mut window[1..=count])),
            _ if has_result && !self.collect(&mut window[0], meter)? => {
                return Ok(IterationStep::Done);
            }
            _ => {}
        }
        let Some(item) = self.source.advance() else { return Ok(self.finish(&mut window[0])) };
        store_copy(&mut window[1], item);
        if self.other_sources.is_empty() {
            Ok(IterationStep::Call(1))
        } else {
            self.add_others(window, meter)
        }
    }

    #[inline(never)]
    fn spread(&mut self, slots: &mut [Value]) -> IterationStep {
        let mut source = mem::replace(&mut self.source, SequenceCursor::new(Arc::default()));
        slots.iter_mut().for_each(|slot| store_copy(slot, source.advance().unwrap_or(&Value::Nil)));
        IterationStep::Call(slots.len())
    }

    #[inline(never)]
    fn add_others(&mut self, window: &mut [Value], meter: &mut Meter) -> Outcome<IterationStep> {
        meter.charge(self.other_sources.len())?;
        for index in 0..self.other_sources.len() {
            let Some(item) = self.other_sources[index].advance() else {
                window[1..2 + index].fill(Value::Nil);
                return Ok(self.finish(&mut window[0]));
            };
            store_copy(&mut window[2 + index], item);
        }
        Ok(IterationStep::Call(1 + self.other_sources.len()))
    }

    /// Uses the result of a call. If the other elements do not matter, it replaces the result by the
    /// final one and returns `false`.
    #[inline(always)]
    fn collect(&mut self, result: &mut Value, meter: &mut Meter) -> Outcome<bool> {
        meter.allocate(SLOT_BYTES);
        match (self.purpose, result.is_truthy()) {
            (Purpose::Keep, _) if matches!(result, Value::Nil) => {}
            (Purpose::Map | Purpose::Keep, _) => self.output.push_taken(result),
            (Purpose::Filter(true) | Purpose::TakeWhile, true)
            | (Purpose::Filter(false), false) => {
                store_copy(result, self.source.current().unwrap_or(&Value::Nil));
                self.output.push_taken(result);
            }
            (Purpose::TakeWhile, false) => {
                self.finish(result);
                return Ok(false);
            }
            (Purpose::Some, true) => return Ok(false),
            (Purpose::Every, false) => {
                *result = Value::Bool(false);
                return Ok(false);
            }
            (Purpose::Concatenate, _) => {
                meter.function = self.name;
                append_all(&mut self.output, mem::take(result), meter)?;
            }
            _ => {}
        }
        Ok(true)
    }

    #[inline(never)]
    fn finish(&mut self, result: &mut Value) -> IterationStep {
        *result = match self.purpose {
            Purpose::Some => Value::Nil,
            Purpose::Every => Value::Bool(true),
            _ => mem::take(&mut self.output).into_value(self.is_list),
        };
        IterationStep::Done
    }
}
