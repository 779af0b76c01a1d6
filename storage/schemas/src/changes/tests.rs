//! Changes against a state that has only their records.

use super::*;
use crate::{SchemaFormat, SchemaPointer, SchemaReference, SchemaRegistry, ValueReader};
use RegistryCode::*;
use proptest::prelude::*;
use serde_json::json;
use std::collections::BTreeMap;

#[derive(Default)]
struct Registry {
    state: RegistryState,
    log: Vec<RegistryRecord>,
}

impl Registry {
    fn append(&mut self, record: RegistryRecord) {
        self.state
            .apply(record.key.as_bytes(), record.value.as_deref().map(str::as_bytes))
            .unwrap();
        self.log.push(record);
    }

    fn skip_ids(&mut self, losses: u16, retired: i32, random: u64) {
        self.append(RegistryRecord::skipped_ids(
            self.state.end_of_skip(losses, retired, random),
            0,
        ));
    }

    fn change(&mut self, change: RegistryChange) -> Result<ChangeOutcome, RegistryCode> {
        let plan = self.state.plan(&change).map_err(|error| error.code)?;
        plan.records.into_iter().for_each(|record| self.append(record));
        Ok(plan.outcome)
    }

    /// Returns the id and the version.
    fn register(
        &mut self,
        subject: &str,
        schema: SchemaText,
        id: Option<i32>,
    ) -> Result<(i32, i32), RegistryCode> {
        let outcome = self.change(RegistryChange::Register(Registration {
            subject: subject.into(),
            schema,
            id,
            version: None,
        }))?;
        Ok((outcome.id.unwrap(), outcome.versions[0]))
    }

    fn delete(&mut self, subject: &str, is_permanent: bool) -> Result<Vec<i32>, RegistryCode> {
        Ok(self
            .change(RegistryChange::DeleteSubject { subject: subject.into(), is_permanent })?
            .versions)
    }

    fn append_foreign(&mut self, value: serde_json::Value) {
        self.append(RegistryRecord { key: "{}".into(), value: Some(value.to_string()) });
    }
}

fn avro(text: &str) -> SchemaText {
    SchemaText { text: text.into(), ..SchemaText::default() }
}

fn enumeration(symbols: &[&str]) -> SchemaText {
    avro(&json!({"type": "enum", "name": "E", "symbols": symbols}).to_string())
}

