//! Parser for SQL column lists. As in SQL, unquoted names are converted to lower case and `--`
//! begins a comment.

use super::{ColumnKind, Schema, SchemaColumn, SchemaError};
use std::str::FromStr;

impl FromStr for Schema {
    type Err = SchemaError;

    fn from_str(text: &str) -> Result<Schema, SchemaError> {
        let mut rest = Parser(text);
        let mut columns = Vec::new();
        loop {
            if columns.len() == super::COLUMNS_MAX {
                return Err(SchemaError::ColumnCount(columns.len() + 1));
            }
            let name = rest.column_name()?;
            let kind = rest.column_type()?;
            columns.push(SchemaColumn { name, kind });
            if rest.at_end() {
                return Schema::new(columns);
            }
            rest.expect(',', "',' or the end after a type")?;
            if rest.at_end() {
                return Schema::new(columns);
            }
        }
    }
}

/// The rest of the text.
struct Parser<'a>(&'a str);

impl<'a> Parser<'a> {
    fn skip_whitespace(&mut self) {
        loop {
            self.0 = self.0.trim_start();
            match self.0.strip_prefix("--") {
                Some(comment) => {
                    self.0 = comment.split_once(['\n', '\r']).map_or("", |(_, rest)| rest)
                }
                None => return,
            }
        }
    }

    fn at_end(&mut self) -> bool {
        self.skip_whitespace();
        self.0.is_empty()
    }

    fn expect(&mut self, wanted: char, expect: &'static str) -> Result<(), SchemaError> {
        self.skip_whitespace();
        match self.0.strip_prefix(wanted) {
            Some(rest) => {
                self.0 = rest;
                Ok(())
            }
            None => Err(self.syntax_error(expect)),
        }
    }

    fn syntax_error(&self, expect: &'static str) -> SchemaError {
        SchemaError::Syntax { at: self.0.chars().take(20).collect(), expect }
    }

