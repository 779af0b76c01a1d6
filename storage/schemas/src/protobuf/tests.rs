//! `tests/clients/schemas` compares values with those of Python's library.

use super::*;
use crate::SchemaFormat;
use crate::parsed::SourceFile;
use proptest::prelude::*;

const EVERYTHING: &str = r#"
    syntax = "proto2";
    package shop;
    import "google/protobuf/descriptor.proto";
    import public "confluent/meta.proto";
    option java_package = "a\"b";
    extend google.protobuf.FieldOptions { repeated string labels = 50000; }
    message Order {
        message Before { optional int32 a = 1; }
        map<string, Before> lines = 7 [(confluent.field_meta) = { params: { key: "a" value: "1" } params: { key: "b" value: "2" } }];
        message After { enum Kind { option allow_alias = true; B = 1; A = 0; C = 0 [deprecated = true]; reserved 5 to max; } }
        required bytes raw = 2 [default = "\000\377'", json_name = "Raw", (labels) = "x", (labels) = "é"];
        oneof choice { float ratio = 3 [default = -inf]; After.Kind kind = 1; }
        repeated sint64 steps = 4 [packed = true];
        extensions 100 to max;
        reserved 8, 10 to 12;
        reserved "gone";
    }
    service Shop { rpc Place(stream Order) returns (Order) { option deprecated = true; } }
"#;

fn source(text: &str) -> SchemaSource<'_> {
    SchemaSource::new(SchemaFormat::Protobuf, text)
}

fn parse(text: &str) -> Result<ProtobufSchema, String> {
    ProtobufSchema::parse(&source(text))
}

fn convert(layout: &ProtobufLayout, data: &[u8]) -> Option<String> {
    let mut json = Vec::new();
    to_json(layout, 0, data, &mut ProtobufScratch::default(), &mut json)?;
    Some(String::from_utf8(json).unwrap())
}

#[test]
fn a_text_and_its_descriptor_are_one_schema() {
    let with_group = "message M { optional group G = 1 { optional int32 a = 2; } }";
    for (text, becomes_text) in [(EVERYTHING, true), (with_group, false)] {
        let (schema, descriptor) = (parse(text).unwrap(), parse(text).unwrap().serialized());
        let stored = parse(&descriptor).unwrap().text_to_store(&source(&descriptor));
        assert_eq!(stored.starts_with("syntax"), becomes_text, "{stored}");
        assert_eq!(parse(&stored).unwrap().canonical_form(), schema.canonical_form());
    }
}

#[test]
fn only_the_meaning_of_a_file_counts() {
    let form = |body: &str| parse(&format!("syntax = 'proto3'; {body}")).unwrap().canonical_form();
    let base = form("message A { int32 a_b = 1; map<string, A> m = 2; } message B {}");
    let of_java = "message A { int32 a_b = 1; repeated .A.MEntry m = 2;
        message MEntry { option map_entry = true; string key = 1; .A value = 2; } } message B {}";
    assert_eq!(form(of_java), base);
    assert_eq!(
        form(
            "// x\r\nmessage A { map<string, .A> m = 2; int32 a_b = 1 [json_name = 'aB']; } message B {}"
        ),
        base
    );
    assert_ne!(form("message B {} message A { int32 a_b = 1; map<string, A> m = 2; }"), base);
    assert_ne!(
        form("message A { optional int32 a_b = 1; map<string, A> m = 2; } message B {}"),
        base
    );
}

