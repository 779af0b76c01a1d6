//! Restores of single logs: to a point in time, after compaction, and under a name that was used before.

use super::checks::check_kept;
use super::objects::fail_writes;
use super::{back_up, next_second, with_bucket, with_manual_uploads};
use pyralog_simulated::*;
use pyralog_tests::batch::PlainRecord;

/// Only `backup now` uploads, so the first time lies inside an object.
/// All timestamps lie before the times, so a batch without Scarab ids would be restored too early.
#[test]
fn a_log_is_restored_until_a_time() {
    simulate(|| {
        let cluster = with_manual_uploads().start();
        for (name, settings) in [("tiered", TIERED), ("plain", BACKED_UP)] {
            let mut log = KnownLog::create(&cluster, name, settings);
            log.age_ms = 3_600_000;
            let mut moments = Vec::new();
            let mut remember = |log: &KnownLog, suffix: &str| {
                let expected = log.expect_as(&cluster, &format!("{name}-{suffix}"));
                moments.push((next_second(&cluster), expected));
            };
            log.write(100);
            back_up(&cluster);
            log.write(50);
            remember(&log, "inside-object");
            log.write(50);
            back_up(&cluster);
            remember(&log, "before-deletion");
            log.delete_before(175);
            log.write(50);
            back_up(&cluster);
            remember(&log, "after-deletion");
            let without_ids = format!("SELECT _offset FROM {name} WHERE _scarab_id IS NULL");
            assert_eq!(cluster.sql(&without_ids), [""; 0]);
            for (moment, mut restored) in moments {
                log.restore_as(&restored.name, &["--until", &moment]);
                restored.write(10);
                restored.check();
            }
            log.check();
        }
    });
}

/// Compaction removes a tombstone that the bucket never got.
/// All other keys differ, so the size of the backup is no reason to upload the log again.
#[test]
fn a_restore_brings_back_no_deleted_key() {
    simulate(|| {
        let cluster = with_bucket().pyramids(3).start();
        let compacted = [
            ("cleanup.policy", "compact"),
            ("delete.retention.ms", "3000"),
            ("min.cleanable.dirty.ratio", "0.01"),
        ];
        let mut log = KnownLog::create(&cluster, "profiles", &[BACKED_UP, &compacted].concat());
        log.write(200);
        log.wait_uploaded();
        cluster.bucket().fail_all(BucketFault::Down);
        let timestamp = log.records[199].timestamp;
        log.append(&[PlainRecord { timestamp, key: Some("key-7".into()), value: None }]);
        let wait_compacted = |log: &mut KnownLog| {
            let versions_after_more_records = || {
                log.write(70);
                log.wake_cleanup();
                advance(2 * SECOND);
                cluster.sql("SELECT _offset FROM profiles WHERE _key = 'key-7'")
            };
            eventually("the compaction", versions_after_more_records, Vec::is_empty);
        };
        wait_compacted(&mut log);
        log.wait_in_sync();
        let killed = log.leader();
        cluster.kill(&killed);
        log.leader();
        wait_compacted(&mut log);
        cluster.bucket().heal();
        log.wait_uploaded();
        cluster.start(&killed);
        let restored = log.restore_as("restored", &[]);
        assert_eq!(restored.value("key-7"), None);
        check_kept(&restored, |record| record.key.as_deref() != Some("key-7"));
    });
}

/// Clients ignore a leader whose epoch is below the last one that they saw for its name.
#[test]
fn a_reused_name_keeps_its_epochs() {
    simulate(|| {
        let cluster = with_bucket().start();
        let restore_as = |log: &KnownLog, name| {
            back_up(&cluster);
            let mut restored = log.restore_as(name, &[]);
            restored.write(1);
            restored
        };
        let mut first = KnownLog::create(&cluster, "rides", &[]);
        first.write(1);
        let last = restore_as(&restore_as(&first, "second"), "third");
        let epoch = |log: &Log| log.partitions()[0]["epoch"].number();
        let last_epoch = epoch(&last);
        last.delete();
        let mut again = first.restore_as(&last.name, &[]);
        again.write(1);
        assert!(epoch(&again) > last_epoch, "{} follows {last_epoch}", epoch(&again));
    });
}

#[test]
fn a_restore_finds_a_log_whose_name_was_reused_during_an_outage() {
    simulate(|| {
        let cluster = with_bucket().start();
        KnownLog::create(&cluster, "rides", BACKED_UP).write(10);
        back_up(&cluster);
        fail_writes(&cluster.bucket(), "", BucketFault::Down);
        cluster.run(&["log", "delete", "rides"]);
        let mut second = KnownLog::create(&cluster, "rides", BACKED_UP);
        second.write(3);
        advance(SECOND);
        let until = format!("--until={}", now_ms());
        cluster.bucket().heal();
        cluster.run_retrying(&["backup", "now"]);
        second.restore_as("earlier", &[&until]).check();
    });
}
