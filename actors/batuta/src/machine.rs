//! The register machine. It runs until its function returns, has an effect, or has used a slice of
//! fuel. It performs no I/O and never recurses on the native stack.
//!
//! The registers of a call are a window of one stack. The slot below the window holds the called
//! function, and later its result.

mod calls;
mod interpreter;
pub(crate) mod meter;

use crate::effect::ProgramEffect;
use crate::fault::{FaultCall, FaultKind, ProgramFault};
use crate::natives::iteration::Iteration;
use crate::program::Program;
use crate::value::{SLOT_BYTES, Value};
use meter::{MachineLimits, Meter, Raised};
use std::collections::BTreeSet;
use std::mem;

/// The steps that a host should run before it lets other work run.
pub const FUEL_SLICE: u64 = 20_000;
const FAULT_CALLS_MAX: usize = 16;
/// The code of a frame that belongs to an [`Iteration`].
const ITERATION: u32 = u32::MAX;
/// A stack with more slots than this is freed when the function ends.
const KEPT_SLOTS: usize = 1_024;

/// The reason why [`Machine::run`] returned.
#[derive(Debug)]
pub enum RunResult {
    /// The function returned this value.
    Done(Value),
    /// The host must perform the effect, and then call `resume` or `fail`.
    Effect(ProgramEffect),
    /// The slice of fuel is used up. The machine can run again.
    OutOfFuel,
    /// The function failed, or exceeded a limit.
    Fault(ProgramFault),
}

/// Runs one function at a time.
pub struct Machine {
    stack: Vec<Value>,
    frames: Vec<CallFrame>,
    /// The states of the frames whose code is [`ITERATION`].
    iterations: Vec<Iteration>,
    pub(crate) meter: Meter,
    phase: MachinePhase,
    /// The effect that the last call has requested.
    effect: Option<ProgramEffect>,
    /// The slot for the result of that effect.
    effect_slot: usize,
    /// The last fault was a read of a definition that has no value yet.
    pub met_unbound: bool,
}

#[derive(Clone, Copy)]
struct CallFrame {
    code: u32,
    /// The next operation. For an iteration, 0 until it has made its first call.
    next: u32,
    /// The index of the first register in the stack.
    base: usize,
}

enum MachinePhase {
    Idle,
    /// The stack has a function and this many arguments.
    Starting(usize),
    Running,
    Waiting,
    Resumed,
    Failed(String),
}

/// The reason why the interpreter returned without a fault.
enum Pause {
    Done,
    Effect,
    Slice,
}

impl Machine {
    /// A machine without a function. It allocates nothing.
    pub fn new(limits: MachineLimits) -> Machine {
        Machine {
            stack: Vec::new(),
            frames: Vec::new(),
            iterations: Vec::new(),
            meter: Meter::new(limits),
            phase: MachinePhase::Idle,
            effect: None,
            effect_slot: 0,
            met_unbound: false,
        }
    }

    /// Prepares a call with full fuel. An unfinished call is dropped.
    pub fn start(&mut self, function: Value, arguments: Vec<Value>) {
        self.clear();
        self.meter = Meter::new(self.meter.limits);
        self.met_unbound = false;
        self.phase = MachinePhase::Starting(arguments.len());
        self.stack.push(function);
        self.stack.extend(arguments);
    }

    /// Gives the result of the last effect.
    pub fn resume(&mut self, result: Value) {
        if matches!(self.phase, MachinePhase::Waiting) {
            self.stack[self.effect_slot] = result;
            self.phase = MachinePhase::Resumed;
        }
    }

    /// Makes the next `run` return a fault at the current place.
    pub fn fail(&mut self, message: impl Into<String>) {
        self.phase = MachinePhase::Failed(message.into());
    }

    /// The steps since `start` or `refuel`.
    pub fn fuel_used(&self) -> u64 {
        self.meter.fuel_used()
    }

    /// Gives the running function its whole fuel again.
    pub fn refuel(&mut self) {
        self.meter.refuel();
    }

    /// Runs about `fuel_slice` steps. A native function is not interrupted.
    ///
    /// Until the function has ended, `program` must be the same program, or an extension of it.
    pub fn run(&mut self, program: &Program, fuel_slice: u64) -> RunResult {
        self.meter.begin_slice(fuel_slice);
        match self.advance(program) {
            Ok(Pause::Slice) => RunResult::OutOfFuel,
            Ok(Pause::Effect) => {
                self.phase = MachinePhase::Waiting;
                RunResult::Effect(self.effect.take().expect("the call has stored its effect"))
            }
            Ok(Pause::Done) => {
                let result = mem::take(&mut self.stack[0]);
                self.clear();
                RunResult::Done(result)
            }
            Err(raised) => {
                let fault = self.fault(raised, program);
                self.clear();
                RunResult::Fault(fault)
            }
        }
    }

