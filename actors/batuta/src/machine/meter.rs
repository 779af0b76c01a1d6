//! Counts the fuel and the allocations of a machine, and describes why a step failed.

use crate::fault::FaultKind;
use crate::value::{DEPTH_MAX, SLOT_BYTES, Value};

/// A native function allocates at most this much for each step that it charges.
pub(crate) const BYTES_PER_STEP: usize = 192;
/// The maximum number of bytes that one change of a shared collection copies.
const PATH_BYTES: usize = 4_096;
/// Text is copied and searched at this many bytes per step.
const TEXT_BYTES_PER_STEP: usize = 16;

/// The limits of a machine. They apply from one `start` to the next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MachineLimits {
    /// Steps. A call and a turn of a loop are one step each.
    pub fuel: u64,
    /// The size of all values that the machine can reach.
    pub memory_bytes: usize,
    /// Calls that have not returned.
    pub call_depth: usize,
}

impl Default for MachineLimits {
    fn default() -> MachineLimits {
        MachineLimits { fuel: 50_000_000, memory_bytes: 64 << 20, call_depth: 100_000 }
    }
}

/// A fault without its source location. It is boxed, so that a `Result` is no larger than a value.
#[derive(Debug)]
pub(crate) struct Raised(Box<(FaultKind, String, Option<String>)>);

impl Raised {
    #[cold]
    pub(crate) fn new(kind: FaultKind, message: impl Into<String>) -> Raised {
        Raised(Box::new((kind, message.into(), None)))
    }

    pub(crate) fn memory(message: String) -> Raised {
        Raised::new(FaultKind::Memory, message)
    }

    pub(crate) fn help(mut self, help: impl Into<String>) -> Raised {
        self.0.2 = Some(help.into());
        self
    }

    pub(crate) fn message(&self) -> &str {
        &self.0.1
    }

    pub(crate) fn into_parts(self) -> (FaultKind, String, Option<String>) {
        *self.0
    }
}

impl From<String> for Raised {
    fn from(message: String) -> Raised {
        Raised::new(FaultKind::Error, message)
    }
}

impl From<&str> for Raised {
    fn from(message: &str) -> Raised {
        Raised::new(FaultKind::Error, message)
    }
}

pub(crate) struct Meter {
    pub(super) limits: MachineLimits,
    /// The steps that are left in this slice. A native function may make it negative.
    pub(super) slice: i64,
    /// The steps that are left after this slice.
    reserve: i64,
    /// The bytes that may be allocated until the memory is measured again.
    pub(super) unmeasured: isize,
    /// The name of the running native function, for its messages.
    pub(crate) function: &'static str,
    /// The number of the last name that `gensym` made.
    pub(crate) generated_names: u64,
}

impl Meter {
    pub(super) fn new(mut limits: MachineLimits) -> Meter {
        // Sums of steps and of sizes must not overflow.
        limits.fuel = limits.fuel.min(1 << 60);
        limits.memory_bytes = limits.memory_bytes.min(1 << 44);
        let unmeasured = limits.memory_bytes as isize;
        Meter {
            limits,
            slice: 0,
            reserve: limits.fuel as i64,
            unmeasured,
            function: "",
            generated_names: 0,
        }
    }

    pub(super) fn refuel(&mut self) {
        (self.slice, self.reserve) = (0, self.limits.fuel as i64);
    }

    pub(super) fn begin_slice(&mut self, steps: u64) {
        let left = self.slice + self.reserve;
        self.slice = left.min(steps.clamp(1, 1 << 60) as i64);
        self.reserve = left - self.slice;
    }

    pub(super) fn fuel_used(&self) -> u64 {
        self.limits.fuel - (self.slice + self.reserve).max(0) as u64
    }

    pub(super) fn check_fuel(&self) -> Result<(), Raised> {
        if self.slice + self.reserve >= 0 { Ok(()) } else { Err(self.out_of_fuel()) }
    }

    #[cold]
    fn out_of_fuel(&self) -> Raised {
        Raised::new(FaultKind::Fuel, format!("out of fuel after {} steps", self.limits.fuel))
            .help("look for a loop that does not end, or divide the work among several messages")
    }

    /// Pays for work before it is done.
    #[inline]
    pub(crate) fn charge(&mut self, steps: usize) -> Result<(), Raised> {
        let steps = steps.min(1 << 48);
        self.slice -= steps as i64;
        self.allocate(steps * BYTES_PER_STEP);
        self.check_fuel()
    }

    #[inline]
    pub(crate) fn charge_text(&mut self, bytes: usize) -> Result<(), Raised> {
        self.charge(bytes / TEXT_BYTES_PER_STEP)
    }

    /// Pays for using a value as a key.
    #[inline]
    pub(crate) fn charge_key(&mut self, key: &Value) -> Result<(), Raised> {
        if key.is_shared() { self.charge(key.size_bytes() / SLOT_BYTES) } else { Ok(()) }
    }

    /// Pays for comparing two values.
    #[inline]
    pub(crate) fn charge_comparison(&mut self, left: &Value, right: &Value) -> Result<(), Raised> {
        match left.is_shared() && right.is_shared() {
            true => self.charge(left.size_bytes().min(right.size_bytes()) / SLOT_BYTES),
            false => Ok(()),
        }
    }

    /// Pays for building a collection of `count` elements of `bytes` each.
    pub(crate) fn charge_elements(&mut self, count: usize, bytes: usize) -> Result<(), Raised> {
        self.check_size(count.saturating_mul(bytes))?;
        self.charge(count)
    }

    #[inline]
    pub(crate) fn allocate(&mut self, bytes: usize) {
        self.unmeasured = self.unmeasured.saturating_sub_unsigned(bytes);
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.limits.memory_bytes
    }

    #[inline]
    pub(crate) fn check_size(&self, bytes: usize) -> Result<(), Raised> {
        if bytes <= self.limits.memory_bytes { Ok(()) } else { Err(self.out_of_memory()) }
    }

    #[cold]
    pub(crate) fn out_of_memory(&self) -> Raised {
        let limit = match self.limits.memory_bytes {
            bytes if bytes.is_multiple_of(1 << 20) => format!("{} MiB", bytes >> 20),
            bytes => format!("{bytes} bytes"),
        };
        Raised::memory(format!("out of memory: the limit is {limit}")).help(
            "a part that occurs in several values counts each time; keep less, or work in portions",
        )
    }

    /// Checks the size and the depth of a new value, and counts its allocation.
    #[inline]
    pub(crate) fn admit(&mut self, value: &mut Value) -> Result<(), Raised> {
        if !value.is_shared() {
            return Ok(());
        }
        let size = value.size_bytes();
        self.allocate(size.min(PATH_BYTES));
        self.check_size(size)?;
        if value.depth() > DEPTH_MAX { self.check_depth(value) } else { Ok(()) }
    }

    #[cold]
    fn check_depth(&mut self, value: &mut Value) -> Result<(), Raised> {
        self.charge_key(value)?;
        value.correct_depth();
        if value.depth() <= DEPTH_MAX {
            return Ok(());
        }
        Err(Raised::new(FaultKind::Depth, format!("a value is nested deeper than {DEPTH_MAX} levels"))
            .help("keep a long chain in a vector; a function counts as a level above the values that it captures"))
    }

    /// The fault for an argument of the wrong type.
    #[cold]
    pub(crate) fn needs(&self, expected: &str, found: &Value) -> Raised {
        format!("{} needs {expected}, not {}", self.function, found.shown()).into()
    }
}
