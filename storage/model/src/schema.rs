//! Schemas of logs whose values are JSON documents. A schema gives the columns that SQL queries
//! see.
//! A schema is written as a SQL column list: `carrier TEXT, dep_delay BIGINT`. All columns are
//! nullable. Changes can only append columns and widen types.

mod parse;

use serde::{Deserialize, Serialize};
use std::fmt;
use thiserror::Error;

/// Maximum number of columns.
pub const COLUMNS_MAX: usize = 1_000;
/// Maximum length of a column name in bytes.
pub const COLUMN_NAME_BYTES_MAX: usize = 255;

/// The columns of a log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schema {
    /// Starts at 1 and increases with each change.
    pub version: u32,
    /// 1 to `COLUMNS_MAX` columns with distinct names.
    pub columns: Vec<SchemaColumn>,
}

/// A column.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SchemaColumn {
    /// The name of the JSON field and of the SQL column.
    pub name: String,
    /// The SQL type.
    pub kind: ColumnKind,
}

/// The SQL type of a column. New types must be added at the end, because their numbers are
/// stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ColumnKind {
    /// `BOOLEAN`.
    Boolean,
    /// `SMALLINT`, 16 bits.
    SmallInt,
    /// `INTEGER`, 32 bits.
    Integer,
    /// `BIGINT`, 64 bits.
    BigInt,
    /// `REAL`, 32 bits.
    Real,
    /// `DOUBLE`, 64 bits.
    Double,
    /// `TEXT`, UTF-8.
    Text,
    /// `DATE`, days since 1970.
    Date,
    /// `TIMESTAMP`, microseconds since 1970 in UTC.
    Timestamp,
    /// `DECIMAL(precision, scale)`; at most 38 digits, `scale` of them after the point.
    Decimal {
        /// Digits in all, 1 to 38.
        precision: u8,
        /// Digits after the point, 0 to `precision`.
        scale: u8,
    },
    /// `TIMESTAMPTZ`, an instant in microseconds since 1970. Needs feature level 2.
    TimestampTz,
}

/// Why a schema was rejected.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum SchemaError {
    /// No columns or too many.
    #[error("a schema must have 1 to {COLUMNS_MAX} columns, this one has {0}")]
    ColumnCount(usize),
    /// A column name is empty or too long.
    #[error("the column name {0:?} must have 1 to {COLUMN_NAME_BYTES_MAX} bytes")]
    NameLength(String),
    /// The name is reserved for system columns.
    #[error("'{0}' begins with '_', which is reserved for system columns such as _offset")]
    ReservedName(String),
    /// Two columns have the same name.
    #[error("two columns have the name '{0}'")]
    DuplicateName(String),
    /// The type does not exist.
    #[error("'{found}' is not a column type; types are {KINDS}")]
    UnknownType {
        /// The text that was given as type.
        found: String,
    },
    /// The text is not a valid column list.
    #[error("syntax error in the schema at '{at}': expected {expect}")]
    Syntax {
        /// The rest of the text, truncated.
        at: String,
        /// What was expected.
        expect: &'static str,
    },
    /// A change does more than append columns and widen types.
    #[error(
        "column {number} is '{existing}' and cannot be changed or removed; a schema only grows at its end, and a type can only be widened"
    )]
    NotAppended {
        /// The number of the column, from 1.
        number: usize,
        /// The existing column.
        existing: String,
    },
}

/// The types, for error messages.
const KINDS: &str = "BOOLEAN, SMALLINT, INTEGER, BIGINT, REAL, DOUBLE, TEXT, DATE, TIMESTAMP, \
                     TIMESTAMPTZ and DECIMAL(precision, scale)";

impl Schema {
    /// Creates version 1 of a schema.
    ///
    /// # Errors
    /// The first invalid column.
    pub fn new(columns: Vec<SchemaColumn>) -> Result<Schema, SchemaError> {
        let schema = Schema { version: 1, columns };
        schema.validate()?;
        Ok(schema)
    }

    /// Checks columns that were decoded from a message or a file.
    ///
    /// # Errors
    /// The first invalid column.
    pub fn validate(&self) -> Result<(), SchemaError> {
        if self.columns.is_empty() || self.columns.len() > COLUMNS_MAX {
            return Err(SchemaError::ColumnCount(self.columns.len()));
        }
        let mut names = std::collections::BTreeSet::new();
        for SchemaColumn { name, kind } in &self.columns {
            if name.is_empty() || name.len() > COLUMN_NAME_BYTES_MAX {
                return Err(SchemaError::NameLength(name.clone()));
            }
            if name.starts_with('_') {
                return Err(SchemaError::ReservedName(name.clone()));
            }
            if !names.insert(name) {
                return Err(SchemaError::DuplicateName(name.clone()));
            }
            kind.validate()?;
        }
        Ok(())
    }

