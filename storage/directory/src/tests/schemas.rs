//! Tests of appending columns and partitions.

use super::levels::{raise, upgrade};
use super::*;
use crate::FeatureLevel;
use pyralog_model::{COLUMNS_MAX, ColumnKind, ErrorCode, SchemaColumn, SchemaError};

fn columns_of(directory: &Directory, number: u64) -> (u32, String) {
    let log = directory.log_by_number(LogNumber(number)).unwrap();
    let schema = log.schema.as_ref().unwrap();
    (schema.version, schema.to_string())
}

#[test]
fn a_schema_starts_with_version_1_and_can_only_be_extended() {
    let mut directory = cluster(1);
    let mut made = create_typed("a", 1, "a TEXT");
    if let DirectoryCommand::CreateTypedLog { schema, .. } = &mut made {
        schema.version = 77;
    }
    assert_eq!(apply(&mut directory, &made), Ok(DirectoryOutcome::LogCreated(LogNumber(1))));
    assert_eq!(columns_of(&directory, 1), (1, "a TEXT".to_owned()));
    let altered = Ok(DirectoryOutcome::LogAltered(LogNumber(1)));
    assert_eq!(apply(&mut directory, &alter_schema(1, "a TEXT, b DATE")), altered);
    assert_eq!(columns_of(&directory, 1), (2, "a TEXT, b DATE".to_owned()));
    assert_eq!(apply(&mut directory, &alter_schema(1, "a TEXT, b DATE")), altered);
    assert_eq!(columns_of(&directory, 1).0, 2, "the same columns are the same version");
    for (wanted, place) in [("a TEXT", 2), ("a TEXT, b REAL", 2), ("z TEXT, b DATE, c REAL", 1)] {
        let error = refused(&directory, alter_schema(1, wanted));
        let found = match &error {
            DirectoryError::Schema(SchemaError::NotAppended { number, .. }) => *number,
            other => panic!("{wanted}: {other:?}"),
        };
        assert_eq!(found, place, "{wanted}");
        assert_eq!(pyralog_model::ApiError::from(error).code, ErrorCode::SchemaInvalid);
    }
    let nowhere = refused(&directory, alter_schema(9, "a TEXT"));
    assert_eq!(nowhere, DirectoryError::LogNotFound(LogNumber(9)));
}

#[test]
fn a_log_without_a_schema_gets_one() {
    let mut directory = cluster(1);
    apply(&mut directory, &create("a", 1, 1)).unwrap();
    assert_eq!(directory.log_by_number(LogNumber(1)).unwrap().schema, None);
    apply(&mut directory, &alter_schema(1, "b DATE")).unwrap();
    assert_eq!(columns_of(&directory, 1), (1, "b DATE".to_owned()));
}

#[test]
fn invalid_schemas_are_rejected_in_bytes_and_in_commands() {
    let directory = cluster(1);
    let column = |name: &str| SchemaColumn { name: name.to_owned(), kind: ColumnKind::Text };
    let twice = Schema { version: 1, columns: vec![column("a"), column("a")] };
    let DirectoryCommand::CreateTypedLog { name, settings, .. } = create_typed("a", 1, "a TEXT")
    else {
        unreachable!()
    };
    let typed = |schema| DirectoryCommand::CreateTypedLog {
        name: name.clone(),
        partitions: 1,
        replication_factor: 1,
        settings: settings.clone(),
        internal: false,
        schema,
    };
    let command = typed(twice);
    let expect = SchemaError::DuplicateName("a".to_owned());
    assert_eq!(
        DirectoryCommand::decode(&command.encode()),
        Err(DecodeError::Schema(expect.clone()))
    );
    assert_eq!(refused(&directory, command), DirectoryError::Schema(expect));
}

#[test]
fn the_largest_schema_needs_the_level_of_long_commands() {
    let column = |number: usize| SchemaColumn {
        name: format!("{number:q<255}"),
        kind: ColumnKind::Decimal { precision: 38, scale: 2 },
    };
    let schema = Schema::new((0..COLUMNS_MAX).map(column).collect()).unwrap();
    let command = DirectoryCommand::AlterSchema { number: LogNumber(1), schema };
    let mut directory = cluster(0);
    for command in [upgrade(1, 8), raise(7), create("a", 1, 1)] {
        apply(&mut directory, &command).unwrap();
    }
    let too_low = DirectoryError::LevelTooLow { needed: FeatureLevel(8), current: FeatureLevel(7) };
    assert_eq!(refused(&directory, command.clone()), too_low);

    apply(&mut directory, &raise(8)).unwrap();
    let before = directory.snapshot().len();
    apply(&mut directory, &command).unwrap();
    assert!(directory.snapshot().len() - before <= command.growth_bytes());
    assert_eq!(DirectoryCommand::decode(&command.encode()), Ok(command));
    assert_eq!(Directory::restore(&directory.snapshot()), Ok(directory));
}

#[test]
fn added_partitions_are_placed_as_at_creation_and_never_removed() {
    let mut grown = cluster(3);
    apply(&mut grown, &create("a", 2, 2)).unwrap();
    let mut whole = cluster(3);
    apply(&mut whole, &create("a", 7, 2)).unwrap();
    let altered = Ok(DirectoryOutcome::LogAltered(LogNumber(1)));
    assert_eq!(apply(&mut grown, &add_partitions(1, 7)), altered);
    assert_eq!(grown.logs, whole.logs, "placed as at creation");
    for asked in [0, 6, 7] {
        let error = refused(&grown, add_partitions(1, asked));
        assert_eq!(error, DirectoryError::PartitionsNotIncreased { asked, have: 7 });
    }
    let asked = PARTITIONS_MAX + 1;
    let error = refused(&grown, add_partitions(1, asked));
    assert_eq!(error, DirectoryError::Partitions { asked, most: PARTITIONS_MAX });
    assert_eq!(refused(&grown, add_partitions(2, 9)), DirectoryError::LogNotFound(LogNumber(2)));
}
