//! An audit reports all damage that recovery or a reader would detect, and no damage after a mere
//! power failure.

pub(super) mod compacted;

use super::sessions::in_session;
use super::test_store::{P, STORE, TestStore, batch, pyramid, small};
use crate::*;
use pyralog_env::sim::{SimDisk, SimEntropy};
use pyralog_env::{Disk, Entropy};
use pyralog_model::{Finding, Offset, PartitionId, Severity};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

pub(super) fn audit_store(store: &TestStore) -> AuditReport {
    audit_with(store, Some(&store.checkpoints.load().unwrap()), None)
}

fn audit_with(
    store: &TestStore,
    checkpoints: Option<&Checkpoints>,
    placed: Option<&BTreeSet<PartitionId>>,
) -> AuditReport {
    let (disk, pyramid) = (&store.disk, &*pyramid());
    let request = AuditRequest { disk, pyramid, store: STORE, checkpoints, placed };
    audit(&request, &mut |_| {})
}

/// The findings that are more severe than a note.
pub(super) fn severe_findings(store: &TestStore) -> Vec<Finding> {
    let findings = audit_store(store).findings.into_iter();
    findings.filter(|finding| finding.severity > Severity::Note).collect()
}

#[track_caller]
fn assert_one_finding(store: &TestStore, path: &Path, severity: Severity, what: &str) {
    let found = severe_findings(store);
    let [finding] = &found[..] else { panic!("expected one finding, not {found:#?}") };
    assert_eq!((finding.path.as_path(), finding.severity), (path, severity), "{finding:?}");
    assert!(finding.what.contains(what), "{finding:?}");
    assert!(!finding.advice.is_empty());
}

/// A log with sealed segments, sessions, an active segment, and frames that are only in the WAL.
fn written() -> TestStore {
    let mut store = TestStore::new(small());
    for number in 0..40 {
        let sent = in_session(batch(1, 2_000, number), 7 + number % 3, 0, number as i32 / 3);
        store.append(P, &sent).unwrap();
    }
    store.finish();
    store.append_batches(0..3, 500);
    store
}

#[test]
fn audit_of_an_intact_store_has_no_findings() {
    let store = written();
    let report = audit_store(&store);
    assert_eq!(report.findings, []);
    let AuditReport { partitions, segments, frames, records, rounds, .. } = report;
    assert_eq!((partitions, frames, records, rounds), (1, 40, 40, 3));
    assert_eq!(segments, store.logs[&P].sizes().segments as u64);
}

#[test]
fn audit_reports_key_indexes_with_the_end_of_their_partition() {
    let store = written();
    assert_eq!(audit_store(&store).key_indexes, []);
    let dir = paths::partition_dir(&pyramid(), P).join("keys");
    store.disk.create_dir_all(&dir).unwrap();
    let found = |end| vec![KeyIndexDirectory { partition: P, dir: dir.clone(), end }];
    // Includes the three records that are only in the WAL.
    assert_eq!(audit_store(&store).key_indexes, found(Some(Offset(43))));
    let segment = store.file(".segment", 0);
    store.disk.remove_file(&segment).unwrap();
    let report = audit_store(&store);
    assert!(!report.findings.is_empty() && report.key_indexes == found(None), "{report:?}");
}

#[test]
fn audit_reports_each_kind_of_damage_with_its_position() {
    use Severity::{Damage, Repairable};
    let flips: [(&str, usize, u64, Severity, &str); 9] = [
        (".segment", 0, 20, Damage, "header is damaged"),
        (".segment", 0, 128 + 3, Damage, "PFRM"),
        (".segment", 0, 128 + 20, Damage, "CRC"),
        (".segment", 1, 128 + 80 + 900, Damage, "CRC"),
        (".segment", 2, 128 + 80 + 900, Damage, "CRC"),
        (".offsets", 0, 60, Repairable, "CRC"),
        (".offsets", 1, 17, Repairable, "entries"),
        (".times", 0, 33, Repairable, "CRC"),
        (".sessions", 0, 70, Repairable, "CRC"),
    ];
    for (ending, index, position, severity, what) in flips {
        let store = written();
        let path = store.file(ending, index);
        store.disk.flip_bit(&path, position, 1).unwrap();
        assert_one_finding(&store, &path, severity, what);
    }
    let store = written();
    let wal = paths::wal_file(&pyramid(), 0);
    // The second needed round, in whichever file it is.
    let rounds = (0..3).find_map(|number| {
        let path = paths::wal_file(&pyramid(), number);
        let needed = store.checkpoints.load().unwrap().wal.first_needed_round;
        round_at(&store, &path, needed + 1).map(|position| (path, position))
    });
    let (path, position) = rounds.unwrap_or((wal, 0));
    store.disk.flip_bit(&path, position + 300, 1).unwrap();
    assert_one_finding(&store, &path, Damage, "is damaged");
    store.disk.flip_bit(&path, position + 300, 1).unwrap();
    store.disk.flip_bit(&path, position + 20, 1).unwrap();
    assert_one_finding(&store, &path, Damage, "is missing before");
}

