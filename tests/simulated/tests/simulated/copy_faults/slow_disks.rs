//! Pyramids are paused while each sync takes 100 ms longer.

use pyralog_simulated::*;
use serde_json::json;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

const PARTITIONS: usize = 6;

/// After each pause, a copy truncates its log at most once, and is soon in sync.
fn pause_nodes_for(time: Duration) {
    let cluster = Cluster::plan().pyramids(3).start();
    let log = cluster.log("orders").create_with(&[], json!({ "partitions": PARTITIONS }));
    disks().set_sync_delay(cluster.folder(), 100 * MILLISECOND);
    let truncations = |node: &str| cluster.log_of(node).matches("truncated a copy").count();
    let (is_done, end) = (AtomicBool::new(false), elapsed() + time);
    thread::scope(|scope| {
        for partition in 0..PARTITIONS as i32 {
            let (mut producer, is_done) = (cluster.producer(), &is_done);
            scope.spawn(move || {
                while !is_done.load(Ordering::Relaxed) {
                    producer.send_values("orders", partition, ["order"]).unwrap();
                    advance(300 * MILLISECOND);
                }
            });
        }
        let (nodes, pauses) = (cluster.pyramids(), [2_000, 400, 9_000, 1_100, 25_000]);
        for (node, pause_ms) in nodes.iter().cycle().zip(pauses.into_iter().cycle()) {
            let earlier = truncations(node);
            cluster.pause(node);
            advance(pause_ms * MILLISECOND);
            cluster.resume(node);
            let resumed = elapsed();
            advance(SECOND);
            log.wait_in_sync();
            let (delay, count) = (elapsed() - resumed, truncations(node) - earlier);
            note(format_args!("{node} is in sync after {delay:?} and {count} truncations"));
            assert!(delay < 30 * SECOND && count <= PARTITIONS);
            if elapsed() > end {
                break;
            }
        }
        is_done.store(true, Ordering::Relaxed);
    });
}

#[test]
fn a_paused_pyramid_with_a_slow_disk_is_soon_in_sync() {
    simulate(|| pause_nodes_for(10 * SECOND));
}

#[test]
#[ignore = "soak: half an hour of simulated time"]
fn pyramids_with_slow_disks_outlast_many_pauses() {
    simulate(|| pause_nodes_for(30 * MINUTE));
}
