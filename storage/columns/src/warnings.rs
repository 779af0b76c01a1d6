//! What a query could not read as it was written. The result has these warnings at its end.

use crate::ReadValue;
use pyralog_model::{ColumnKind, SchemaColumn};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

/// The most warnings about the values of one query.
const WARNINGS_MAX: usize = 20;
const EXAMPLE_CHARS_MAX: usize = 40;

/// How often something has happened, with a description of the first time.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Tally {
    count: u64,
    first: String,
}

impl Tally {
    /// Counts a value that is not a JSON object.
    pub fn add_document(&mut self, value: ReadValue<'_>) {
        self.add(|| value.describe());
    }

    /// Counts the JSON text of a field.
    pub(crate) fn add_field(&mut self, json: &str) {
        self.add(|| match json.char_indices().nth(EXAMPLE_CHARS_MAX) {
            Some((end, _)) => format!("{}…", &json[..end]),
            None => json.to_owned(),
        });
    }

    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    fn add(&mut self, describe: impl FnOnce() -> String) {
        if self.count == 0 {
            self.first = describe();
        }
        self.count += 1;
    }
}

/// What a [`Tally`] counts. Column files store it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum WarningSubject {
    /// Values of this log that are not JSON objects.
    Records(String),
    /// Arguments of `json_text` that are not JSON objects.
    JsonText,
    /// Bytes in the other JSON functions and operators that are no JSON.
    JsonArgument,
    /// Fields that do not fit their column.
    Unfit {
        /// The name of the log.
        log: String,
        /// The name of the column.
        column: String,
        /// The type of the column, with advice.
        kind: String,
    },
    /// Numbers in a column of times whose unit is in doubt.
    Doubtful {
        /// The name of the log.
        log: String,
        /// The name of the column.
        column: String,
    },
    /// A sentence about the query itself. No column file has one.
    Query(String),
}

impl WarningSubject {
    pub(crate) fn unfit(log: &str, SchemaColumn { name, kind }: &SchemaColumn) -> WarningSubject {
        let hint = match kind {
            ColumnKind::SmallInt | ColumnKind::Integer => " (`log alter --schema` can widen it)",
            _ => "",
        };
        WarningSubject::Unfit {
            log: log.to_owned(),
            column: name.clone(),
            kind: format!("{kind}{hint}"),
        }
    }

    /// True if a query that reads this column gets the warning.
    pub(crate) fn concerns(&self, name: &str) -> bool {
        match self {
            WarningSubject::Unfit { column, .. } | WarningSubject::Doubtful { column, .. } => {
                column == name
            }
            // Only system columns begin with `_`.
            WarningSubject::Records(_) => !name.starts_with('_'),
            WarningSubject::JsonText | WarningSubject::JsonArgument | WarningSubject::Query(_) => {
                false
            }
        }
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

    /// Adds a warning about the query itself, unless the query has it already.
    pub fn add(&self, message: impl Into<String>) {
        let mut once = Tally { count: 1, first: String::new() };
        self.take(&mut once, || WarningSubject::Query(message.into()));
    }

    /// Adds what `drain` has returned for another part of the query.
    pub fn extend(&self, warnings: Vec<(WarningSubject, Tally)>) {
        warnings.into_iter().for_each(|(subject, mut tally)| self.take(&mut tally, || subject));
    }

    /// Removes and returns all warnings.
    pub fn drain(&self) -> Vec<(WarningSubject, Tally)> {
        std::mem::take(&mut *self.0.lock().unwrap_or_else(PoisonError::into_inner))
            .into_iter()
            .collect()
    }

    /// One sentence for each warning. They are complete when the query has ended.
    pub fn messages(&self) -> Vec<String> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (of_query, of_values): (Vec<_>, Vec<_>) =
            all.iter().partition(|(subject, _)| matches!(subject, WarningSubject::Query(_)));
        let omitted = of_values.len().saturating_sub(WARNINGS_MAX);
        let shown = of_query.into_iter().chain(of_values.into_iter().take(WARNINGS_MAX));
        let mut messages: Vec<String> = shown.map(message).collect();
        if omitted > 0 {
            messages.push(format!("{omitted} more columns have such values"));
        }
        messages
    }
}

fn message((subject, Tally { count, first }): (&WarningSubject, &Tally)) -> String {
    let counted = |noun: &str| format!("{count} {noun}{}", if *count == 1 { "" } else { "s" });
    match subject {
        WarningSubject::Query(message) => message.clone(),
        WarningSubject::Records(log) => format!(
            "{} of {log} could not be read as a JSON object and gave NULL in all columns; the first \
             is probably {first}",
            counted("record")
        ),
        WarningSubject::JsonText => format!(
            "{} of json_text got no JSON object and gave NULL; the first value is probably {first}",
            counted("call")
        ),
        WarningSubject::JsonArgument => format!(
            "{} of a JSON operator or function got no JSON and gave NULL; the first value is probably {first}",
            counted("call")
        ),
        WarningSubject::Unfit { log, column, kind } => format!(
            "{} of {log}.{column} did not fit {kind} and gave NULL; the first is {first}",
            counted("value")
        ),
        WarningSubject::Doubtful { log, column } => format!(
            "{} of {log}.{column} gave a time near 1970 or after the year 2500, and may not be in \
             milliseconds; the first is {first}",
            counted("number")
        ),
    }
}
