//! Records of logs, as programs append them and as programs see them.

use crate::value::Value;

/// The key of the ordered list of all headers. A record has it only if the map in `:headers` would
/// lose their order or repetitions.
pub(crate) const HEADER_LIST: &str = "header-list";
/// All keys that the map of a record may have.
pub(crate) const RECORD_KEYS: [&str; 7] =
    ["key", "value", "headers", "partition", "timestamp", "offset", HEADER_LIST];

/// A record that a program appends.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogRecord {
    /// The key.
    pub key: Option<Vec<u8>>,
    /// `None` is a tombstone.
    pub value: Option<Vec<u8>>,
    /// Names and values. A name may occur several times.
    pub headers: Vec<(String, Option<Vec<u8>>)>,
    /// Milliseconds since 1970. `None` for the current time.
    pub timestamp: Option<i64>,
}

/// A record of a log with its position.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "the fields are those of a Kafka record")]
pub struct StoredRecord<'a> {
    pub partition: u32,
    pub offset: u64,
    pub timestamp: i64,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub headers: Vec<(&'a str, Option<&'a [u8]>)>,
}

impl StoredRecord<'_> {
    /// The map that a program sees.
    pub fn to_map(&self) -> Value {
        let text = |bytes: Option<&[u8]>| bytes.map_or(Value::Nil, Value::text_or_bytes);
        let headers = self.headers.iter().map(|(name, value)| (Value::string(name), text(*value)));
        let fits_map = self.headers.is_sorted_by(|first, second| first.0 < second.0);
        let list = (!fits_map).then(|| {
            let pairs = headers.clone().map(|(name, value)| Value::vector([name, value]));
            (HEADER_LIST, Value::vector(pairs))
        });
        let fields = [
            ("headers", Value::map(headers)),
            ("key", text(self.key)),
            ("offset", Value::integer(self.offset.into())),
            ("partition", Value::Int(self.partition.into())),
            ("timestamp", Value::Int(self.timestamp)),
            ("value", text(self.value)),
        ];
        Value::record(list.into_iter().chain(fields))
    }
}
