//! The digest of a command with an idempotency key. It distinguishes a repeat from another command.

use ciborium::Value;
use pyralog_messaging::{BodyFormat, Envelope};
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
