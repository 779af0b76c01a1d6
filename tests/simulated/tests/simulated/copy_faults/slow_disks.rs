//! Pyramids are paused while each sync takes 100 ms longer.

use pyralog_simulated::*;
use serde_json::json;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

/// After each pause, a copy truncates its log at most once, and is soon in sync.
fn pause_nodes_for(time: Duration, partitions: usize) {
    let cluster = Cluster::plan().pyramids(3).start();
    let log = cluster.log("orders").create_with(&[], json!({ "partitions": partitions }));
    disks().set_sync_delay(cluster.folder(), 100 * MILLISECOND);
    let truncations = |node: &str| cluster.log_of(node).matches("truncated a copy").count();
    let (is_done, end) = (AtomicBool::new(false), elapsed() + time);
    thread::scope(|scope| {
        for partition in 0..partitions as i32 {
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
            // The node gets records that it cannot pass on.
            let links = nodes.iter().filter(|other| *other != node);
            let links = Vec::from_iter(links.map(|to| (cluster.host(node), cluster.host(to))));
            links.iter().for_each(|&(from, to)| network().cut(from, to));
            advance(500 * MILLISECOND);
            cluster.pause(node);
            advance(pause_ms * MILLISECOND);
            links.iter().for_each(|&(from, to)| network().mend(from, to));
            cluster.resume(node);
            let resumed = elapsed();
            advance(SECOND);
            log.wait_in_sync();
            let (delay, count) = (elapsed() - resumed, truncations(node) - earlier);
            note(format_args!("{node} is in sync after {delay:?} and {count} truncations"));
            assert!(delay < 30 * SECOND && count <= partitions);
            if elapsed() > end {
                break;
            }
        }
        is_done.store(true, Ordering::Relaxed);
        assert!(nodes.iter().any(|node| truncations(node) > 0));
    });
}

#[test]
fn a_paused_pyramid_with_a_slow_disk_is_soon_in_sync() {
    simulate(|| pause_nodes_for(SECOND, 6));
}

#[test]
#[ignore = "soak: half an hour of simulated time"]
fn pyramids_with_slow_disks_outlast_many_pauses() {
    simulate(|| pause_nodes_for(30 * MINUTE, 6));
}
