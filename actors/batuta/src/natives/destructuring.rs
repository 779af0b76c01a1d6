//! Helpers for Clojure's `:keys` and `:as` in patterns.
//!
//! Stored programs may use these keywords as ordinary keys or elements of a pattern. So a value
//! that contains the keyword itself is destructured in that way.

use super::collections::hash_map;
use super::{Native, Outcome, pure};
use crate::machine::meter::Meter;
use crate::value::Value;
use crate::value::sequence::Sequence;
use std::mem;

#[rustfmt::skip]
pub(super) static NATIVES: &[Native] = &[
    pure("%keys", (3, 3), "", map_for_keys),
    pure("%map-as", (1, 1), "", |a, _| Ok(a[0].field("as").unwrap_or(&a[0]).clone())),
    pure("%vector-as", (2, 2), "", split_at_as),
];

/// The map in which to look up keys. The arguments are the value, `:keys` or `:strs`, and the keys.
fn map_for_keys(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    let [value, option, Value::Vector(keys)] = arguments else { return Ok(Value::Nil) };
    meter.charge(keys.len())?;
    match &*value {
        Value::Nil => Ok(Value::map([])),
        // The arguments after `&`: one map, or keys and values.
        Value::List(items) if let (1, Some(only)) = (items.len(), items.get(0)) => Ok(only.clone()),
        Value::List(items) if items.len().is_multiple_of(2) => hash_map(&mut items.to_vec(), meter),
        Value::Map(table)
            if let Some(items) = table.get(option).and_then(Value::as_sequence)
                && items.len() == keys.len()
                && keys.iter().all(|key| table.get(key).is_none()) =>
        {
            Ok(Value::map(keys.iter().cloned().zip(items.iter().cloned())))
        }
        _ => Ok(mem::take(value)),
    }
}

/// Returns `[elements whole]` for a vector pattern with `:as`. The second argument is the number of
/// elements before `:as`.
fn split_at_as(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    let count = meter.amount(&arguments[1])?;
    meter.charge(1 + count)?;
    let has_keyword = |items: &&Sequence| {
        items.len() == count + 2 && items.get(count).and_then(Value::as_keyword) == Some("as")
    };
    Ok(Value::vector(match arguments[0].as_sequence().filter(has_keyword) {
        Some(items) => {
            let last = items.get(count + 1).cloned().unwrap_or_default();
            [Value::vector(items.iter().take(count).cloned()), last]
        }
        None => [arguments[0].clone(), mem::take(&mut arguments[0])],
    }))
}
