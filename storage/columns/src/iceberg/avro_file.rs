//! Writes the Avro container files of Iceberg, with one block and without compression.

use pyralog_schemas::avro_encoding::{put_bytes, put_long};
use serde_json::{Value, json};

/// The Avro type of a record. Each field has an id, a name and a type.
pub(super) fn record<'a>(
    name: &str,
    fields: impl IntoIterator<Item = (u32, &'a str, Value)>,
) -> Value {
    let fields = fields.into_iter().map(|(id, name, kind)| match kind.is_array() {
        true => json!({"field-id": id, "name": name, "type": kind, "default": null}),
        false => json!({"field-id": id, "name": name, "type": kind}),
    });
    json!({"type": "record", "name": name, "fields": fields.collect::<Value>()})
}

#[derive(Default)]
pub(super) struct AvroRows {
    count: u64,
    data: Vec<u8>,
}

impl AvroRows {
    /// Begins a row.
    pub(super) fn row(&mut self) -> &mut AvroRows {
        self.count += 1;
        self
    }

    /// Writes an `int` or a `long`. The number must be below 2⁶³.
    pub(super) fn long(&mut self, number: u64) -> &mut AvroRows {
        put_long(&mut self.data, number.cast_signed());
        self
    }

    /// Chooses the branch of a union that is not `null`.
    pub(super) fn some(&mut self) -> &mut AvroRows {
        self.long(1)
    }

    /// Writes `bytes` or a `string`.
    pub(super) fn bytes(&mut self, bytes: impl AsRef<[u8]>) -> &mut AvroRows {
        put_bytes(&mut self.data, bytes);
        self
    }

    /// Writes values by their field ids, as an array with one block.
    pub(super) fn map<T>(
        &mut self,
        entries: Vec<(u64, T)>,
        write: fn(&mut AvroRows, T) -> &mut AvroRows,
    ) {
        if !entries.is_empty() {
            self.long(entries.len() as u64);
        }
        for (field_id, value) in entries {
            write(self.long(field_id), value);
        }
        self.long(0);
    }

    /// `random` becomes the marker after each block.
    pub(super) fn into_file(
        self,
        schema: &Value,
        random: u64,
        metadata: &[(&str, &str)],
    ) -> Vec<u8> {
        let (mut file, marker) =
            (AvroRows { count: 0, data: b"Obj\x01".to_vec() }, random.to_le_bytes().repeat(2));
        file.long(metadata.len() as u64 + 2);
        for (key, value) in
            [("avro.schema", &*schema.to_string()), ("avro.codec", "null")].iter().chain(metadata)
        {
            file.bytes(key).bytes(value);
        }
        file.long(0).data.extend(&marker);
        if self.count > 0 {
            file.long(self.count).bytes(self.data).data.extend(&marker);
        }
        file.data
    }
}
