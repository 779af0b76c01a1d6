//! Turns the arguments of `append-record`, `append-value` and `append` into records.

use super::Outcome;
use crate::effect::ProgramEffect;
use crate::machine::meter::{Meter, Raised};
use crate::record::{HEADER_LIST, LogRecord, RECORD_KEYS};
use crate::value::Value;
use std::collections::{BTreeMap, BTreeSet};

type Header = (String, Option<Vec<u8>>);

pub(super) fn payload(value: &Value, meter: &mut Meter) -> Outcome<Vec<u8>> {
    match value.as_str().map(str::as_bytes).or(value.as_bytes()) {
        Some(bytes) => meter.charge_text(bytes.len()).map(|()| bytes.to_vec()),
        None => {
            meter.charge(1 + value.size_bytes() / 4)?;
            let json = value.to_json_within(meter.memory_bytes() / 4).map_err(|error| error.0)?;
            Ok(json.into_bytes())
        }
    }
}

/// A keyword as a key is its name, without the quotes of JSON.
pub(super) fn key_bytes(key: &Value, meter: &mut Meter) -> Outcome<Vec<u8>> {
    key.as_keyword().map_or_else(|| payload(key, meter), |name| Ok(name.as_bytes().to_vec()))
}

/// The first key of a map that is not a field of a record.
pub(crate) fn foreign_key(map: &Value) -> Option<&Value> {
    let is_known = |key: &&Value| key.as_keyword().is_some_and(|name| RECORD_KEYS.contains(&name));
    map.entries()?.map(|(key, _)| key).find(|key| !is_known(key))
}

/// The error message and a hint, if a map is not a valid record.
pub(crate) fn record_mistake(map: &Value) -> Option<(String, &'static str)> {
    let message = match foreign_key(map) {
        Some(key) => format!("a record has no key {}", key.shown()),
        None if map.field("value").is_none() => "the record has no :value".to_owned(),
        None => return None,
    };
    let help = "a record has :value, and may have :key, :headers, :timestamp and :partition; \
                `append-value` stores any map as a value";
    Some((message, help))
}

pub(super) fn append_value(arguments: &[Value], meter: &mut Meter) -> Outcome<ProgramEffect> {
    let record = LogRecord { value: Some(payload(&arguments[1], meter)?), ..LogRecord::default() };
    Ok(ProgramEffect::Append { log: meter.name(&arguments[0])?, partition: None, record })
}

pub(super) fn append_record(arguments: &[Value], meter: &mut Meter) -> Outcome<ProgramEffect> {
    let map = &arguments[1];
    if !matches!(map, Value::Map(_)) {
        return Err(meter.needs("a map", map).help("`append-value` stores any other value"));
    }
    match record_mistake(map) {
        Some((message, help)) => Err(Raised::from(message).help(help)),
        None => append_map(arguments, true, meter),
    }
}

/// `append` takes a map for a record if it has `:value` and only keys of records. Documents often
/// have `timestamp` and `value`, so `:timestamp` alone does not make a record.
pub(super) fn append(arguments: &[Value], meter: &mut Meter) -> Outcome<ProgramEffect> {
    let has = |name| arguments[1].field(name).is_some();
    let was_read = has("offset") && has("partition");
    let is_document = has("timestamp") && !(has("key") || has("headers") || was_read);
    match is_document || record_mistake(&arguments[1]).is_some() {
        true => append_value(arguments, meter),
        false => {
            let is_time = matches!(arguments[1].field("timestamp"), Some(Value::Int(0..)));
            append_map(arguments, was_read && is_time, meter)
        }
    }
}

fn append_map(
    arguments: &[Value],
    keeps_timestamp: bool,
    meter: &mut Meter,
) -> Outcome<ProgramEffect> {
    let (log, map) = (meter.name(&arguments[0])?, &arguments[1]);
    let field = |name: &str| map.field(name).filter(|value| !matches!(value, Value::Nil));
    // Ignore the partition of a record that was read, because it refers to the source log.
    let partition = field("partition").filter(|_| field("offset").is_none());
    let partition = partition.map(|number| meter.natural(number, "the number of a partition"));
    let timestamp = field("timestamp").filter(|_| keeps_timestamp);
    let timestamp = timestamp.map(|time| meter.natural(time, "milliseconds as :timestamp"));
    let headers = match (field("headers"), field(HEADER_LIST)) {
        (Some(changed @ Value::Map(_)), Some(original)) => {
            merge_headers(headers(original, meter)?, headers(changed, meter)?)
        }
        (Some(all), _) => headers(all, meter)?,
        (None, _) => Vec::new(),
    };
    let record = LogRecord {
        key: field("key").map(|key| key_bytes(key, meter)).transpose()?,
        value: field("value").map(|value| payload(value, meter)).transpose()?,
        headers,
        timestamp: timestamp.transpose()?,
    };
    Ok(ProgramEffect::Append { log, partition: partition.transpose()?, record })
}

/// A map, or a vector of `[name value]` if names repeat.
fn headers(all: &Value, meter: &mut Meter) -> Outcome<Vec<Header>> {
    let mut headers = Vec::new();
    for pair in super::sequences::elements(all.clone(), meter)?.iter() {
        let parts = pair.as_sequence().filter(|parts| parts.len() == 2);
        let parts = parts.and_then(|parts| parts.get(0).zip(parts.get(1)));
        let (name, value) = parts.ok_or_else(|| meter.needs("a map of headers", all))?;
        let value = (!matches!(value, Value::Nil)).then(|| key_bytes(value, meter));
        headers.push((meter.name(name)?, value.transpose()?));
    }
    Ok(headers)
}

/// Applies what a program has changed in `:headers` to the headers that the record was read with.
/// The others keep their order and their repetitions.
fn merge_headers(original: Vec<Header>, changed: Vec<Header>) -> Vec<Header> {
    let shown: BTreeMap<_, _> = original.iter().map(|(name, value)| (name, value)).collect();
    let (kept, added): (Vec<Header>, Vec<Header>) =
        changed.into_iter().partition(|(name, value)| shown.get(name) == Some(&value));
    let kept: BTreeSet<String> = kept.into_iter().map(|(name, _)| name).collect();
    original.iter().filter(|(name, _)| kept.contains(name)).cloned().chain(added).collect()
}
