//! `pyralog dev` starts and ends quickly.

use pyralog_tests::node::{EXIT_TIMEOUT, NodePlan};
use rustix::process::Signal;
use std::path::Path;
use std::time::{Duration, Instant};

const READY: Duration = Duration::from_secs(2);
/// Other tests keep the machine busy, so only one start of several must be fast.
const ATTEMPTS: usize = 4;

/// A node with random ports and its temporary data in `folder`.
fn temporary(folder: &Path) -> NodePlan {
    NodePlan::bare(folder, &["--random-ports"]).variable("TMPDIR", folder.to_str().unwrap())
}

#[test]
#[ignore = "soak: bounds real time or memory"]
fn dev_is_ready_in_two_seconds() {
    let quickest = (0..ATTEMPTS).map(|_| {
        let folder = tempfile::tempdir().unwrap();
        let started = Instant::now();
        let node = temporary(folder.path()).start().unwrap();
        let elapsed = started.elapsed();
        node.stop().unwrap();
        elapsed
    });
    let quickest = quickest.min().unwrap();
    assert!(quickest < READY, "{quickest:?}");
}

#[test]
#[ignore = "soak: bounds real time or memory"]
fn a_second_signal_ends_it_at_once() {
    let folder = tempfile::tempdir().unwrap();
    let mut node = temporary(folder.path()).start().unwrap();
    // Both signals are pending when the process continues.
    node.signal(Signal::STOP).unwrap();
    node.signal(Signal::TERM).unwrap();
    node.signal(Signal::INT).unwrap();
    let woken = Instant::now();
    node.signal(Signal::CONT).unwrap();
    let status = node.wait_end(EXIT_TIMEOUT).unwrap();
    assert_eq!(status.code(), Some(1), "{}", node.tail());
    assert!(woken.elapsed() < READY, "{:?}", woken.elapsed());
}
