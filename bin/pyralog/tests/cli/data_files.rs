//! Data directories that were written by a real node, and functions to damage their files.

use crate::http::metric;
use crate::process::{TestNode, poll, pyralog, run_ok};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs::File;
use std::hash::{DefaultHasher, Hasher};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use tempfile::TempDir;

/// Small files, so that tests can copy and hash them.
const SETTINGS: [(&str, &str); 2] =
    [("PYRALOG_OBELISK_COUNTER_FILE_SIZE", "16MB"), ("PYRALOG_PYRAMID_SEGMENT_SIZE", "65536")];

/// A data directory, and the directory of the only partition with records.
pub struct TestDataDirectory {
    _home: TempDir,
    pub path: PathBuf,
    pub partition: PathBuf,
}

/// Starts a node on `path` with small files and additional settings.
pub fn node(path: &Path, more: &[(&str, &str)]) -> TestNode {
    let mut command = pyralog(&["dev", "--random-ports", "--data-dir", path.to_str().unwrap()]);
    command.envs(SETTINGS).envs(more.iter().copied());
    TestNode::start(command)
}

/// Creates a log with more than four segments, and a counter.
pub fn fill(node: &TestNode, path: &Path) -> PathBuf {
    node.run_ok(&["log", "create", "filled"]);
    node.run_ok(&["counter", "create", "invoices"]);
    node.run_ok(&["counter", "next", "invoices", "--count", "5"]);
    // Each round writes its own batch.
    for round in 0..16 {
        let line = format!("{round}:{}\n", "0123456789abcdef".repeat(64));
        node.run_with_input(
            &["produce", "filled", "--key-separator", ":"],
            line.repeat(16).as_bytes(),
        );
    }
    let number = node.json(&["log", "describe", "filled"])["number"].as_u64().unwrap();
    path.join("pyramid/logs").join(number.to_string()).join("0")
}

impl TestDataDirectory {
    /// The directory of a cleanly stopped node.
    pub fn stopped() -> TestDataDirectory {
        TestDataDirectory::ended(TestNode::stop)
    }

    /// The directory of a killed node with records in the write-ahead log.
    pub fn killed() -> TestDataDirectory {
        TestDataDirectory::ended(drop)
    }

    /// The directory of a cleanly stopped node that has compacted sealed segments.
    pub fn compacted() -> TestDataDirectory {
        let data = TestDataDirectory::stopped();
        let node = node(&data.path, &[]);
        node.run_ok(&["log", "alter", "filled", "--set", "cleanup.policy=compact"]);
        poll("a compaction", || (metric(&node, "pyralog_compactions_total") > 0).then_some(()));
        node.stop();
        data
    }

    fn ended(end: impl FnOnce(TestNode)) -> TestDataDirectory {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("data");
        let node = node(&path, &[]);
        let partition = fill(&node, &path);
        end(node);
        TestDataDirectory { _home: home, path, partition }
    }

    pub fn text(&self) -> &str {
        self.path.to_str().unwrap()
    }

    /// The `index`-th file of the partition with this ending.
    pub fn of_partition(&self, ending: &str, index: usize) -> PathBuf {
        let entries = std::fs::read_dir(&self.partition).unwrap().flatten();
        let mut found: Vec<PathBuf> = entries
            .map(|entry| entry.path())
            .filter(|path| path.to_string_lossy().ends_with(ending))
            .collect();
        found.sort();
        found[index].clone()
    }

    /// The active segment.
    pub fn last_segment(&self) -> PathBuf {
        let count = |ending: &str| {
            let entries = std::fs::read_dir(&self.partition).unwrap().flatten();
            entries.filter(|entry| entry.file_name().to_string_lossy().ends_with(ending)).count()
        };
        self.of_partition(".segment", count(".segment") - 1)
    }

    /// The first segment that was written by compaction.
    pub fn rewritten(&self) -> PathBuf {
        self.of_partition(".1.segment", 0)
    }

    /// The findings of `verify` except notes, and its exit code.
    pub fn verified(&self) -> (Vec<Value>, i32) {
        let output = crate::process::run(&["verify", self.text(), "-o", "json"]);
        let text = String::from_utf8_lossy(&output.stdout);
        let document: Value = serde_json::from_str(&text).unwrap_or_else(|error| {
            panic!("{error}: {text} {}", String::from_utf8_lossy(&output.stderr))
        });
        let found = document["findings"].as_array().unwrap().iter();
        let problems = found.filter(|finding| finding["severity"] != "note").cloned().collect();
        (problems, output.status.code().unwrap())
    }
}

/// Flips a bit of a file. A second call restores it.
pub fn flip(path: &Path, position: u64) {
    let file = File::options().read(true).write(true).open(path).unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, position).unwrap();
    file.write_all_at(&[byte[0] ^ 4], position).unwrap();
}

/// All positions of `part` in a file.
pub fn positions_of(path: &Path, part: &[u8]) -> Vec<u64> {
    let bytes = std::fs::read(path).unwrap();
    let windows = (0..).zip(bytes.windows(part.len()));
    windows.filter(|(_, window)| *window == part).map(|(position, _)| position).collect()
}

/// Hash, length and modification time of all files below `dir`.
pub fn fingerprint(dir: &Path) -> BTreeMap<PathBuf, (u64, u64, i64, i64)> {
    let mut all = BTreeMap::new();
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        let metadata = path.symlink_metadata().unwrap();
        let changed = (metadata.ctime(), metadata.ctime_nsec());
        if metadata.is_dir() {
            all.extend(fingerprint(&path));
            all.insert(path, (0, 0, changed.0, changed.1));
        } else {
            let mut hasher = DefaultHasher::new();
            hasher.write(&std::fs::read(&path).unwrap());
            all.insert(path, (hasher.finish(), metadata.len(), changed.0, changed.1));
        }
    }
    all
}

/// Path of a fixture of a storage crate.
pub fn fixture(crate_name: &str, name: &str) -> PathBuf {
    let storage = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../storage");
    storage.join(crate_name).join("fixtures").join(name)
}

/// Runs a command that must succeed and parses its JSON output.
#[track_caller]
pub fn json(arguments: &[&str]) -> Value {
    serde_json::from_str(&run_ok(arguments)).unwrap()
}
