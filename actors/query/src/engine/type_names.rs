//! The names of SQL types that DataFusion lacks, or maps to another type.

use crate::plan_inputs::{BIGINT_CAST, JSON_CAST};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, TimeUnit};
use datafusion::error::Result;
use datafusion::logical_expr::planner::TypePlanner;
use datafusion::sql::sqlparser::ast::{self, ArrayElemTypeDef, TimezoneInfo};
use pyralog_columns::UTC;
use std::sync::Arc;

#[derive(Debug)]
pub(super) struct TypeNames;

impl TypePlanner for TypeNames {
    fn plan_type_field(&self, written: &ast::DataType) -> Result<Option<FieldRef>> {
        let known = marked_type(written).or_else(|| Some(("", zoned_type(written)?)));
        Ok(known.map(|(name, kind)| Arc::new(Field::new(name, kind, true))))
    }
}

/// Corrections must tell casts to these types from those that DataFusion adds, so their fields get a name.
fn marked_type(written: &ast::DataType) -> Option<(&'static str, DataType)> {
    match written {
        ast::DataType::JSON | ast::DataType::JSONB => Some((JSON_CAST, DataType::Utf8)),
        ast::DataType::BigInt(_) | ast::DataType::Int8(_) => Some((BIGINT_CAST, DataType::Int64)),
        ast::DataType::Array(ArrayElemTypeDef::SquareBracket(item, size)) => {
            let (name, item) = marked_type(item)?;
            Some((
                name,
                match size {
                    Some(size) => {
                        DataType::new_fixed_size_list(item, (*size).try_into().ok()?, true)
                    }
                    None => DataType::new_list(item, true),
                },
            ))
        }
        ast::DataType::Array(ArrayElemTypeDef::AngleBracket(item)) => {
            marked_type(item).map(|(name, item)| (name, DataType::new_list(item, true)))
        }
        _ => None,
    }
}

/// In DataFusion, `TIMESTAMPTZ` has no zone unless `now()` has one, too.
fn zoned_type(written: &ast::DataType) -> Option<DataType> {
    let ast::DataType::Timestamp(digits, TimezoneInfo::Tz | TimezoneInfo::WithTimeZone) = written
    else {
        return None;
    };
    let unit = match digits {
        Some(0) => TimeUnit::Second,
        Some(3) => TimeUnit::Millisecond,
        Some(6) => TimeUnit::Microsecond,
        Some(9) | None => TimeUnit::Nanosecond,
        Some(_) => return None,
    };
    Some(DataType::Timestamp(unit, Some(UTC.into())))
}
