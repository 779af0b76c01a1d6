//! What earlier releases have stored, from `tests/fixtures`.

use pyralog_simulated::files_below;
use pyralog_tests::flights::repository;
use std::fs::{self, File};
use std::path::Path;

/// Unpacks a bucket, or the data directory of a node with both roles. Most of these have the log `rides`, with
/// one partition and the 300 lines `old-1` to `old-300`. Each file is compressed.
pub fn unpack_fixture(name: &str, to: &Path) {
    let from = repository().join("tests/fixtures").join(name);
    assert!(from.is_dir(), "there is no fixture {name}");
    for packed in files_below(&from) {
        let path = to.join(packed.strip_prefix(&from).unwrap()).with_extension("");
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        zstd::stream::copy_decode(File::open(packed).unwrap(), File::create(path).unwrap())
            .unwrap();
    }
    if to.join("node.toml").exists() {
        File::create(to.join("MOVED")).unwrap();
    }
}
