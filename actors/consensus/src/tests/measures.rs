//! Measures how soon a leader is replaced and how long proposals take, on the real disk.
//! With `PYRALOG_FULL=1` the measurements are long enough for reliable figures.
#![allow(clippy::disallowed_macros, reason = "it is run to be read")]

use super::*;
use crate::{ElectionTiming, RaftGroup};
use futures::future::select_all;
use pyralog_env::{Clock, Disk, MonotonicTime, RealDisk};
use std::path::Path;

/// The timing in the documentation.
const TIMING: ElectionTiming = ElectionTiming {
    election_timeout: Duration::from_millis(100),
    heartbeat_interval: Duration::from_millis(30),
};

fn percentile(sorted: &[Duration], percent: usize) -> Duration {
    sorted[(sorted.len() * percent / 100).min(sorted.len() - 1)]
}

fn print_times(what: &str, mut times: Vec<Duration>) -> Duration {
    times.sort();
    let [p50, p90, p99] = [50, 90, 99].map(|percent| percentile(&times, percent));
    let (count, worst) = (times.len(), times[times.len() - 1]);
    println!(
        "{what}: {count} times, p50 {p50:.1?}, p90 {p90:.1?}, p99 {p99:.1?}, most {worst:.1?}"
    );
    p50
}

/// Waits until one of the groups has a leader that is ready. Returns the time.
async fn replaced(groups: Vec<RaftGroup>, clock: impl Clock) -> MonotonicTime {
    let each = groups.iter().map(|group| {
        let mut state = group.watch();
        Box::pin(async move { state.wait_for(|state| state.ready).await.map(drop) })
    });
    select_all(each).await.0.unwrap();
    clock.monotonic()
}

#[test]
#[ignore = "soak: bounds real time"]
fn a_killed_leader_is_replaced_in_a_few_heartbeats() {
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = TestCluster::real(3, TIMING, folder.path());
    cluster.bootstrap();
    let mut times = Vec::new();
    for kill in 0..if is_full() { 300u64 } else { 20 } {
        let leader = cluster.leader();
        cluster.propose(kill);
        // At varying times between two heartbeats.
        cluster.rest(Duration::from_millis(40 + kill * 7 % 30));
        let mut others = cluster.groups();
        others.remove(leader);
        let replaced = cluster.clients.spawn(replaced(others, cluster.clock.clone()));
        let killed = cluster.clock.monotonic();
        cluster.nodes[leader].kill();
        times.push(cluster.clients.block_on(replaced).unwrap() - killed);
        cluster.nodes[leader].start(true);
    }
    let median = print_times("a leader killed and replaced", times);
    assert!(median < Duration::from_millis(500), "even on a busy machine");
}

/// Proposes commands one after the other until `end`. Returns their durations.
async fn propose_until(
    end: MonotonicTime,
    number: u64,
    group: RaftGroup,
    clock: impl Clock,
) -> Vec<Duration> {
    let mut times = Vec::new();
    let mut begun = clock.monotonic();
    while begun < end {
        let command = [number.to_le_bytes(), begun.0.to_le_bytes()].concat();
        group.propose(command, TIMEOUT).await.unwrap();
        let now = clock.monotonic();
        times.push(now - begun);
        begun = now;
    }
    times
}

/// Measures the shortest possible write of the disk.
fn measure_disk(folder: &Path, clock: &impl Clock) {
    let file = RealDisk.create(&folder.join("beside")).unwrap();
    let mut times = Vec::new();
    for page in 0..if is_full() { 2_000 } else { 20 } {
        let begun = clock.monotonic();
        file.write_all_at(&[7; 4096], page * 4096).unwrap();
        file.sync_data().unwrap();
        times.push(clock.monotonic() - begun);
    }
    print_times("the disk alone: a write of 4 KiB and its sync", times);
}

#[test]
#[ignore = "soak: bounds real time"]
fn concurrent_proposals_share_a_sync() {
    let seconds = if is_full() { 5.0 } else { 0.3 };
    for replicas in [1, 3] {
        let folder = tempfile::tempdir().unwrap();
        // A pause of a busy machine must not replace the leader that is measured.
        let timing = ElectionTiming { election_timeout: Duration::from_secs(2), ..TIMING };
        let mut cluster = TestCluster::real(replicas, timing, folder.path());
        cluster.bootstrap();
        measure_disk(folder.path(), &cluster.clock);
        for clients in [1, 64, 1024] {
            let group = cluster.nodes[cluster.leader()].group().clone();
            let end = cluster.clock.monotonic() + Duration::from_secs_f64(seconds);
            let clock = || cluster.clock.clone();
            let all = (0..clients).map(|number| {
                cluster.clients.spawn(propose_until(end, number, group.clone(), clock()))
            });
            let all: Vec<_> = all.collect();
            let times = cluster.clients.block_on(futures::future::join_all(all));
            let times: Vec<_> = times.into_iter().flat_map(Result::unwrap).collect();
            let rate = times.len() as f64 / seconds;
            assert!(rate > clients as f64, "each client commits a command per second");
            print_times(&format!("{replicas} replicas, {clients} clients: {rate:.0}/s"), times);
        }
    }
}
