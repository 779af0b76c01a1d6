//! `(start, end) OVERLAPS (start, end)`. An end may be an interval.

use super::intervals::{INTERVAL, is_span};
use super::times::LOCAL_TIME;
use super::{Builtin, NullResult, fixed};
use datafusion::arrow::array::{ArrayRef, AsArray, BooleanArray};
use datafusion::arrow::compute::kernels::numeric::add;
use datafusion::arrow::compute::{CastOptions, cast_with_options};
use datafusion::arrow::datatypes::{DataType, TimestampMicrosecondType};
use datafusion::error::Result;
use std::cmp::Ordering;
use std::sync::Arc;

pub(super) const ALL: &[Builtin] = &[Builtin {
    name: "overlaps",
    usage: "OVERLAPS takes two pairs; each has a date or timestamp, and another one or an interval",
    nulls: NullResult::ForAnyInput,
    types: |given| {
        (given.len() == 2 && given.iter().all(is_period))
            .then(|| (given.to_vec(), DataType::Boolean))
    },
    compute: |arguments| {
        let pairs = periods(&arguments[0])?.into_iter().zip(periods(&arguments[1])?);
        Ok(Arc::new(pairs.map(|(one, other)| overlap(one?, other?)).collect::<BooleanArray>()))
    },
}];

/// The earlier bound, or the only known one, and the other bound.
type Period = (i64, Option<i64>);

fn is_period(kind: &DataType) -> bool {
    let DataType::Struct(fields) = kind else { return false };
    let bounds: Vec<_> = fields.iter().map(|it| it.data_type().clone()).collect();
    [LOCAL_TIME, INTERVAL]
        .into_iter()
        .any(|end| fixed(&bounds, &[LOCAL_TIME, end], DataType::Null).is_some())
}

fn periods(pairs: &ArrayRef) -> Result<Vec<Option<Period>>> {
    let strict = CastOptions { safe: false, ..CastOptions::default() };
    let starts = cast_with_options(pairs.as_struct().column(0), &LOCAL_TIME, &strict)?;
    let ends = match pairs.as_struct().column(1) {
        lengths if is_span(lengths.data_type()) => {
            add(&starts, &cast_with_options(lengths, &INTERVAL, &strict)?)?
        }
        ends => cast_with_options(ends, &LOCAL_TIME, &strict)?,
    };
    let [starts, ends] = [&starts, &ends].map(|it| it.as_primitive::<TimestampMicrosecondType>());
    let ordered = starts.iter().zip(ends).map(|bounds| match bounds {
        (Some(start), Some(end)) => Some((start.min(end), Some(start.max(end)))),
        (start, end) => Some((start.or(end)?, None)),
    });
    Ok(ordered.collect())
}

fn overlap(one: Period, other: Period) -> Option<bool> {
    match one.0.cmp(&other.0) {
        Ordering::Less if other.0 < one.1? => Some(true),
        Ordering::Less => other.1.map(|_| false),
        Ordering::Equal => one.1.and(other.1).map(|_| true),
        Ordering::Greater => overlap(other, one),
    }
}
