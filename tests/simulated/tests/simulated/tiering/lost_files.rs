//! Buckets that lack manifests or objects, as after an incomplete copy.

use super::checks::{
    assert_contains, check_gap, check_local_work, check_recovery, failed_verification, read_error,
};
use super::objects::{base_offset, damage, fail_writes, names_in, object_at, rewrite, snapshot};
use super::{back_up, cold_log, cut_backup, next_second, with_bucket, with_manual_uploads};
use pyralog_simulated::*;
use pyralog_tests::binary::RunningCommand;

#[track_caller]
fn check_cold_reads_fail(log: &Log) {
    log.cluster.wait_backup_error("storage-corrupt", "manifests/");
    for path in ["records?from=start&limit=1", "records?from=0&limit=1", "keys/key-0"] {
        assert_eq!(read_error(log, path)["code"], "storage-corrupt", "{path}");
    }
    log.cluster.refused(&["sql", &format!("SELECT count(*) FROM {}", log.name)]);
    failed_verification(log);
}

/// Writes and uploads this many records, once for each upload.
#[track_caller]
fn upload(log: &mut KnownLog, uploads: usize, records: i64) {
    for _ in 0..uploads {
        log.write(records);
        back_up(&log.cluster);
    }
}

/// A tiered log that keeps all records on the disk too.
fn log_with_local_records() -> KnownLog {
    let settings = [TIERED, &[("local.retention.bytes", "-1")]].concat();
    KnownLog::create(&with_manual_uploads().start(), "rides", &settings)
}

/// A tiered log with four uploads of 100 records. The first two are only in the bucket.
fn log_with_four_uploads() -> KnownLog {
    let mut log = KnownLog::create(&with_manual_uploads().start(), "rides", TIERED);
    upload(&mut log, 4, 100);
    log.wait_cold();
    log
}

/// That holds for the next leader and for a restore.
#[test]
fn a_missing_folder_is_no_empty_partition() {
    simulate(|| {
        let cluster = with_bucket().pyramids(3).start();
        let (bucket, mut log) = (cluster.bucket(), cold_log(&cluster));
        back_up(&cluster);
        let (folder, killed) = (bucket.remove(&log.prefix()), log.leader());
        cluster.kill(&killed);
        log.leader();
        check_cold_reads_fail(&log);
        cluster.start(&killed);
        check_local_work(&mut log);

        let words = ["log", "restore", "rides", "--as", "restored"];
        let restore = RunningCommand::start(cluster.command(&words), b"");
        let restored = cluster.log("restored");
        restored.wait_backup("the error", |state| state["error"]["code"] == "storage-corrupt");
        drop(restore);
        restored.delete();

        bucket.objects().extend(folder);
        check_recovery(&log);
        bucket.remove(&log.prefix());
        log.start = log.backup_number("local_start");
        cut_backup(&log);
        check_recovery(&log);
    });
}

#[test]
fn a_bucket_from_before_the_tiering_fails_cold_reads() {
    simulate(|| {
        let cluster = with_bucket().start();
        let (bucket, mut log) = (cluster.bucket(), KnownLog::create(&cluster, "rides", BACKED_UP));
        log.write(10);
        log.wait_uploaded();
        let older = snapshot(&bucket, &log.prefix());
        log.alter(TIERED);
        log.write(300);
        log.wait_cold();
        let current = bucket.remove(&log.prefix());
        bucket.objects().extend(older);
        cluster.restart();
        check_cold_reads_fail(&log);
        bucket.objects().extend(current);
        check_recovery(&log);
    });
}

#[test]
fn a_cut_finds_all_records_without_their_manifests() {
    simulate(|| {
        let cluster = with_bucket().start();
        let mut log = cold_log(&cluster);
        log.delete_before(30);
        let spoil = |name: &String| _ = rewrite(&cluster.bucket(), name, |bytes| bytes[0] = b'?');
        let faults: [&dyn Fn(Vec<String>); 3] = [
            &|manifests| spoil(manifests.last().unwrap()),
            &|manifests| manifests.iter().for_each(spoil),
            &|manifests| cluster.bucket().objects().retain(|name, _| !manifests.contains(name)),
        ];
        for fault in faults {
            log.write(200);
            log.wait_cold();
            fault(names_in(&log, "manifests/"));
            cluster.restart();
            check_cold_reads_fail(&log);
            cut_backup(&log);
            check_recovery(&log);
        }
        log.restore_as("restored", &[]).check();
    });
}

