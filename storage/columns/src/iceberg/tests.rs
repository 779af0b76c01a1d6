//! The snapshots of a table. `tests/clients/analytics/iceberg.py` has a real reader.

use super::IcebergOperation::{Append, Delete, Overwrite, Replace};
use super::*;
use pyralog_model::LeaderEpoch;

/// Reads ranges such as `0-5 5-9@2`, where `@` precedes the epoch.
fn files(text: &str) -> Vec<IcebergDataFile> {
    let file = |text: &str| {
        let parts: Vec<u64> = text.split(['-', '@']).map(|it| it.parse().unwrap()).collect();
        let (from, to, epoch) = (parts[0], parts[1], *parts.get(2).unwrap_or(&1));
        let (rows, epoch) = (to - from, LeaderEpoch(epoch as _));
        let name = ColumnFileName {
            from,
            to,
            rows,
            epoch,
            fingerprint: 1,
            checksum: u32::from(text.contains('@')),
            is_full: true,
        };
        IcebergDataFile { partition: 0, name, bytes: 1, is_partial: false }
    };
    BTreeSet::from_iter(text.split_whitespace().map(file)).into_iter().collect()
}

fn empty() -> IcebergTable {
    IcebergTable::new("s3://b/t".to_owned(), 1, 0)
}

/// Returns the changes, and the written objects.
fn publish(
    table: &mut IcebergTable,
    wanted: &str,
    uploaded: &str,
) -> (Vec<IcebergChange>, BTreeMap<String, Vec<u8>>) {
    let (wanted, uploaded) = (&files(wanted)[..], &files(uploaded)[..]);
    let is_epoch_gap = |earlier: LeaderEpoch, later: LeaderEpoch| later.0 > earlier.0 + 50;
    let changes = table.changes(IcebergFiles { wanted, uploaded, is_epoch_gap });
    let (schema, mut written) = ("n BIGINT".parse().unwrap(), BTreeMap::new());
    for change in changes.clone() {
        table.advance(Some(change), 2 * table.version() + 2, 0);
        while table.files_of_next_manifest().is_some() {
            written.extend([table.next_manifest(&schema, &BTreeMap::new())]);
        }
        written.extend(table.encode(7, &schema));
    }
    assert_eq!(table.files(), wanted);
    (changes, written)
}

#[test]
fn only_new_rows_are_appended_and_only_equal_rows_replaced() {
    let check = |wanted, uploaded, expected: &[(IcebergOperation, &str)]| {
        let mut table = empty();
        publish(&mut table, "0-8 8-10", "");
        let (mut changes, _) = publish(&mut table, wanted, uploaded);
        changes.iter_mut().for_each(|change| change.added.sort());
        let found: Vec<_> = changes.into_iter().map(|it| (it.operation, it.added)).collect();
        let expected: Vec<_> = expected.iter().map(|(kind, added)| (*kind, files(added))).collect();
        assert_eq!(found, expected, "{wanted}");
    };
    check("0-8 8-10", "", &[]);
    check("0-8 8-10 10-11", "", &[(Append, "10-11")]);
    check("0-8 8-12", "10-12", &[(Append, "10-12"), (Replace, "8-12")]);
    check("0-15@2", "8-12 10-12 10-14 12-15@2", &[(Append, "10-12 12-15@2"), (Replace, "0-15@2")]);
    check("8-10 10-20", "", &[(Append, "10-20"), (Delete, "")]);
    check("3-8 8-10", "", &[(Delete, "3-8")]);
    check("9-12", "10-12", &[(Append, "10-12"), (Delete, "9-12")]);
    check("9-11", "", &[(Delete, ""), (Overwrite, "9-11")]);
    check("0-8 8-12", "8-10@2 10-12", &[(Append, "10-12"), (Overwrite, "8-12")]);
    check("0-8 8-12", "", &[(Overwrite, "8-12")]);
    check("0-8 8-10@2", "", &[(Overwrite, "8-10@2")]);
    check("0-12@99", "10-12", &[(Overwrite, "0-12@99")]);
    check("0-10@99", "", &[(Overwrite, "0-10@99")]);
}

#[test]
fn a_snapshot_keeps_its_files_until_it_expires() {
    let mut table = empty();
    let (_, first) = publish(&mut table, "0-2", "");
    publish(&mut table, "0-4", "2-4");
    assert_eq!(
        publish(&mut table, "0-4", "").0[0].operation,
        Append,
        "an idle table ends with an append"
    );
    let mut paths: BTreeSet<_> = first.into_keys().filter(|it| it.ends_with(".avro")).collect();
    paths.insert(files("0-2")[0].path());
    assert!(!table.expire(2) && paths.is_subset(&table.used_paths()));
    assert!(table.expire(i64::MAX) && paths.is_disjoint(&table.used_paths()));
    assert!(table.used_paths().contains(&files("0-4")[0].path()));
    assert!(table.used_paths().contains("metadata/v1.metadata.json"));
}

#[test]
fn an_append_to_a_large_table_writes_one_manifest() {
    let ranges = |count| (0..count).map(|n| format!("{n}-{} ", n + 1)).collect::<String>();
    let mut table = empty();
    publish(&mut table, &ranges(2_000), "");
    let (_, written) = publish(&mut table, &ranges(2_001), "");
    assert_eq!(written.keys().filter(|path| path.ends_with("manifest.avro")).count(), 1);
}

#[test]
fn the_state_of_version_1_is_read_unless_it_is_damaged() {
    let mut table = empty();
    publish(&mut table, "0-2", "");
    let (_, written) = publish(&mut table, "0-4", "2-4");
    let path = IcebergTable::state_path_in(&written["metadata/v3.metadata.json"]).unwrap();
    assert_eq!(IcebergTable::decode(&written[&path]).as_ref(), Some(&table));
    let fixture = include_str!("../../fixtures/iceberg-state-1.json");
    assert_eq!(IcebergTable::decode(fixture.as_bytes()), Some(table));
    assert_eq!(IcebergTable::decode(fixture.replace("\"to\":4", "\"to\":5").as_bytes()), None);
}
