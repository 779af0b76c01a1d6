//! The rules of compatibility and equality. `tests/clients/schemas` compares those of Avro with Python's library.

use super::*;
use serde_json::{Value, json};

fn parse(format: SchemaFormat, text: &str) -> Result<ParsedSchema, String> {
    let source = SchemaSource::new(format, text);
    let parsed = ParsedSchema::parse(&source)?;
    parsed.text_to_store(&source).map(|_| parsed)
}

/// An empty `cause` means that the reader can read the writer's values.
#[track_caller]
fn check(format: SchemaFormat, reader: &str, writer: &str, cause: &str) {
    let (own, written) = (parse(format, reader).unwrap(), parse(format, writer).unwrap());
    let found = own.obstacles_to_reading(&written).join("; ");
    assert!(
        found.contains(cause) && found.is_empty() == cause.is_empty(),
        "{reader}\n{writer}\n{found}"
    );
    assert_eq!(own.obstacles_to_reading(&own), [""; 0], "{reader}");
}

fn record(fields: Value) -> Value {
    json!({"type": "record", "name": "R", "fields": fields})
}

#[test]
fn avro_follows_the_rules_of_resolution() {
    let decimal =
        |scale| json!({"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": scale});
    let list = |kind| {
        record(json!([{"name": "next", "type": ["null", "R"]}, {"name": "a", "type": kind}]))
    };
    for (reader, writer, cause) in [
        (list("long"), list("int"), ""),
        (list("int"), list("long"), "field 'a': the type long cannot be read as int"),
        (
            record(json!([{"name": "a", "type": ["null", "int"], "default": null}])),
            record(json!([])),
            "",
        ),
        (record(json!([{"name": "a", "type": ["null", "int"]}])), record(json!([])), "no default"),
        (record(json!([{"name": "b", "aliases": ["a"], "type": "int"}])), list("int"), ""),
        (json!("int"), json!(["null", "int"]), "null cannot be read"),
        (
            record(json!([{"name": "a", "type": ["null", "int"], "default": "null"}])),
            record(json!([])),
            "does not have its type",
        ),
        (
            record(json!([{"name": "a", "type": ["null", "int"], "default": 1}])),
            record(json!([])),
            "",
        ),
        (
            json!({"type": "enum", "name": "E", "symbols": ["A"]}),
            json!({"type": "enum", "name": "E", "symbols": ["A", "B"]}),
            "symbol 'B'",
        ),
        (decimal(2), decimal(3), "scale"),
    ] {
        check(SchemaFormat::Avro, &reader.to_string(), &writer.to_string(), cause);
    }
}

#[test]
fn protobuf_keeps_its_wire_format() {
    for (reader, writer, cause) in [
        (
            "message M { optional uint64 b = 1; optional M c = 2; }",
            "message M { optional int32 a = 1; optional bool d = 3; }",
            "",
        ),
        ("message M { repeated bytes a = 1; }", "message M { optional string a = 1; }", ""),
        (
            "message M { oneof o { int32 a = 1; int32 n = 9; } }",
            "message M { optional int32 a = 1; }",
            "",
        ),
        (
            "message M { optional sint32 a = 1; }",
            "message M { optional int32 a = 1; }",
            "field 'M.a': the type int32 cannot be read as sint32",
        ),
        ("message M { repeated int32 a = 1; }", "message M { optional int32 a = 1; }", "repeated"),
        ("message M { required int32 a = 1; }", "message M { }", "the reader requires"),
        ("message M { }", "message M { required int32 a = 1; }", "the writer requires"),
        (
            "message M { oneof o { int32 a = 1; int32 b = 2; } }",
            "message M { optional int32 a = 1; optional int32 b = 2; }",
            "both in a oneof",
        ),
        (
            "message M { oneof o { int32 a = 1; } }",
            "message M { oneof o { int32 a = 1; int32 b = 2; } }",
            "oneof lacks",
        ),
        (
            "message M { map<string, float> m = 1; }",
            "message M { map<string, int32> m = 1; }",
            "cannot be read as float",
        ),
        (
            "message M { oneof p { int32 a = 1; } }",
            "message M { oneof o { int32 a = 1; int32 b = 2; } }",
            "oneof lacks",
        ),
        ("message M { }", "message M { message N { } }", "lacks the message 'M.N'"),
        ("package a; message M { }", "package b; message M { }", "package"),
    ] {
        check(SchemaFormat::Protobuf, reader, writer, cause);
    }
}

