//! Tests of the formats and the rules. `tests/fixtures/bucket-1` has stored bytes of each format.

use super::*;
use bytes::Bytes;
use pyralog_log::ReplicaBatch;
use pyralog_model::{BatchBuilder, CleanupSettings, LeaderEpoch, Offset};
use std::collections::BTreeMap;

/// Ten records with this timestamp. The second one has no key, and the third one is a tombstone.
fn batch(base: u64, timestamp: i64) -> ReplicaBatch {
    let mut builder = BatchBuilder::new();
    for index in 0..10 {
        let key = (base + index).to_string();
        builder.push(
            timestamp,
            (index != 1).then_some(key.as_bytes()),
            (index != 2).then_some(b"v"),
            &[],
        );
    }
    ReplicaBatch::placed(&builder.finish().unwrap(), Offset(base), LeaderEpoch(3)).unwrap()
}

fn object(batches: &[ReplicaBatch], manifest: u64, now_ms: i64) -> BuiltObject {
    let mut builder = ObjectBuilder::new(400);
    batches.iter().for_each(|batch| builder.push(batch));
    builder.finish(manifest, 7, now_ms).unwrap()
}

/// An object of 1,000 bytes for each timestamp. The one at position `n` was uploaded at `100 + n`.
fn manifest(timestamps: &[i64]) -> TierManifest {
    let mut manifest = TierManifest { number: timestamps.len() as u64, ..TierManifest::default() };
    for (at, timestamp) in (0..).zip(timestamps) {
        let built = object(&[batch(10 * at, *timestamp)], at + 1, 100 + at as i64);
        manifest.push(ObjectEntry { batch_bytes: 1_000, ..built.entry }, built.last_epoch);
    }
    manifest
}

fn read(
    entry: &ObjectEntry,
    bytes: &[u8],
) -> Result<(Vec<ReplicaBatch>, KeySection), TierFormatError> {
    let stored = |part: ObjectPart| &bytes[part.range().start as usize..part.range().end as usize];
    let index = ObjectIndex::decode(entry, stored(entry.index))?;
    assert!(index.aborted.decompress(stored(index.aborted))?.is_empty());
    let (mut batches, mut keys) = (Vec::new(), KeySection::until(entry.offsets.end));
    for block in &index.blocks {
        batches.extend(block.decode(stored(block.batches))?);
        keys.add(block, stored(block.keys))?;
    }
    Ok((batches, keys))
}

#[test]
fn an_object_returns_its_batches_and_keys_and_notices_any_changed_byte() {
    let mut batches: Vec<_> = (1..6).map(|at| batch(10 * at, 50 - at as i64)).collect();
    batches.extend(ReplicaBatch::covering(Offset(60)..Offset(1 << 32), LeaderEpoch(3)));
    let BuiltObject { entry, chunks, .. } = object(&batches, 1, 0);
    let mut bytes = chunks.concat();
    assert_eq!(
        (entry.bytes(), entry.max_timestamp, entry.has_gaps),
        (bytes.len() as u64, 49, true)
    );
    let (found, keys) = read(&entry, &bytes).unwrap();
    assert_eq!(found, batches);
    let expect = (10..60)
        .filter(|at| at % 10 != 1)
        .map(|at: u64| (at, at.to_string().into_bytes(), at % 10 == 2));
    assert!(keys.keys().map(|it| (it.offset.0, it.key.to_vec(), it.is_tombstone)).eq(expect));
    for position in 4..bytes.len() {
        bytes[position] ^= 1;
        assert!(read(&entry, &bytes).is_err(), "{position}");
        bytes[position] ^= 1;
    }
}

#[test]
fn a_manifest_that_is_damaged_renamed_or_inconsistent_is_refused() {
    let mut manifest = manifest(&[1, 2, 3]);
    let mut bytes = manifest.encode();
    assert_eq!(TierManifest::decode(&bytes, 3).as_ref(), Ok(&manifest));
    assert!(TierManifest::decode(&bytes, 4).is_err() && BackupCatalog::decode(&bytes, 3).is_err());
    for position in 0..bytes.len() {
        assert!(TierManifest::decode(&bytes[..position], 3).is_err());
        bytes[position] ^= 1;
        assert!(TierManifest::decode(&bytes, 3).is_err());
        bytes[position] ^= 1;
    }
    manifest.objects.remove(1);
    assert!(TierManifest::decode(&manifest.encode(), 3).is_err());
}

#[test]
fn a_manifest_stays_consistent_for_any_start_and_end() {
    for (start, end) in (0..36).flat_map(|start| [0, 10, 20, 30, 40].map(|end| (start, end))) {
        let mut manifest = manifest(&[1, 2, 3]);
        manifest.raise_start(Offset(start));
        assert!(manifest.is_consistent() && manifest.start == Offset(start));
        manifest.truncate(Offset(end));
        assert!(
            manifest.is_consistent() && manifest.end == Offset(end.min(start.max(30))),
            "{start}..{end}"
        );
    }
}

