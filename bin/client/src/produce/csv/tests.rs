//! Tests for the conversion of rows to JSON objects.

use super::*;
use std::io::BufReader;

fn open(text: &str, options: CsvOptions) -> CsvRecords<BufReader<&[u8]>> {
    CsvRecords::open(BufReader::new(text.as_bytes()), options, 10_000).unwrap_or_else(|error| {
        panic!("{text:?}: {error:?}");
    })
}

/// Opens text for a log with this schema.
fn obeying(text: &str, schema: &str) -> CsvRecords<BufReader<&'static [u8]>> {
    let text: &'static str = text.to_owned().leak();
    let input = BufReader::new(text.as_bytes());
    let mut records = CsvRecords::open(input, CsvOptions::default(), 10_000).unwrap();
    records.use_schema(&schema.parse().unwrap());
    records
}

fn all(records: &mut impl RecordSource) -> Vec<(Option<String>, String)> {
    let (mut record, mut all) = (InputRecord::default(), Vec::new());
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    while records.next_record(&mut record).unwrap() {
        all.push((record.key().map(text), text(&record.value)));
    }
    all
}

fn values(records: &mut impl RecordSource) -> Vec<String> {
    all(records).into_iter().map(|(_, value)| value).collect()
}

fn refused(text: &str, options: CsvOptions) -> String {
    match CsvRecords::open(BufReader::new(text.as_bytes()), options, 10_000) {
        Err(InputError::Fatal(failure)) => failure.to_string(),
        other => panic!("{text:?}: {:?}", other.err()),
    }
}

fn texts(texts: &[&str]) -> Vec<String> {
    texts.iter().map(|text| (*text).to_owned()).collect()
}

#[test]
fn rows_become_objects_in_the_order_of_the_columns() {
    let text = "b,a,\"c \"\"d\"\"\"\n1,x,\n2.50,\"\",NA\n007,true,\"1\"\n";
    let mut records = open(text, CsvOptions { nulls: texts(&["NA"]), ..CsvOptions::default() });
    assert_eq!(
        values(&mut records),
        [
            r#"{"b":1,"a":"x","c \"d\"":null}"#,
            r#"{"b":2.50,"a":"","c \"d\"":null}"#,
            r#"{"b":"007","a":true,"c \"d\"":1}"#,
        ]
    );
    assert_eq!(records.warnings().nulls, 2);
}

