//! Verifies the whole index of a partition while no node uses it.
//!
//! Opening an index only verifies the manifest, headers and directories. The audit also reads
//! all blocks and pages. All problems are repairable, because the index can be rebuilt from the
//! records.

use super::manifest::InspectedKeyManifest;
use super::walk::PphmWalk;
use crate::error::io_error;
use crate::key_index::manifest::{FILE_BYTES, FILES_MAX, HEADER_BYTES, NAME, VERSION};
use crate::key_index::open::{FILE_EXTENSION, is_index_file};
use crate::key_index::trust::is_marker;
use crate::pphm;
use crate::{IndexError, IndexedPartition, KeyManifestEntry};
use pyralog_env::{Disk, DiskEntry};
use pyralog_model::{Corruption, Finding, Offset, Severity};
use std::collections::BTreeSet;
use std::path::Path;

/// Maximum number of findings for one file.
const FINDINGS_OF_FILE_MAX: usize = 50;

const REBUILD: &str = "no data is lost: the index is rebuilt from the records when a lookup finds the corruption; \
                       to rebuild it at the next start, delete the file while the node is stopped";
const REBUILD_AT_START: &str =
    "no data is lost: the next start rebuilds the index from the records";
const NEWER: &str = "use the program version that wrote it, or delete the directory `keys` of the partition \
                     while the node is stopped, then the next start rebuilds it";
const DELETE_AT_START: &str = "the next start removes it";

/// The input of an audit.
#[derive(Debug, Clone, Copy)]
pub struct KeyAuditRequest<'a> {
    /// The disk.
    pub disk: &'a dyn Disk,
    /// The directory of the index.
    pub dir: &'a Path,
    /// The partition that the index should belong to.
    pub source: IndexedPartition,
    /// The end offset of the partition, if known.
    pub end: Option<Offset>,
}

/// The result of an audit.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KeyAuditReport {
    /// The findings.
    pub findings: Vec<Finding>,
    /// Number of files read.
    pub files: u64,
    /// Number of bytes read.
    pub bytes: u64,
    /// Number of keys in all files. A key with versions in two files counts twice.
    pub keys: u64,
    /// Number of versions.
    pub versions: u64,
}

/// Reads and verifies all files. Calls `seen` with the number of bytes after each read.
pub fn audit_keys(request: &KeyAuditRequest<'_>, seen: &mut dyn FnMut(u64)) -> KeyAuditReport {
    let mut audit =
        IndexAuditor { request: *request, report: KeyAuditReport::default(), seen, of_file: 0 };
    match request.disk.list(request.dir) {
        Ok(entries) => audit.audit_directory(entries),
        Err(error) => audit.add_unreadable(request.dir, &error),
    }
    audit.report
}

struct IndexAuditor<'a> {
    request: KeyAuditRequest<'a>,
    report: KeyAuditReport,
    seen: &'a mut dyn FnMut(u64),
    /// Number of findings for the current file.
    of_file: usize,
}