#[test]
fn an_earlier_manifest_gains_later_records_and_keeps_deleted_ones() {
    let (mut earlier, mut later) = (manifest(&[1, 2]), manifest(&[1, 2, 3, 4]));
    later.raise_start(Offset(25));
    assert!(!manifest(&[1]).extend_from(&later), "offsets are missing");
    assert!(!earlier.extend_from(&TierManifest { rewrites: 1, ..later.clone() }));
    assert!(earlier.extend_from(&later));
    assert_eq!(earlier.objects, manifest(&[1, 2, 3, 4]).objects);
}

#[test]
fn retention_removes_whole_objects_by_age_and_by_size() {
    for (timestamps, retention_ms, retention_bytes, expect) in [
        ([10, 30, 20], Some(190), None, 0),
        ([10, 30, 20], Some(175), None, 10),
        ([10, 30, 20], Some(169), None, 30),
        ([-1, 10, -1], Some(0), None, 20),
        ([9_999, 9_999, 10], Some(99), None, 10),
        ([10, 30, 20], None, Some(2_001), 0),
        ([10, 30, 20], None, Some(2_000), 10),
    ] {
        let settings =
            CleanupSettings { retention_ms, retention_bytes, ..CleanupSettings::default() };
        assert_eq!(
            manifest(&timestamps).retained_start(&settings, 200),
            Offset(expect),
            "{settings:?}"
        );
    }
}

#[test]
fn small_objects_are_merged_when_they_are_many_or_fill_one() {
    for (object_bytes, objects, retention_ms, expect) in [
        (9_000, 6, None, None),
        (9_000, 5, None, Some(0..5)),
        (4_500, 6, None, Some(0..4)),
        (2_000, 2, None, None),
        (9_000, 3, Some(2), Some(2..5)),
    ] {
        let settings = CleanupSettings { retention_ms, ..CleanupSettings::default() };
        assert_eq!(
            manifest(&[1; 5]).objects_to_merge(MergeLimits { object_bytes, objects }, &settings),
            expect
        );
    }
}

#[test]
fn garbage_is_what_no_later_manifest_can_name() {
    let names: Vec<_> = manifest(&[1; 3]).objects.iter().map(|object| object.name).collect();
    let (mut kept, orphan) = (manifest(&[1; 2]), ObjectName { random: 8, ..names[1] });
    kept.raise_start(Offset(10));
    assert_eq!(kept.garbage(names.iter().copied().chain([orphan])), [names[0], orphan]);
    assert_eq!(
        (ObjectName::parse(&orphan.to_string()), ObjectName::parse("1-2-3")),
        (Some(orphan), None)
    );
}

#[test]
fn an_object_is_read_without_its_manifest() {
    let batches: Vec<_> = (1..6).map(|at| batch(10 * at, at as i64)).collect();
    let BuiltObject { entry, chunks, .. } = object(&batches, 1, 0);
    let bytes = chunks.concat();
    let recover = |tail| ObjectEntry::recover(entry.name, bytes.len() as u64, tail, 0);
    let recovered = recover(&bytes[entry.index.position as usize - 9..]).unwrap();
    assert_eq!((&recovered.offsets, recovered.index), (&entry.offsets, entry.index));
    assert_eq!(read(&recovered, &bytes).unwrap().0, batches);
    assert!((0..bytes.len()).all(|length| recover(&bytes[..length]).is_err()));
}

#[test]
fn the_newest_object_counts_for_each_offset() {
    let entry = |(manifest, start, end): (u64, u64, u64)| {
        let batches: Vec<_> = (start..end).step_by(10).map(|base| batch(base, 0)).collect();
        object(&batches, manifest, 0).entry
    };
    let objects = [(1, 0, 50), (3, 20, 30), (2, 20, 40), (4, 60, 90), (5, 80, 90)].map(entry);
    let cover = |end_marks: &[ObjectName]| -> Vec<_> {
        let cover = newest_cover(objects.to_vec(), end_marks, &(Offset(5)..Offset(70)));
        cover.iter().map(|it| (it.name.manifest, it.offsets.start.0, it.offsets.end.0)).collect()
    };
    assert_eq!(cover(&[]), [(1, 5, 20), (3, 20, 30), (2, 30, 40), (1, 40, 50), (4, 60, 70)]);
    assert_eq!(
        cover(&[ObjectName::end_mark(3, Offset(10))]),
        [(1, 5, 10), (3, 20, 30), (4, 60, 70)]
    );
}

