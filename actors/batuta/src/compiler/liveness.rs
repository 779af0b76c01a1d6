//! Finds the last read of each register in compiled code, and turns such a `Move` into a `Take`.
//!
//! A collection that is taken keeps a single owner, so a native function can change it in place.

use super::Compiled;
use crate::code::{Operation, Register};
use std::collections::BTreeMap;
use std::ops::Range;

/// A set of registers.
#[derive(Clone, PartialEq)]
struct RegisterSet(Vec<u64>);

impl RegisterSet {
    fn contains(&self, register: Register) -> bool {
        self.0[usize::from(register / 64)] >> (register % 64) & 1 == 1
    }

    fn set(&mut self, register: Register, is_live: bool) {
        let word = &mut self.0[usize::from(register / 64)];
        *word = *word & !(1 << (register % 64)) | u64::from(is_live) << (register % 64);
    }
}

/// Goes backwards over the code until the live registers at all jump targets stay the same.
pub(super) fn take_last_uses(
    operations: &mut [Operation],
    registers: usize,
    mut charge: impl FnMut(usize) -> Compiled,
) -> Compiled {
    let empty = RegisterSet(vec![0; registers / 64 + 1]);
    let targets = operations.iter_mut().filter_map(|operation| operation.target().copied());
    let mut live_at: BTreeMap<u16, RegisterSet> =
        targets.map(|target| (target, empty.clone())).collect();
    loop {
        charge(operations.len() * (1 + empty.0.len() / 8))?;
        let (mut live, mut has_changed, mut last_uses) = (empty.clone(), false, Vec::new());
        for (index, mut operation) in operations.iter().copied().enumerate().rev() {
            if !continues(operation) {
                live.0.fill(0);
            }
            if let Some(target) = operation.target() {
                live.0.iter_mut().zip(&live_at[target].0).for_each(|(word, other)| *word |= other);
            }
            if let Operation::Move { d, s } = operation
                && !live.contains(s)
            {
                last_uses.push((index, Operation::Take { d, s }));
            }
            let (written, read) = accesses(operation);
            written.into_iter().for_each(|register| live.set(register, false));
            read.into_iter().flatten().for_each(|register| live.set(register, true));
            if let Some(known) = live_at.get_mut(&(index as u16)).filter(|known| **known != live) {
                known.clone_from(&live);
                has_changed = true;
            }
        }
        if !has_changed {
            last_uses.into_iter().for_each(|(index, take)| operations[index] = take);
            return Ok(());
        }
    }
}

/// Whether execution can fall through from this operation to the next.
fn continues(operation: Operation) -> bool {
    use Operation::*;
    !matches!(operation, Jump { .. } | Repeat { .. } | Return { .. } | NoMatch { .. })
}

/// The register that an operation writes, and the registers that it reads.
fn accesses(operation: Operation) -> (Option<Register>, [Range<Register>; 2]) {
    use Operation::*;
    let one = |register: Register| register..register + 1;
    match operation {
        Jump { .. } => (None, [0..0, 0..0]),
        Repeat { d, s, .. } if d == s => (None, [0..0, 0..0]),
        Const { d, .. }
        | Int { d, .. }
        | Bool { d, .. }
        | Nil { d }
        | Global { d, .. }
        | Captured { d, .. }
        | CurrentFunction { d } => (Some(d), [0..0, 0..0]),
        Move { d, s } | Take { d, s } | Repeat { d, s, .. } | Try { d, s } => {
            (Some(d), [one(s), 0..0])
        }
        AddInt { d, a, .. }
        | SubInt { d, a, .. }
        | Nth { d, a, .. }
        | Tail { d, a, .. }
        | Field { d, a, .. } => (Some(d), [one(a), 0..0]),
        Add { d, a, b } | Sub { d, a, b } | Mul { d, a, b } | Mod { d, a, b } => {
            (Some(d), [one(a), one(b)])
        }
        Conj { d, s } => (Some(d), [one(d), one(s)]),
        Closure { d, n, .. } => (Some(d), [d..d + n, 0..0]),
        JumpUnlessOrder { a, b, .. } | JumpUnlessEqual { a, b, .. } => (None, [one(a), one(b)]),
        JumpIf { a, .. }
        | JumpUnless { a, .. }
        | JumpUnlessOrderInt { a, .. }
        | JumpUnlessOrderConst { a, .. }
        | JumpUnlessEqualInt { a, .. }
        | JumpUnlessEqualConst { a, .. }
        | JumpUnlessLength { a, .. }
        | JumpUnlessMinLength { a, .. }
        | JumpUnlessMap { a, .. }
        | JumpUnlessHas { a, .. }
        | NoMatch { s: a }
        | Return { s: a } => (None, [one(a), 0..0]),
        Call { at, n } | TailCall { at, n } => (Some(at), [at..at + 1 + n, 0..0]),
        CallGlobal { at, n, .. } | CallNative { at, n, .. } => {
            (Some(at), [at + 1..at + 1 + n, 0..0])
        }
    }
}