#[test]
fn a_json_reader_accepts_all_that_its_writer_allows() {
    let object = |properties: Value, is_open: bool| json!({"type": "object", "properties": properties, "additionalProperties": is_open});
    let tree = |kind| json!({"$ref": "#/$defs/t", "$defs": {"t": {"properties": {"v": {"type": kind}, "c": {"items": {"$ref": "#/$defs/t"}}}}}});
    const DRAFT_7: &str = "http://json-schema.org/draft-07/schema#";
    let bundle = |kind| json!({"$ref": "urn:a", "$defs": {"t": {}, "a": {"$id": "urn:a", "$ref": "#/$defs/t", "$defs": {"t": {"type": kind}}}}});
    let (text, nullable) =
        (json!({"type": "string"}), json!({"oneOf": [{"type": "null"}, {"type": "string"}]}));
    for (reader, writer, cause) in [
        (object(json!({"a": text}), false), object(json!({}), false), ""),
        (
            object(json!({"a": text}), true),
            json!({"type": "object"}),
            "field 'a': the writer may give it any value",
        ),
        (object(json!({}), false), object(json!({"a": text}), false), "does not allow"),
        (object(json!({}), false), object(json!({}), true), "additionalProperties"),
        (json!({"required": ["a"]}), json!({}), "requires it"),
        (json!({"required": ["a"], "properties": {"a": {"default": 1}}}), json!({}), ""),
        (nullable.clone(), json!({"type": ["string", "null"]}), ""),
        (text.clone(), nullable, "type null"),
        (tree("number"), tree("integer"), ""),
        (tree("integer"), tree("number"), "field 'v': the reader does not accept the type number"),
        (json!({"enum": [1, 2]}), json!({"const": 2}), ""),
        (json!({"enum": [1]}), json!({"enum": [1, "a"]}), "type string"),
        (json!({"minimum": 1}), json!({"exclusiveMinimum": 1}), ""),
        (json!({"maximum": 1, "exclusiveMaximum": true}), json!({"maximum": 1}), "'maximum'"),
        (json!({"multipleOf": 0.1}), json!({"multipleOf": 0.3}), ""),
        (
            json!({"prefixItems": [text], "items": false}),
            json!({"items": [text, text], "additionalItems": false}),
            "type",
        ),
        (json!({"not": text}), json!({"not": {"type": "null"}}), "'not' cannot be checked"),
        (
            json!({"properties": {"a": text}, "unevaluatedProperties": false}),
            json!({"unevaluatedProperties": false}),
            "",
        ),
        (
            json!({"properties": {"a": text}}),
            json!({"$schema": "http://json-schema.org/draft-07/schema#", "unevaluatedProperties": false}),
            "any value",
        ),
        (
            json!({"unevaluatedProperties": false}),
            json!({"unevaluatedProperties": false, "additionalProperties": text}),
            "additionalProperties",
        ),
        (
            json!({"oneOf": [{"type": "integer"}, {"type": "number"}]}),
            json!({"oneOf": [{"type": "integer"}]}),
            "two alternatives",
        ),
        (json!({"maximum": i64::MAX - 200}), json!({"maximum": i64::MAX}), "'maximum'"),
        (
            json!({"type": "string", "maxLength": 3}),
            json!({"$schema": DRAFT_7, "$ref": "#/definitions/s", "maxLength": 3, "definitions": {"s": text}}),
            "'maxLength'",
        ),
        (bundle("integer"), bundle("string"), "type string"),
        (json!({"$ref": DRAFT_7}), text.clone(), "cannot be checked"),
        (
            json!({"$ref": format!("{DRAFT_7}/definitions/stringArray")}),
            json!({"$ref": format!("{DRAFT_7}/definitions/nonNegativeInteger")}),
            "cannot be checked",
        ),
    ] {
        check(SchemaFormat::Json, &reader.to_string(), &writer.to_string(), cause);
    }
}

