//! What the planner knows of a scan before it runs: the order of its rows, and their statistics. If
//! the log was never compacted, the statistics answer `count(*)` and the minimum and maximum of
//! `_offset` and `_partition`.

use crate::ranges::{OffsetRange, records};
use datafusion::arrow::compute::SortOptions;
use datafusion::arrow::datatypes::{Field, SchemaRef};
use datafusion::common::stats::Precision;
use datafusion::common::{ColumnStatistics, Statistics};
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{EquivalenceProperties, PhysicalSortExpr};
use datafusion::scalar::ScalarValue;
use pyralog_columns::SystemColumn;
use std::sync::Arc;

/// The statistics are exact if `exact` is true. Otherwise they are upper bounds.
pub(super) fn of_ranges(ranges: &[OffsetRange], schema: &SchemaRef, exact: bool) -> Statistics {
    let rows = Precision::Exact(usize::try_from(records(ranges)).unwrap_or(usize::MAX));
    let columns = schema.fields().iter().map(|field| of_column(field, ranges));
    let statistics = Statistics {
        num_rows: rows,
        total_byte_size: Precision::Absent,
        column_statistics: columns.collect(),
    };
    if exact { statistics } else { statistics.to_inexact() }
}

fn of_column(field: &Field, ranges: &[OffsetRange]) -> ColumnStatistics {
    let system = SystemColumn::ALL.into_iter().find(|column| column.name() == field.name());
    let extremes = match system {
        Some(SystemColumn::Offset) => extremes(ranges, |range| {
            let offset = |offset: u64| ScalarValue::Int64(i64::try_from(offset).ok());
            (offset(range.from), offset(range.to - 1))
        }),
        Some(SystemColumn::Partition) => extremes(ranges, |range| {
            let partition = ScalarValue::Int32(i32::try_from(range.partition).ok());
            (partition.clone(), partition)
        }),
        _ => None,
    };
    let mut statistics = ColumnStatistics::new_unknown();
    if !field.is_nullable() {
        statistics.null_count = Precision::Exact(0);
    }
    if let Some((least, greatest)) = extremes {
        statistics.min_value = Precision::Exact(least);
        statistics.max_value = Precision::Exact(greatest);
    }
    statistics
}

fn extremes(
    ranges: &[OffsetRange],
    of_range: impl Fn(&OffsetRange) -> (ScalarValue, ScalarValue),
) -> Option<(ScalarValue, ScalarValue)> {
    ranges.iter().map(of_range).reduce(|(least, greatest), (from, to)| {
        let least = if from < least { from } else { least };
        (least, if to > greatest { to } else { greatest })
    })
}

/// Rows are always ordered by partition and offset. If no group has several partitions, they are
/// also ordered by offset alone.
pub(super) fn equivalences(
    schema: &SchemaRef,
    groups: &[Vec<OffsetRange>],
    backward: bool,
) -> EquivalenceProperties {
    let by = |column: SystemColumn| {
        let index = schema.index_of(column.name()).ok()?;
        let options = SortOptions { descending: backward, nulls_first: backward };
        Some(PhysicalSortExpr::new(Arc::new(Column::new(column.name(), index)), options))
    };
    let one_partition_each = groups
        .iter()
        .all(|group| group.windows(2).all(|pair| pair[0].partition == pair[1].partition));
    let mut orders = Vec::new();
    if one_partition_each {
        orders.extend(by(SystemColumn::Offset).map(|by_offset| vec![by_offset]));
    }
    if let Some(by_partition) = by(SystemColumn::Partition) {
        orders.push([Some(by_partition), by(SystemColumn::Offset)].into_iter().flatten().collect());
    }
    EquivalenceProperties::new_with_orderings(Arc::clone(schema), orders)
}
