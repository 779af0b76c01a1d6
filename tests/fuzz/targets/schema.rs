//! Two versions of a schema and a value, separated by the byte 255. The first byte chooses the format.
#![no_main]

use libfuzzer_sys::fuzz_target;
use pyralog_schemas::SchemaFormat::{Avro, Json, Protobuf};
use pyralog_schemas::{Registration, RegistryChange, SchemaRegistry, SchemaText, ValueReader};

fuzz_target!(|bytes: &[u8]| {
    let Some((format, rest)) = bytes.split_first() else { return };
    let (format, registry) =
        ([Avro, Protobuf, Json][usize::from(format % 3)], SchemaRegistry::default());
    let mut parts = rest.splitn(3, |byte| *byte == 255);
    for text in parts.by_ref().take(2) {
        let schema = SchemaText {
            format,
            text: String::from_utf8_lossy(text).into(),
            ..SchemaText::default()
        };
        let registration =
            Registration { subject: "log-value".into(), schema, id: None, version: None };
        let plan = registry.state().plan(&RegistryChange::Register(registration));
        for record in plan.into_iter().flat_map(|plan| plan.records) {
            registry
                .apply(record.key.as_bytes(), record.value.as_deref().map(str::as_bytes))
                .unwrap();
        }
    }
    let value = [&[0, 0, 0, 0, 1], parts.next().unwrap_or_default()].concat();
    let columns = registry.columns_of("log-value", None).ok().map(|(columns, _)| columns);
    let mut reader =
        ValueReader::new(registry.for_log("log", &Default::default(), columns.as_ref()));
    let read = reader.read(&value, &[]).unwrap();
    assert!(read.bytes == value || read.json().is_some());
});
