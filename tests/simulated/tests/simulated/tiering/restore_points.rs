//! Restores of a cluster from a bucket that lacks a part of it.

use super::checks::{assert_contains, failed, warnings};
use super::objects::{fail_writes, names_in, rewrite, wait_for_call};
use super::{
    NOT_COPIED, append_over_http, back_up, replace, restore_elsewhere, take_point, with_bucket,
    with_manual_uploads,
};
use pyralog_simulated::*;
use pyralog_tests::batch::PlainRecord;
use pyralog_tests::http;
use serde_json::{Value, json};

const WITHOUT_IDS: Settings<'static> = &[("scarab.ids", "false")];

/// Triggers find a loss by the gap. The log has no manifest that could name its last epoch.
#[test]
fn each_restore_has_new_epochs() {
    simulate(|| {
        let mut cluster = with_manual_uploads().start();
        cluster.log("rides").create(NOT_COPIED);
        for restores in [1, 2] {
            take_point(&cluster);
            let old = cluster;
            cluster = replace(&old).set("tier_interval", "1h").start();
            cluster.run(&["restore", "--from", old.id()]);
            assert_eq!(cluster.log("rides").partitions()[0]["epoch"].number() / 100_000, restores);
        }
    });
}

#[test]
fn a_damaged_point_leaves_the_earlier_ones() {
    simulate(|| {
        let old = with_manual_uploads().start();
        let (bucket, mut log) = (old.bucket(), KnownLog::create(&old, "rides", NOT_COPIED));
        take_point(&old);
        old.log("later").create(&[]);
        log.write(10);
        let until = take_point(&old);
        // Records from the millisecond of the point would count as earlier ones.
        advance(10 * MILLISECOND);
        log.alter(&[("remote.log.copy.disable", "false")]);
        log.write(90);
        take_point(&old);
        // The second point has no end for this log. A restore then takes only uploads that the catalog knows,
        // and a changed catalog is saved within 5 s.
        advance(10 * SECOND);
        let shorten_newest = |folder: &str| {
            let name = bucket.names(&(old.prefix() + folder)).pop().unwrap();
            let intact = rewrite(&bucket, &name, |bytes| _ = bytes.pop());
            assert_contains(&failed(&old, &["backup", "verify"]).stdout, folder);
            (name, intact)
        };
        let (catalog, intact) = shorten_newest("catalogs/");
        bucket.objects().insert(catalog, intact);
        shorten_newest("points/");
        let oldest = bucket.names(&(old.prefix() + "points/")).remove(0);
        rewrite(&bucket, &oldest, |bytes| *bytes = b"damaged".into());
        assert_eq!(old.get("/v1/backup/clusters")["clusters"][0]["restore_points"]["count"], 1);
        let new = replace(&old).start();
        assert_contains(&new.refused(&["restore", "--from", old.id()]), "--until");
        new.run(&["restore", "--from", old.id(), &until]);
        assert_eq!(new.sql("SELECT count(*) FROM rides"), ["10"]);
    });
}

#[test]
fn restores_say_what_they_lack() {
    simulate(|| {
        let old = with_manual_uploads().start();
        for name in ["first", "second"] {
            // No catalog is due between the creation and the deletion.
            let young = old.log(name).create(BACKED_UP);
            append_over_http(&young, "kept");
            young.delete();
            old.run(&["log", "restore", name]);
        }
        let early =
            warnings(&old, &["log", "restore", "first", "--as=early", "--until=2020-01-01"]);
        assert_contains(&early, "tier_delete_delay");
        assert_contains(&early, "several logs");
        let second = old.log("second");
        old.bucket().remove(&(second.prefix() + "objects/"));
        second.delete();
        old.post("/v1/logs/second/restore", json!({}));
        old.post("/v1/backup/upload", Value::Null);
        let new = replace(&old).start();
        let warning = warnings(&new, &["restore", "--from", old.id(), "--newest"]);
        assert_contains(&warning, "leaves out 1 log");
    });
}

