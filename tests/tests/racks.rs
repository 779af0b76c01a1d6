//! librdkafka follows the advice to read from a replica in its own rack.

use pyralog_tests::node::{NodePlan, READY_TIMEOUT};
use pyralog_tests::pyramids::{PYRAMIDS, PyramidProcesses};
use pyralog_tests::replicated_log::{LOG, ReplicatedLogClient};
use pyralog_tests::{kcat, wait};

#[test]
#[ignore = "needs kcat"]
fn a_consumer_reads_from_its_rack_and_outlasts_that_node() {
    let folder = tempfile::tempdir().unwrap();
    let with_rack = |at: usize, plan: NodePlan| plan.argument(format!("--rack=rack-{at}"));
    let mut cluster = PyramidProcesses::start_with(folder.path(), PYRAMIDS, with_rack).unwrap();
    let mut client = ReplicatedLogClient::create(&cluster, &[]).unwrap();
    for _ in 0..2 {
        client.append(b"x", READY_TIMEOUT).unwrap();
    }
    let (leader, follower) = (cluster.kafka(client.node()), (client.node() + 1) % PYRAMIDS);
    let in_sync = || client.connection().unwrap().partitions(LOG).unwrap()[0].in_sync == PYRAMIDS;
    assert!(wait::holds(READY_TIMEOUT, in_sync));
    let consume = || {
        let mut command = kcat::command(leader);
        command.args(["-C", "-t", LOG, "-p", "0", "-c", "2", "-q"]);
        command.arg(format!("-Xclient.rack=rack-{follower}"));
        kcat::finish(command).unwrap()
    };
    assert_eq!(consume(), "x\nx\n");
    cluster.kill(follower).unwrap();
    assert_eq!(consume(), "x\nx\n");
}
