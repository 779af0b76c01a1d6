//! Compiled functions and their operations. `docs/batuta-machine.md` describes each operation.

use crate::natives::Native;
use crate::source::Span;
use crate::value::Value;
use crate::value::number::Comparison;
use std::sync::Arc;

/// The index of a register in the window of a function.
pub(crate) type Register = u16;

/// Code without jumps is charged one step for this many operations, so that a step takes bounded
/// time.
pub(crate) const OPERATIONS_PER_STEP: usize = 32;

const _: () = assert!(size_of::<Operation>() == 8);

/// `d` is the target register, `a`, `b` and `s` are sources, `k` is the index of a constant, `v` is
/// an integer, `n` is a count, and `to` is the index of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[rustfmt::skip]
pub(crate) enum Operation {
    Const { d: Register, k: u16 },
    Int { d: Register, v: i32 },
    Bool { d: Register, v: bool },
    Nil { d: Register },
    Move { d: Register, s: Register },
    /// A `Move` from a register that is not read again.
    Take { d: Register, s: Register },
    Global { d: Register, g: u16 },
    Captured { d: Register, i: u16 },
    CurrentFunction { d: Register },
    /// Takes the captured values from the `n` registers at `d`.
    Closure { d: Register, code: u16, n: u16 },

    Add { d: Register, a: Register, b: Register },
    Sub { d: Register, a: Register, b: Register },
    Mul { d: Register, a: Register, b: Register },
    Mod { d: Register, a: Register, b: Register },
    AddInt { d: Register, a: Register, v: i16 },
    SubInt { d: Register, a: Register, v: i16 },

    /// Takes `s` and adds it to the collection in `d`.
    Conj { d: Register, s: Register },

    Jump { to: u16 },
    JumpIf { a: Register, to: u16 },
    JumpUnless { a: Register, to: u16 },
    JumpUnlessOrder { order: Comparison, a: Register, b: Register, to: u16 },
    JumpUnlessOrderInt { order: Comparison, a: Register, v: i16, to: u16 },
    JumpUnlessOrderConst { order: Comparison, a: Register, k: u16, to: u16 },
    JumpUnlessEqual { a: Register, b: Register, to: u16 },
    JumpUnlessEqualInt { a: Register, v: i16, to: u16 },
    JumpUnlessEqualConst { a: Register, k: u16, to: u16 },
    /// The only backward jump. It first takes `s` into `d`.
    Repeat { d: Register, s: Register, to: u16 },

    JumpUnlessLength { a: Register, n: u16, to: u16 },
    JumpUnlessMinLength { a: Register, n: u16, to: u16 },
    JumpUnlessMap { a: Register, to: u16 },
    JumpUnlessHas { a: Register, k: u16, to: u16 },
    Nth { d: Register, a: Register, i: u16 },
    Tail { d: Register, a: Register, i: u16 },
    Field { d: Register, a: Register, k: u16 },
    NoMatch { s: Register },

    /// The function is in `at` and its `n` arguments follow. The result replaces the function.
    Call { at: Register, n: u16 },
    CallGlobal { at: Register, n: u16, g: u16 },
    CallNative { at: Register, n: u16, k: u16 },
    TailCall { at: Register, n: u16 },
    Return { s: Register },
    /// `(? result)`.
    Try { d: Register, s: Register },
}

impl Operation {
    /// The target of a jump.
    pub(crate) fn target(&mut self) -> Option<&mut u16> {
        use Operation::*;
        match self {
            Jump { to }
            | JumpIf { to, .. }
            | JumpUnless { to, .. }
            | JumpUnlessOrder { to, .. }
            | JumpUnlessOrderInt { to, .. }
            | JumpUnlessOrderConst { to, .. }
            | JumpUnlessEqual { to, .. }
            | JumpUnlessEqualInt { to, .. }
            | JumpUnlessEqualConst { to, .. }
            | Repeat { to, .. }
            | JumpUnlessLength { to, .. }
            | JumpUnlessMinLength { to, .. }
            | JumpUnlessMap { to, .. }
            | JumpUnlessHas { to, .. } => Some(to),
            _ => None,
        }
    }
}

/// A function for one number of arguments. The other arities follow it in the program.
///
/// Each field is shared separately, instead of the whole struct. That saves one pointer load in
/// every call.
#[derive(Clone)]
pub(crate) struct FunctionCode {
    pub(crate) name: Arc<str>,
    pub(crate) origin: u64,
    /// The number of parameters, including the one after `&`.
    pub(crate) parameters: usize,
    pub(crate) has_rest: bool,
    /// The next code in the program is another arity of this function.
    pub(crate) has_next: bool,
    /// The code reads its closure, so the caller must put it below the arguments.
    pub(crate) reads_closure: bool,
    pub(crate) registers: usize,
    /// The fuel for a call.
    pub(crate) steps: i64,
    pub(crate) operations: Arc<[Operation]>,
    /// The source span of each operation.
    pub(crate) spans: Arc<[Span]>,
    pub(crate) constants: Arc<[Value]>,
    pub(crate) natives: Arc<[&'static Native]>,
}

impl FunctionCode {
    pub(crate) fn accepts(&self, arguments: usize) -> bool {
        if self.has_rest { arguments + 1 >= self.parameters } else { arguments == self.parameters }
    }
}