impl IndexAuditor<'_> {
    fn audit_directory(&mut self, mut entries: Vec<DiskEntry>) {
        entries.sort_by(|one, other| one.name.cmp(&other.name));
        let is_file = |name: &str| entries.iter().any(|entry| !entry.is_dir && entry.name == name);
        let manifest = if is_file(NAME) { self.read_manifest() } else { None };
        let files = manifest.as_ref().map_or(&[][..], |manifest| &manifest.files);
        let listed: BTreeSet<String> = files.iter().map(KeyManifestEntry::name).collect();
        if let Some(manifest) = &manifest {
            self.check_ranges(&manifest.files);
            for file in &manifest.files {
                self.check_listed_file(file, manifest.hash_seed, is_file(&file.name()));
            }
        }
        for entry in &entries {
            if entry.is_dir || (entry.name != NAME && !listed.contains(&entry.name)) {
                self.check_unlisted_file(entry);
            }
        }
    }

    /// Reads the manifest. Returns `None` if it is corrupt.
    fn read_manifest(&mut self) -> Option<InspectedKeyManifest> {
        let path = self.request.dir.join(NAME);
        let bytes = match self.read_manifest_file(&path) {
            Ok(bytes) => bytes,
            Err(error) => {
                self.add_unreadable(&path, &error);
                return None;
            }
        };
        let manifest = InspectedKeyManifest::read(&bytes);
        let source = self.request.source;
        if let Some(damage) = &manifest.damage {
            let is_newer = manifest.version > VERSION && damage.position == 12;
            let advice = if is_newer { NEWER } else { REBUILD_AT_START };
            self.add_finding(
                Finding::from_corruption(Severity::Repairable, &path, damage).advice(advice),
            );
            return None;
        }
        if manifest.source != source {
            let IndexedPartition { store, partition } = manifest.source;
            let what = format!("belongs to store {store}, partition {partition}");
            let finding = Finding::new(Severity::Repairable, &path, what).at(16);
            self.add_finding(finding.advice(REBUILD_AT_START));
            return None;
        }
        Some(manifest)
    }

    /// The content of the manifest.
    fn read_manifest_file(&mut self, path: &Path) -> Result<Vec<u8>, IndexError> {
        let file = self.request.disk.open(path).map_err(io_error("cannot open", path))?;
        let len = file.len().map_err(io_error("cannot get the size of", path))?;
        // One byte more than the maximum is enough to detect a longer manifest.
        let most = HEADER_BYTES + FILES_MAX * FILE_BYTES + 1;
        let mut bytes = vec![0; usize::try_from(len).unwrap_or(most).min(most)];
        file.read_exact_at(&mut bytes, 0).map_err(io_error("cannot read", path))?;
        self.report.files += 1;
        self.count_bytes(bytes.len() as u64);
        Ok(bytes)
    }

    /// Reports ranges without a file, and ranges past the end of the log.
    fn check_ranges(&mut self, files: &[KeyManifestEntry]) {
        let path = self.request.dir.join(NAME);
        for pair in files.windows(2) {
            let (end, next) = (pair[0].range.end, pair[1].range.start);
            if end < next {
                let what = format!("offsets {end}..{next} are not indexed");
                let finding = Finding::new(Severity::Note, &path, what);
                self.add_finding(
                    finding.advice("lookups scan this range until the node has indexed it"),
                );
            }
        }
        let Some((index, last)) = files.iter().enumerate().next_back() else { return };
        if let Some(end) = self.request.end.filter(|end| last.range.end > *end) {
            let what =
                format!("has entries up to offset {}, but the log ends at {end}", last.range.end);
            let finding = Finding::new(Severity::Repairable, &path, what);
            self.add_finding(
                finding
                    .at(InspectedKeyManifest::position(index) + 24)
                    .advice("no data is lost: the next start truncates the index"),
            );
        }
    }

    /// Verifies a file that is listed in the manifest.
    fn check_listed_file(&mut self, file: &KeyManifestEntry, hash_seed: u64, exists: bool) {
        let path = self.request.dir.join(file.name());
        if !exists {
            let what = format!(
                "is missing; it has the keys of offsets {}..{}",
                file.range.start, file.range.end
            );
            self.add_finding(
                Finding::new(Severity::Repairable, path, what).advice(REBUILD_AT_START),
            );
            return;
        }
        if let Err(error) = self.check_file(&path, file, hash_seed) {
            self.add_unreadable(&path, &error);
        }
    }

    fn check_file(
        &mut self,
        path: &Path,
        file: &KeyManifestEntry,
        hash_seed: u64,
    ) -> Result<(), IndexError> {
        let mut walk = PphmWalk::new(self.request.disk, path)?;
        let header = walk.header();
        if header.is_newer() {
            let what = format!(
                "has version {}, but this program supports versions up to {}",
                header.version,
                pphm::VERSION
            );
            let finding = Finding::new(Severity::Repairable, path, what).at(12);
            self.add_finding(finding.advice(NEWER));
            return Ok(());
        }
        let mut damages: Vec<Corruption> = header.damage.iter().cloned().collect();
        if damages.is_empty() {
            self.check_header(path, &walk, file, hash_seed);
        }
        damages.extend(walk.directory_damage().cloned());
        self.add_corruption(path, damages);
        while let Some(part) = walk.step(&mut |_| {})? {
            self.report.keys += part.keys;
            self.report.versions += part.versions;
            self.add_corruption(path, part.damages);
        }
        self.add_corruption(path, walk.finish().into_iter().collect());
        self.report.files += 1;
        self.count_bytes(walk.file_bytes());
        Ok(())
    }

    /// Compares a valid header with the manifest.
    fn check_header(
        &mut self,
        path: &Path,
        walk: &PphmWalk,
        file: &KeyManifestEntry,
        hash_seed: u64,
    ) {
        let metadata = &walk.header().metadata;
        let (own, listed) = (&metadata.spec.range, &file.range);
        let IndexedPartition { store, partition } = metadata.spec.source;
        let what = if metadata.spec.source != self.request.source {
            format!("belongs to store {store}, partition {partition}")
        } else if metadata.spec.hash_seed != hash_seed {
            "has a different hash seed than the manifest".to_owned()
        } else if own.start > listed.start || own.end < listed.end {
            format!(
                "has offsets {}..{}, but the manifest lists {}..{}",
                own.start, own.end, listed.start, listed.end
            )
        } else if metadata.header_crc() != file.header_crc {
            let (found, listed) = (metadata.header_crc(), file.header_crc);
            format!(
                "is not the file in the manifest: the CRC of its header is {found:08x}, not {listed:08x}"
            )
        } else {
            return;
        };
        let finding = Finding::new(Severity::Repairable, path, what).at(8);
        self.add_finding(finding.advice(REBUILD_AT_START));
    }

    /// Reports a file that is not in the manifest.
    fn check_unlisted_file(&mut self, entry: &DiskEntry) {
        if is_marker(&entry.name) {
            return;
        }
        let path = self.request.dir.join(&entry.name);
        let (what, advice) = if entry.is_dir || !is_index_file(&entry.name) {
            let advice = "the node ignores it; delete it if you do not need it";
            ("does not belong to the index", advice)
        } else if entry.name.rsplit_once('.').is_some_and(|(_, ending)| ending == FILE_EXTENSION) {
            ("is not listed in the manifest", DELETE_AT_START)
        } else {
            ("is incomplete", DELETE_AT_START)
        };
        self.add_finding(Finding::new(Severity::Note, path, what).advice(advice));
    }

    fn add_corruption(&mut self, path: &Path, damages: Vec<Corruption>) {
        for damage in damages {
            self.add_finding(
                Finding::from_corruption(Severity::Repairable, path, &damage).advice(REBUILD),
            );
        }
    }

    fn add_unreadable(&mut self, path: &Path, error: &dyn std::fmt::Display) {
        let finding = Finding::new(Severity::Damage, path, format!("cannot be read: {error}"));
        self.add_finding(
            finding.advice("check the disk and the permissions of the file, then verify again"),
        );
    }

    /// Adds a finding, unless its file already has too many.
    fn add_finding(&mut self, finding: Finding) {
        let same = self.report.findings.last().is_some_and(|last| last.path == finding.path);
        self.of_file = if same { self.of_file + 1 } else { 1 };
        if self.of_file < FINDINGS_OF_FILE_MAX {
            self.report.findings.push(finding);
        } else if self.of_file == FINDINGS_OF_FILE_MAX {
            let more = Finding::new(finding.severity, finding.path, "has more findings");
            self.report.findings.push(more.advice("`pyralog inspect` shows all of them"));
        }
    }

    fn count_bytes(&mut self, bytes: u64) {
        self.report.bytes += bytes;
        (self.seen)(bytes);
    }
}
