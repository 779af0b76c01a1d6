//! Upper bounds for the output of functions, in bytes per row.

use super::arguments::CallArguments;
use datafusion::arrow::array::AsArray;
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{
    DataType, Int64Type, IntervalMonthDayNanoType, IntervalUnit, TimeUnit,
};

/// Returns the largest output of a function for one row of its arguments, in bytes.
pub(crate) type OutputBound = fn(&CallArguments, usize) -> u64;

/// One byte of input becomes at most this many bytes of output. It covers escaping, changed case,
/// and the offset of a value.
const BYTES_PER_BYTE: u64 = 4;
/// The longest number or timestamp as text.
const NUMBER_BYTES: u64 = 64;

/// The bound of a function's output. `None` if the output is small.
pub(super) fn output_bound(function: &str) -> Option<OutputBound> {
    Some(match function {
        "repeat" => repeated,
        "lpad" | "rpad" => padded,
        "replace" => replaced,
        "regexp_replace" => regexp_replaced,
        "to_char" | "format_with_pattern" => formatted,
        "range" | "generate_series" => series_bytes,
        "array_repeat" => items_repeated,
        "array_resize" => resized,
        "array_to_string" => joined,
        "string_to_array" | "regexp_match" | "regexp_split_to_array" => split,
        "array_replace" | "array_replace_n" | "array_replace_all" => items_replaced,
        "||" | "concat" => arguments_bytes,
        "levenshtein" | "array_has_all" | "array_has_any" => linear,
        "format" | "similar_to_escape" => linear,
        // These repeat a constant argument for each row.
        "parse_with_pattern" | "timezone" | "json_at_path" | "jsonb_contains" | "jsonb_exists" => {
            arguments_bytes
        }
        "to_json" | "embed_json" | "json_field_of" => as_json,
        "regexp_groups" => captured,
        "concat_ws" => separated,
        "json_get_json" | "json_as_text" | "json_object_of" => arguments_bytes,
        "json_get_array" | "json_object_keys" | "quote_ident" => linear,
        _ if LINEAR.contains(&function) => linear,
        _ => return None,
    })
}

/// How many comparisons a function makes for a row, if that grows faster than its arguments. A
/// running call cannot be aborted.
pub(super) fn comparisons_of(function: &str) -> Option<OutputBound> {
    match function {
        "jsonb_contains" => {
            Some(|call, row| (call.bytes(0, row) / 8).saturating_mul(call.bytes(1, row) / 8))
        }
        "levenshtein" => Some(|call, row| call.bytes(0, row).saturating_mul(call.bytes(1, row))),
        "array_has_all" | "array_has_any" => {
            Some(|call, row| call.items(0, row).saturating_mul(call.items(1, row)))
        }
        _ => None,
    }
}

/// The output of these functions grows linearly with their input.
const LINEAR: [&str; 49] = [
    "array_any_value",
    "array_append",
    "array_compact",
    "array_concat",
    "array_distinct",
    "array_element",
    "array_except",
    "array_intersect",
    "array_max",
    "array_min",
    "array_pop_back",
    "array_pop_front",
    "array_positions",
    "array_prepend",
    "array_remove",
    "array_remove_all",
    "array_remove_n",
    "array_reverse",
    "array_slice",
    "array_sort",
    "array_union",
    "arrays_zip",
    "arrow_cast",
    "arrow_try_cast",
    "btrim",
    "decode",
    "encode",
    "flatten",
    "initcap",
    "json_text",
    "left",
    "lower",
    "ltrim",
    "make_array",
    "map",
    "map_entries",
    "map_extract",
    "map_keys",
    "map_values",
    "overlay",
    "reverse",
    "right",
    "rtrim",
    "split_part",
    "substr",
    "substr_index",
    "text",
    "translate",
    "upper",
];

fn linear(call: &CallArguments, row: usize) -> u64 {
    arguments_bytes(call, row).saturating_mul(BYTES_PER_BYTE)
}

fn arguments_bytes(call: &CallArguments, row: usize) -> u64 {
    (0..call.count()).fold(0, |sum, argument| sum.saturating_add(call.bytes(argument, row)))
}

fn separated(call: &CallArguments, row: usize) -> u64 {
    let separators = call.bytes(0, row).saturating_mul(call.count() as u64);
    separators.saturating_add(arguments_bytes(call, row))
}

/// The escape of a control character has six bytes.
fn as_json(call: &CallArguments, row: usize) -> u64 {
    let numbers = call.items(0, row).saturating_mul(NUMBER_BYTES);
    arguments_bytes(call, row).saturating_mul(6).saturating_add(numbers)
}

/// `repeat(text, times)`
fn repeated(call: &CallArguments, row: usize) -> u64 {
    let text = call.text(0, row).map_or(0, str::len) as u64;
    text.saturating_mul(times(call, 1, row))
}

/// `lpad(text, characters, fill)`
fn padded(call: &CallArguments, row: usize) -> u64 {
    let characters = times(call, 1, row).saturating_mul(BYTES_PER_BYTE);
    characters.saturating_add(call.bytes(0, row))
}

/// `replace(text, from, to)`
fn replaced(call: &CallArguments, row: usize) -> u64 {
    let (text, to) = (call.bytes(0, row), call.bytes(2, row));
    let found = match (call.text(0, row), call.text(1, row)) {
        (Some(_), Some("")) => text + 1,
        (Some(_), Some(from)) if to <= from.len() as u64 => 0,
        (Some(text), Some(from)) => text.matches(from).count() as u64,
        _ => 0,
    };
    text.saturating_add(found.saturating_mul(to))
}

