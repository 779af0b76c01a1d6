//! Tests for reading JSON documents.

use super::*;
use std::io::BufReader;

/// Keys and values, and the lines of invalid documents; or a fatal error.
type Outcome = Result<(Vec<(String, String)>, Vec<u64>), String>;

/// Reads with several buffer sizes, so that buffer boundaries occur at different positions.
fn read(text: &str, key: Option<&str>) -> Outcome {
    let outcomes: Vec<_> = [1, 2, 3, 7, 4096].map(|pieces| read_in(pieces, text, key)).into();
    assert!(outcomes.iter().all(|outcome| *outcome == outcomes[0]), "{outcomes:?}");
    outcomes.into_iter().next().unwrap()
}

fn read_in(pieces: usize, text: &str, key: Option<&str>) -> Outcome {
    let input = BufReader::with_capacity(pieces, text.as_bytes());
    let mut records = JsonRecords::open(input, key.map(str::to_owned), 1_000).unwrap();
    let (mut record, mut good, mut refused) = (InputRecord::default(), Vec::new(), Vec::new());
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    loop {
        match records.next_record(&mut record) {
            Ok(true) => {
                let key = record.key().map_or_else(|| "-".to_owned(), text);
                good.push((key, text(&record.value)));
            }
            Ok(false) => return Ok((good, refused)),
            Err(InputError::Invalid { line, .. }) => refused.push(line),
            Err(InputError::Fatal(failure)) => return Err(failure.to_string()),
        }
    }
}

#[track_caller]
fn check(text: &str, expect: &[(&str, &str)], refused: &[u64]) {
    let (good, lines) = read(text, Some("k")).unwrap();
    let good: Vec<_> = good.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
    assert_eq!((good, lines), (expect.to_vec(), refused.to_vec()), "{text}");
}

#[test]
fn documents_are_not_reformatted() {
    let odd = r#"{ "k" : 1.10,"n":1e400 ,"s":"\u00e4\/", "a":[1 ,2]}"#;
    check(odd, &[("1.10", odd)], &[]);
    check(&format!("\n  [\n{odd}\n]\n"), &[("1.10", odd)], &[]);
}

#[test]
fn objects_may_have_several_lines() {
    let one = "{\n  \"k\": 1,\n  \"a\": {\n    \"b\": \"}\"\n  }\n}";
    let other = "{\"k\": 2,\n\"a\": [\n{\"b\": 1}\n]\n}";
    for between in ["\n", "\r\n\n", ""] {
        let text = format!("{one}{between}{other}{between}");
        check(&text, &[("1", one), ("2", other)], &[]);
    }
    check(
        "{\"k\":1}{\"k\":2} {\"k\":3}\n",
        &[("1", "{\"k\":1}"), ("2", "{\"k\":2}"), ("3", "{\"k\":3}")],
        &[],
    );
    check("{\"k\":1}\r{\"k\":2}\r", &[("1", "{\"k\":1}"), ("2", "{\"k\":2}")], &[]);
}

#[test]
fn an_unclosed_document_does_not_hide_the_next_one() {
    check("{\"k\":\n{\"k\":2}\n{\"k\":3}\n", &[("2", "{\"k\":2}"), ("3", "{\"k\":3}")], &[1]);
    check("{\"k\":1}\n{\"k\":\"x\n{\"k\":3}\n", &[("1", "{\"k\":1}"), ("3", "{\"k\":3}")], &[2]);
    let text = "{\n\"k\":1\n}\n{\n\"k\":\n{\n\"k\":3\n}\n";
    check(text, &[("1", "{\n\"k\":1\n}"), ("3", "{\n\"k\":3\n}")], &[4]);
    let long = format!("{{\"k\":[\n{}", "{\"k\":2}\n".repeat(1_000));
    let (good, refused) = read(&long, Some("k")).unwrap();
    assert_eq!((good.len(), refused), (1_000, vec![1]));
}

#[test]
fn keys_are_strings_numbers_or_booleans() {
    check(
        "{\"k\":\"a\\\"b\"}\n\n{\"k\":007}\n{\"k\":-0.50}\r\n{\"K\":true}\n{\"k\":null}\n{}\n{\"k\":{}}\n",
        &[
            ("a\"b", "{\"k\":\"a\\\"b\"}"),
            ("-0.50", "{\"k\":-0.50}"),
            ("true", "{\"K\":true}"),
            ("-", "{\"k\":null}"),
            ("-", "{}"),
        ],
        &[3, 8],
    );
    check(
        "{\"k\":1,\"x\":{\"k\":2},\"\\u006b\":3}",
        &[("3", "{\"k\":1,\"x\":{\"k\":2},\"\\u006b\":3}")],
        &[],
    );
    assert_eq!(read("{\"k\":1}", None).unwrap().0, [("-".to_owned(), "{\"k\":1}".to_owned())]);
}

#[test]
fn invalid_documents_are_reported_with_their_line() {
    check("1\n{}\n\"a\"\n{\"a\":}\n{} {}\n[1]\n{\n", &[("-", "{}")], &[1, 3, 4, 5, 6, 7]);
    check("[1,\n {}, \"],\",\n[{}],\nnull]", &[("-", "{}")], &[1, 2, 3, 4]);
}

#[test]
fn syntax_errors_quote_the_invalid_value() {
    for (text, expect) in [
        ("{\"a\":NaN}", "'NaN' is not a JSON value (column 6)"),
        (",\n", "',' is not a JSON value (column 1)"),
        (
            "{\n\"a\":\n Infinity,\n\"b\":1}",
            "'Infinity' is not a JSON value (line 3 of the object, column 2)",
        ),
    ] {
        let input = BufReader::new(text.as_bytes());
        let mut records = JsonRecords::open(input, None, 1_000).unwrap();
        match records.next_record(&mut InputRecord::default()) {
            Err(InputError::Invalid { reason, .. }) => {
                assert_eq!(reason, format!("not a JSON object: {expect}"));
            }
            other => panic!("{text}: {other:?}"),
        }
    }
}

