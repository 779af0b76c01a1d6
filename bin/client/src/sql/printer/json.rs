//! Prints an object per row, as one JSON array or as JSON lines. Values are copied from the
//! response unchanged.

use super::{JsonCell, ResultPrinter};
use pyralog_api::{SqlColumn, SqlSummary};
use pyralog_text::failure::Failure;
use std::collections::BTreeSet;
use std::io::Write;

pub struct JsonPrinter {
    /// Unique column names as JSON strings.
    keys: Vec<String>,
    is_document: bool,
    rows: u64,
}

impl JsonPrinter {
    /// Prints one array of objects.
    pub fn document(columns: &[SqlColumn]) -> JsonPrinter {
        JsonPrinter { keys: keys(columns), is_document: true, rows: 0 }
    }

    /// Prints one object per line.
    pub fn lines(columns: &[SqlColumn]) -> JsonPrinter {
        JsonPrinter { is_document: false, ..JsonPrinter::document(columns) }
    }

    fn object(&self, row: &[JsonCell], out: &mut dyn Write) -> Result<(), Failure> {
        for (index, (key, cell)) in self.keys.iter().zip(row).enumerate() {
            let before = if index == 0 { '{' } else { ',' };
            write!(out, "{before}{key}:{cell}")?;
        }
        // A result may have no columns.
        Ok(out.write_all(if row.is_empty() { b"{}" } else { b"}" })?)
    }
}

impl ResultPrinter for JsonPrinter {
    fn add_rows(&mut self, rows: &[Vec<JsonCell>], out: &mut dyn Write) -> Result<(), Failure> {
        for row in rows {
            if self.is_document {
                out.write_all(if self.rows == 0 { b"[\n  " } else { b",\n  " })?;
            }
            self.object(row, out)?;
            if !self.is_document {
                out.write_all(b"\n")?;
            }
            self.rows += 1;
        }
        Ok(())
    }

    fn finish(&mut self, _: SqlSummary, out: &mut dyn Write) -> Result<(), Failure> {
        let end = match (self.is_document, self.rows) {
            (true, 0) => "[]\n",
            (true, _) => "\n]\n",
            (false, _) => "",
        };
        Ok(out.write_all(end.as_bytes())?)
    }
}

/// Makes column names unique: the second `n` becomes `n_2`.
fn keys(columns: &[SqlColumn]) -> Vec<String> {
    let names: BTreeSet<&str> = columns.iter().map(|column| column.name.as_str()).collect();
    let mut taken = BTreeSet::new();
    let key = |column: &SqlColumn| {
        let name = &column.name;
        let numbered = (2..).map(|time| format!("{name}_{time}"));
        let numbered = numbered.filter(|other| !names.contains(other.as_str()));
        let mut candidates = std::iter::once(name.clone()).chain(numbered);
        let key = candidates
            .find(|candidate| taken.insert(candidate.clone()))
            .expect("the sequence of names is infinite");
        serde_json::Value::from(key).to_string()
    };
    columns.iter().map(key).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sql::printer::tests::{column, printed};

    #[test]
    fn keys_are_unique() {
        let names = ["n", "n_2", "n", "n", "say \"n\""];
        let columns: Vec<_> = names.map(|name| column(name, "BIGINT")).into();
        assert_eq!(keys(&columns), ["\"n\"", "\"n_2\"", "\"n_3\"", "\"n_4\"", "\"say \\\"n\\\"\""]);
    }

    #[test]
    fn rows_without_columns_are_empty_objects() {
        let lines = Box::new(JsonPrinter::lines(&[]));
        assert_eq!(printed(lines, "[[],[]]"), "{}\n{}\n");
    }
}
