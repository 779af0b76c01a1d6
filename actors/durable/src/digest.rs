//! The digest of a command with an idempotency key. It distinguishes a repeat from another command.

use ciborium::Value;
use pyralog_messaging::{BodyFormat, Envelope};
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use twox_hash::XxHash3_64;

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

/// `command_digest` has only the float of a number. This adds the text of each number that its float rounds. Other
/// commands keep the digest of earlier releases.
pub(crate) fn exact_digest(command: &Envelope, digest: u64) -> Option<u64> {
    let mut runs = command.body.split(|it| !it.is_ascii_digit() && *it != b'.');
    let may_be_rounded = runs.any(|run| run.len() > f64::DIGITS as usize)
        || command.body.windows(2).any(|pair| matches!(pair, [b'e' | b'E', b'-']));
    if command.format != BodyFormat::Json || !may_be_rounded {
        return None;
    }
    // Only this parser limits the depth.
    command.decode::<Value>().ok()?;
    let mut numbers = String::new();
    add_rounded(serde_json::from_slice(&command.body).ok()?, &mut numbers).ok()?;
    let has_rounded = numbers.contains(|it| it != ',');
    has_rounded.then(|| XxHash3_64::oneshot_with_seed(digest, numbers.as_bytes()))
}

/// Adds a comma for each number, and before it the text of a rounded one.
fn add_rounded(json: &RawValue, numbers: &mut String) -> serde_json::Result<()> {
    let text = json.get();
    let parts: Vec<&RawValue> = match text.as_bytes()[0] {
        b'[' => serde_json::from_str(text)?,
        b'{' => serde_json::from_str::<BTreeMap<String, _>>(text)?.into_values().collect(),
        b'-' | b'0'..=b'9' => {
            numbers.extend([if is_rounded(text) { text } else { "" }, ","]);
            return Ok(());
        }
        _ => return Ok(()),
    };
    parts.into_iter().try_for_each(|part| add_rounded(part, numbers))
}

fn is_rounded(number: &str) -> bool {
    let significant = |text: &str| {
        let mantissa = text.split(['e', 'E']).next().unwrap_or_default();
        mantissa.replace(['-', '.'], "").trim_matches('0').to_owned()
    };
    let is_kept = |float: f64| significant(&format!("{float:e}")) == significant(number);
    !(number.parse::<i64>().is_ok()
        || number.parse::<u64>().is_ok()
        || number.parse().is_ok_and(is_kept))
}
