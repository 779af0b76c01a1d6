//! Faults that need an operator, and the remedies that the manual gives.

use super::archives::take_archive;
use super::checks::{
    assert_contains, check_local_work, check_recovery, failed, failed_verification, read_error,
};
use super::objects::{damage, file_name, flip_middle_bit, names_in, rewrite};
use super::{back_up, cold_log, cut_backup, with_bucket, with_manual_uploads};
use pyralog_simulated::*;

/// A command that loses data needs `--accept-data-loss`.
#[track_caller]
fn check_needs_consent(cluster: &Cluster, words: &[&str]) {
    let ended = cluster.try_run(words);
    assert!(matches!(ended.code, 1 | 2), "{ended:?}");
}

#[test]
fn reads_and_verifications_name_a_damaged_object() {
    simulate(|| {
        let cluster = with_bucket().start();
        let (bucket, mut log) = (cluster.bucket(), cold_log(&cluster));
        let name = names_in(&log, "objects/").remove(0);
        let intact = bucket.objects()[&name].clone();
        let faults: [fn(&Bucket, &str); 4] = [
            |bucket, name| _ = rewrite(bucket, name, |bytes| flip_middle_bit(bytes)),
            |bucket, name| _ = rewrite(bucket, name, |bytes| bytes.truncate(bytes.len() - 5)),
            |bucket, name| _ = rewrite(bucket, name, |bytes| bytes.truncate(100)),
            |bucket, name| _ = bucket.remove(name),
        ];
        for fault in faults {
            fault(&bucket, &name);
            cluster.restart();
            let error = read_error(&log, "records?from=0&until_end=true");
            assert_eq!(error["code"], "storage-corrupt", "{error}");
            assert_contains(error["message"].text(), file_name(&name));
            assert_contains(&failed_verification(&log), file_name(&name));
            log.write(10);
            log.check_from(log.end() - 10);
            bucket.objects().insert(name.clone(), intact.clone());
        }
        check_recovery(&log);
    });
}

/// The store copies a damaged object as it is.
#[test]
fn a_restore_verifies_its_copies() {
    simulate(|| {
        let cluster = with_bucket().start();
        let log = cold_log(&cluster);
        log.restore_as("intact", &[]);
        for name in names_in(&log, "objects/") {
            rewrite(&cluster.bucket(), &name, |bytes| flip_middle_bit(bytes));
        }
        let restore = failed(&cluster, &["log", "restore", "rides", "--as", "damaged"]);
        assert_contains(&restore.stdout, "restored damaged");
        log.restore_as("unchecked", &["--no-verify"]);
    });
}

#[test]
fn a_log_that_is_not_tiered_uploads_everything_again() {
    simulate(|| {
        let cluster = with_bucket().start();
        let mut log = KnownLog::create(&cluster, "rides", BACKED_UP);
        log.write(100);
        log.wait_uploaded();
        let name = names_in(&log, "objects/").remove(0);
        cluster.bucket().remove(&name);
        assert_contains(&failed_verification(&log), file_name(&name));
        cut_backup(&log);
        back_up(&cluster);
        log.verify();
        log.restore_as("restored", &[]).check();
    });
}

/// The next leader would not know the damage.
#[test]
fn a_verification_repairs_a_backup() {
    simulate(|| {
        let cluster = with_manual_uploads().start();
        let mut log = KnownLog::create(&cluster, "rides", BACKED_UP);
        log.write(100);
        back_up(&cluster);
        damage(&cluster.bucket(), &names_in(&log, "objects/")[0]);
        failed_verification(&log);
        cluster.restart();
        log.verify();
        log.restore_as("restored", &[]).check();
    });
}

/// A Pyramid returns to an older data directory, and gives old offsets to new records.
#[test]
fn a_diverged_log_leaves_its_backup_alone_until_a_cut() {
    simulate(|| {
        let (cluster, node) = (with_bucket().pyramids(1).start(), "pyramid-1");
        let mut log = cold_log(&cluster);
        let (archive, mut rolled_back) = (take_archive(&cluster, node), log.clone());
        log.write(100);
        log.wait_uploaded();
        cluster.stop(node);
        copy_folder(&archive, &cluster.data_dir(node));
        cluster.start_with(&[node], &["--restored"]);

        let objects = names_in(&log, "");
        cluster.wait_backup_error("tier-diverged", "");
        check_local_work(&mut rolled_back);
        // The log is now longer than its backup, so only the epochs show the difference.
        assert!(rolled_back.end() > log.end());
        cluster.restart();
        cluster.wait_backup_error("tier-diverged", "");
        check_needs_consent(&cluster, &["log", "cut-backup", "rides"]);
        assert_eq!(names_in(&log, ""), objects);
        log.restore_as("saved", &[]).check();
        cut_backup(&log);
        check_recovery(&rolled_back);
    });
}

#[test]
fn a_reset_fills_a_bucket_that_has_lost_everything() {
    simulate(|| {
        let cluster = with_bucket().start();
        let mut plain = KnownLog::create(&cluster, "plain", BACKED_UP);
        plain.write(100);
        plain.wait_uploaded();
        let mut log = cold_log(&cluster);
        cluster.bucket().remove("");
        check_local_work(&mut log);
        cluster.wait_backup_error("tier-unsupported", "");
        log.start = log.backup_number("local_start");
        check_needs_consent(&cluster, &["backup", "reset"]);
        cluster.run(&["backup", "reset", "--accept-data-loss"]);
        back_up(&cluster);
        check_recovery(&log);
        plain.restore_as("restored", &[]).check();
    });
}
