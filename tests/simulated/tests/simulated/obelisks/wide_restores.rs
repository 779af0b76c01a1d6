//! Restores of logs whose schemas need long commands.

use pyralog_simulated::*;
use serde_json::json;

fn name(number: usize, bytes: usize) -> String {
    format!("q{number:_<width$}", width = bytes - 1)
}

fn schema(columns: usize, name_bytes: usize) -> String {
    let columns = (0..columns).map(|number| format!("{} INTEGER", name(number, name_bytes)));
    format!("--schema={}", Vec::from_iter(columns).join(","))
}

fn create_survey(cluster: &Cluster, log: &str) {
    cluster.run(&["log", "create", log, "--partitions=3", &schema(1_000, 240)]);
    cluster.log(log).wait_in_sync();
    cluster.produce(log, [json!({ name(999, 240): 7 }).to_string()]);
}

#[track_caller]
fn check_survey(cluster: &Cluster, log: &str) {
    assert_eq!(cluster.sql(&format!("SELECT sum({}) FROM {log}", name(999, 240))), ["7"]);
}

#[test]
fn wide_logs_are_restored_alone_and_with_their_cluster() {
    simulate(|| {
        let bucket = Bucket::start();
        let old = Cluster::plan().pyramids(3).bucket(&bucket).start();
        let logs = ["s1", "s2"];
        logs.iter().for_each(|log| create_survey(&old, log));
        old.run(&["backup", "now"]);
        old.run(&["log", "restore", "s1", "--as", "copy"]);
        check_survey(&old, "copy");
        old.destroy();
        let new = Cluster::plan().pyramids(2).bucket(&bucket).start();
        new.run(&["restore", "--from", old.id()]);
        logs.iter().for_each(|log| check_survey(&new, log));
        for node in ["pyramid-1", OBELISK] {
            new.stop(node);
        }
        for node in ["pyramid-1", OBELISK] {
            let folder = new.data_dir(node);
            new.run(&["verify", folder.to_str().unwrap()]);
        }
    });
}

#[test]
fn a_restore_that_needs_long_commands_is_refused_before_it_begins() {
    simulate(|| {
        let bucket = Bucket::start();
        let old = Cluster::plan().bucket(&bucket).start();
        create_survey(&old, "survey");
        old.run(&["backup", "now"]);
        old.destroy();
        let new = Cluster::plan().bucket(&bucket).set("feature_level_max", 7).start();
        let words = ["restore", "--from", old.id()];
        let restore = pyralog_tests::binary::RunningCommand::start(new.command(&words), b"");
        advance(5 * SECOND);
        new.run(&["log", "create", "later"]);
        let error = restore.finish().stderr;
        assert!(error.contains("does not support feature level 8"), "{error}");
    });
}
