//! The report of `pyralog verify`.

use pyralog_datadir::NodeFile;
use pyralog_index::inspection::KeyAuditReport;
use pyralog_log::AuditReport;
use pyralog_model::{Finding, Severity, StoreId};
use pyralog_text::failure::Failure;
use pyralog_text::output;
use pyralog_text::output_format::OutputFormat;
use serde::Serialize;
use std::fmt::Write;
use std::path::{Path, PathBuf};

/// All findings in a data directory.
#[derive(Debug)]
pub(super) struct VerifyReport {
    dir: PathBuf,
    /// The identity of the node, if it can be read.
    pub(super) node: Option<NodeFile>,
    /// The store id that checksums were verified with.
    pub(super) store: Option<StoreId>,
    /// Number of files read, without those of the log.
    pub(super) files: u64,
    /// Number of commands in both directories.
    pub(super) commands: u64,
    pub(super) counters: u64,
    log: AuditReport,
    /// Totals of all key indexes.
    keys: KeyAuditReport,
    findings: Vec<Finding>,
}

/// The JSON output.
#[derive(Serialize)]
struct Document<'a> {
    directory: &'a Path,
    node: Option<&'a str>,
    store: Option<String>,
    sound: bool,
    findings: &'a [Finding],
    files: u64,
    bytes: u64,
    partitions: u64,
    segments: u64,
    frames: u64,
    records: u64,
    wal_rounds: u64,
    indexed_keys: u64,
    indexed_versions: u64,
    commands: u64,
    counters: u64,
}

impl VerifyReport {
    pub(super) fn new(dir: &Path) -> VerifyReport {
        VerifyReport {
            dir: dir.to_owned(),
            node: None,
            store: None,
            files: 0,
            commands: 0,
            counters: 0,
            log: AuditReport::default(),
            keys: KeyAuditReport::default(),
            findings: Vec::new(),
        }
    }

    pub(super) fn add(&mut self, finding: Finding) {
        self.findings.push(finding);
    }

    pub(super) fn add_log_audit(&mut self, mut log: AuditReport) {
        self.findings.append(&mut log.findings);
        self.log.files += log.files;
        self.log.bytes += log.bytes;
        self.log.partitions += log.partitions;
        self.log.segments += log.segments;
        self.log.frames += log.frames;
        self.log.records += log.records;
        self.log.rounds += log.rounds;
    }

    pub(super) fn add_key_audit(&mut self, mut keys: KeyAuditReport) {
        self.findings.append(&mut keys.findings);
        self.keys.files += keys.files;
        self.keys.bytes += keys.bytes;
        self.keys.keys += keys.keys;
        self.keys.versions += keys.versions;
    }

    fn count(&self, severity: Severity) -> usize {
        self.findings.iter().filter(|finding| finding.severity == severity).count()
    }

    fn is_sound(&self) -> bool {
        self.findings.iter().all(|finding| finding.severity == Severity::Note)
    }

    pub(super) fn print(&self, format: OutputFormat) -> Result<(), Failure> {
        format.print(&self.document(), || self.text())
    }

    /// Returns a failure unless the directory is sound.
    pub(super) fn verdict(&self) -> Result<(), Failure> {
        if self.is_sound() {
            return Ok(());
        }
        let (damages, repairable) =
            (self.count(Severity::Damage), self.count(Severity::Repairable));
        let dir = self.dir.display();
        Err(Failure::failed(match damages {
            0 => format!("{dir} has repairable damage: {repairable} repairable, no data lost"),
            _ => format!("{dir} is damaged: {damages} damaged, {repairable} repairable"),
        }))
    }

    fn document(&self) -> Document<'_> {
        let AuditReport { files, bytes, partitions, segments, frames, records, rounds, .. } =
            self.log;
        Document {
            directory: &self.dir,
            node: self.node.as_ref().map(|node| node.name.as_str()),
            store: self.store.map(|store| store.to_string()),
            sound: self.is_sound(),
            findings: &self.findings,
            files: self.files + files + self.keys.files,
            bytes: bytes + self.keys.bytes,
            partitions,
            segments,
            frames,
            records,
            wal_rounds: rounds,
            indexed_keys: self.keys.keys,
            indexed_versions: self.keys.versions,
            commands: self.commands,
            counters: self.counters,
        }
    }

    /// Findings are sorted by severity. The most severe ones are last, next to the prompt.
    fn text(&self) -> String {
        let mut text = String::new();
        for severity in [Severity::Note, Severity::Repairable, Severity::Damage] {
            for finding in self.findings.iter().filter(|finding| finding.severity == severity) {
                self.describe(finding, &mut text);
            }
        }
        let seen = self.document();
        let sound = if seen.sound { "sound" } else { "not sound" };
        let _ = write!(
            text,
            "{}: {sound}\n  {}, {}, {} with {}\n  {} of the write-ahead log to replay, {} of the \
             directory, {}\n  {} with {} in indexes\n  {}, {} of records and indexes",
            self.dir.display(),
            output::format_count(seen.partitions, "partition"),
            output::format_count(seen.segments, "segment"),
            output::format_count(seen.frames, "frame"),
            output::format_count(seen.records, "record"),
            output::format_count(seen.wal_rounds, "round"),
            output::format_count(seen.commands, "command"),
            output::format_count(seen.counters, "counter"),
            output::format_count(seen.indexed_keys, "key"),
            output::format_count(seen.indexed_versions, "version"),
            output::format_count(seen.files, "file"),
            output::format_size(seen.bytes)
        );
        text
    }

    fn describe(&self, finding: &Finding, text: &mut String) {
        let Finding { severity, path, position, what, advice } = finding;
        let path = path.strip_prefix(&self.dir).unwrap_or(path);
        let place = position.map_or_else(String::new, |byte| format!(" at byte {byte}"));
        let path = if path.as_os_str().is_empty() { Path::new(".") } else { path };
        let _ = writeln!(text, "{severity}: {}{place}: {what}\n  {advice}\n", path.display());
    }
}
