//! What a query could not read as it was written. The result has these warnings at its end.

use crate::decode::probable_format;
use pyralog_model::{ColumnKind, SchemaColumn};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

/// The most warnings of one query.
const WARNINGS_MAX: usize = 20;
const EXAMPLE_CHARS_MAX: usize = 40;

/// How often something has happened, with a description of the first time.
#[derive(Debug, Default)]
pub struct Tally {
    count: u64,
    first: String,
}

impl Tally {
    /// Counts a value that is not a JSON object.
    pub fn add_document(&mut self, value: &[u8]) {
        self.add(|| probable_format(value));
    }

    /// Counts the JSON text of a field.
    pub(crate) fn add_field(&mut self, json: &str) {
        self.add(|| match json.char_indices().nth(EXAMPLE_CHARS_MAX) {
            Some((end, _)) => format!("{}…", &json[..end]),
            None => json.to_owned(),
        });
    }

    fn add(&mut self, describe: impl FnOnce() -> String) {
        if self.count == 0 {
            self.first = describe();
        }
        self.count += 1;
    }
}

/// What a [`Tally`] counts.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum WarningSubject {
    /// Values of this log that are not JSON objects.
    Records(String),
    /// Arguments of `json_text` that are not JSON objects.
    JsonText,
    /// Fields of a column, as `log.column`, that do not fit this type.
    Unfit(String, String),
    /// Numbers in a column of times whose unit is in doubt.
    Doubtful(String),
}

impl WarningSubject {
    pub(crate) fn unfit(log: &str, SchemaColumn { name, kind }: &SchemaColumn) -> WarningSubject {
        let hint = match kind {
            ColumnKind::SmallInt | ColumnKind::Integer => " (`log alter --schema` can widen it)",
            _ => "",
        };
        WarningSubject::Unfit(format!("{log}.{name}"), format!("{kind}{hint}"))
    }
}

/// The warnings of one query. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct QueryWarnings(Arc<Mutex<BTreeMap<WarningSubject, Tally>>>);

impl QueryWarnings {
    /// Adds what `tally` has counted, and resets it.
    pub fn take(&self, tally: &mut Tally, subject: impl FnOnce() -> WarningSubject) {
        if tally.count == 0 {
            return;
        }
        let Tally { count, first } = std::mem::take(tally);
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.entry(subject()).or_insert(Tally { count: 0, first }).count += count;
    }

    /// One sentence for each warning. They are complete when the query has ended.
    pub fn messages(&self) -> Vec<String> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut messages: Vec<String> = all.iter().take(WARNINGS_MAX).map(message).collect();
        if all.len() > WARNINGS_MAX {
            messages.push(format!("{} more columns have such values", all.len() - WARNINGS_MAX));
        }
        messages
    }
}

fn message((subject, Tally { count, first }): (&WarningSubject, &Tally)) -> String {
    let counted = |noun: &str| format!("{count} {noun}{}", if *count == 1 { "" } else { "s" });
    match subject {
        WarningSubject::Records(log) => format!(
            "{} of {log} could not be read as a JSON object and gave NULL in all columns; the first \
             is probably {first}",
            counted("record")
        ),
        WarningSubject::JsonText => format!(
            "{} of json_text got no JSON object and gave NULL; the first value is probably {first}",
            counted("call")
        ),
        WarningSubject::Unfit(column, kind) => format!(
            "{} of {column} did not fit {kind} and gave NULL; the first is {first}",
            counted("value")
        ),
        WarningSubject::Doubtful(column) => format!(
            "{} of {column} gave a time near 1970 or after the year 2500, and may not be in \
             milliseconds; the first is {first}",
            counted("number")
        ),
    }
}
