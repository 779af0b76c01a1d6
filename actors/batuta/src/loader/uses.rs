//! Warnings that depend on the whole program, because a definition can follow its use.

use crate::loader::Resolved;
use crate::source::{SourceError, Span};
use std::collections::{BTreeMap, BTreeSet};

/// The uses of names in the code that was compiled so far.
#[derive(Default)]
pub(crate) struct NameUses {
    /// The first use of each definition in the current form of the top level.
    in_form: BTreeMap<u16, Span>,
    /// The first use of each definition in code whose appends have no common commit.
    outside_commits: BTreeMap<u16, Span>,
    procedures: BTreeSet<u16>,
    reads_json: bool,
    /// The first use of the function `name`.
    takes_name: Option<Span>,
}

impl NameUses {
    pub(crate) fn add(&mut self, used: Option<Resolved>, span: Span) {
        match used {
            Some(Resolved::Global(index)) => _ = self.in_form.entry(index).or_insert(span),
            Some(Resolved::Native(native)) if native.name == "json/read" => self.reads_json = true,
            Some(Resolved::Native(native)) if native.name == "name" => {
                self.takes_name.get_or_insert(span);
            }
            _ => {}
        }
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

    pub(super) fn warnings(&self) -> Vec<SourceError> {
        let calls = self.procedures.iter().filter_map(|index| self.outside_commits.get(index));
        let calls = calls.map(|span| {
            SourceError::new("this call of a procedure is not atomic", *span)
                .help("call it from a client, another procedure, a trigger or a durable actor")
        });
        let names = self.takes_name.filter(|_| self.reads_json).map(|span| {
            SourceError::new("`name` gives only \"temp\" for the JSON key \"room1/temp\"", span)
                .help("`(subs (str key) 1)` gives the whole key")
        });
        calls.chain(names).collect()
    }
}
