//! Scrubbing detects all damage in sealed segments, and reports no false damage.

use super::audit::compacted::{compacted, keyed_and_sealed};
use super::sessions::in_session;
use super::test_store::{P, STORE, TestStore, batch, pyramid, small};
use crate::*;
use pyralog_env::Disk;
use pyralog_model::{Finding, Offset, Severity};
use std::path::PathBuf;
use std::sync::Arc;

/// Several sealed segments, one of them with a session.
fn sealed() -> TestStore {
    let mut store = TestStore::new(small());
    for time in 0..40 {
        let mut sent = batch(1, 2_000, time);
        if time == 3 {
            sent = in_session(sent, 7, 0, 0);
        }
        store.append(P, &sent).unwrap();
    }
    store.finish();
    assert!(store.logs[&P].sizes().segments > 2);
    store
}

fn scrubber(store: &TestStore) -> Scrubber {
    Scrubber::new(Arc::new(store.disk.clone()), &store.options)
}

/// A complete pass in steps of this many bytes.
fn pass(scrubber: &mut Scrubber, store: &TestStore, step_bytes: u64) -> ScrubReport {
    let mut all = ScrubReport::default();
    while !all.is_pass_complete {
        let step = scrubber.step(&store.logs, step_bytes);
        let most = if step.findings.is_empty() { 3_000 } else { 40_000 };
        assert!(step.bytes < step_bytes + most, "a step exceeds its limit by at most one frame");
        all.findings.extend(step.findings);
        all.bytes += step.bytes;
        all.segments += step.segments;
        all.is_pass_complete = step.is_pass_complete;
    }
    all
}

fn found(store: &TestStore) -> Vec<Finding> {
    pass(&mut scrubber(store), store, 10_000).findings
}

#[test]
fn scrub_reads_an_intact_store_completely_without_findings() {
    let store = sealed();
    let sizes = store.logs[&P].sizes();
    let mut scrubber = scrubber(&store);
    for step_bytes in [1, 5_000, u64::MAX / 2] {
        let all = pass(&mut scrubber, &store, step_bytes);
        assert_eq!((all.segments, all.findings), (sizes.segments as u64 - 1, vec![]));
        let last = store.file(".segment", sizes.segments - 1);
        let last = store.disk.open(&last).unwrap().len().unwrap();
        assert_eq!(all.bytes + 128 * all.segments, sizes.segment_bytes - last);
    }
}

#[test]
fn scrub_finds_a_damaged_batch_and_reads_refuse_only_that() {
    let store = sealed();
    let path = store.file(".segment", 1);
    store.disk.flip_bit(&path, 128 + 80 + 700, 2).unwrap();
    let [finding] = &found(&store)[..] else { panic!("expected one finding") };
    assert_eq!((&finding.path, finding.position), (&path, Some(128)));
    assert_eq!(finding.severity, Severity::Damage);
    let first = Offset(store.logs[&P].view(|view| view.segments[1].base().0));
    let refused = store.logs[&P].read(first, 10).unwrap_err();
    assert!(matches!(refused, LogError::Corrupt { .. }), "{refused}");
    for offset in [0, first.0 + 1, 39] {
        store.logs[&P].read(Offset(offset), 10).unwrap();
    }
    assert!(store.committer.failure().is_none() && store.writer.failure().is_none());
}

#[test]
fn scrub_detects_damage_to_every_byte_of_a_segment_and_its_derived_files() {
    let store = sealed();
    for ending in [".segment", ".offsets", ".times", ".sessions"] {
        let path = store.file(ending, 0);
        let len = store.disk.open(&path).unwrap().len().unwrap();
        let every = if ending == ".segment" { 37 } else { 1 };
        for position in (0..len).step_by(every) {
            store.disk.flip_bit(&path, position, 5).unwrap();
            assert_eq!(found(&store).len(), 1, "byte {position} of {ending}");
            store.disk.flip_bit(&path, position, 5).unwrap();
        }
        assert_eq!(found(&store), []);
    }
}

#[test]
fn scrub_reports_missing_files_and_read_errors() {
    let store = sealed();
    store.disk.remove_file(&store.file(".times", 0)).unwrap();
    store.disk.fail_reads(&store.file(".segment", 1).display().to_string());
    let found: Vec<(PathBuf, Severity)> =
        found(&store).into_iter().map(|finding| (finding.path, finding.severity)).collect();
    let expect = [
        (store.file(".offsets", 0), Severity::Repairable),
        (store.file(".segment", 1), Severity::Damage),
    ];
    assert_eq!(found, expect);
}

