//! Keeps the earlier version of an actor from repeating what a faulty version has done for the same message.
//!
//! The journal also has reads, times and random numbers. So the earlier version computes the same arguments,
//! unless its code differs.

use crate::limits::MemoryCharge;
use pyralog_batuta::{ProgramEffect, Value};
use std::collections::{HashMap, VecDeque};
use std::fmt::{self, Write};
use twox_hash::XxHash3_128;

/// The memory of a journal. Effects that change nothing get half of it.
const BYTES_MAX: usize = 2 << 20;
/// The memory of an entry besides its result.
const ENTRY_BYTES: usize = 200;
/// Bounds the time to print an effect. An appended record of 1 MiB prints as 5 MiB.
const PRINTED_BYTES_MAX: usize = 8 << 20;

/// The results of the effects for one message.
pub struct EffectJournal {
    results: HashMap<EffectKey, VecDeque<Value>>,
    charge: MemoryCharge,
    stage: JournalStage,
}

#[derive(PartialEq, Eq)]
enum JournalStage {
    Recording,
    /// The faulty version has had an effect that the journal cannot stand in for.
    Incomplete,
    Replaying,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct EffectKey {
    class: EffectClass,
    /// The hash of the printed effect, in which the functions of two versions look alike.
    digest: u128,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum EffectClass {
    Write,
    /// Its result is outdated after a further write.
    Read,
    /// A time, an id or a random number.
    Nondeterministic,
}

/// What to do with an effect.
pub enum JournalStep {
    Perform,
    /// Perform it, and `record` its result.
    Record(EffectKey),
    Return(Value),
}

impl EffectJournal {
    pub fn new(charge: MemoryCharge) -> EffectJournal {
        EffectJournal { results: HashMap::new(), charge, stage: JournalStage::Recording }
    }

    pub fn step(&mut self, effect: &ProgramEffect) -> JournalStep {
        use ProgramEffect as Effect;
        let class = match effect {
            _ if self.stage == JournalStage::Incomplete => return JournalStep::Perform,
            Effect::Reply { .. }
            | Effect::Caller
            | Effect::Receive { .. }
            | Effect::BeginProcedure
            | Effect::EndProcedure { .. }
            | Effect::SelfActor
            | Effect::KeyedActor { .. }
            | Effect::Whereis { .. }
            | Effect::FindActors { .. }
            | Effect::Actors
            | Effect::Inspect(_)
            | Effect::Deref(_) => return JournalStep::Perform,
            // A message that was taken is gone, and what was started runs the faulty code.
            Effect::Accept { .. }
            | Effect::Spawn { .. }
            | Effect::StartSupervisor { .. }
            | Effect::DeployMap { .. }
            | Effect::DeployReduce { .. } => return self.give_up(),
            Effect::Now | Effect::Random | Effect::ScarabId | Effect::Timestamp => {
                EffectClass::Nondeterministic
            }
            Effect::GetRecord { .. }
            | Effect::Read { .. }
            | Effect::Query { .. }
            | Effect::CounterValue(_) => EffectClass::Read,
            _ => EffectClass::Write,
        };
        let Some(key) = digest(effect).map(|digest| EffectKey { class, digest }) else {
            return self.give_up();
        };
        if self.stage == JournalStage::Recording {
            return JournalStep::Record(key);
        }
        let result = self.results.get_mut(&key).and_then(VecDeque::pop_front);
        if result.is_none() && class == EffectClass::Write {
            self.results.retain(|key, _| key.class != EffectClass::Read);
        }
        result.map_or(JournalStep::Perform, JournalStep::Return)
    }

    pub fn record(&mut self, key: EffectKey, result: &Value) {
        let bytes = result.size_bytes().saturating_add(ENTRY_BYTES + self.charge.bytes());
        let is_write = key.class == EffectClass::Write;
        if bytes <= (if is_write { BYTES_MAX } else { BYTES_MAX / 2 })
            && self.charge.resize(bytes).is_ok()
        {
            self.results.entry(key).or_default().push_back(result.clone());
        } else if is_write {
            self.give_up();
        }
    }

    /// Returns false if a second run could repeat an effect, or wait for good.
    pub fn begin_replay(&mut self) -> bool {
        std::mem::replace(&mut self.stage, JournalStage::Replaying) == JournalStage::Recording
    }

    fn give_up(&mut self) -> JournalStep {
        if self.stage == JournalStage::Recording {
            self.stage = JournalStage::Incomplete;
        }
        JournalStep::Perform
    }
}

/// `None` if the effect is too large.
fn digest(effect: &ProgramEffect) -> Option<u128> {
    let mut out = HashingWriter { hasher: XxHash3_128::new(), bytes: 0 };
    let written = match effect {
        ProgramEffect::Call { to, message, .. } => write!(out, "call {to:?} {message:?}"),
        _ => write!(out, "{effect:?}"),
    };
    written.ok().map(|()| out.hasher.finish_128())
}

struct HashingWriter {
    hasher: XxHash3_128,
    bytes: usize,
}

impl Write for HashingWriter {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.hasher.write(text.as_bytes());
        self.bytes += text.len();
        if self.bytes <= PRINTED_BYTES_MAX { Ok(()) } else { Err(fmt::Error) }
    }
}
