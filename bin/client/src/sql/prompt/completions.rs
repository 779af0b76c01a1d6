//! Completion of SQL keywords, tables and columns.

use crate::sql::sql_client::SqlClient;
use pyralog_text::failure::Failure;
use reedline::{Completer, CompletionResult, Span, Suggestion};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};

const SUGGESTIONS_MAX: usize = 100;

const KEYWORDS: &str = "ALL AND ANALYZE AS ASC AVG BETWEEN BY CASE CAST COALESCE COUNT CROSS \
    DESC DESCRIBE DISTINCT ELSE END EXCEPT EXISTS EXPLAIN FALSE FILTER FROM FULL GROUP HAVING IN \
    INNER INTERSECT INTERVAL IS JOIN LEFT LIKE LIMIT MAX MIN NOT NULL NULLS OFFSET ON OR ORDER \
    OUTER OVER PARTITION RIGHT ROWS SELECT SHOW SUM TABLES THEN TRUE UNION USING VALUES WHEN WHERE \
    WITH";

/// Selects all columns of all tables.
const COLUMNS: &str = "SELECT table_schema, table_name, column_name \
                       FROM information_schema.columns \
                       WHERE table_schema <> 'information_schema'";

/// Words with their kinds. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct Completions(Arc<Mutex<BTreeSet<(String, &'static str)>>>);

impl Completions {
    /// Reads the tables and columns of the server.
    pub async fn refresh(&self, client: &SqlClient) -> Result<(), Failure> {
        let mut words: BTreeSet<_> =
            KEYWORDS.split_whitespace().map(|word| (word.to_owned(), "keyword")).collect();
        for row in client.fetch_text_rows(COLUMNS).await? {
            let [schema, table, column] = row.as_slice() else { continue };
            let table = match schema.as_str() {
                "log" => quote_name(table),
                schema => format!("{schema}.{}", quote_name(table)),
            };
            words.insert((table, "table"));
            words.insert((quote_name(column), "column"));
        }
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = words;
        Ok(())
    }

    /// Returns the start of the word that ends at `end`, and its completions.
    fn suggestions(&self, line: &str, end: usize) -> (usize, Vec<(String, &'static str)>) {
        let belongs = |c: char| c.is_alphanumeric() || matches!(c, '_' | '.' | '"');
        let before = &line[..end];
        let begin = end
            - before.chars().rev().take_while(|c| belongs(*c)).map(char::len_utf8).sum::<usize>();
        let typed = &before[begin..];
        if typed.is_empty() {
            return (begin, Vec::new());
        }
        let wants_table = is_before_table(&before[..begin]);
        let words = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let fits = |(word, kind): &&(String, &str)| {
            (!wants_table || *kind == "table")
                && word.get(..typed.len()).is_some_and(|start| start.eq_ignore_ascii_case(typed))
        };
        let suggested = words.iter().filter(fits).take(SUGGESTIONS_MAX);
        // Keywords adopt the case of the typed text.
        let lower = typed.chars().any(char::is_lowercase);
        let cased = |(word, kind): &(String, &'static str)| match *kind {
            "keyword" if lower => (word.to_lowercase(), *kind),
            _ => (word.clone(), *kind),
        };
        (begin, suggested.map(cased).collect())
    }
}

impl Completer for Completions {
    fn complete(&mut self, line: &str, end: usize) -> CompletionResult {
        let (begin, words) = self.suggestions(line, end);
        let suggestion = |(value, kind): (String, &str)| Suggestion {
            value,
            description: Some(kind.to_owned()),
            span: Span::new(begin, end),
            append_whitespace: true,
            ..Suggestion::default()
        };
        CompletionResult::fresh(words.into_iter().map(suggestion).collect::<Vec<_>>())
    }
}

/// Returns true after a keyword that must be followed by a table.
fn is_before_table(text: &str) -> bool {
    let last = text.split_whitespace().next_back().unwrap_or_default();
    let is_apart = text.ends_with(char::is_whitespace);
    is_apart && ["FROM", "JOIN", "DESCRIBE"].iter().any(|word| last.eq_ignore_ascii_case(word))
}

/// Quotes a name if SQL would otherwise change or reject it.
fn quote_name(name: &str) -> String {
    let first = name.starts_with(|c: char| c.is_ascii_lowercase() || c == '_');
    let rest = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
    match first && name.chars().all(rest) {
        true => name.to_owned(),
        false => format!("\"{}\"", name.replace('"', "\"\"")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words() -> Completions {
        let words = [("FROM", "keyword"), ("flights", "table"), ("sys.logs", "table")];
        let words = words.into_iter().chain([("\"Fares\"", "table"), ("flight", "column")]);
        Completions(Arc::new(Mutex::new(
            words.map(|(word, kind)| (word.to_owned(), kind)).collect(),
        )))
    }

    #[track_caller]
    fn check(line: &str, begin: usize, expect: &[&str]) {
        let (found, words) = words().suggestions(line, line.len());
        let words: Vec<_> = words.iter().map(|(word, _)| word.as_str()).collect();
        assert_eq!((found, words.as_slice()), (begin, expect), "{line}");
    }

    #[test]
    fn words_are_completed_as_they_are_typed() {
        check("SELECT * F", 9, &["FROM", "flight", "flights"]);
        check("select * fr", 9, &["from"]);
        check("SELECT * FROM f", 14, &["flights"]);
        check("select * from x left join\tfl", 26, &["flights"]);
        check("SELECT f", 7, &["from", "flight", "flights"]);
        check("SELECT * FROM sys.", 14, &["sys.logs"]);
        check("SELECT * FROM \"Fa", 14, &["\"Fares\""]);
        check("SELECT max(fl", 11, &["flight", "flights"]);
        check("SELECT ", 7, &[]);
        check("SELECT ž", 7, &[]);
    }

    #[test]
    fn names_are_quoted_if_necessary() {
        for (name, expect) in [
            ("flights", "flights"),
            ("Flights", "\"Flights\""),
            ("a-b", "\"a-b\""),
            ("_key", "_key"),
        ] {
            assert_eq!(quote_name(name), expect);
        }
    }
}