#[test]
fn scrub_skips_segments_that_are_removed_or_truncated_meanwhile() {
    let mut store = sealed();
    let mut scrubber = scrubber(&store);
    scrubber.step(&store.logs, 3_000);
    // The segment that is being read is removed, and so is the next one.
    store.move_start(P, 35).unwrap();
    assert_eq!(pass(&mut scrubber, &store, 3_000).findings, []);

    let mut store = sealed();
    let mut scrubber = self::scrubber(&store);
    scrubber.step(&store.logs, 3_000);
    // The segment that is being read becomes the last one, and shorter.
    store.truncate(P, 3).unwrap();
    assert_eq!(pass(&mut scrubber, &store, 3_000).findings, []);
    store.check();
}

#[test]
fn skipping_batch_checksums_is_detected() {
    let mut store = sealed();
    store.options.mutation = Some(LogMutation::ScrubSkipsBatches);
    store.disk.flip_bit(&store.file(".segment", 1), 128 + 80 + 700, 2).unwrap();
    assert_eq!(found(&store), [], "the planted bug sees nothing");
    store.options.mutation = None;
    assert_eq!(found(&store).len(), 1);
}

#[test]
fn scrub_reads_compacted_segments_including_the_last() {
    let store = compacted();
    let all = pass(&mut scrubber(&store), &store, 700);
    let segments = store.logs[&P].sizes().segments as u64;
    assert_eq!((all.segments, all.findings), (segments - 1, vec![]));
    let names = store.logs[&P].view(|view| {
        let rewritten = view.segments.iter().filter(|segment| segment.is_compacted());
        rewritten.map(|segment| (segment.name, segment.path.clone())).collect::<Vec<_>>()
    });
    let (last, path) = names.last().unwrap();
    let len = store.disk.open(path).unwrap().len().unwrap();
    for position in (0..len).step_by(29).chain([len - 1]) {
        store.disk.flip_bit(path, position, 5).unwrap();
        let [finding] = &found(&store)[..] else {
            panic!("damage of byte {position} is not detected")
        };
        assert_eq!((&finding.path, finding.severity), (path, Severity::Damage));
        store.disk.flip_bit(path, position, 5).unwrap();
    }
    let offsets = last.file(&store.logs[&P].dir, "offsets");
    store.disk.flip_bit(&offsets, 20, 5).unwrap();
    assert_eq!(found(&store)[0].path, offsets);
    store.disk.flip_bit(&offsets, 20, 5).unwrap();
    // Without the empty active segment, the last segment still counts as sealed.
    store
        .disk
        .remove_file(&store.logs[&P].view(|view| view.segments.last().unwrap().path.clone()))
        .unwrap();
    let store = store.reopen().unwrap();
    assert_eq!(store.logs[&P].sizes().segments as u64, segments - 1);
    assert_eq!(pass(&mut scrubber(&store), &store, 700).segments, segments - 1);
    store.disk.flip_bit(path, len - 1, 5).unwrap();
    assert_eq!(found(&store).len(), 1);
}

#[test]
fn scrub_skips_segments_that_are_compacted_meanwhile() {
    let mut store = keyed_and_sealed();
    let mut scrubber = scrubber(&store);
    scrubber.step(&store.logs, 700);
    store.compact(P, 1_000_000).unwrap().unwrap();
    // The scrubber uses one file until its next step.
    assert_eq!(store.logs[&P].delete_retired_segments().unwrap(), 1);
    assert_eq!(scrubber.step(&store.logs, 700).findings, []);
    assert_eq!(store.logs[&P].delete_retired_segments().unwrap(), 0);
    assert_eq!(pass(&mut scrubber, &store, 700).findings, []);
}

fn continued(store: &TestStore) -> Scrubber {
    scrubber(store).with_saved_position(&pyramid(), STORE)
}

#[test]
fn scrub_continues_after_restarts_and_finds_earlier_damage_again() {
    let mut store = TestStore::new(small());
    store.append_batches(0..120, 3_000);
    store.finish();
    let (first, last) = (store.file(".segment", 0), store.file(".segment", 10));
    [&first, &last].iter().for_each(|path| store.disk.flip_bit(path, 900, 2).unwrap());
    // Each process reads a little more than two segments. One of them is the first one.
    let damaged = |_| {
        let findings = continued(&store).step(&store.logs, 70_000).findings;
        Vec::from_iter(findings.into_iter().map(|finding| finding.path))
    };
    let found = Vec::from_iter((0..10).map(damaged));
    assert!(found.iter().all(|paths| paths[0] == first), "{found:?}");
    let starts = found.iter().position(|paths| paths.contains(&last));
    assert!(starts.is_some_and(|starts| starts > 3), "{found:?}");
}

#[test]
fn scrub_begins_again_after_a_complete_pass_and_without_an_intact_position() {
    let store = sealed();
    let segments = |store| pass(&mut continued(store), store, 10_000).segments;
    assert_eq!((segments(&store), segments(&store)), (2, 2));
    continued(&store).step(&store.logs, 40_000);
    assert_eq!(segments(&store), 1);
    continued(&store).step(&store.logs, 40_000);
    store.disk.flip_bit(&pyramid().join("scrub"), 30, 0).unwrap();
    assert_eq!(segments(&store), 2);
}
