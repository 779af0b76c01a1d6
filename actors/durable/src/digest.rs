//! The digest of a command with an idempotency key. It distinguishes a repeat from another command.

use ciborium::Value;
use pyralog_messaging::{BodyFormat, Envelope};
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use twox_hash::XxHash3_64;

const FLOAT_DIGITS: usize = f64::DIGITS as usize;

/// The digest of JSON does not depend on white space or on the order of keys: a `HashMap` has
/// another order in each process. The reply cache stores digests, so they must stay the same.
pub(crate) fn command_digest(command: &Envelope) -> u64 {
    let parsed = (command.format == BodyFormat::Json).then(|| command.decode::<Value>());
    let Some(Ok(mut value)) = parsed else {
        return XxHash3_64::oneshot(&command.body);
    };
    sort_keys(&mut value);
    let mut bytes = Vec::new();
    ciborium::into_writer(&value, &mut bytes).expect("CBOR has every value of JSON");
    XxHash3_64::oneshot(&bytes)
}

/// The JSON parser limits the depth to 128.
fn sort_keys(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(sort_keys),
        Value::Map(entries) => {
            entries.sort_by(|(left, _), (right, _)| left.as_text().cmp(&right.as_text()));
            entries.iter_mut().for_each(|(_, value)| sort_keys(value));
        }
        _ => {}
    }
}

/// `command_digest` rounds long numbers. For a command with such a number, this adds all its digits to `digest`.
pub(crate) fn exact_digest(command: &Envelope, digest: u64) -> Option<u64> {
    let mut runs = command.body.split(|it| !it.is_ascii_digit() && *it != b'.');
    if command.format != BodyFormat::Json || runs.all(|run| run.len() <= FLOAT_DIGITS) {
        return None;
    }
    // Only this parser limits the depth.
    command.decode::<Value>().ok()?;
    let mut digits = String::new();
    add_long_digits(serde_json::from_slice(&command.body).ok()?, &mut digits).ok()?;
    let has_long_number = digits.contains(|it: char| it.is_ascii_digit());
    has_long_number.then(|| XxHash3_64::oneshot_with_seed(digest, digits.as_bytes()))
}

/// Adds a comma for each number, and before it the significant digits of a long one.
fn add_long_digits(json: &RawValue, digits: &mut String) -> serde_json::Result<()> {
    let text = json.get();
    let parts: Vec<&RawValue> = match text.as_bytes()[0] {
        b'[' => serde_json::from_str(text)?,
        b'{' => serde_json::from_str::<BTreeMap<String, _>>(text)?.into_values().collect(),
        b'-' | b'0'..=b'9' => {
            let mantissa =
                text.split(['e', 'E']).next().unwrap_or_default().replace(['-', '.'], "");
            let significant = mantissa.trim_matches('0');
            let is_integer = text.parse::<i64>().is_ok() || text.parse::<u64>().is_ok();
            if significant.len() > FLOAT_DIGITS && !is_integer {
                digits.push_str(significant);
            }
            digits.push(',');
            return Ok(());
        }
        _ => return Ok(()),
    };
    parts.into_iter().try_for_each(|part| add_long_digits(part, digits))
}
