//! Partitions and restores that change their nodes.

use super::checks::assert_contains;
use super::{of_replicas, with_bucket};
use pyralog_simulated::*;
use pyralog_tests::binary::RunningCommand;

/// One log is tiered, and the other was emptied.
#[test]
fn an_only_replica_moves_without_local_records() {
    simulate(|| {
        let cluster = with_bucket().pyramids(1).start();
        let settings = [TIERED, &[("local.retention.ms", "1")]].concat();
        let mut tiered = KnownLog::create(&cluster, "tiered", &settings);
        let mut emptied = KnownLog::create(&cluster, "emptied", BACKED_UP);
        tiered.write(100);
        emptied.write(100);
        tiered.wait_cold_except(0);
        emptied.delete_before(100);
        let added = cluster.add_pyramid();
        cluster.run(&["node", "drain", "pyramid-1"]);
        for log in [&tiered, &emptied] {
            eventually(&log.name, || of_replicas(log, "node"), |nodes| *nodes == [&*added]);
        }
        cluster.kill("pyramid-1");
        for log in [&mut tiered, &mut emptied] {
            log.write(10);
            log.check();
        }
    });
}

#[test]
fn a_restore_goes_on_without_the_node_that_fills_a_partition() {
    simulate(|| {
        let cluster = with_bucket().pyramids(4).start();
        let mut log = KnownLog::create(&cluster, "rides", BACKED_UP);
        log.write(100);
        log.wait_uploaded();
        let objects = format!("{}logs/{}/0/objects/", cluster.prefix(), log.number() + 1);
        let reading = cluster.bucket().hold("GET", &objects);
        let words = ["log", "restore", "rides", "--as", "restored"];
        let command = RunningCommand::start(cluster.command(&words), b"");
        let killed = reading.wait().node;
        cluster.kill(&killed);
        reading.fail(BucketFault::Down);
        let ended = command.finish();
        if ended.code != 0 {
            // The command has lost its own node. Its repetition waits for the same restore.
            assert_eq!(ended.code, 4, "{ended:?}");
            assert_contains(&ended.stderr, &format!("{} broke", cluster.node(&killed).http()));
            cluster.run_retrying(&words);
        }
        let restored = log.expect_as(&cluster, "restored");
        let mut nodes = of_replicas(&restored, "node");
        nodes.sort_by_key(ToString::to_string);
        assert_eq!(nodes, cluster.running());
        restored.check();
    });
}