#[test]
fn a_crash_forgets_no_first_upload() {
    simulate(|| {
        let old = with_bucket().pyramids(1).start();
        let (bucket, log) = (old.bucket(), old.log("rides").create(WITHOUT_IDS));
        let manifests = log.prefix() + "manifests/";
        take_point(&old);
        old.pause(OBELISK);
        append_over_http(&log, "first");
        wait_until("an upload", || !bucket.names(&manifests).is_empty());
        old.kill("pyramid-1");
        old.kill(OBELISK);
        bucket.fail_all(BucketFault::Down);
        old.start_all();
        log.alter(NOT_COPIED);
        bucket.heal();
        old.run_retrying(&["backup", "now"]);
        assert_eq!(restore_elsewhere(&old).sql("SELECT count(_value) FROM rides"), ["1"]);
    });
}

#[test]
fn records_outlast_the_end_of_their_uploads() {
    simulate(|| {
        let mut cluster = with_bucket().start();
        let mut log = KnownLog::create(&cluster, "rides", WITHOUT_IDS);
        log.append(&[PlainRecord { timestamp: now_ms() + 600_000, ..record("a", "ahead") }]);
        back_up(&cluster);
        log.alter(NOT_COPIED);
        for _ in 0..2 {
            take_point(&cluster);
            cluster = restore_elsewhere(&cluster);
            assert_eq!(cluster.sql("SELECT count(_value) FROM rides"), ["1"]);
        }
    });
}

/// No further point counts without its catalog, and sweeps keep what the last one needs.
#[test]
fn the_last_whole_point_is_kept_and_restored() {
    simulate(|| {
        let append_once = |cluster: &Cluster| {
            let address = cluster.node("pyramid-1").http();
            let (path, line) = ("/v1/logs/keyed/records?partitions=1", json!({ "value": "once" }));
            let response = http::post_with_header(address, path, &line, ("Idempotency-Key", "1"));
            assert_eq!(response.as_ref().unwrap().status, 200, "{response:?}");
        };
        let old = with_bucket().set("tier_delete_delay", "1s").start();
        let (bucket, mut log) = (old.bucket(), KnownLog::create(&old, "rides", BACKED_UP));
        old.log("keyed").create(BACKED_UP);
        append_once(&old);
        log.write(10);
        take_point(&old);
        let refusal = BucketFault::Refuse(400, "RequestTimeout");
        fail_writes(&bucket, &(old.prefix() + "catalogs/"), refusal);
        // A point needs a new catalog only after a change.
        old.run(&["counter", "create", "tickets"]);
        let manifests = log.prefix() + "manifests/";
        for _ in 0..3 {
            log.write(10);
            log.wait_uploaded();
            // The manifest becomes older than the delay, and then a sweep begins.
            advance(SECOND);
            wait_for_call(&bucket, "LIST", &manifests);
        }
        wait_for_call(&bucket, "LIST", &manifests);
        let new = replace(&old).start();
        bucket.heal();
        new.run(&["restore", "--from", old.id()]);
        assert_eq!(new.sql("SELECT count(*) FROM rides"), ["10"]);
        append_once(&new);
        assert_eq!(new.sql("SELECT count(*) FROM keyed"), ["1"]);
    });
}

#[test]
fn a_point_without_its_manifest_is_refused() {
    simulate(|| {
        let old = with_manual_uploads().start();
        let mut log = KnownLog::create(&old, "rides", BACKED_UP);
        for _ in 0..2 {
            log.write(10);
            take_point(&old);
        }
        let manifest = names_in(&log, "manifests/").pop().unwrap();
        let new = replace(&old).start();
        new.bucket().remove(&manifest);
        let restore = new.try_run(&["restore", "--from", old.id()]);
        assert_ne!(restore.code, 0, "{restore:?}");
        assert_contains(&(restore.stdout + &restore.stderr), "manifest");
    });
}