#[test]
fn arrays_are_split_into_documents() {
    check("[]", &[], &[]);
    check(" [ ] \n", &[], &[]);
    let tricky = r#"{"a":"}],[{\"\\","k":"\\"}"#;
    check(&format!("[{tricky},{tricky}]"), &[("\\", tricky), ("\\", tricky)], &[]);
    check("[{\"k\":[\n]},\n{\n\"k\":2}]", &[("2", "{\n\"k\":2}")], &[1]);
    for (bad, says) in [
        ("[{}", "line 1: the array is not closed"),
        ("[{},\n]", "line 2: no document follows"),
        ("[]\n{}", "line 2: there is text after"),
        ("[{}]]", "there is text after"),
        ("[", "the array is not closed"),
    ] {
        let messages = read(bad, None).unwrap_err();
        assert!(messages.contains(says), "{bad}: {messages}");
    }
    check("[,{}]", &[("-", "{}")], &[1]);
}

#[test]
fn too_long_documents_are_rejected() {
    for text in [format!("[\"{}", "x".repeat(5_000)), format!("{{\"{}", "x".repeat(5_000))] {
        assert!(read(&text, None).unwrap_err().contains("longer than 1000 bytes"));
    }
}

/// The values of a log with this schema, and the warnings.
fn obeying(text: &str, schema: &str) -> (Vec<String>, String) {
    let input = BufReader::new(text.as_bytes());
    let mut records = JsonRecords::open(input, None, 1_000).unwrap();
    records.use_schema(&schema.parse().unwrap());
    let (mut record, mut values) = (InputRecord::default(), Vec::new());
    while records.next_record(&mut record).unwrap() {
        values.push(String::from_utf8(record.value.clone()).unwrap());
    }
    (values, records.warnings().messages("document").join("\n"))
}

#[test]
fn field_names_adopt_the_case_of_their_columns() {
    let text =
        "{\"City\":\"Ulm\", \"x\":{\"KM\":1}, \"KM\" : 5}\n{\"km\":1,\"KM\":2,\"CITY\":null}\n";
    let (values, messages) = obeying(text, "city TEXT, km BIGINT");
    assert_eq!(
        values,
        ["{\"city\":\"Ulm\", \"x\":{\"KM\":1}, \"km\" : 5}", "{\"km\":1,\"KM\":2,\"city\":null}"]
    );
    assert_eq!(messages, "");
    let (values, _) = obeying("{\"A\\\"B\":1,\"b c\":2}", "\"a\"\"b\" BIGINT, \"B c\" BIGINT");
    assert_eq!(values, ["{\"a\\\"b\":1,\"B c\":2}"]);
}

#[test]
fn values_that_do_not_match_the_schema_are_counted() {
    let text =
        "{\"day\":\"2024-03-05\",\"n\":1}\n{\"day\":\"3/5/2024\",\"N\":\"1,5\"}\n{\"day\":\"x\"}\n";
    let (values, messages) = obeying(text, "day DATE, n DOUBLE");
    assert_eq!(values.len(), 3);
    assert_eq!(
        messages,
        "3 values do not fit their columns and are NULL in SQL:\n  \
         day: 2, the first is '3/5/2024' in line 2; write 2024-01-31, or give a CSV file its --date-order\n  \
         n: 1, the first is '1,5' in line 2; write 1234.5, or give a CSV file its --decimal mark"
    );
}

#[test]
fn fields_without_a_column_are_named() {
    let text = "{\"town\":\"Oslo\",\"km\":3}\n{\"x\":[1],\"town\":\"Rome\",\"KM\":4}\n";
    let mut records = JsonRecords::open(BufReader::new(text.as_bytes()), None, 1_000).unwrap();
    records.use_schema(&"city TEXT, km DOUBLE".parse().unwrap());
    let mut record = InputRecord::default();
    while records.next_record(&mut record).unwrap() {}
    let unknown: Vec<&String> = records.warnings().unknown_fields().iter().collect();
    assert_eq!(unknown, ["town", "x"]);
}

#[test]
fn an_inferred_schema_leaves_all_documents_to_be_read() {
    let text = r#"{"Zip": "10115", "Gr\u00f6\u00dfe": 1, "day": null, "_id": 1}
        no JSON
        {"Gr\u00f6\u00dfe": 2.5, "day": "2024-03-05", "tags": [1], "paid": true}"#;
    let input = std::io::BufReader::new(text.as_bytes());
    let (mut records, mut record) =
        (JsonRecords::open(input, None, 999).unwrap(), InputRecord::default());
    let schema = records.infer_schema(false).unwrap().unwrap().schema;
    assert_eq!(
        schema,
        r#"zip TEXT, "größe" DOUBLE, day DATE, tags TEXT, paid BOOLEAN"#.parse().unwrap()
    );
    records.use_schema(&schema);
    assert!(records.next_record(&mut record).unwrap());
    assert_eq!(record.value, r#"{"zip": "10115", "größe": 1, "day": null, "_id": 1}"#.as_bytes());
    assert!(matches!(records.next_record(&mut record), Err(InputError::Invalid { line: 2, .. })));
    assert!(records.next_record(&mut record).unwrap() && records.line() == 3);
    assert!(!records.next_record(&mut record).unwrap());
}
