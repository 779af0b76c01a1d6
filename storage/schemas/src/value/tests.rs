//! Tests of the limits and of the registry. `tests/clients/analytics` has values of a real serializer.

use super::*;
use crate::avro::AvroSchema;
use proptest::prelude::*;
use pyralog_model::{ErrorCode, LogSettings};
use serde_json::{Value, json};

fn register(registry: &SchemaRegistry, subject: &str, id: i32, schema: &Value) {
    let entry = json!({"subject": subject, "version": id, "id": id, "schema": schema.to_string()});
    registry.apply(b"", Some(entry.to_string().as_bytes())).unwrap();
    registry.set_last_read(Some(Ok(())));
}

/// The JSON of a value with the id 1, or its problem.
fn read(registry: &SchemaRegistry, data: &[u8]) -> Result<String, ErrorCode> {
    let (mut reader, value) =
        (ValueReader::new(registry.clone()), [&[0, 0, 0, 0, 1], data].concat());
    let value = reader.read(&value, &[]).map_err(|error| error.code)?;
    Ok(value.json().or(value.problem.map(|it| it.1)).unwrap_or_default().to_owned())
}

fn convert(schema: &Value, data: &[u8]) -> Option<String> {
    let (parsed, mut json) = (AvroSchema::parse(&[&schema.to_string()]).unwrap(), Vec::new());
    let converted = avro::to_json(&parsed, parsed.root, data, &mut json);
    assert!(json.capacity() <= 2 * (16 << 10).max(512 * data.len()));
    converted.map(|()| String::from_utf8(json).unwrap())
}

fn record(field: Value) -> Value {
    json!({"type": "record", "name": "r", "fields": [{"name": "f", "type": field}]})
}

