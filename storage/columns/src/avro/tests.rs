//! Tests of the limits and of the registry. `tests/clients/analytics` has values of a real serializer.

use super::*;
use proptest::prelude::*;
use pyralog_model::ErrorCode;
use serde_json::{Value, json};

fn register(registry: &SchemaRegistry, id: i32, schema: &Value) {
    let entry = json!({"subject": "s", "version": id, "id": id, "schema": schema.to_string()});
    registry.apply(entry.to_string().as_bytes()).unwrap();
    registry.set_last_read(Ok(()));
}

fn read(registry: &SchemaRegistry, data: &[u8]) -> Result<Option<String>, ErrorCode> {
    let (mut reader, value) =
        (ValueReader::new(registry.clone()), [&[0, 0, 0, 0, 1], data].concat());
    reader.json(&value).map(|json| json.map(str::to_owned)).map_err(|error| error.code)
}

fn convert(schema: &Value, data: &[u8]) -> Option<String> {
    let (mut parsed, mut json) = (AvroSchema::default(), Vec::new());
    parsed.add(&schema.to_string()).unwrap();
    let converted = datum::to_json(&parsed, data, &mut json);
    assert!(json.capacity() <= 2 * (16 << 10).max(512 * data.len()));
    converted.map(|()| String::from_utf8(json).unwrap())
}

fn record(field: Value) -> Value {
    json!({"type": "record", "name": "r", "fields": [{"name": "f", "type": field}]})
}

#[test]
fn values_at_the_edges_of_their_types_are_exact() {
    let decimal = json!({"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 3});
    let cases: [(Value, &[u8], &str); 6] = [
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
fn an_unknown_id_is_an_error_only_with_a_registry() {
    let registry = SchemaRegistry::default();
    assert_eq!(read(&registry, &[2]), Ok(None));
    registry.set_last_read(Err(ApiError::unavailable("the log")));
    assert_eq!(read(&registry, &[2]), Err(ErrorCode::Unavailable));
    register(&registry, 2, &json!("int"));
    assert_eq!(read(&registry, &[2]), Err(ErrorCode::SchemaNotFound));
    assert_eq!(read(&registry, b"7"), Err(ErrorCode::SchemaNotFound), "this may be Avro");
    assert_eq!(read(&registry, b"{}"), Ok(Some("{}".into())));
    register(&registry, 1, &json!("int"));
    assert_eq!(read(&registry, &[2]), Ok(Some("1".into())));
    register(&registry, 1, &json!("string"));
    assert_eq!(read(&registry, &[2]), Err(ErrorCode::SchemaNotFound), "the id is ambiguous");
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