#[test]
fn audit_reports_the_offsets_of_lost_records() {
    let store = written();
    let path = store.file(".segment", 1);
    let base = store.logs[&P].view(|view| view.segments[1].base().0);
    let frame_bytes = store.logs[&P].view(|view| view.segments[1].extent(|extent| extent.bytes));
    let frames = store.logs[&P].view(|view| view.segments[2].base().0) - base;
    let second = 128 + (frame_bytes - 128) / frames;
    // Damage the header of the second frame and the batch of the third one.
    store.disk.flip_bit(&path, second + 30, 1).unwrap();
    store.disk.flip_bit(&path, second + (second - 128) + 300, 1).unwrap();
    let found = severe_findings(&store);
    let advice: Vec<_> = found.iter().map(|finding| &finding.advice[..20]).collect();
    let lost = |from: u64| format!("records {from}..{} are lost", from + 1)[..20].to_owned();
    assert_eq!(advice, [lost(base + 1), lost(base + 2)], "{found:#?}");
}

fn round_at(store: &TestStore, path: &Path, round: u64) -> Option<u64> {
    let file = store.disk.open(path).ok()?;
    let mut walk = inspection::WalWalk::new(&*file, path, STORE).unwrap();
    while let Some(item) = walk.step().unwrap() {
        if let inspection::WalItem::Round(found) = item
            && found.round == round
            && !found.is_old
        {
            return Some(found.position);
        }
    }
    None
}

#[test]
fn audit_reports_missing_shortened_and_exchanged_files() {
    use Severity::{Damage, Repairable};
    let store = written();
    let path = store.file(".segment", 1);
    store.disk.remove_file(&path).unwrap();
    let found = severe_findings(&store);
    assert!(
        found.iter().any(|f| f.severity == Damage && f.what.contains("the previous segment ends"))
    );

    let store = written();
    let path = store.file(".segment", 0);
    let file = store.disk.open(&path).unwrap();
    file.set_len(file.len().unwrap() - 1).unwrap();
    assert_one_finding(&store, &path, Damage, "a batch of");

    let store = written();
    store.disk.remove_file(&store.file(".times", 0)).unwrap();
    let name = store.logs[&P].view(|view| view.segments[0].name);
    let times = name.file(&paths::partition_dir(&pyramid(), P), "times");
    assert_one_finding(&store, &times, Repairable, "is missing");

    let store = written();
    exchange(&store.disk, &store.file(".offsets", 0), &store.file(".offsets", 1));
    let found = severe_findings(&store);
    assert_eq!(found.len(), 2, "{found:#?}");
    assert!(found.iter().all(|f| f.severity == Repairable && f.what.contains("another segment")));

    let store = written();
    exchange(&store.disk, &store.file(".segment", 0), &store.file(".segment", 1));
    let found = severe_findings(&store);
    assert!(found.iter().filter(|f| f.what.contains("it was moved here")).count() == 2);

    let store = written();
    store.disk.remove_dir_all(&paths::partition_dir(&pyramid(), P)).unwrap();
    assert_one_finding(
        &store,
        &paths::partition_dir(&pyramid(), P),
        Damage,
        "is missing, with its records 0..40",
    );
}

fn exchange(disk: &SimDisk, one: &Path, other: &Path) {
    let between = PathBuf::from("/data/between");
    disk.rename(one, &between).unwrap();
    disk.rename(other, one).unwrap();
    disk.rename(&between, other).unwrap();
}

#[test]
fn audit_reports_a_checkpoint_beyond_the_end() {
    let store = written();
    let dir = paths::partition_dir(&pyramid(), P);
    store.checkpoints.0.lock().unwrap().partitions.get_mut(&P).unwrap().next_offset = Offset(41);
    assert_one_finding(
        &store,
        &dir,
        Severity::Damage,
        "was synced up to offset 41, but ends at 40",
    );
}

#[test]
fn audit_reports_leftovers_as_notes() {
    let mut store = written();
    store.move_start(P, 20).unwrap();
    let dir = paths::partition_dir(&pyramid(), P);
    for name in ["notes.txt", "00000000000000000000.segment.new"] {
        store.disk.create(&dir.join(name)).unwrap();
    }
    store.disk.create_dir_all(&paths::logs_dir(&pyramid()).join("9.deleted")).unwrap();
    store.disk.create_dir_all(&paths::logs_dir(&pyramid()).join("007")).unwrap();
    let report = audit_store(&store);
    assert!(report.findings.iter().all(|finding| finding.severity == Severity::Note));
    assert_eq!(report.findings.len(), 4, "{:#?}", report.findings);
    // A partition that the directory does not know.
    let (checkpoints, placed) = (store.checkpoints.load().unwrap(), BTreeSet::new());
    let report = audit_with(&store, Some(&checkpoints), Some(&placed));
    assert_eq!(report.findings.len(), 5);
}

