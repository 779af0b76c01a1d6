//! Finds the uses of procedures in code that has no commit. This needs the whole program, because
//! a definition can follow its use.

use crate::source::{SourceError, Span};
use std::collections::{BTreeMap, BTreeSet};

/// The uses of definitions in the code that was compiled so far.
#[derive(Default)]
pub(crate) struct NameUses {
    /// The first use of each definition in the current form of the top level.
    in_form: BTreeMap<u16, Span>,
    /// The first use of each definition in code whose appends have no common commit.
    outside_commits: BTreeMap<u16, Span>,
    procedures: BTreeSet<u16>,
}

impl NameUses {
    pub(crate) fn add(&mut self, index: u16, span: Span) {
        self.in_form.entry(index).or_insert(span);
    }

    pub(super) fn add_procedure(&mut self, index: u16) {
        self.procedures.insert(index);
    }

    /// Drops the uses of a definition that commits its appends together.
    pub(super) fn end_committing_form(&mut self) {
        self.in_form.clear();
    }

    pub(super) fn end_form(&mut self) {
        for (index, span) in std::mem::take(&mut self.in_form) {
            self.outside_commits.entry(index).or_insert(span);
        }
    }

    pub(super) fn calls_without_commit(&self) -> impl Iterator<Item = SourceError> {
        let calls = self.procedures.iter().filter_map(|index| self.outside_commits.get(index));
        calls.map(|span| {
            SourceError::new("this call of a procedure is not atomic", *span).help(
                "call it from a client, a `defproc`, a trigger or a durable actor; or define it \
                 with `defn` if it needs no commit",
            )
        })
    }
}
