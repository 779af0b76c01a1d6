//! A node that stops first lets other nodes lead its partitions.

use pyralog_simulated::simulate;
use pyralog_tests::kafka::code;
use pyralog_tests::pyramids::PyramidProcesses;
use pyralog_tests::replicated_log::{Attempt, ReplicatedLogClient};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

const EVENTUALLY: Duration = Duration::from_secs(60);
/// The hand-over takes at most a second, and the machine may be busy.
const STOP_TIMEOUT: Duration = Duration::from_secs(8);

#[test]
fn clients_do_not_lose_their_connection_before_another_node_leads() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let mut cluster = PyramidProcesses::start(folder.path()).unwrap();
        let mut client = ReplicatedLogClient::create(&cluster, &[]).unwrap();
        for round in 0..3 {
            client.append(b"before", EVENTUALLY).unwrap();
            let leader = client.node();
            let is_stopped = AtomicBool::new(false);
            let (outcome, gap, took) = std::thread::scope(|scope| {
                let writer = scope.spawn(|| {
                    let (mut first_error, mut longest) = (None, Duration::ZERO);
                    let mut last = Instant::now();
                    while !is_stopped.load(Ordering::SeqCst)
                        || last.elapsed() > Duration::from_secs(1)
                    {
                        match client.attempt(b"during") {
                            Attempt::Acknowledged(_) => {
                                longest = longest.max(last.elapsed());
                                last = Instant::now();
                            }
                            error => drop(first_error.get_or_insert(error)),
                        }
                    }
                    (first_error, longest)
                });
                let began = Instant::now();
                cluster.stop_one(leader).unwrap();
                let took = began.elapsed();
                is_stopped.store(true, Ordering::SeqCst);
                let (outcome, gap) = writer.join().unwrap();
                (outcome, gap, took)
            });
            println!("round {round}: stopped after {took:?}, no write for {gap:?}");
            let expect = Some(Attempt::Refused(code::NOT_LEADER_OR_FOLLOWER));
            assert_eq!(outcome, expect, "round {round}\n{}", cluster.tails());
            assert_ne!(client.node(), leader);
            assert!(took < STOP_TIMEOUT, "{took:?}");
            cluster.restart(leader).unwrap();
        }
        cluster.stop().unwrap();
    });
}