/// A random history of a store that ends with a power failure.
pub(super) fn random_store(seed: u64) -> TestStore {
    let chance = SimEntropy::new(seed);
    let below = |most: u64| chance.next_u64() % most;
    let direct = if seed.is_multiple_of(3) { 3_000 } else { usize::MAX };
    let resume_bytes_min = if seed.is_multiple_of(2) { 1 } else { u64::MAX };
    let options = LogOptions { direct_write_bytes_min: direct, resume_bytes_min, ..small() };
    let mut store = TestStore::new(options);
    let second = PartitionId::new(1, 1);
    store.create(second);
    let mut sequence = 0;
    for step in 0..below(60) {
        let id = if below(3) == 0 { second } else { P };
        match below(20) {
            0 => {
                // Batches have at most three records, so this does not truncate before the start.
                let (start, end) = store.logs[&id].bounds();
                let kept = 3 + below(end.0 - start.0 + 1);
                let _ = store.truncate(id, (start.0 + kept).min(end.0));
            }
            1 => {
                let (start, end) = store.logs[&id].bounds();
                let _ = store.move_start(id, start.0 + below(end.0 - start.0 + 1));
            }
            2..6 => _ = store.run_task(),
            6..10 if id == second => {
                let sent = in_session(batch(1, below(900) as usize, step as i64), 3, 0, sequence);
                store.append(id, &sent).unwrap();
                sequence += 1;
            }
            _ => {
                let sent = batch(1 + below(3), below(5_000) as usize, step as i64);
                store.append(id, &sent).unwrap();
            }
        }
    }
    store.disk.crash(seed);
    store
}

/// True if the store starts and all of its records can be read.
fn is_readable(store: &TestStore) -> bool {
    let opened =
        TestStore::open(store.disk.clone(), store.checkpoints.clone(), store.options.clone());
    let Ok(opened) = opened else { return false };
    opened.logs.values().all(|log| {
        let (mut from, end) = log.bounds();
        while from < end {
            let Ok(result) = log.read(from, 1 << 20) else { return false };
            for (header, _) in result.batches.iter().flat_map(|piece| {
                pyralog_model::split_stored_batches(piece.clone()).unwrap_or_default()
            }) {
                from = Offset(header.base_offset as u64 + header.offset_count());
            }
        }
        true
    })
}

#[test]
fn audit_reports_no_damage_after_a_power_failure() {
    assert_no_damage(random_store);
}

fn assert_no_damage(random_store: fn(u64) -> TestStore) {
    for seed in 0..400 {
        let store = random_store(seed);
        assert_eq!(severe_findings(&store), [], "seed {seed}");
        assert!(is_readable(&store), "seed {seed}");
    }
}

#[test]
fn audit_reports_everything_that_recovery_or_reads_refuse() {
    assert_all_reported(random_store);
}

fn assert_all_reported(random_store: fn(u64) -> TestStore) {
    let (mut refused, mut findings) = (0, 0);
    for seed in 0..400 {
        let store = random_store(seed);
        let chance = SimEntropy::new(seed + 1_000_000);
        let mut files = Vec::new();
        files_below(&store.disk, &pyramid(), &mut files);
        let path = &files[(chance.next_u64() % files.len() as u64) as usize];
        let len = store.disk.open(path).unwrap().len().unwrap();
        if len == 0 {
            continue;
        }
        let position = chance.next_u64() % len.min(20_000);
        store.disk.flip_bit(path, position, (chance.next_u64() % 8) as u32).unwrap();
        let found =
            severe_findings(&store).iter().any(|finding| finding.severity == Severity::Damage);
        let is_readable = is_readable(&store);
        assert!(found || is_readable, "seed {seed}: byte {position} of {path:?} was not reported");
        refused += u32::from(!is_readable);
        findings += u32::from(found);
    }
    assert!(refused > 30, "{refused} refused, {findings} reported");
}

fn files_below(disk: &SimDisk, dir: &Path, files: &mut Vec<PathBuf>) {
    for entry in disk.list(dir).unwrap() {
        let path = dir.join(&entry.name);
        match entry.is_dir {
            true => files_below(disk, &path, files),
            false => files.push(path),
        }
    }
}

#[test]
fn markers_and_aborted_batches_are_no_findings() {
    assert_eq!(severe_findings(&super::transactions::store_with_transactions()), []);
}
