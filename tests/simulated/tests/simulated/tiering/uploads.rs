//! What uploads cost, and which records they leave out.

use super::checks::{assert_contains, warnings};
use super::objects::names_in;
use super::{NOT_COPIED, back_up, cold_log, replace, with_bucket};
use pyralog_simulated::*;

#[test]
fn an_upload_takes_three_requests() {
    simulate(|| {
        let cluster = with_bucket().start();
        let (bucket, mut log) = (cluster.bucket(), cold_log(&cluster));
        let (earlier, prefix) = (bucket.calls().len(), log.prefix());
        for _ in 0..5 {
            log.write(1);
            log.wait_uploaded();
        }
        let calls = bucket.calls().split_off(earlier);
        let verbs =
            calls.iter().filter(|call| call.name.starts_with(&prefix)).map(|call| call.verb);
        assert_eq!(Vec::from_iter(verbs), ["PUT", "LIST", "PUT"].repeat(5));
    });
}

#[test]
fn a_log_stays_out_of_the_bucket() {
    simulate(|| {
        let cluster = with_bucket().start();
        let mut never = KnownLog::create(&cluster, "never", NOT_COPIED);
        let mut later = KnownLog::create(&cluster, "later", BACKED_UP);
        later.write(3);
        back_up(&cluster);
        later.alter(NOT_COPIED);
        eventually("no uploader", || cluster.run(&["actors"]), |tree| !tree.contains("uploader"));
        never.write(5);
        later.write(5);
        back_up(&cluster);
        assert_eq!(names_in(&never, ""), [""; 0]);
        let status = || cluster.run(&["backup", "status"]);
        assert_contains(&status(), "never is not backed up: remote.log.copy.disable");
        let refusal = cluster.refused(&["log", "restore", "never", "--as=none"]);
        assert_contains(&refusal, "not backed up");
        assert_contains(&warnings(&cluster, &["log", "restore", "later", "--as=part"]), "may lack");
        assert_eq!(cluster.sql("SELECT count(*) FROM part"), ["3"]);

        let settings = ["--set=remote.log.copy.disable=true", "--set=pyralog.iceberg=true"];
        cluster.run(&[&["log", "create", "table", "--schema=city TEXT"], &settings[..]].concat());
        assert_eq!(status().matches("Iceberg table still goes").count(), 1);

        later.alter(&[("remote.log.copy.disable", "false")]);
        back_up(&cluster);
        let new = replace(&cluster).start();
        let warning = warnings(&new, &["restore", "--from", cluster.id()]);
        assert_contains(&warning, "never has remote.log.copy.disable");
        assert_eq!(new.sql("SELECT count(*) FROM never"), ["0"]);
        assert_eq!(new.sql("SELECT count(*) FROM later"), ["8"]);
    });
}

#[test]
fn a_deletion_counts_the_records_that_the_bucket_lacks() {
    simulate(|| {
        let cluster = with_bucket().start();
        let mut log = KnownLog::create(&cluster, "rides", BACKED_UP);
        log.write(4);
        back_up(&cluster);
        cluster.bucket().fail_all(BucketFault::Down);
        log.write(3);
        let warning = warnings(&cluster, &["log", "delete", "rides"]);
        assert_contains(&warning, "lacks the last 3 of its");
        cluster.bucket().heal();
        cluster.run_retrying(&["log", "restore", "rides"]);
        assert_eq!(cluster.sql("SELECT count(*) FROM rides"), ["4"]);
    });
}
