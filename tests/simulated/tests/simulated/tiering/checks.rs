//! What must hold during and after a fault of the bucket.

use pyralog_simulated::*;
use pyralog_tests::binary::FinishedCommand;
use serde_json::Value;
use std::ops::Range;

#[track_caller]
pub fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "`{part}` is not in: {text}");
}

/// Runs a command that must end with the exit code 1.
#[track_caller]
pub fn failed(cluster: &Cluster, words: &[&str]) -> FinishedCommand {
    let ended = cluster.try_run(words);
    assert_eq!(ended.code, 1, "{words:?}: {ended:?}");
    ended
}

/// The standard error of a command that must succeed.
#[track_caller]
pub fn warnings(cluster: &Cluster, words: &[&str]) -> String {
    let ended = cluster.try_run(words);
    assert_eq!(ended.code, 0, "{words:?}: {ended:?}");
    ended.stderr
}

/// The report of a verification that must find a fault.
#[track_caller]
pub fn failed_verification(log: &Log) -> String {
    failed(&log.cluster, &["backup", "verify", &log.name]).stdout
}

/// The error of a GET request below the path of a log.
#[track_caller]
pub fn read_error(log: &Log, path: &str) -> Value {
    let response = log.cluster.request("GET", &format!("{}/{path}", log.path()), Value::Null);
    response.error().unwrap_or_else(|| panic!("{path} has no error")).clone()
}

/// New records can be written and read. They stay on the disk, although they exceed the local retention.
#[track_caller]
pub fn check_local_work(log: &mut KnownLog) {
    let first = log.end();
    log.write(200);
    // The retention of another log shows that a cleanup pass has run.
    let mut control = KnownLog::create(&log.cluster, &format!("control-{first}"), BACKED_UP);
    control.write(150);
    log.wake_cleanup();
    control.alter(&[("retention.bytes", &SEGMENT_BYTES.to_string())]);
    eventually("a cleanup pass", || control.partitions(), |all| all[0]["start"].as_i64() > Some(0));
    let local_start = log.backup_number("local_start");
    assert!(local_start <= first, "records that the bucket lacks have left the disk");
    log.check_from(first);
    let value = log.records[first as usize].text();
    assert_eq!(log.read(&format!("from={first}&limit=1"))[0]["value"], value);
    assert_eq!(log.value(&format!("key-{first}")).as_deref(), Some(value));
    wait_until("the metric of errors", || log.cluster.metric("pyralog_tier_errors") > 0.0);
}

/// The bucket gets all records, the errors end, and each kind of read works.
#[track_caller]
pub fn check_recovery(log: &KnownLog) {
    log.wait_cold();
    eventually("the end of the errors", || log.cluster.backup_errors(), Vec::is_empty);
    for name in ["pyralog_tier_errors", "pyralog_tier_lag_seconds"] {
        eventually(name, || log.cluster.metric(name), |value| *value == 0.0);
    }
    log.check();
    log.verify();
}

/// A consumer must get exactly the records of the log that `is_kept` accepts.
#[track_caller]
pub fn check_kept(log: &KnownLog, is_kept: impl Fn(&ConsumedRecord) -> bool) {
    let expected = Vec::from_iter(log.records.iter().filter(|record| is_kept(record)).cloned());
    let found = log.cluster.consume(&log.name, 0);
    let offsets = |records: &[ConsumedRecord]| Vec::from_iter(records.iter().map(|one| one.offset));
    assert_eq!(offsets(&found), offsets(&expected));
    assert!(found == expected, "the records have other contents");
}

/// A consumer must get exactly the records of the log outside `gap`.
#[track_caller]
pub fn check_gap(log: &KnownLog, gap: Range<i64>) {
    check_kept(log, |record| !gap.contains(&record.offset));
}
