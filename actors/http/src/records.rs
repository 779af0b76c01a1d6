//! `/v1/logs/{name}/records` and `/v1/logs/{name}/keys`: streams of records, one JSON document per
//! line.

mod batch_collector;
mod consume;
mod decoder;
mod find;
mod idempotency;
mod line_reader;
mod page;
mod page_source;
mod produce;
mod read_query;

pub use consume::{consume, consumed_record};
pub use find::find;
pub use page::page;
pub use produce::produce;
pub use read_query::offset_at_time;

use bytes::Bytes;
use serde::Serialize;

/// The media type of the streams.
pub const NDJSON: &str = "application/x-ndjson";

/// Encodes one line of a stream.
pub fn json_line(document: &impl Serialize) -> Bytes {
    let mut line = serde_json::to_vec(document).expect("the document can be encoded as JSON");
    line.push(b'\n');
    Bytes::from(line)
}