#[test]
fn a_relative_reference_begins_at_the_id_of_its_schema() {
    let mut files = [
        SourceFile { name: "https://example.com/v1/id.json", text: r#"{"type": "integer"}"# },
        SourceFile { name: "https://example.com/v2/id.json", text: r#"{"type": "string"}"# },
    ];
    for _ in 0..2 {
        files.reverse();
        let kind = |id: &str, path: &str| {
            let text = &json!({"$id": id, "properties": {"a": {"$ref": path}}}).to_string();
            let files = files.iter().map(|it| SourceFile { ..*it }).collect();
            let source = SchemaSource { files, ..SchemaSource::new(SchemaFormat::Json, text) };
            let schema = crate::json_schema::JsonSchema::parse(&source);
            let schema = schema.unwrap();
            schema.text_to_store().map(|_| format!("{:?}", schema.columns().unwrap()[0].kind))
        };
        assert_eq!(kind("https://example.com/v1/a.json", "id.json").unwrap(), "BigInt");
        assert_eq!(kind("https://example.com/v1/a.json", "../v2/id.json").unwrap(), "Text");
        assert_eq!(kind("urn:a", "v1/id.json").unwrap(), "BigInt");
        assert!(kind("urn:a", "id.json").unwrap_err().contains("no single one"));
    }
}

#[test]
fn a_name_without_a_url_is_not_the_url_of_its_schema() {
    let long = "x".repeat(3_000);
    for (id, name) in [("urn:a", "other.json"), ("https://example.com/a", long.as_str())] {
        let text = json!({
            "$id": id,
            "$defs": {"n": {"type": "integer"}},
            "properties": {"own": {"$ref": format!("{id}#/$defs/n")}, "other": {"$ref": format!("{name}#/$defs/n")}},
        })
        .to_string();
        let source = SchemaSource {
            files: vec![SourceFile { name, text: r#"{"$defs": {"n": {"type": "string"}}}"# }],
            references: vec![vec![], vec![0]],
            ..SchemaSource::new(SchemaFormat::Json, &text)
        };
        let columns = crate::json_schema::JsonSchema::parse(&source).unwrap().columns().unwrap();
        let kinds = Vec::from_iter(columns.iter().map(|it| format!("{} {:?}", it.name, it.kind)));
        assert_eq!(kinds, ["other Text", "own BigInt"]);
    }
}

#[test]
fn each_json_schema_finds_its_own_references_first() {
    let file = |name, text| SourceFile { name, text };
    for name in ["id.json", "./id.json"] {
        let text = json!({"properties": {"a": {"$ref": name}, "b": {"$ref": "other/id.json"}}});
        let text = text.to_string();
        let source = SchemaSource {
            files: vec![
                file(name, r#"{"type": "string"}"#),
                file("id.json", r#"{"type": "integer"}"#),
                file("other/id.json", r#"{"$ref": "id.json"}"#),
            ],
            references: vec![vec![], vec![], vec![1], vec![0, 2]],
            ..SchemaSource::new(SchemaFormat::Json, &text)
        };
        let columns = crate::json_schema::JsonSchema::parse(&source).unwrap().columns().unwrap();
        assert_eq!(format!("{:?} {:?}", columns[0].kind, columns[1].kind), "Text BigInt");
    }
}

#[test]
fn a_comparison_ends_within_its_budget() {
    let choices = json!({"type": "object", "allOf": vec![json!({"anyOf": [{"minLength": 1}, {"minLength": 2}]}); 60]});
    let chain = (0..5_000).map(|at| {
        (at.to_string(), json!({"items": {"$ref": format!("#/$defs/{}", (at + 1) % 5_000)}}))
    });
    for schema in [choices, json!({"$ref": "#/$defs/0", "$defs": Value::from_iter(chain)})] {
        let schema = parse(SchemaFormat::Json, &schema.to_string()).unwrap();
        assert!(schema.obstacles_to_reading(&schema)[0].contains("too complex"));
    }
}

#[test]
fn spellings_of_one_avro_schema_are_equal() {
    let form = |text: &str| parse(SchemaFormat::Avro, text).unwrap().canonical_form();
    let with = |field: &str| format!(r#"{{"type":"record","name":"a.R","fields":[{field}]}}"#);
    let base = form(&with(r#"{"name":"f","type":["double","a.R"],"default":1}"#));
    let saved = "\u{feff}// An order.\r\n{\"name\": \"R\", \"namespace\": \"a\", /* \" */ \"type\": \"record\",
        \"fields\": [{\"type\": [{\"type\": \"double\"}, \"R\"], \"default\": 1.0, \"name\": \"f\"}]}";
    assert_eq!(form(saved), base);
    assert_eq!(
        form(r#"{"type":"array","name":"a","doc":"d","items":"int"}"#),
        form(r#"{"type":"array","items":"int"}"#)
    );
    assert_ne!(form(&with(r#"{"name":"f","type":["double","a.R"],"default":2}"#)), base);
    assert_ne!(form(r#"{"type":"int","logicalType":"date"}"#), form(r#""int""#));
}

#[test]
fn options_that_no_file_defines_still_tell_schemas_apart() {
    let form = |option: &str| {
        parse(SchemaFormat::Protobuf, &format!("message M {{ optional int32 a = 1 [{option}]; }}"))
            .unwrap()
            .canonical_form()
    };
    let of_connect = |kind| {
        form(&format!(
            "(confluent.field_meta) = {{ params: [ {{ key: 'connect.type', value: '{kind}' }} ] }}"
        ))
    };
    assert_eq!(of_connect("int8"), of_connect("int8"));
    assert_ne!(of_connect("int8"), of_connect("int16"));
    assert_ne!(form("(meta).tags = ['A', 'B']"), form("(meta).tags = ['A']"));
}

#[test]
fn an_invalid_schema_is_refused_with_its_cause() {
    use SchemaFormat::{Avro, Json};
    let field = json!({"name": "a", "type": "int"});
    for (format, text, cause) in [
        (Avro, "/* é */\r\n{\"type\": int}".to_owned(), "line 2 column 10"),
        (Avro, "[".repeat(1_000_000), "recursion limit"),
        (Avro, record(json!([field, field])).to_string(), "'a' is repeated"),
        (Avro, record(json!([{"name": "a-b", "type": "int"}])).to_string(), "no name"),
        (
            Avro,
            record(json!([{"name": "a", "type": record(json!([]))}])).to_string(),
            "defined twice",
        ),
        (Avro, r#"["int", ["null"]]"#.to_owned(), "contains a union"),
        (Json, r#"{"type": "record"}"#.to_owned(), "no valid value of 'type'"),
        (
            Json,
            r#"{"items": {"$ref": "https://example.com/a.json"}}"#.to_owned(),
            "no URL is fetched",
        ),
        (SchemaFormat::Protobuf, "message M {\n".to_owned(), "line 2 column 1"),
        (Json, "7".to_owned(), "must be an object"),
    ] {
        let error = parse(format, &text).err().unwrap();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn a_relative_reference_does_not_depend_on_the_id_of_the_root() {
    for id in ["https://example.com/a", "urn:a", "http://my host/a"] {
        let text = json!({
            "$id": id,
            "$defs": {"flag": {"$id": "flag.json", "type": "boolean"}},
            "properties": {"a": {"$ref": "d/a.json"}, "b": {"$ref": "./x.json"}, "c": {"$ref": "./flag.json"}},
        })
        .to_string();
        let files = [
            ("x.json", r#"{"type": "string"}"#),
            ("d/x.json", r#"{"type": "integer"}"#),
            ("d/flag.json", r#"{"type": "string"}"#),
            ("d/a.json", r#"{"$ref": "x.json"}"#),
        ];
        let source = SchemaSource {
            files: files.map(|(name, text)| SourceFile { name, text }).into(),
            references: vec![vec![], vec![], vec![], vec![1], vec![0, 1, 2, 3]],
            ..SchemaSource::new(SchemaFormat::Json, &text)
        };
        let columns = crate::json_schema::JsonSchema::parse(&source).unwrap().columns().unwrap();
        let kinds = Vec::from_iter(columns.iter().map(|it| format!("{:?}", it.kind)));
        assert_eq!(kinds, ["BigInt", "Text", "Boolean"], "{id}");
    }
}