#[test]
fn the_schema_decides_which_values_are_strings() {
    let schema = "code TEXT, n BIGINT, \"when\" DATE";
    let mut records = obeying("Code,n,when,free\n12,12,20130131,12\n", schema);
    assert_eq!(records.columns_without_schema(), ["free"]);
    let expect = r#"{"code":"12","n":12,"when":"20130131","free":12}"#;
    assert_eq!(values(&mut records), [expect]);
    assert!(records.warnings().messages("row").is_empty());
    // Each column of the schema matches at most one column of the text.
    let mut records = obeying("a,A\n1,2\n", "a BIGINT");
    assert_eq!(records.columns_without_schema(), ["A"]);
    assert_eq!(values(&mut records), [r#"{"a":1,"A":2}"#]);
}

#[test]
fn values_that_do_not_match_the_schema_are_counted() {
    let text =
        "day,amount,paid\n3/25/2024,\"1,234.50\",yes\n3/26/2024,\"99,90\",no\n2024-03-27,1,\n";
    let mut records = obeying(text, "day DATE, amount DOUBLE, paid BOOLEAN");
    assert_eq!(all(&mut records).len(), 3);
    let messages = records.warnings().messages("row");
    assert_eq!(
        messages,
        ["6 values do not fit their columns and are NULL in SQL:\n  \
          day: 2, the first is '3/25/2024' in line 2; write 2024-01-31, or give a CSV file its --date-order\n  \
          amount: 2, the first is '1,234.50' in line 2; write 1234.5, or give a CSV file its --decimal mark\n  \
          paid: 2, the first is 'yes' in line 2; a BOOLEAN is written true or false"]
    );
}

#[test]
fn the_key_is_the_text_of_its_column() {
    let options =
        CsvOptions { key: Some("k".into()), nulls: texts(&["NA", "-"]), ..CsvOptions::default() };
    let mut records = open("v,K\n1,007\n2,\n3,NA\n4,\"\"\n5,-\n", options);
    let keys: Vec<_> = all(&mut records).into_iter().map(|(key, _)| key).collect();
    assert_eq!(keys, [Some("007".into()), None, None, Some(String::new()), None]);
}

#[test]
fn names_and_delimiters_may_be_given() {
    let options = CsvOptions {
        columns: Some(texts(&["x", "y"])),
        delimiter: Some(b'\t'),
        ..CsvOptions::default()
    };
    assert_eq!(values(&mut open("1\ta,b\n", options)), [r#"{"x":1,"y":"a,b"}"#]);
}

#[test]
fn delimiters_are_detected() {
    let expect = [r#"{"city":"Ulm","km":12}"#];
    for text in ["city;km\nUlm;12\n", "city\tkm\r\nUlm\t12\r\n", "sep=|\ncity|km\nUlm|12\n"] {
        assert_eq!(values(&mut open(text, CsvOptions::default())), expect, "{text:?}");
    }
}

#[test]
fn an_unnamed_column_is_kept_if_it_has_values() {
    let mut index = open(",a,b\n0,1,2\n", CsvOptions::default());
    assert_eq!(values(&mut index), [r#"{"column1":0,"a":1,"b":2}"#]);
    let mut trailing = open("a,b,\n1,2,\n3,4,\n", CsvOptions::default());
    trailing.use_schema(&"a BIGINT".parse().unwrap());
    assert_eq!(trailing.columns_without_schema(), ["b"]);
    assert_eq!(values(&mut trailing), [r#"{"a":1,"b":2}"#, r#"{"a":3,"b":4}"#]);
    let schema =
        open("a,b,\n1,2,\n", CsvOptions::default()).infer_schema(false).unwrap().unwrap().schema;
    assert_eq!(schema.to_string(), "a BIGINT, b BIGINT");
    // Some programs end each row except the header with a separator.
    assert_eq!(values(&mut open("a,b\n1,2,\n", CsvOptions::default())), [r#"{"a":1,"b":2}"#]);
}

#[test]
fn invalid_headers_are_rejected_with_a_reason() {
    let keyed = |key: &str| CsvOptions { key: Some(key.into()), ..CsvOptions::default() };
    assert!(refused("", CsvOptions::default()).contains("empty"));
    assert!(refused("a,b,a\n", CsvOptions::default()).contains("two columns are named 'a'"));
    let near = refused("tailnum,carrier\n", keyed("tailnumber"));
    assert!(near.contains("tailnum, carrier; did you mean 'tailnum'?"), "{near}");
    assert!(refused(&"x".repeat(20_000), CsvOptions::default()).contains("CSV file?"));
    assert!(refused("a\0,\0b\0\n\0", CsvOptions::default()).contains("--encoding utf-16le"));
}

#[test]
fn a_title_is_not_a_header() {
    let table = "id,name,km\n1,Ann,5\n2,Bob,7\n";
    for (title, names) in [("Sales 2024\n\n", 1), ("Sales 2024,,\n,,\n", 1), ("# by\n# at\n", 1)] {
        let messages = refused(&format!("{title}{table}"), CsvOptions::default());
        let expect = format!(
            "line 1 names {names} of 3 columns; if line 3 is the header, use --skip-lines 2; \
             otherwise give all names with --columns A,B,… --skip-lines 1"
        );
        assert!(messages.contains(&expect), "{messages}");
    }
    let options = CsvOptions { skip_lines: 2, ..CsvOptions::default() };
    assert_eq!(values(&mut open(&format!("Sales 2024\n\n{table}"), options)).len(), 2);
    let messages = refused("Sales\nname;pieces\nAnn;5\nBob;7\n", CsvOptions::default());
    assert!(messages.contains("line 1 names 1 of 2 columns"), "{messages}");
}

#[test]
fn invalid_rows_have_a_line_number_and_reading_continues() {
    let text = b"a,b\n1,2\n\n3\n\"x\ny\",4,5\n6,\xff\n7,8\n9,\"x\n10,11\n";
    let mut records =
        CsvRecords::open(BufReader::new(&text[..]), CsvOptions::default(), 1_000).unwrap();
    let (mut record, mut errors, mut valid) = (InputRecord::default(), Vec::new(), 0);
    loop {
        match records.next_record(&mut record) {
            Ok(true) => valid += 1,
            Ok(false) => break,
            Err(InputError::Invalid { line, reason }) => errors.push((line, reason)),
            Err(error) => panic!("{error:?}"),
        }
    }
    let lines: Vec<_> = errors.iter().map(|(line, _)| *line).collect();
    assert_eq!((valid, lines), (3, vec![4, 5, 7, 9]), "{errors:?}");
    assert_eq!(errors[0].1, "1 fields, but there are 2 columns");
    assert!(errors[2].1.contains("column 'b' is not UTF-8"));
    assert!(errors[3].1.contains("a quote is opened here and never closed"));
}

#[test]
fn sampled_rows_are_still_returned_as_records() {
    let text = "i,d,t,b,day,at,zone,none,mixed,zip,_x\n\
                1,1,a,true,2013-01-01,2013-01-01T05:00:00Z,2013-01-01 05:00:00,NA,1,01234,1\n\
                -2,2.5,NA,FALSE,2013-02-28,2013-01-01T05:00:00+02:00,2013-01-01T05:00,,x,5,2\n";
    let mut records = open(text, CsvOptions { nulls: texts(&["NA"]), ..CsvOptions::default() });
    let schema = records.infer_schema(false).unwrap().unwrap().schema;
    assert_eq!(
        schema.to_string(),
        "i BIGINT, d DOUBLE, t TEXT, b BOOLEAN, day DATE, at TIMESTAMP, zone TIMESTAMP, \
         none TEXT, mixed TEXT, zip TEXT"
    );
    records.use_schema(&schema);
    let values = values(&mut records);
    assert_eq!(values.len(), 2);
    assert!(values[0].contains(r#""mixed":"1","zip":"01234","_x":1"#), "{}", values[0]);
    assert!(records.warnings().messages("row").is_empty());
    for (header_row, expect) in
        [("City,km", "city BIGINT, km BIGINT"), ("a,A", "a BIGINT, \"A\" BIGINT")]
    {
        let text = format!("{header_row}\n1,2\n");
        let inferred = open(&text, CsvOptions::default()).infer_schema(false).unwrap().unwrap();
        assert_eq!(inferred.schema.to_string(), expect);
    }
    assert!(matches!(
        open("_a\n1\n", CsvOptions::default()).infer_schema(false),
        Err(InputError::Fatal(_))
    ));
}

#[test]
fn a_schema_that_is_too_long_for_a_request_is_refused_with_the_next_step() {
    let infer = |name_bytes: usize| {
        let names: Vec<_> = (0..1_000).map(|number| format!("{number:q<name_bytes$}")).collect();
        let text = format!("{}\n{}\n", names.join(","), ["1"; 1_000].join(","));
        let input = BufReader::new(text.as_bytes());
        CsvRecords::open(input, CsvOptions::default(), 1 << 20).unwrap().infer_schema(false)
    };
    assert_eq!(infer(240).unwrap().unwrap().schema.columns.len(), 1_000);
    let Err(InputError::Fatal(failure)) = infer(255) else { panic!("it is not refused") };
    assert!(failure.message().contains("the limit is 260000; give one"), "{failure}");
}

#[test]
fn a_schema_is_inferred_from_the_first_rows_or_from_all() {
    let text = format!("n,zip\n{}12.5,02134\n", "5,10999\n".repeat(1_000));
    let mut records = open(&text, CsvOptions::default());
    let schema = records.infer_schema(false).unwrap().unwrap().schema;
    assert_eq!(schema.to_string(), "n BIGINT, zip BIGINT");
    records.use_schema(&schema);
    assert_eq!(all(&mut records).len(), 1_001);
    let messages = records.warnings().messages("row").join("\n");
    assert!(messages.contains("n: 1, the first is '12.5' in line 1002"), "{messages}");
    assert!(messages.contains("zip: 1, the first is '02134' in line 1002"), "{messages}");
    let schema = open(&text, CsvOptions::default()).infer_schema(true).unwrap().unwrap().schema;
    assert_eq!(schema.to_string(), "n DOUBLE, zip TEXT");
}

#[test]
fn skipped_rows_do_not_affect_the_inferred_schema() {
    let columns = Some(texts(&["id", "name", "name2"]));
    let options = CsvOptions { columns, skip_rows: 1, ..CsvOptions::default() };
    for from_all in [false, true] {
        let mut records = open("id,name,name\n1,a,b\n2,c,d\n", options.clone());
        let schema = records.infer_schema(from_all).unwrap().unwrap().schema;
        assert_eq!(schema.to_string(), "id BIGINT, name TEXT, name2 TEXT");
    }
}

#[test]
fn a_german_file_is_ambiguous_without_its_options() {
    use crate::produce::spelling::DateOrder;
    let text = "qty;price;day;version\n1.200;1.234,50;05.03.2024;1.200\n7;0,5;06.03.2024;1.5\n";
    let read = |spelling| {
        let mut records = open(text, CsvOptions { spelling, ..CsvOptions::default() });
        let InferredSchema { schema, notes } = records.infer_schema(false).unwrap().unwrap();
        records.use_schema(&schema);
        (schema.to_string(), [notes, records.ambiguities()].concat(), values(&mut records))
    };
    let (_, notes, _) = read(Spelling::default());
    let columns: Vec<_> = notes.iter().filter_map(|note| note.split(' ').next()).collect();
    assert_eq!(columns, ["price", "day", "qty"], "{notes:?}");

    let spelling = Spelling { decimal: Some(DecimalMark::Comma), date_order: Some(DateOrder::Dmy) };
    let (schema, _, values) = read(spelling);
    assert_eq!(schema, "qty BIGINT, price DOUBLE, day DATE, version TEXT");
    assert_eq!(values[0], r#"{"qty":1200,"price":1234.50,"day":"2024-03-05","version":"1.200"}"#);

    let mut records = open("a\n1,5\n2,5\n3,5\n", CsvOptions { spelling, ..CsvOptions::default() });
    assert_eq!(all(&mut records)[0].1, r#"{"a":1.5}"#);

    let mut records = open("a;b\n1.5;x\n", CsvOptions { spelling, ..CsvOptions::default() });
    records.use_schema(&"a DOUBLE".parse().unwrap());
    let refused = records.next_record(&mut InputRecord::default());
    assert!(matches!(refused, Err(InputError::Invalid { line: 2, .. })), "{refused:?}");
}
