//! Seeded tests of the decoders. `tests/clients/analytics` has real clients, and hostile ones.

mod sessions;

use crate::requests::{Fields, Request};
use crate::statements::{Command, placeholder_count, split};
use crate::{numeric, parameters};
use proptest::prelude::*;
use pyralog_query::{PostgresScalar, PostgresType, PostgresValue};

#[test]
fn semicolons_in_texts_and_comments_end_no_statement() {
    let first = r#"SELECT ';''$9', E'\';', "a;""", $x$;$$$x$, a$8 /* ; /* ; */ ; */, $2"#;
    let sql = format!("\u{feff};; {first} -- ;\r; BEGIN; -- ping");
    assert_eq!(split(&sql).collect::<Vec<_>>(), [first, "BEGIN"]);
    assert_eq!(placeholder_count(&sql), 2);
    assert_eq!(split("SELECT 1 /* ; open").collect::<Vec<_>>(), ["SELECT 1 /* ; open"]);
}

#[test]
fn arrays_and_exponents_are_read_exactly() {
    let array = |scalar, text: &str| {
        parameters::decode(
            PostgresType { scalar, is_array: true },
            false,
            Some(text.as_bytes()),
            Default::default(),
        )
    };
    let items = |texts: [Option<&str>; 3]| {
        Some(PostgresValue::Array(
            texts
                .map(|it| it.map_or(PostgresValue::Null, |it| PostgresValue::Text(it.into())))
                .into(),
        ))
    };
    assert_eq!(
        array(PostgresScalar::Text, r#"{"NULL", null ,"a\",}"}"#),
        items([Some("NULL"), None, Some("a\",}")])
    );
    assert_eq!(
        array(PostgresScalar::Numeric, "{1E+3,-1.50e-2,.5}"),
        items([Some("1000"), Some("-0.0150"), Some("0.5")])
    );
    for invalid in ["{{1},{2}}", "{1,}", "{1e999999999}", "{NaN}", "1"] {
        assert_eq!(array(PostgresScalar::Numeric, invalid), None, "{invalid}");
    }
}

/// Small numbers make valid counts and lengths likely.
fn bytes() -> impl Strategy<Value = Vec<u8>> {
    prop::collection::vec(
        prop_oneof![6 => Just(0), 2 => 0..5_u8, 1 => Just(255), 1 => any::<u8>()],
        0..40,
    )
}

fn texts() -> impl Strategy<Value = String> {
    let pieces = "'|\"|$|\\|;|/*|*/|--|\n| |é|e|x|1|.|-|,|{|}|set |declare |for |fetch |=|\u{a0}";
    prop::collection::vec(prop::sample::select(pieces.split('|').collect::<Vec<_>>()), 0..12)
        .prop_map(|it| it.concat())
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 5_000, rng_seed: prop::test_runner::RngSeed::Fixed(1), failure_persistence: None, ..Default::default()
    })]

    #[test]
    fn a_message_is_valid_with_at_most_one_length(body in bytes()) {
        for tag in *b"QPBDCEHSX" {
            prop_assert!((0..=body.len()).filter(|length| Request::decode(tag, &body[..*length]).is_ok()).count() <= 1);
        }
    }

    #[test]
    fn a_parameter_is_bounded_by_its_bytes(binary in bytes(), text in texts()) {
        let braced = format!("{{{text}}}");
        for kind in PostgresType::all() {
            for (is_binary, bytes) in [(true, &binary[..]), (false, text.as_bytes()), (false, braced.as_bytes())] {
                prop_assert!(parameters::decode(kind, is_binary, Some(bytes), Default::default()).is_none_or(|it| it.bytes() <= 128 * (bytes.len() + 2)));
            }
        }
    }

    #[test]
    fn each_part_of_a_text_is_one_statement(text in texts()) {
        for statement in split(&text) {
            prop_assert_eq!(split(statement).collect::<Vec<_>>(), [statement]);
            prop_assert_ne!(Command::parse(statement), Ok(Command::Empty));
        }
    }

    #[test]
    fn a_numeric_keeps_its_digits(digits in any::<i64>(), shift in 0..64, exponent in -30..20) {
        let (text, mut bytes) = (numeric::plain_text(&format!("{}e{exponent}", digits >> shift)).unwrap(), Vec::new());
        numeric::write_binary(&mut bytes, &text);
        prop_assert_eq!(numeric::read_binary(&mut Fields(&bytes)), Some(text));
    }
}