#[test]
fn values_at_the_edges_of_their_types_are_exact() {
    let decimal = json!({"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 3});
    let fixed =
        |size, kind| json!({"type": "fixed", "name": "f", "size": size, "logicalType": kind});
    let big = json!({"type": "bytes", "logicalType": "big-decimal"});
    let cases: [(Value, &[u8], &str); 10] = [
        (big.clone(), &[6, 2, 123, 4], "1.23"),
        (big, &[6, 2, 123, 3], "123e2"),
        (fixed(16, "uuid"), &[0xab; 16], r#""abababab-abab-abab-abab-abababababab""#),
        (fixed(12, "duration"), &[1, 0, 0, 0, 2, 0, 0, 0, 0, 4, 0, 0], r#""P1M2DT1.024S""#),
        (json!("long"), &[255, 255, 255, 255, 255, 255, 255, 255, 255, 1], "-9223372036854775808"),
        (decimal, &[2, 0xfb], "-0.005"),
        (json!("float"), &f32::NAN.to_le_bytes(), r#""NaN""#),
        (json!({"type": "array", "items": "int"}), &[3, 4, 2, 4, 2, 6, 0], "[1,2,3]"),
        (
            json!({"type": "long", "logicalType": "timestamp-millis"}),
            &[1],
            r#""1969-12-31T23:59:59.999Z""#,
        ),
        (record(json!(["null", "r"])), &[2, 0], r#"{"f":{"f":null}}"#),
    ];
    for (schema, data, json) in cases {
        assert_eq!(convert(&schema, data).as_deref(), Some(json));
    }
}

#[test]
fn huge_counts_and_endless_recursion_are_refused() {
    let huge = [254, 255, 255, 255, 255, 255, 255, 255, 127];
    assert_eq!(convert(&json!({"type": "array", "items": "null"}), &huge), None);
    assert_eq!(convert(&json!("string"), &huge), None);
    assert_eq!(convert(&record(json!("r")), &[]), None);
    assert_eq!(convert(&record(json!(["null", "r"])), &vec![2; 1_000_000]), None);
    assert_eq!(convert(&json!("int"), &[2, 2]), None, "data is left");
}

#[test]
fn an_unknown_id_is_an_error_only_while_the_registry_cannot_be_read() {
    let registry = SchemaRegistry::default();
    assert_eq!(read(&registry, &[2]).unwrap(), "");
    registry.set_last_read(Some(Err(ApiError::unavailable("the log"))));
    assert_eq!(read(&registry, &[2]), Err(ErrorCode::Unavailable));
    register(&registry, "s", 2, &json!("int"));
    assert_eq!(read(&registry, &[2]).unwrap(), "is not in the log _schemas");
    assert_eq!(read(&registry, b"7").unwrap(), "is not in the log _schemas", "this may be Avro");
    assert_eq!(read(&registry, b"{}").unwrap(), "{}");
    register(&registry, "s", 1, &json!("int"));
    assert_eq!(read(&registry, &[2]).unwrap(), "1");
}

#[test]
fn the_subject_of_a_log_chooses_among_contexts() {
    let registry = SchemaRegistry::default();
    register(&registry, ":.other:flags-value", 1, &json!("boolean"));
    register(&registry, "numbers-value", 1, &json!("int"));
    for (log, json) in [("flags", "true"), ("numbers", "-1"), ("unknown", "-1")] {
        assert_eq!(
            read(&registry.for_log(log, &LogSettings::default(), None), &[1]).unwrap(),
            json
        );
    }
    assert_eq!(read(&registry, &[8]).unwrap(), "4", "only one definition fits");
    assert!(read(&registry, &[1]).unwrap().contains("several definitions"));
}

#[test]
fn columns_get_the_defaults_and_names_of_later_schemas() {
    let registry = SchemaRegistry::default();
    let columns = "g INT, h INT, note INT, days TEXT, price REAL".parse().unwrap();
    let of_log = registry.for_log("t", &LogSettings::default(), Some(&columns)).recording();
    let later = |id, fields| {
        register(
            &registry,
            "t-value",
            id,
            &json!({"type": "record", "name": "r", "fields": fields}),
        );
        of_log.outdates(&of_log.used())
    };
    register(&registry, "t-value", 1, &record(json!("int")));
    assert_eq!(read(&of_log, &[2]).unwrap(), r#"{"f":1}"#);
    assert!(!later(
        2,
        json!([{"name": "note", "type": ["null", "int"], "default": null}, {"name": "unused", "type": "int", "default": 1}])
    ));
    let days = json!({"type": "array", "items": {"type": "int", "logicalType": "date"}});
    let price = json!({"type": "bytes", "logicalType": "decimal", "precision": 5, "scale": 2});
    let fields = json!([
        {"name": "g", "aliases": ["f"], "type": "int", "default": 9},
        {"name": "days", "type": days, "default": [1]},
        {"name": "price", "type": ["null", price], "default": "ÿ"},
    ]);
    assert!(later(3, fields));
    assert_eq!(
        read(&of_log, &[2]).unwrap(),
        r#"{"f":1,"g":1,"days":["1970-01-02"],"price":-0.01}"#
    );
    assert_eq!(read(&registry, &[2]).unwrap(), r#"{"f":1}"#, "_value is what was written");
    later(4, json!([{"name": "h", "aliases": ["g"], "type": "int", "default": 0}]));
    assert!(read(&of_log, &[2]).unwrap().starts_with(r#"{"f":1,"g":1,"h":1,"days":"#));
    later(5, json!([{"name": "endless", "type": ["r", "r"], "default": {}}]));
    assert!(read(&of_log, &[2]).unwrap().contains("too large"));
}

fn schemas() -> impl Strategy<Value = Value> {
    let names = vec!["null", "boolean", "int", "long", "float", "double", "string", "bytes", "r"];
    let logical = vec!["", "date", "time-micros", "timestamp-millis", "decimal"];
    let leaf = (prop::sample::select(names), prop::sample::select(logical)).prop_map(
        |(name, logical)| json!({"type": name, "logicalType": logical, "precision": 5, "scale": 2}),
    );
    let nested = leaf.prop_recursive(3, 12, 3, |inner| {
        prop_oneof![
            inner.clone().prop_map(|item| json!({"type": "array", "items": item})),
            inner.clone().prop_map(|value| json!({"type": "map", "values": value})),
            prop::collection::vec(inner, 0..3).prop_map(Value::Array),
        ]
    });
    nested.prop_map(record)
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 5_000, rng_seed: prop::test_runner::RngSeed::Fixed(1), failure_persistence: None, ..Default::default()
    })]

    #[test]
    fn any_data_gives_valid_json_or_nothing(
        schema in schemas(),
        data in prop::collection::vec(prop_oneof![0..5_u8, any::<u8>()], 0..12),
    ) {
        for json in (0..=data.len()).filter_map(|length| convert(&schema, &data[..length])) {
            prop_assert!(as_json(json.as_bytes()).is_some(), "{json}");
        }
    }
}

#[test]
fn a_protobuf_value_names_its_message_in_any_framing() {
    let registry = SchemaRegistry::default();
    for (id, field) in [(1, "old"), (2, "new")] {
        let schema = format!(
            "syntax = 'proto3'; message A {{ int32 {field} = 1; message B {{ bool b = 1; }} }}"
        );
        let entry = json!({"subject": "t-value", "version": id, "id": id, "schemaType": "PROTOBUF", "schema": schema});
        registry.apply(b"", Some(entry.to_string().as_bytes())).unwrap();
    }
    assert_eq!(read(&registry, &[0, 8, 1]).unwrap(), r#"{"old":1}"#);
    assert_eq!(read(&registry, &[8, 1]).unwrap(), r#"{"old":1}"#);
    assert_eq!(read(&registry, &[4, 0, 0, 8, 1]).unwrap(), r#"{"b":true}"#);
    assert_eq!(read(&registry, &[2, 2, 8, 1]).unwrap(), "is Protobuf, and does not fit it");
    let mut settings = LogSettings::default();
    assert_eq!(
        read(&registry.for_log("t", &settings, Some(&"new INT".parse().unwrap())), &[0, 8, 1])
            .unwrap(),
        r#"{"old":1,"new":1}"#
    );

    let guid = registry.state().versions("t-value", false).unwrap()[1].stored.guid;
    let header = RecordHeader {
        key: "__value_schema_id".to_owned(),
        value: Some([&[1], &guid.as_bytes()[..], &[0]].concat().into()),
    };
    assert_eq!(
        ValueReader::new(registry.clone()).read(&[8, 1], &[header]).unwrap().json(),
        Some(r#"{"new":1}"#)
    );
    settings
        .set("pyralog.schema.id", "1")
        .and(settings.set("pyralog.schema.message", "B"))
        .unwrap();
    let of_log = registry.for_log("t", &settings, None);
    assert_eq!(
        ValueReader::new(of_log.clone()).read(&[8, 1], &[]).unwrap().json(),
        Some(r#"{"b":true}"#)
    );
    assert_eq!(read(&of_log, &[0, 8, 1]).unwrap(), r#"{"old":1}"#);
}