fn user_of(subject: &str) -> SchemaText {
    SchemaText {
        references: vec![SchemaReference {
            name: "E".into(),
            subject: subject.into(),
            version: -1,
        }],
        ..avro(r#"["E"]"#)
    }
}

#[test]
fn a_deleted_schema_returns_with_its_id() {
    let mut registry = Registry::default();
    assert_eq!(registry.register("a", avro(r#"{"type": "int"}"#), None), Ok((1, 1)));
    assert_eq!(registry.state.versions("a", false).unwrap()[0].stored.schema.text, r#""int""#);
    assert_eq!(registry.register("b", avro(r#""int""#), None), Ok((1, 1)));
    assert_eq!(registry.register("a", avro(r#""string""#), None), Err(Incompatible));
    assert_eq!(registry.delete("a", true), Err(SubjectNotDeleted));
    assert_eq!(registry.delete("a", false), Ok(vec![1]));
    assert_eq!(registry.register("a", avro(r#""int""#), None), Ok((1, 2)));
    assert_eq!(registry.register("a", avro(r#""long""#), None), Ok((2, 3)));
    assert_eq!(
        (registry.delete("a", false), registry.delete("a", true)),
        (Ok(vec![2, 3]), Ok(vec![1, 2, 3]))
    );
    assert!(registry.state.versions_with(SchemaPointer::Id(2)).is_err());
    assert_eq!(registry.register("a", avro(r#""string""#), None), Ok((3, 1)));
    registry.skip_ids(2, 0, 0);
    assert_eq!(registry.register("c", avro(r#""null""#), None), Ok((200_004, 1)));
}

#[test]
fn a_reference_keeps_its_meaning_when_its_version_is_used_again() {
    let mut registry = Registry::default();
    registry.register("e", enumeration(&["A"]), None).unwrap();
    assert_eq!(registry.register("u", user_of("e"), None), Ok((2, 1)));
    assert_eq!(registry.delete("e", false), Err(Referenced));
    for (subject, is_permanent) in [("u", false), ("e", false), ("e", true)] {
        registry.delete(subject, is_permanent).unwrap();
    }
    assert_eq!(registry.register("e", enumeration(&["B"]), None), Ok((3, 1)));
    assert_eq!(registry.register("u", user_of("e"), None), Ok((4, 2)));
    let shared = SchemaRegistry::default();
    shared.replace(registry.state);
    for (id, json) in [(2, r#""A""#), (4, r#""B""#)] {
        assert_eq!(
            ValueReader::new(shared.clone()).read(&[0, 0, 0, 0, id, 0, 0], &[]).unwrap().json(),
            Some(json)
        );
    }
}

#[test]
fn an_import_cannot_change_an_id() {
    let mut registry = Registry::default();
    let import = |is_forced| RegistryChange::SetMode {
        subject: None,
        mode: Some(RegistryMode::Import),
        is_forced,
    };
    assert_eq!(registry.register("a", avro(r#""int""#), Some(7)), Err(NotPermitted));
    registry.register("a", avro(r#""int""#), None).unwrap();
    assert_eq!(registry.change(import(false)), Err(NotPermitted));
    registry.change(import(true)).unwrap();
    assert_eq!(registry.register("a", avro(r#""string""#), Some(1)), Err(NotPermitted));
    assert_eq!(registry.register("a", avro(r#""string""#), Some(i32::MAX)), Ok((i32::MAX, 2)));
    registry
        .change(RegistryChange::SetMode { subject: None, mode: None, is_forced: false })
        .unwrap();
    assert_eq!(registry.register("b", avro(r#""null""#), None), Err(NotPermitted));
}

#[test]
fn what_pyralog_cannot_continue_is_not_adopted() {
    let version = |subject: &str, schema: &str| json!({"subject": subject, "version": 1, "id": 1, "schema": schema});
    let with_rules = json!({"subject": "b", "version": 1, "id": 2, "schema": "\"int\"", "ruleSet": {"domainRules": [{"name": "encrypt"}]}});
    for (value, cause) in [
        (version("b", r#"{"type": "int"}"#), ""),
        (version("b", r#""long""#), "the id 1 has several schemas"),
        (version(":.other:b", r#""long""#), "in a context"),
        (with_rules, "rule set"),
        (json!(7), "not understood"),
    ] {
        let mut registry = Registry::default();
        registry.append_foreign(version("a", r#""int""#));
        registry.append_foreign(value);
        let found = registry.state.obstacle_to_adoption().unwrap_or_default();
        assert!(found.contains(cause) && found.is_empty() == cause.is_empty(), "{found}");
    }
}

#[test]
fn an_adopted_schema_keeps_its_id_in_a_new_subject() {
    let mut registry = Registry::default();
    registry.append_foreign(
        json!({"subject": "a", "version": 1, "id": 7, "schema": enumeration(&["A"]).text}),
    );
    registry.skip_ids(1, 0, 0);
    assert_eq!(registry.register("b", enumeration(&["A"]), None), Ok((7, 1)));
    let lax = enumeration(&["no-name"]);
    registry.append_foreign(json!({"subject": "lax", "version": 1, "id": 6, "schema": lax.text}));
    assert_eq!(registry.register("lax", lax.clone(), None), Ok((6, 1)));
    assert_eq!(registry.register("new", lax, None), Err(SchemaInvalid));
    registry.append_foreign(json!({"subject": "c", "version": 1, "id": 8, "schema": "{"}));
    assert!(registry.state.obstacle_to_adoption().unwrap().contains("version 1 of 'c' is invalid"));
}

#[test]
fn a_serializer_finds_a_version_without_its_references_and_metadata() {
    let mut registry = Registry::default();
    let owned = SchemaText {
        metadata: Some(r#"{"properties":{"owner":"x"}}"#.into()),
        ..enumeration(&["A"])
    };
    for (subject, stored) in [("e", owned), ("user", user_of("e"))] {
        registry.register(subject, stored, None).unwrap();
    }
    let in_place = |symbols| avro(&format!("[{}]", enumeration(symbols).text));
    assert_eq!(registry.register("e", enumeration(&["A"]), None), Ok((1, 1)));
    assert_eq!(registry.register("user", in_place(&["A"]), None), Ok((2, 1)));
    assert_eq!(registry.register("user", in_place(&["A", "B"]), None), Ok((3, 2)));
}

#[test]
fn an_undefined_type_has_a_position() {
    let error = Registry::default()
        .state
        .incompatibilities("s", &avro("[\n \"strng\"]"), None)
        .unwrap_err();
    assert!(error.message.ends_with("at line 2 column 2"), "{error}");
}

#[test]
fn the_records_of_the_first_version_stay_readable() {
    let mut registry = Registry::default();
    registry.register("e", enumeration(&["A"]), None).unwrap();
    registry
        .register(
            "u",
            SchemaText { metadata: Some(r#"{"properties":{"a":"b"}}"#.into()), ..user_of("e") },
            None,
        )
        .unwrap();
    registry
        .register("p", SchemaText { format: SchemaFormat::Protobuf, ..avro("message M {}") }, None)
        .unwrap();
    registry
        .change(RegistryChange::SetLevel {
            subject: Some("p".into()),
            level: Some(CompatibilityLevel::FullTransitive),
        })
        .unwrap();
    registry
        .change(RegistryChange::DeleteVersion {
            subject: "u".into(),
            version: 1,
            is_permanent: false,
        })
        .unwrap();
    [false, true]
        .into_iter()
        .for_each(|is_permanent| _ = registry.delete("p", is_permanent).unwrap());
    registry
        .change(RegistryChange::SetMode {
            subject: None,
            mode: Some(RegistryMode::ReadOnly),
            is_forced: false,
        })
        .unwrap();
    registry.skip_ids(1, 0, 0);
    let lines: String = registry
        .log
        .iter()
        .map(|it| format!("{}\t{}\n", it.key, it.value.as_deref().unwrap_or("null")))
        .collect();
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/v1.records");
    if std::env::var_os("PYRALOG_WRITE_FIXTURES").is_some() {
        std::fs::write(path, &lines).unwrap();
    }
    assert_eq!(std::fs::read_to_string(path).unwrap(), lines);
    assert_eq!(registry.state.obstacle_to_adoption(), None);
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 200, rng_seed: prop::test_runner::RngSeed::Fixed(1), failure_persistence: None, ..Default::default()
    })]

    #[test]
    fn an_id_names_one_schema_for_ever(steps in prop::collection::vec((0..6, 0..2, 1..5_usize, any::<bool>()), 0..40)) {
        let (mut registry, mut ids) = (Registry::default(), BTreeMap::new());
        for (kind, subject, size, is_permanent) in steps {
            let subject = format!("s{subject}");
            let latest = registry.state.version(&subject, ChosenVersion::Latest, false).ok().map(|it| (it.version, ids[&it.stored.id]));
            match kind {
                0 => _ = registry.delete(&subject, is_permanent),
                1 => _ = registry.change(RegistryChange::DeleteVersion { subject, version: size as i32, is_permanent }),
                _ => match registry.register(&subject, enumeration(&["A", "B", "C", "D"][..size]), None) {
                    Ok((id, version)) => {
                        prop_assert_eq!(*ids.entry(id).or_insert(size), size);
                        prop_assert!(latest.is_none_or(|(last, symbols)| version <= last || size > symbols));
                        prop_assert!(registry.state.is_in_subject(SchemaPointer::Id(id), &subject));
                    }
                    Err(code) => prop_assert!(code == Incompatible && latest.is_some_and(|it| size < it.1)),
                },
            }
            prop_assert!(ids.len() <= 4);
        }
    }
}

#[test]
fn the_ids_last_for_a_thousand_random_skips() {
    let (mut registry, mut ends) = (Registry::default(), Vec::new());
    for round in 1..=1_000_u64 {
        registry.skip_ids(1, 0, round.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32);
        ends.push(registry.state.last_id());
    }
    assert!(ends[9] > 50_000_000 && ends[999] < i32::MAX - 1_000_000, "{ends:?}");
    registry.skip_ids(1, i32::MAX - 5, u64::MAX);
    assert_eq!(registry.state.last_id(), i32::MAX);
}