    fn advance(&mut self, program: &Program) -> Result<Pause, Raised> {
        let misuse = |message: &str| Err(Raised::new(FaultKind::Host, message));
        match mem::replace(&mut self.phase, MachinePhase::Running) {
            MachinePhase::Idle => return misuse("the machine was not started"),
            MachinePhase::Waiting => return misuse("the effect has no result"),
            MachinePhase::Failed(message) => return misuse(&message),
            MachinePhase::Running => {}
            MachinePhase::Resumed => self.admit_from_host(self.effect_slot)?,
            MachinePhase::Starting(arguments) => {
                (0..=arguments).try_for_each(|slot| self.admit_from_host(slot))?;
                self.call(program, 0, arguments)?;
                if self.effect.is_some() {
                    return Ok(Pause::Effect);
                }
            }
        }
        self.interpret(program)
    }

    fn admit_from_host(&mut self, slot: usize) -> Result<(), Raised> {
        self.meter.allocate(self.stack[slot].size_bytes());
        self.meter.admit(&mut self.stack[slot])
    }

    fn clear(&mut self) {
        self.phase = MachinePhase::Idle;
        self.effect = None;
        self.stack.clear();
        self.frames.clear();
        self.iterations.clear();
        if self.stack.capacity() > KEPT_SLOTS {
            (self.stack, self.frames, self.iterations) = Default::default();
        }
    }

    /// Adds up the memory that the machine can reach. A large value that is in several registers
    /// counts once. The time grows with the depth of the calls.
    pub fn memory_bytes(&self) -> usize {
        let mut live = self.stack.len() * SLOT_BYTES
            + self.frames.len() * size_of::<CallFrame>()
            + self.iterations.len() * size_of::<Iteration>();
        let mut counted = BTreeSet::new();
        let mut size_of_new = |value: &Value| match value.size_bytes() {
            size if size > 256
                && value.identity().is_some_and(|address| !counted.insert(address)) =>
            {
                0
            }
            size => size,
        };
        for value in self.stack.iter().filter(|value| value.is_shared()) {
            live = live.saturating_add(size_of_new(value));
        }
        for iteration in &self.iterations {
            live = live.saturating_add(iteration.size_bytes(&mut size_of_new));
        }
        live
    }

    #[cold]
    #[inline(never)]
    fn measure(&mut self) -> Result<(), Raised> {
        let live = self.memory_bytes();
        self.meter.check_size(live)?;
        self.meter.charge(self.stack.len() / 16 + self.iterations.len())?;
        let limit = self.meter.memory_bytes();
        self.meter.unmeasured = (limit - live).max(limit / 16) as isize;
        Ok(())
    }

    fn fault(&self, raised: Raised, program: &Program) -> ProgramFault {
        let (kind, message, help) = raised.into_parts();
        let running = self.frames.iter().rev().filter_map(|frame| {
            let code = program.codes.get(frame.code as usize)?;
            let span = *code.spans.get((frame.next as usize).saturating_sub(1))?;
            if program.sources.is_in_prelude(span) {
                return None;
            }
            Some(FaultCall { function: code.name.to_string(), place: program.sources.place(span)? })
        });
        let calls: Vec<FaultCall> = running.take(FAULT_CALLS_MAX).collect();
        let place = calls.first().map(|call| call.place.clone());
        ProgramFault { kind, message, place, help, calls }
    }
}

/// Stores a value. Most old values need no drop, and the check for that is inlined.
#[inline(always)]
pub(crate) fn store(slot: &mut Value, value: Value) {
    if slot.is_shared() {
        *slot = value;
    } else {
        mem::forget(mem::replace(slot, value));
    }
}

/// Stores an integer without building a value in memory first.
#[inline(always)]
fn store_int(slot: &mut Value, number: i64) {
    match slot {
        Value::Int(old) => *old = number,
        _ => {
            release(slot);
            mem::forget(mem::replace(slot, Value::Int(number)));
        }
    }
}

/// Drops the shared memory of a slot, so that a collection can get a single owner again.
#[inline(always)]
fn release(slot: &mut Value) {
    if slot.is_shared() {
        release_shared(slot);
    }
}

#[inline(never)]
fn release_shared(slot: &mut Value) {
    *slot = Value::Nil;
}

/// Stores a boolean without building a value in memory first.
#[inline(always)]
fn store_bool(slot: &mut Value, truth: bool) {
    release(slot);
    mem::forget(mem::replace(slot, Value::Bool(truth)));
}

/// Copies a value into a slot.
///
/// An integer is written with two stores, for its tag and its number. One wide load of both would
/// stall the processor, so this function and the next two handle integers separately.
#[inline(always)]
pub(crate) fn store_copy(slot: &mut Value, value: &Value) {
    match value {
        Value::Int(number) => store_int(slot, *number),
        _ => store(slot, value.clone()),
    }
}

/// Moves a value into a slot.
#[inline(always)]
pub(crate) fn store_taken(slot: &mut Value, value: &mut Value) {
    match value {
        Value::Int(number) => store_int(slot, *number),
        Value::Bool(truth) => store_bool(slot, *truth),
        _ => {
            release(slot);
            mem::swap(slot, value);
        }
    }
}

/// Moves a value to another slot.
#[inline(always)]
pub(crate) fn transfer(slots: &mut [Value], to: usize, from: usize) {
    if let Value::Int(number) = slots[from] {
        store_int(&mut slots[to], number);
    } else if let Ok([slot, value]) = slots.get_disjoint_mut([to, from]) {
        store_taken(slot, value);
    }
}