#[test]
fn an_end_mark_stays_as_long_as_the_object_that_it_ends() {
    let (mut kept, mark) = (manifest(&[1; 2]), ObjectName::end_mark(1, Offset(10)));
    assert_eq!(kept.garbage([mark]), []);
    kept.raise_start(Offset(10));
    assert_eq!(kept.garbage([mark]), [mark]);
}

#[test]
fn a_restore_point_limits_its_manifest_and_notices_a_missing_upload() {
    let point = PointPartition { start: Offset(15), end: Offset(30), ..PointPartition::default() };
    let limited = point.limit(manifest(&[1; 4])).unwrap();
    assert!(limited.is_consistent());
    assert_eq!((limited.start, limited.end, limited.objects.len()), (point.start, point.end, 2));
    assert_eq!(point.limit(manifest(&[1; 2])), None);
}

#[test]
fn a_manifest_with_pages_does_not_grow_with_its_objects() {
    let (template, mut stored) = (manifest(&[0]).objects.remove(0), BTreeMap::new());
    let mut current = TierManifest::default();
    for at in 0..2_000 {
        let (name, offsets) =
            (ObjectName { random: at + 1, ..template.name }, Offset(at)..Offset(at + 1));
        current.number += 1;
        current.push(ObjectEntry { name, offsets, ..template.clone() }, LeaderEpoch(3));
        current.raise_start(Offset(at / 4));
        let new = current.divide(50);
        assert_eq!(new.len(), usize::from(at > 50 && at % 50 == 0), "each page is stored once");
        stored.extend(new.into_iter().map(|(name, bytes)| (name, Bytes::from(bytes))));
    }
    let bytes = current.encode();
    assert!(bytes.len() < 4_000, "{} bytes for {} objects", bytes.len(), current.objects.len());
    let decoded = TierManifest::decode(&bytes, current.number).unwrap();
    let mut pages: Vec<_> = decoded.pages().iter().map(|name| stored[name].clone()).collect();
    let complete = |pages: &[Bytes]| {
        let mut manifest = decoded.clone();
        manifest.add_pages(pages).map(|()| manifest)
    };
    assert_eq!(complete(&pages).as_ref(), Ok(&current));
    assert_eq!(current.unused_pages(stored.keys().copied()).len(), stored.len() - pages.len());
    assert!(current.encode_pages().map(|(_, bytes)| bytes).eq(pages.clone()));
    assert!(complete(&pages[1..]).is_err());
    pages[3] = pages[3].slice(1..);
    assert!(complete(&pages).is_err());
}

#[test]
fn a_stored_manifest_with_a_page_is_read() {
    let mut stored = TierManifest::decode(include_bytes!("../fixtures/v2.manifest"), 5).unwrap();
    assert_eq!(stored.objects.len(), 3);
    stored.add_pages(&[Bytes::from_static(include_bytes!("../fixtures/v2.page"))]).unwrap();
    assert!(stored.objects.iter().map(|object| object.max_timestamp).eq(5..10));
}

#[test]
fn a_restored_cluster_begins_at_the_time_that_the_old_one_would_have() {
    let floor = |catalog: &BackupCatalog, age_ms, known_ms| {
        catalog.internal_floors(age_ms, known_ms).pop().map(|(_, time_ms)| time_ms)
    };
    let mut catalog = BackupCatalog { written_ms: 5_000, ..BackupCatalog::default() };
    assert_eq!(floor(&catalog, 61_000, 0), Some(65_000));
    assert_eq!(floor(&catalog, -120_000, 7_000), Some(7_000), "the bucket's clock is behind");
    catalog.cluster_time_ms = 20_000;
    assert_eq!(floor(&catalog, 61_000, 0), Some(80_000));
    catalog.timestamp_bound_ms = 90_000;
    assert_eq!(floor(&catalog, 61_000, 0), Some(90_000), "a strict timestamp was issued");
}

/// Its only log was deleted and restored.
#[test]
fn a_stored_catalog_has_the_epoch_of_a_restore() {
    let stored = BackupCatalog::decode(include_bytes!("../fixtures/v1-epochs.catalog"), 4).unwrap();
    let restored = stored.find_log("rides", None, false).unwrap().number;
    assert!(stored.origins.contains_key(&restored));
    assert_eq!(stored.epoch_floors[&restored].0 / 100_000, 1);
}

/// Its only Pyramid was started with `--restored`.
#[test]
fn a_stored_catalog_has_the_epoch_of_a_rollback() {
    let bytes = include_bytes!("../fixtures/v1-high-epochs.catalog");
    let stored = BackupCatalog::decode(bytes, 11).unwrap();
    let log = stored.find_log("jobs", None, false).unwrap().number;
    assert_eq!(
        [stored.epoch_floors[&log], stored.known_epoch(log)].map(|it| it.0 / 100_000),
        [0, 1]
    );
}
