//! Verifies the other files of each tier: counters and id bounds of the Obelisk; checkpoints,
//! write-ahead log and segments of the Pyramid.

use super::progress::VerifyProgress;
use super::report::VerifyReport;
use crate::offline::store_of;
use pyralog_checkpoints::recovery_checkpoints;
use pyralog_consensus::inspection::RaftGroupView;
use pyralog_counter::inspection::{ArenaWalk, audit_arena, audit_bound};
use pyralog_env::{Disk, ReadOnlyDisk};
use pyralog_index::IndexedPartition;
use pyralog_index::inspection::{KeyAuditRequest, audit_keys};
use pyralog_log::{AuditRequest, Checkpoints, KeyIndexDirectory, audit};
use pyralog_meta::{MetaError, MetaStore, RaftStore};
use pyralog_model::{Finding, PartitionId, Severity, StoreId};
use std::collections::BTreeSet;
use std::path::Path;

/// Reads the store id from the write-ahead log or the arena. Used if `node.toml` is unreadable.
pub(super) fn store_in_files(dir: &Path) -> Option<StoreId> {
    let wal = dir.join("pyramid").join("wal").join("00000000.wal");
    let arena = dir.join("obelisk").join("arena");
    store_of(&wal).or_else(|| {
        let file = ReadOnlyDisk.open(&arena).ok()?;
        let walk = ArenaWalk::new(&*file, &arena).ok()?;
        walk.header().map(|header| header.store)
    })
}

/// Verifies counters and the Obelisk's id bound. `missing_arena` has the severity and advice to
/// report if there is no arena.
pub(super) fn obelisk(
    dir: &Path,
    store: StoreId,
    missing_arena: Option<(Severity, &str)>,
    report: &mut VerifyReport,
) {
    let dir = dir.join("obelisk");
    let arena = dir.join("arena");
    if arena.exists() {
        report.files += 1;
        let mut counters = 0;
        let findings = audit_arena(&ReadOnlyDisk, &arena, store, &mut |more| counters += more);
        report.counters += counters;
        findings.into_iter().for_each(|finding| report.add(finding));
    } else if let Some((severity, advice)) = missing_arena {
        report.add(Finding::new(severity, arena, "is missing").advice(advice));
    }
    bound(&dir.join("lane"), store, report);
}

/// Verifies an id bound. A node that has not issued ids has no such file.
fn bound(path: &Path, store: StoreId, report: &mut VerifyReport) {
    if path.exists() {
        report.files += 1;
        audit_bound(&ReadOnlyDisk, path, store).into_iter().for_each(|found| report.add(found));
    }
}

/// Verifies the saved time of the last run. Earlier versions did not write this file.
fn saved_time(path: &Path, store: StoreId, report: &mut VerifyReport) {
    if !path.exists() {
        return;
    }
    report.files += 1;
    if !audit_bound(&ReadOnlyDisk, path, store).is_empty() {
        let finding = Finding::new(Severity::Repairable, path, "is damaged");
        report.add(finding.advice(
            "the next start recreates it if necessary, and may delete expired records up to ten \
             minutes later",
        ));
    }
}

/// Verifies the Raft groups of the Pyramid's circles. A Pyramid without circles has no such file.
fn circles(path: &Path, report: &mut VerifyReport) {
    if !path.exists() {
        return;
    }
    report.files += 1;
    for message in damage_of_circles(path).unwrap_or_else(|error| vec![error.to_string()]) {
        report.add(Finding::new(Severity::Damage, path, message).advice(
            "the node cannot take part in its circles; restore the whole data directory from a \
             backup and start with --restored, or replace the node with `pyralog node replace`",
        ));
    }
}

fn damage_of_circles(path: &Path) -> Result<Vec<String>, MetaError> {
    let (file, mut messages) = (RaftStore::open_read_only(&ReadOnlyDisk, path)?, Vec::new());
    for group in file.groups()? {
        let damage = RaftGroupView::read(&file.load(group)?).damage;
        messages.extend(
            damage.iter().map(|it| format!("Raft group {group}: {}", it.expected_and_found())),
        );
    }
    Ok(messages)
}

/// Verifies the checksum of the file that says what a restored Pyramid may have lost.
fn restore_file(path: &Path, report: &mut VerifyReport) {
    if !path.exists() {
        return;
    }
    report.files += 1;
    let bytes = std::fs::read(path).unwrap_or_default();
    let is_intact =
        |(crc, rest): (&[u8; 4], &[u8])| u32::from_le_bytes(*crc) == crc_fast::crc32_iscsi(rest);
    if !bytes.split_first_chunk().is_some_and(is_intact) {
        report.add(Finding::new(Severity::Repairable, path, "is damaged").advice(
            "the next start treats the node as restored, and rebuilds its replicas from the others",
        ));
    }
}

/// Verifies the files of the Pyramid that belong to no journal.
pub(super) fn pyramid(dir: &Path, store: StoreId, report: &mut VerifyReport) {
    let pyramid = dir.join("pyramid");
    if !pyramid.exists() {
        return;
    }
    bound(&pyramid.join("lane"), store, report);
    saved_time(&pyramid.join("clock"), store, report);
    circles(&pyramid.join("groups.redb"), report);
    restore_file(&pyramid.join("restored"), report);
}

/// Verifies all files with records in the folder of a journal.
pub(super) fn journal(
    folder: &Path,
    store: StoreId,
    placed: Option<&BTreeSet<PartitionId>>,
    report: &mut VerifyReport,
    progress: &VerifyProgress,
) {
    let checkpoints = checkpoints(folder, report);
    let request = AuditRequest {
        disk: &ReadOnlyDisk,
        pyramid: folder,
        store,
        checkpoints: checkpoints.as_ref(),
        placed,
    };
    let mut found = audit(&request, &mut |bytes| progress.read(bytes));
    let key_indexes = std::mem::take(&mut found.key_indexes);
    report.add_log_audit(found);
    for KeyIndexDirectory { partition, dir, end } in &key_indexes {
        let source = IndexedPartition { store, partition: *partition };
        let request = KeyAuditRequest { disk: &ReadOnlyDisk, dir, source, end: *end };
        report.add_key_audit(audit_keys(&request, &mut |bytes| progress.read(bytes)));
    }
}

fn checkpoints(pyramid: &Path, report: &mut VerifyReport) -> Option<Checkpoints> {
    let path = pyramid.join("meta.redb");
    if !path.exists() {
        // A store that was never opened has neither checkpoints nor a WAL.
        if pyramid.join("wal").exists() {
            let finding = Finding::new(Severity::Damage, path, "is missing");
            report.add(finding.advice(
                "the node cannot determine which parts of the write-ahead log it needs, and does \
                 not start; restore the whole data directory from a backup",
            ));
        }
        return None;
    }
    report.files += 1;
    match MetaStore::open_read_only(&ReadOnlyDisk, &path).and_then(|meta| meta.load_checkpoints()) {
        Ok(stored) => Some(recovery_checkpoints(&stored)),
        Err(error) => {
            let finding = Finding::new(Severity::Damage, path, error.to_string());
            report.add(
                finding.advice(
                    "the node cannot start; restore the whole data directory from a backup",
                ),
            );
            None
        }
    }
}