    /// Returns this schema with the columns of `wanted`, which must begin with the columns of this
    /// schema. Their types may be wider. The version increases only if something changes.
    ///
    /// # Errors
    /// `NotAppended` for the first column that differs or is missing.
    pub fn changed_to(&self, wanted: &Schema) -> Result<Schema, SchemaError> {
        for (index, existing) in self.columns.iter().enumerate() {
            let is_kept = |column: &SchemaColumn| {
                column.name == existing.name && existing.kind.can_widen_to(column.kind)
            };
            if !wanted.columns.get(index).is_some_and(is_kept) {
                return Err(SchemaError::NotAppended {
                    number: index + 1,
                    existing: existing.to_string(),
                });
            }
        }
        wanted.validate()?;
        let version = self.version.saturating_add(u32::from(wanted.columns != self.columns));
        Ok(Schema { version, columns: wanted.columns.clone() })
    }

    /// True if `wanted` gives a column of this schema another type.
    pub fn has_other_type_in(&self, wanted: &Schema) -> bool {
        self.columns.iter().zip(&wanted.columns).any(|(present, new)| present.kind != new.kind)
    }

    /// True if a column has a type that feature level 1 lacks.
    pub fn has_later_type(&self) -> bool {
        self.columns.iter().any(|column| column.kind == ColumnKind::TimestampTz)
    }

    /// This schema as releases without feature levels read its text.
    pub fn with_first_level_types(mut self) -> Schema {
        let zoned = self.columns.iter_mut().filter(|it| it.kind == ColumnKind::TimestampTz);
        zoned.for_each(|column| column.kind = ColumnKind::Timestamp);
        self
    }
}

impl ColumnKind {
    /// True if `wider` is this type, or takes all values that this type takes.
    fn can_widen_to(self, wider: ColumnKind) -> bool {
        use ColumnKind::{Double, Real, Text, Timestamp, TimestampTz};
        match (self.digits(), wider.digits()) {
            _ if self == wider || wider == Text => true,
            // An integer type does not take all numbers with as many digits as its greatest one.
            (Some(_), Some(_)) if self.is_decimal() && !wider.is_decimal() => false,
            (Some((whole, scale)), Some((wider_whole, wider_scale))) => {
                whole <= wider_whole && scale <= wider_scale
            }
            (Some(_), None) => wider == Double,
            (None, _) => matches!((self, wider), (Real, Double) | (Timestamp, TimestampTz)),
        }
    }

    /// The most digits of an exact number before and after the point.
    fn digits(self) -> Option<(u8, u8)> {
        match self {
            ColumnKind::SmallInt => Some((5, 0)),
            ColumnKind::Integer => Some((10, 0)),
            ColumnKind::BigInt => Some((19, 0)),
            ColumnKind::Decimal { precision, scale } => {
                Some((precision.saturating_sub(scale), scale))
            }
            _ => None,
        }
    }

    fn is_decimal(self) -> bool {
        matches!(self, ColumnKind::Decimal { .. })
    }

    fn validate(self) -> Result<(), SchemaError> {
        match self {
            ColumnKind::Decimal { precision, scale }
                if !(1..=38).contains(&precision) || scale > precision =>
            {
                Err(SchemaError::UnknownType { found: self.to_string() })
            }
            _ => Ok(()),
        }
    }
}

impl fmt::Display for ColumnKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ColumnKind::Boolean => "BOOLEAN",
            ColumnKind::SmallInt => "SMALLINT",
            ColumnKind::Integer => "INTEGER",
            ColumnKind::BigInt => "BIGINT",
            ColumnKind::Real => "REAL",
            ColumnKind::Double => "DOUBLE",
            ColumnKind::Text => "TEXT",
            ColumnKind::Date => "DATE",
            ColumnKind::Timestamp => "TIMESTAMP",
            ColumnKind::TimestampTz => "TIMESTAMPTZ",
            ColumnKind::Decimal { precision, scale } => {
                return write!(f, "DECIMAL({precision}, {scale})");
            }
        })
    }
}

impl fmt::Display for SchemaColumn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let plain = self.name.starts_with(|c: char| c.is_ascii_lowercase())
            && self.name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_');
        match plain {
            true => write!(f, "{} {}", self.name, self.kind),
            false => write!(f, "\"{}\" {}", self.name.replace('"', "\"\""), self.kind),
        }
    }
}

/// Writes the column list in a form that can be parsed again.
impl fmt::Display for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, column) in self.columns.iter().enumerate() {
            let comma = if index == 0 { "" } else { ", " };
            write!(f, "{comma}{column}")?;
        }
        Ok(())
    }
}