    fn word(&mut self) -> &'a str {
        self.skip_whitespace();
        let end = self.0.find(|c: char| !c.is_alphanumeric() && c != '_' && c != '$');
        let (word, rest) = self.0.split_at(end.unwrap_or(self.0.len()));
        self.0 = rest;
        word
    }

    fn column_name(&mut self) -> Result<String, SchemaError> {
        self.skip_whitespace();
        let Some(quoted) = self.0.strip_prefix('"') else {
            return match self.word() {
                "" => Err(self.syntax_error("the name of a column")),
                word => Ok(word.to_lowercase()),
            };
        };
        let mut name = String::new();
        let mut rest = quoted;
        loop {
            let end = rest
                .find('"')
                .ok_or_else(|| self.syntax_error("the closing quote of a quoted name"))?;
            name.push_str(&rest[..end]);
            rest = &rest[end + 1..];
            match rest.strip_prefix('"') {
                Some(after) => {
                    name.push('"');
                    rest = after;
                }
                None => break,
            }
        }
        self.0 = rest;
        Ok(name)
    }

    fn column_type(&mut self) -> Result<ColumnKind, SchemaError> {
        let word = self.word();
        if word.is_empty() {
            return Err(self.syntax_error("the type of a column"));
        }
        let kind = match word.to_ascii_uppercase().as_str() {
            "BOOLEAN" | "BOOL" => ColumnKind::Boolean,
            "SMALLINT" | "INT2" => ColumnKind::SmallInt,
            "INTEGER" | "INT" | "INT4" => ColumnKind::Integer,
            "BIGINT" | "INT8" => ColumnKind::BigInt,
            "REAL" | "FLOAT4" => ColumnKind::Real,
            "FLOAT8" | "FLOAT" => ColumnKind::Double,
            "DOUBLE" => {
                self.optional_words(&["PRECISION"]);
                ColumnKind::Double
            }
            "TEXT" | "STRING" => ColumnKind::Text,
            "VARCHAR" => {
                self.type_arguments()?;
                ColumnKind::Text
            }
            "DATE" => ColumnKind::Date,
            "TIMESTAMP" if self.optional_words(&["WITH", "TIME", "ZONE"]) => {
                ColumnKind::TimestampTz
            }
            "TIMESTAMP" => {
                self.optional_words(&["WITHOUT", "TIME", "ZONE"]);
                ColumnKind::Timestamp
            }
            "TIMESTAMPTZ" => ColumnKind::TimestampTz,
            "DECIMAL" | "NUMERIC" => match self.type_arguments()?[..] {
                [] => ColumnKind::Decimal { precision: 38, scale: 10 },
                [precision] => ColumnKind::Decimal { precision, scale: 0 },
                [precision, scale] => ColumnKind::Decimal { precision, scale },
                _ => return Err(SchemaError::UnknownType { found: word.to_owned() }),
            },
            _ => return Err(SchemaError::UnknownType { found: word.to_owned() }),
        };
        kind.validate()?;
        Ok(kind)
    }

    /// Takes all of these words, or none.
    fn optional_words(&mut self, wanted: &[&str]) -> bool {
        let before = self.0;
        let is_there = wanted.iter().all(|wanted| self.word().eq_ignore_ascii_case(wanted));
        if !is_there {
            self.0 = before;
        }
        is_there
    }

    /// Parses the numbers in parentheses after a type, if present.
    fn type_arguments(&mut self) -> Result<Vec<u8>, SchemaError> {
        self.skip_whitespace();
        let mut numbers = Vec::new();
        let Some(rest) = self.0.strip_prefix('(') else { return Ok(numbers) };
        self.0 = rest;
        loop {
            let number = self.word().parse::<u16>();
            let number = number.map_err(|_| self.syntax_error("a number below 65536"))?;
            // `VARCHAR` may have larger numbers. Only the digits of decimals are used.
            numbers.push(u8::try_from(number).unwrap_or(u8::MAX));
            self.skip_whitespace();
            match self.0.strip_prefix(',') {
                Some(rest) if numbers.len() < 2 => self.0 = rest,
                _ => break,
            }
        }
        self.expect(')', "')'")?;
        Ok(numbers)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(text: &str, expect: &str) {
        let schema: Schema = text.parse().unwrap_or_else(|error| panic!("{text}: {error}"));
        assert_eq!(schema.to_string(), expect);
        assert_eq!(expect.parse::<Schema>().unwrap(), schema, "{text}");
    }

    #[test]
    fn column_lists_are_read_and_written() {
        check("carrier TEXT, dep_delay bigint", "carrier TEXT, dep_delay BIGINT");
        check("a double precision,b FLOAT8 ,c varchar(300)", "a DOUBLE, b DOUBLE, c TEXT");
        check("\"Dep Delay\" INT, \"a\"\"b\" DATE", "\"Dep Delay\" INTEGER, \"a\"\"b\" DATE");
        check("-- flights\nAirTime TIMESTAMP, -- UTC\n", "airtime TIMESTAMP");
        check("-- flights\ra INT, -- old line ends\rb INT", "a INTEGER, b INTEGER");
        check(
            "a timestamp with time zone, b TIMESTAMP WITHOUT TIME ZONE",
            "a TIMESTAMPTZ, b TIMESTAMP",
        );
        check("p NUMERIC(10, 2), q DECIMAL(5)", "p DECIMAL(10, 2), q DECIMAL(5, 0)");
    }

    #[test]
    fn errors_name_the_problem() {
        let refused = |text: &str| text.parse::<Schema>().unwrap_err().to_string();
        assert!(refused("").contains("name of a column"));
        assert!(refused("a").contains("type of a column"));
        assert!(refused("a TEXTT").contains("'TEXTT' is not a column type"));
        assert!(refused("a TEXT b TEXT").contains("','"));
        assert!(refused("a TEXT, A INT").contains("two columns have the name 'a'"));
        assert!(refused("_offset BIGINT").contains("system columns"));
        assert!(refused("\"a TEXT").contains("quoted name"));
        assert!(refused("a DECIMAL(50, 2)").contains("not a column type"));
    }

    #[test]
    fn columns_can_only_be_appended() {
        let first: Schema = "a TEXT".parse().unwrap();
        let grown = first.changed_to(&"a TEXT, b INT".parse().unwrap()).unwrap();
        assert_eq!((grown.version, grown.columns.len()), (2, 2));
        assert_eq!(grown.changed_to(&grown).unwrap(), grown);
        assert!(grown.changed_to(&first).is_err());
        assert!(first.changed_to(&"a INT, b INT".parse().unwrap()).is_err());
    }

    #[test]
    fn a_type_can_only_be_widened() {
        let change = |from: &str, to: &str| {
            let schema = |kind: &str| format!("a {kind}").parse::<Schema>().unwrap();
            schema(from).changed_to(&schema(to)).ok().map(|changed| changed.version)
        };
        for (narrow, wide) in [
            ("SMALLINT", "INTEGER"),
            ("INTEGER", "BIGINT"),
            ("INTEGER", "DECIMAL(12, 2)"),
            ("BIGINT", "DOUBLE"),
            ("REAL", "DOUBLE"),
            ("DECIMAL(5, 2)", "DECIMAL(7, 3)"),
            ("TIMESTAMP", "TIMESTAMPTZ"),
            ("DATE", "TEXT"),
        ] {
            assert_eq!((change(narrow, wide), change(wide, narrow)), (Some(2), None), "{narrow}");
        }
        for (from, to) in [
            ("BIGINT", "DECIMAL(18)"),
            ("DECIMAL(19)", "BIGINT"),
            ("DECIMAL(5, 2)", "DECIMAL(5, 3)"),
            ("INTEGER", "REAL"),
        ] {
            assert_eq!(change(from, to), None, "{from} to {to}");
        }
    }
}
