//! The documents of `/v1/sql`.

use super::ErrorBody;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

/// `POST /v1/sql`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SqlRequest {
    /// One read-only statement.
    pub query: String,
    /// The format of the response. The default depends on the header `Accept`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub format: Option<SqlFormat>,
    /// The most milliseconds that the query may run. The node has a limit, too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_max_ms: Option<u64>,
    /// A warning fails the query.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub strict: bool,
}

/// The format of a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SqlFormat {
    /// One [`SqlLine`] per line.
    Json,
    /// RFC 4180, with a header line.
    Csv,
    /// CSV in which no text is a formula.
    Spreadsheet,
}

/// A line of a response in JSON. The columns come first, then the rows, then `Done` or `Error`. The
/// values of the rows stay encoded.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SqlLine<'a> {
    /// The columns. Names can repeat.
    Columns(Vec<SqlColumn>),
    /// The next rows.
    #[serde(borrow)]
    Rows(Vec<Vec<&'a RawValue>>),
    /// All rows were sent.
    Done(SqlSummary),
    /// The query has failed.
    Error(ErrorBody),
}

/// A column of a result.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SqlColumn {
    /// Its name.
    pub name: String,
    /// The SQL type.
    #[serde(rename = "type")]
    pub kind: String,
}

impl SqlColumn {
    /// Returns true if the values are numbers.
    pub fn is_number(&self) -> bool {
        const NUMBER_TYPES: [&str; 7] =
            ["TINYINT", "SMALLINT", "INTEGER", "BIGINT", "REAL", "DOUBLE", "DECIMAL"];
        !self.kind.ends_with("[]") && NUMBER_TYPES.iter().any(|name| self.kind.starts_with(name))
    }
}

/// The end of a successful response.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SqlSummary {
    /// The number of rows.
    pub rows: u64,
    /// The time since the request arrived, in milliseconds.
    pub elapsed_ms: u64,
    /// What the query could not read as it was written.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sql_lines_are_decoded_and_values_stay_encoded() {
        let SqlLine::Columns(columns) =
            serde_json::from_str("{\"columns\":[{\"name\":\"n\",\"type\":\"BIGINT\"}]}").unwrap()
        else {
            panic!("columns")
        };
        assert!(columns[0].is_number());
        let SqlLine::Rows(rows) = serde_json::from_str("{\"rows\":[[1.50,\"a\",null]]}").unwrap()
        else {
            panic!("rows")
        };
        let cells: Vec<_> = rows[0].iter().map(|cell| cell.get()).collect();
        assert_eq!(cells, ["1.50", "\"a\"", "null"]);
        let done = "{\"done\":{\"rows\":2,\"elapsed_ms\":3}}";
        assert!(matches!(
            serde_json::from_str(done),
            Ok(SqlLine::Done(SqlSummary { rows: 2, .. }))
        ));
    }

    #[test]
    fn number_columns_are_recognised_by_type() {
        let column = |kind: &str| SqlColumn { name: "c".into(), kind: kind.into() };
        for (kind, number) in [
            ("DECIMAL(10, 2)", true),
            ("BIGINT UNSIGNED", true),
            ("INTERVAL", false),
            ("TEXT", false),
            ("BIGINT[]", false),
        ] {
            assert_eq!(column(kind).is_number(), number, "{kind}");
        }
    }
}