/// `regexp_replace(text, pattern, to, flags)`. `to` can contain the match several times.
fn regexp_replaced(call: &CallArguments, row: usize) -> u64 {
    let (text, to) = (call.bytes(0, row), call.bytes(2, row));
    let groups = call.text(2, row).unwrap_or_default().matches(['\\', '$']).count() as u64;
    let is_everywhere = call.text(3, row).is_some_and(|flags| flags.contains('g'));
    let found = if is_everywhere { text + 1 } else { 1 };
    let copied = text.saturating_mul(groups + 1);
    copied.saturating_add(found.saturating_mul(to))
}

/// `regexp_groups(text, pattern, flags)`. Each group can hold the whole text.
fn captured(call: &CallArguments, row: usize) -> u64 {
    let groups = call.text(1, row).unwrap_or_default().matches('(').count() as u64;
    call.bytes(0, row).saturating_mul(groups).saturating_add(arguments_bytes(call, row))
}

/// `to_char(time, format)`. Two characters of the format can produce a whole timestamp.
fn formatted(call: &CallArguments, row: usize) -> u64 {
    call.bytes(1, row).saturating_mul(NUMBER_BYTES / 2)
}

/// `array_repeat(value, times)`
fn items_repeated(call: &CallArguments, row: usize) -> u64 {
    call.bytes(0, row).saturating_mul(times(call, 1, row))
}

/// `array_resize(list, items, value)`
fn resized(call: &CallArguments, row: usize) -> u64 {
    let item = call.bytes(2, row).max(2 * BYTES_PER_BYTE);
    let items = times(call, 1, row).saturating_mul(item);
    items.saturating_add(call.bytes(0, row))
}

/// `array_to_string(list, separator, instead_of_null)`
fn joined(call: &CallArguments, row: usize) -> u64 {
    let beside = call.bytes(1, row).saturating_add(call.bytes(2, row)).saturating_add(NUMBER_BYTES);
    let items = call.items(0, row).saturating_mul(beside);
    items.saturating_add(call.bytes(0, row).saturating_mul(BYTES_PER_BYTE))
}

/// `string_to_array(text, separator)`. Each character can become a text.
fn split(call: &CallArguments, row: usize) -> u64 {
    call.bytes(0, row).saturating_mul(6 * BYTES_PER_BYTE)
}

/// `array_replace(list, from, to)`
fn items_replaced(call: &CallArguments, row: usize) -> u64 {
    let items = call.items(0, row).saturating_mul(call.bytes(2, row));
    items.saturating_add(call.bytes(0, row))
}

/// The argument of a function that says how often something is repeated. Negative numbers count as
/// 0.
fn times(call: &CallArguments, argument: usize, row: usize) -> u64 {
    call.integer(argument, row).map_or(0, |times| u64::try_from(times).unwrap_or(0))
}

/// The size of one number or timestamp in a list.
const VALUE_BYTES: u64 = 8;
/// The days of the shortest month.
const DAYS_PER_MONTH: i128 = 28;
const NANOS_PER_DAY: i128 = 86_400_000_000_000;

/// `range(stop)`, `range(start, stop)`, `range(start, stop, step)`
fn series_bytes(call: &CallArguments, row: usize) -> u64 {
    let (start, stop) = if call.count() == 1 { (None, 0) } else { (Some(0), 1) };
    let start = match start {
        None => Some(0),
        Some(argument) => series_end(call, argument, row),
    };
    let (Some(start), Some(stop)) = (start, series_end(call, stop, row)) else { return 0 };
    let step = match call.count() {
        3 => step(call, row),
        _ => Some(1),
    };
    let Some(step) = step else { return 0 };
    // The function itself refuses a step of 0.
    let values = (stop - start).unsigned_abs() / step.unsigned_abs().max(1) + 1;
    u64::try_from(values).unwrap_or(u64::MAX).saturating_mul(VALUE_BYTES)
}

/// A number, or nanoseconds since 1970.
fn series_end(call: &CallArguments, argument: usize, row: usize) -> Option<i128> {
    if let Some(whole) = call.integer(argument, row) {
        return Some(whole.into());
    }
    let (values, row) = call.valid_value(argument, row)?;
    // All other types hold whole seconds. Not every date fits into 64 bits of nanoseconds.
    let (as_type, nanos) = match values.data_type() {
        DataType::Timestamp(TimeUnit::Nanosecond, _) => (TimeUnit::Nanosecond, 1),
        _ => (TimeUnit::Second, 1_000_000_000),
    };
    let one = cast(&values.slice(row, 1), &DataType::Timestamp(as_type, None)).ok()?;
    let one = cast(&one, &DataType::Int64).ok()?;
    let whole = one.as_primitive::<Int64Type>();
    Some(i128::from(whole.iter().next()??) * nanos)
}

/// The smallest possible step, as a number or in nanoseconds. 0 if its parts have different signs.
fn step(call: &CallArguments, row: usize) -> Option<i128> {
    if let Some(whole) = call.integer(2, row) {
        return Some(whole.into());
    }
    let (values, row) = call.valid_value(2, row)?;
    if *values.data_type() != DataType::Interval(IntervalUnit::MonthDayNano) {
        return Some(1);
    }
    let step = values.as_primitive::<IntervalMonthDayNanoType>().value(row);
    let parts = [i128::from(step.months), i128::from(step.days), i128::from(step.nanoseconds)];
    if parts.iter().any(|part| *part < 0) && parts.iter().any(|part| *part > 0) {
        return Some(0);
    }
    let [months, days, nanos] = parts;
    Some((months * DAYS_PER_MONTH + days) * NANOS_PER_DAY + nanos)
}
