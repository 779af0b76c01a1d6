//! Reads the Avro container files of Iceberg, without the product's code.

use bytes::Buf;
use pyralog_simulated::JsonValue;
use serde_json::{Value, json};

/// The rows of a file without compression. Bytes become text.
pub fn read_avro(file: &[u8]) -> Vec<Value> {
    let rest = &mut file.strip_prefix(b"Obj\x01").expect("it is an Avro file");
    let metadata = Value::from_iter(blocks(rest, |rest| (text(rest), text(rest))));
    assert_eq!(metadata["avro.codec"], "null");
    let schema = serde_json::from_str(metadata["avro.schema"].text()).unwrap();
    let (marker, mut rows) = (rest.get_u128(), Vec::new());
    while !rest.is_empty() {
        let count = long(rest);
        let block = &mut bytes(rest);
        rows.extend((0..count).map(|_| value(block, &schema)));
        assert!(block.is_empty() && rest.get_u128() == marker);
    }
    rows
}

fn value(rest: &mut &[u8], schema: &Value) -> Value {
    if let Some(branches) = schema.as_array() {
        let branch = long(rest) as usize;
        return value(rest, &branches[branch]);
    }
    match schema.get("type").unwrap_or(schema).text() {
        "null" => Value::Null,
        "int" | "long" => json!(long(rest)),
        "string" | "bytes" => json!(text(rest)),
        "array" => json!(blocks(rest, |rest| value(rest, &schema["items"]))),
        "record" => {
            let fields = schema["fields"].items().iter();
            fields.map(|field| (field["name"].text(), value(rest, &field["type"]))).collect()
        }
        other => panic!("no manifest has a value of the type {other}"),
    }
}

/// The items of an array or a map.
fn blocks<T>(rest: &mut &[u8], item: impl Fn(&mut &[u8]) -> T) -> Vec<T> {
    let mut items = Vec::new();
    while let count @ 1.. = long(rest) {
        items.extend((0..count).map(|_| item(rest)));
    }
    items
}

fn text(rest: &mut &[u8]) -> String {
    String::from_utf8_lossy(bytes(rest)).into_owned()
}

fn bytes<'a>(rest: &mut &'a [u8]) -> &'a [u8] {
    let length = long(rest) as usize;
    rest.split_off(..length).expect("the file is complete")
}

fn long(rest: &mut &[u8]) -> i64 {
    let (mut number, mut shift) = (0_u64, 0);
    loop {
        let byte = rest.get_u8();
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return (number >> 1) as i64 ^ -((number & 1) as i64);
        }
        shift += 7;
    }
}