fn check_cut_of_one_object(lose: fn(&Bucket, &str)) {
    let log = log_with_four_uploads();
    let (cluster, (object, lost_end)) = (&log.cluster, object_at(&log, 100));
    lose(&cluster.bucket(), &object);
    cut_backup(&log);
    cluster.restart();
    eventually("the end of the errors", || cluster.backup_errors(), Vec::is_empty);
    check_gap(&log, 100..lost_end);
    assert_eq!(cluster.sql("SELECT count(*) FROM rides"), [(500 - lost_end).to_string()]);
    assert_eq!(log.value("key-0"), log.records[0].value);
    assert_eq!(log.value("key-100"), None);
    log.verify();
}

#[test]
fn a_cut_gives_up_only_the_records_of_a_missing_object() {
    simulate(|| check_cut_of_one_object(|bucket, name| _ = bucket.remove(name)));
}

#[test]
fn a_cut_gives_up_only_the_records_of_a_damaged_object() {
    simulate(|| check_cut_of_one_object(|bucket, name| _ = damage(bucket, name)));
}

#[test]
fn a_cut_keeps_an_object_that_was_put_back() {
    simulate(|| {
        let mut log = log_with_four_uploads();
        let (bucket, objects) = (log.cluster.bucket(), names_in(&log, "objects/"));
        damage(&bucket, &objects[0]);
        let intact = damage(&bucket, &objects[1]);
        failed_verification(&log);
        bucket.objects().insert(objects[1].clone(), intact);
        cut_backup(&log);
        log.start = base_offset(&objects[1]);
        log.check();
    });
}

#[test]
fn a_leader_and_a_restore_notice_the_loss_of_the_newest_manifests() {
    simulate(|| {
        let cluster = with_manual_uploads().start();
        let mut log = KnownLog::create(&cluster, "rides", BACKED_UP);
        upload(&mut log, 4, 10);
        let mut manifests = names_in(&log, "manifests/");
        cluster.bucket().remove(&manifests.pop().unwrap());
        failed_verification(&log);
        cluster.bucket().remove(&manifests.pop().unwrap());
        log.delete();
        assert_contains(&cluster.refused(&["log", "restore", "rides"]), "is missing");
    });
}

/// The next leader would not know the damage.
#[test]
fn a_leader_uploads_the_local_records_of_a_damaged_object_again() {
    simulate(|| {
        let mut log = log_with_local_records();
        upload(&mut log, 3, 100);
        damage(&log.cluster.bucket(), &names_in(&log, "objects/")[1]);
        failed_verification(&log);
        log.cluster.restart();
        log.alter(TIERED);
        log.wait_cold_except(100);
        log.check();
        log.verify();
    });
}

#[test]
fn the_disks_keep_the_records_of_a_lost_object_until_a_cut_uploads_them() {
    simulate(|| {
        let mut log = log_with_local_records();
        let (cluster, bucket) = (log.cluster.clone(), log.cluster.bucket());
        let objects = log.prefix() + "objects/";
        upload(&mut log, 1, 300);
        bucket.remove(&objects);
        fail_writes(&bucket, &log.prefix(), BucketFault::Down);
        failed_verification(&log);
        log.alter(TIERED);
        // A healthy log shows when local retention has run.
        let mut healthy = KnownLog::create(&cluster, "healthy", TIERED);
        healthy.write(200);
        let backup = cluster.try_run(&["backup", "now"]);
        assert!(matches!(backup.code, 0 | 1), "{backup:?}");
        healthy.wait_cold();
        assert_eq!(log.backup_number("local_start"), 0);

        // Local retention also runs while the cut lists the objects.
        bucket.set_faults(move |call| {
            call.matches("LIST", &objects).then(|| {
                healthy.wake_cleanup();
                BucketFault::Delay(500 * MILLISECOND)
            })
        });
        cut_backup(&log);
        bucket.heal();
        log.wait_cold();
        log.check();
    });
}

#[test]
fn a_cut_fills_no_gap_with_records_that_a_restore_has_left_out() {
    simulate(|| {
        let cluster = with_manual_uploads().start();
        let mut source = KnownLog::create(&cluster, "source", TIERED);
        source.write(100);
        let (moment, mut log) = (next_second(&cluster), source.expect_as(&cluster, "rides"));
        source.write(300);
        source.restore_as(&log.name, &["--until", &moment]);
        upload(&mut log, 3, 150);
        log.wait_cold();
        let (object, lost_end) = object_at(&log, 100);
        cluster.bucket().remove(&object);
        cluster.bucket().remove(&(log.prefix() + "manifests/"));
        cluster.restart();
        cut_backup(&log);
        check_gap(&log, 100..lost_end);
    });
}