#[test]
fn a_refusal_names_its_cause() {
    let (deep, dotted) =
        ("message M {".repeat(90_000), format!("option (a){} = 1;", ".b".repeat(400_000)));
    let wide: String = (1..=10_001).map(|number| format!("V{number} = {number};")).collect();
    for (text, cause) in [
        ("\u{feff}message M {\r\n  optional int32 a = ;\r\n}", "at line 2 column 22"),
        ("message M {\n optional Missing a = 1; }", "'Missing' is not defined at line 2 column 11"),
        ("import '/etc/passwd';", "line 1"),
        ("import 'other.proto';", "needs a reference"),
        ("// new\nedition = '2023';", "editions are not supported"),
        (" \n", "empty"),
        ("AAAA", "nor its descriptor"),
        (&deep, "nested more than 32"),
        (&dotted, "nested more than 32"),
        (&format!("enum E {{ {wide} }}"), "more than 10000 members"),
        (&format!("package {};", "p".repeat(501)), "more than 500 bytes"),
    ] {
        let error = parse(text).err().unwrap();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn values_follow_the_rules_of_the_wire_format() {
    let stamp =
        "import 'google/protobuf/timestamp.proto'; message M { google.protobuf.Timestamp t = 1; }";
    let cases: [(&str, &[u8], Option<&str>); 12] = [
        (
            "message M { int32 a = 1; optional int32 b = 2; string c = 3; M d = 4; }",
            &[],
            Some(r#"{"a":0,"b":null,"c":"","d":null}"#),
        ),
        ("message M { int32 a = 1; }", &[8, 1, 16, 7, 8, 2], Some(r#"{"a":2}"#)),
        ("message M { repeated sint32 a = 1; }", &[8, 1, 10, 2, 2, 3], Some(r#"{"a":[-1,1,-2]}"#)),
        (
            "message M { oneof o { int32 a = 1; int32 b = 2; } }",
            &[16, 1, 8, 0],
            Some(r#"{"a":0,"b":null}"#),
        ),
        (
            "message M { N n = 1; } message N { int32 a = 1; int32 b = 2; }",
            &[10, 2, 8, 1, 10, 2, 16, 2],
            Some(r#"{"n":{"a":1,"b":2}}"#),
        ),
        (
            "message M { map<int32, bool> m = 1; }",
            &[10, 2, 8, 5, 10, 0, 10, 4, 16, 1, 8, 5],
            Some(r#"{"m":{"0":false,"5":true}}"#),
        ),
        ("message M { E e = 1; E f = 2; } enum E { Z = 0; }", &[8, 9], Some(r#"{"e":9,"f":"Z"}"#)),
        (stamp, &[10, 4, 8, 1, 16, 5], Some(r#"{"t":"1970-01-01T00:00:01.000000005Z"}"#)),
        (
            "import 'confluent/type/decimal.proto'; message M { confluent.type.Decimal d = 1; }",
            &[10, 5, 10, 1, 0xfb, 24, 2],
            Some(r#"{"d":-0.05}"#),
        ),
        ("message M { string a = 1; }", &[10, 1, 0xff], None),
        ("message M { string a = 1; }", &[8, 1], None),
        ("message M { string a = 1; }", &[10, 0xff, 0xff, 0xff, 0xff, 0x0f], None),
    ];
    for (body, data, json) in cases {
        assert_eq!(
            convert(&parse(&format!("syntax = 'proto3'; {body}")).unwrap().layout(), data)
                .as_deref(),
            json,
            "{body}"
        );
    }
    let old = parse("message M { optional int32 a = 1 [default = 7]; optional group G = 2 { optional M m = 1; } }").unwrap().layout();
    assert_eq!(convert(&old, &[19, 20]).unwrap(), r#"{"a":7,"g":{"m":null}}"#);
    assert_eq!(convert(&old, &vec![19; 1_000_000]), None);
}

#[test]
fn a_wide_message_without_data_has_all_defaults() {
    let fields: String =
        (1..=3_000).map(|number| format!("string a_long_name_{number} = {number};")).collect();
    let layout = parse(&format!("syntax = 'proto3'; message M {{ {fields} }}")).unwrap().layout();
    assert!(convert(&layout, &[]).unwrap().ends_with(r#""a_long_name_3000":""}"#));
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 400, rng_seed: prop::test_runner::RngSeed::Fixed(1), failure_persistence: None, ..Default::default()
    })]

    #[test]
    fn a_changed_descriptor_is_refused_or_converts_any_data(
        changes in prop::collection::vec((any::<prop::sample::Index>(), prop_oneof![0..20_u8, any::<u8>()]), 0..3),
        data in prop::collection::vec(prop::sample::select(vec![0, 1, 2, 4, 8, 10, 16, 18, 26, 34, 42, 43, 44, 0x80]), 0..12),
    ) {
        static DESCRIPTOR: std::sync::LazyLock<String> = std::sync::LazyLock::new(|| {
            parse("message M { map<int32, M> m = 1; oneof o { E e = 2; string s = 3; } repeated sint64 r = 4;
                optional group G = 5 { optional bool b = 1 [default = true]; } enum E { A = 0; } }").unwrap().serialized()
        });
        let mut bytes = BASE64_STANDARD.decode(&*DESCRIPTOR).unwrap();
        changes.iter().for_each(|(at, byte)| *at.get_mut(&mut bytes) = *byte);
        let text = BASE64_STANDARD.encode(bytes);
        if let Ok(schema) = parse(&text) {
            prop_assert_eq!(parse(&schema.text_to_store(&source(&text))).unwrap().canonical_form(), schema.canonical_form());
            schema.compare(&parse(&DESCRIPTOR).unwrap(), &mut Obstacles::default());
            let layout = schema.layout();
            for json in (0..=data.len()).filter(|_| layout.columns(None).is_ok()).filter_map(|end| convert(&layout, &data[..end])) {
                prop_assert!(json.parse::<serde_json::Value>().is_ok(), "{}", json);
            }
        }
    }
}

#[test]
fn a_later_version_gives_names_and_defaults() {
    let layout = |fields: &str| {
        parse(&format!("syntax = 'proto3'; import 'google/type/date.proto'; enum E {{ X = 0; }} message M {{ {fields} }}")).unwrap().layout()
    };
    let columns = ["a", "b", "e"].map(str::to_owned).into();
    for (later, expected) in [
        ("string b = 1;", r#"{"a":"o","b":"o"}"#),
        ("string b = 1; string a = 2; E e = 3;", r#"{"b":"o","a":"","e":"X"}"#),
        ("string a = 2; optional int32 b = 3;", r#"{"a":"o"}"#),
    ] {
        let mut writer = layout("string a = 1;");
        writer.resolve(&layout(later), &columns);
        assert_eq!(convert(&writer, b"\x0a\x01o").unwrap(), expected);
    }
    for (newest, expected) in [
        ("string b = 2;", r#"{"a":"o","b":""}"#),
        ("optional int32 b = 2;", r#"{"a":"o"}"#),
        ("repeated M e = 2;", r#"{"a":"o","b":0,"e":[]}"#),
    ] {
        let mut writer = layout("string a = 1;");
        for later in ["int32 b = 2;", newest] {
            writer.resolve(&layout(later), &columns);
        }
        // The writer's schema does not know the second field of this value.
        assert_eq!(convert(&writer, b"\x0a\x01o\x15abcd").unwrap(), expected);
    }
    for (versions, expected) in [
        (&["int32 b = 1;"][..], r#"{"a":"o","b":0}"#),
        (&["repeated string b = 1;"], r#"{"a":"o","b":"o"}"#),
        (&["", "string a = 1;", "string b = 1;"], r#"{"a":"o","b":"o"}"#),
        (&["", "string b = 1;"], r#"{"a":"o","b":""}"#),
        (&["", "string b = 1; string a = 2;"], r#"{"a":"o","b":""}"#),
        (&["", "string a = 1;"], r#"{"a":"o"}"#),
    ] {
        let mut writer = layout("string a = 1;");
        versions.iter().for_each(|later| _ = writer.resolve(&layout(later), &columns));
        assert_eq!(convert(&writer, b"\x0a\x01o").unwrap(), expected, "{versions:?}");
    }
    let date = convert(&layout("google.type.Date d = 1;"), b"\x0a\x07\x08\xe8\x0f\x10\x02\x18\x1d");
    assert_eq!(date.unwrap(), r#"{"d":"2024-02-29"}"#);
}

#[test]
fn an_earlier_version_gives_the_names_of_columns() {
    let layout = |fields: &&str| {
        parse(&format!("syntax = 'proto3'; message M {{ {fields} }}")).unwrap().layout()
    };
    let columns = ["a", "b"].map(str::to_owned).into();
    for (own, earlier, expected) in [
        ("string c = 1;", &["string b = 1;", "string a = 1;"][..], r#"{"c":"o","b":"o","a":"o"}"#),
        ("string c = 1;", &["string x = 1;", "string a = 1;"], r#"{"c":"o","a":"o"}"#),
        ("string c = 1;", &["", "string a = 1;"], r#"{"c":"o"}"#),
        ("string c = 1;", &["int32 a = 1;"], r#"{"c":"o"}"#),
        ("string c = 1; string a = 2;", &["string a = 1;"], r#"{"c":"o","a":""}"#),
    ] {
        let mut writer = layout(&own);
        writer.add_earlier_names(earlier.iter().map(layout), &columns);
        assert_eq!(convert(&writer, b"\x0a\x01o").unwrap(), expected, "{earlier:?}");
    }
}

#[test]
fn a_reference_can_have_another_name_than_its_import() {
    let files = vec![
        SourceFile { name: "d.proto", text: "message D {}" },
        SourceFile {
            name: "c.proto",
            text: "import 'dir/d.proto'; message C { optional D d = 1; }",
        },
    ];
    let source =
        SchemaSource { files, ..source("import 'dir/c.proto'; message M { optional C c = 1; }") };
    assert_eq!(
        convert(&ProtobufSchema::parse(&source).unwrap().layout(), b"\x0a\0").unwrap(),
        r#"{"c":{"d":null}}"#
    );
}

#[test]
fn public_imports_are_followed_to_their_end() {
    // Each file passes on the `width` files before it.
    let compile = |count: usize, width: usize, kind: &str, own_imports: usize| {
        let imports = |end: usize, width: usize| -> String {
            (end.saturating_sub(width)..end).map(|it| format!("import {kind} '{it}';")).collect()
        };
        let texts = Vec::from_iter(
            (0..count)
                .map(|it| (it.to_string(), format!("{} message M{it} {{}}", imports(it, width)))),
        );
        let files = texts.iter().map(|(name, text)| SourceFile { name, text }).collect();
        let text = format!("{} message M {{ optional M0 m = 1; }}", imports(count, own_imports));
        ProtobufSchema::parse(&SchemaSource { files, ..source(&text) }).err().unwrap_or_default()
    };
    assert_eq!(compile(40, 1, "public", 1), "");
    assert_eq!(compile(40, 40, "public", 40), "");
    assert!(compile(3, 1, "", 1).contains("'M0' is not defined"));
    assert!(compile(100, 100, "public", 1).contains("too many public imports"));
}

#[test]
fn options_count_whether_or_not_they_are_defined() {
    let form = |options: &str| {
        let text = format!("message M {{ optional int32 a = 1 [{options}]; }}");
        parse(&text).unwrap().canonical_form()
    };
    assert_eq!(form("(x) = { a: 1, b { c: ',' } }"), form("(x) = { a: 1; b: { c: ',' } }"));
    assert_ne!(form("(x) = { c: ',' }"), form("(x) = { c: ';' }"));

    let defining = "import 'google/protobuf/descriptor.proto';
        extend google.protobuf.FieldOptions { optional int32 x = 50000; }";
    let undefined = format!("{defining} option (undefined) = 1;");
    let with = |import: &str, text: &str| {
        let files = vec![SourceFile { name: "i.proto", text: import }];
        ProtobufSchema::parse(&SchemaSource { files, ..source(text) }).unwrap()
    };
    let [one, two] = [1, 2].map(|value| {
        let text =
            format!("import 'i.proto'; message M {{ optional int32 a = 1 [(x) = {value}]; }}");
        let form = with(&undefined, &with(defining, &text).serialized()).canonical_form();
        assert_eq!(form, with(&undefined, &text).canonical_form());
        form
    });
    assert_ne!(one, two);
}
