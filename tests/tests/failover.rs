//! Three Pyramids go on without one of them, and lose nothing. A log with three copies is under load
//! while one fault follows another.
//!
//! `PYRALOG_SEED` repeats the faults of a run.

use pyralog_effort::choose;
use pyralog_tests::checker::assert_none;
use pyralog_tests::failover::cluster::{HealingCluster, require_machines};
use pyralog_tests::failover::faults::{ClusterFault, FaultTarget, choose_faults};
use pyralog_tests::failover::figures::WriteFigures;
use pyralog_tests::failover::group_offsets::OffsetCommitter;
use pyralog_tests::failover::{FailoverRun, LOG, PARTITIONS};
use pyralog_tests::pyramids::PYRAMIDS;
use pyralog_tests::rng::{self, SeededRng};
use pyralog_tests::timing::TimeLimits;
use pyralog_tests::wait;
use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The longest time without a successful write, for 99 % of all faults and partitions.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// The longest such time of all. A short run has too few faults for a 99th percentile, so 90 % of its
/// times must be below `PAUSE_MAX`.
const LONGEST_PAUSE_MAX: Duration = Duration::from_secs(2);
/// A pause that must not change a leader, and one that always must. The time limit for a member that
/// does not respond is 300 ms by default.
const SHORT_PAUSE: Duration = Duration::from_millis(150);
const LONG_PAUSE: Duration = Duration::from_millis(750);
/// A busy machine can make a short pause longer. Such a pause does not count.
const SHORT_PAUSE_MAX: Duration = Duration::from_millis(200);
/// The interval between two looks at the leaders.
const WATCH_INTERVAL: Duration = Duration::from_millis(10);
/// The commits of a group before the next kill of its coordinator.
const COMMITS_BETWEEN: i64 = 20;
const EVENTUALLY: Duration = Duration::from_secs(30);

/// These tests measure times, so only one of them runs at a time.
fn turn() -> MutexGuard<'static, ()> {
    static TURN: Mutex<()> = Mutex::new(());
    require_machines();
    TURN.lock().unwrap_or_else(PoisonError::into_inner)
}

#[test]
#[ignore = "soak: needs root, loop devices and network namespaces"]
fn nothing_is_lost_when_a_member_restarts() {
    let _turn = turn();
    let mut run = FailoverRun::start(1).unwrap();
    run.record("no fault", |run| run.wait_written("without a fault")).unwrap();
    for distance in 1..PYRAMIDS {
        run.inject(ClusterFault::Restart, FaultTarget::Member(0, distance)).unwrap();
    }
    run.finish().unwrap();
}

fn assert_short_pauses(figures: &WriteFigures, percent: usize) {
    let (most, mut limits) = (figures.pause(percent), TimeLimits::default());
    limits.check(most < PAUSE_MAX, format!("no writes for {most:?} (p{percent})"));
    let longest = figures.pause(100);
    limits.check(longest < LONGEST_PAUSE_MAX, format!("no writes for {longest:?}"));
    limits.finish();
}

/// Runs faults from a seed. The time without a successful write must be short.
fn run_faults(mut run: FailoverRun, kinds: &[ClusterFault]) {
    // The first faults are one of each kind.
    let (count, percent) = choose((ClusterFault::ALL.len(), 90), (20, 90), (200, 99));
    let mut rng = SeededRng::new(rng::seed());
    for (fault, target) in choose_faults(&mut rng, (kinds, count), PARTITIONS) {
        run.inject(fault, target).unwrap();
    }
    assert_short_pauses(&run.finish().unwrap(), percent);
}

#[test]
#[ignore = "soak: needs root, loop devices and network namespaces"]
fn writes_go_on_after_every_fault() {
    let _turn = turn();
    run_faults(FailoverRun::start(1).unwrap(), &ClusterFault::ALL);
}

#[test]
#[ignore = "soak: needs root, loop devices and network namespaces"]
fn writes_go_on_after_every_fault_without_obelisks() {
    let _turn = turn();
    let mut run = FailoverRun::start(3).unwrap();
    run.cluster.kill_obelisks().unwrap();
    let mut kinds = ClusterFault::ALL.to_vec();
    kinds.retain(|kind| *kind != ClusterFault::EmptyDisk);
    run_faults(run, &kinds);
}

/// The leaders before, during and after a pause of one Pyramid.
#[derive(Debug)]
struct PauseResult {
    took: Duration,
    /// The partitions that had another leader at some time.
    changed: Vec<usize>,
    /// The partitions that the paused Pyramid led all the time.
    kept: Vec<usize>,
}

/// Pauses a Pyramid, and watches the leaders through another one.
fn pause(cluster: &HealingCluster, pyramid: usize, time: Duration) -> PauseResult {
    let witness = (pyramid + 1) % PYRAMIDS;
    let before = cluster.leaders(witness, LOG).unwrap();
    let mut changed = BTreeSet::new();
    let mut watch = || {
        let now = cluster.leaders(witness, LOG).unwrap();
        let differs = |at: &usize| now[*at].is_some() && now[*at] != before[*at];
        changed.extend((0..before.len()).filter(differs));
    };
    let began = Instant::now();
    cluster.freeze(pyramid).unwrap();
    while began.elapsed() < time {
        watch();
        std::thread::sleep(WATCH_INTERVAL);
    }
    cluster.thaw(pyramid).unwrap();
    let took = began.elapsed();
    // A node that was replaced learns it soon after the pause.
    cluster.wait_in_sync(LOG).unwrap();
    watch();
    let led = (0..before.len()).filter(|at| before[*at] == Some(pyramid));
    let kept = led.filter(|at| !changed.contains(at)).collect();
    PauseResult { took, changed: changed.into_iter().collect(), kept }
}

#[test]
#[ignore = "soak: needs root, loop devices and network namespaces"]
fn only_a_long_pause_changes_leaders() {
    let _turn = turn();
    let run = FailoverRun::start(1).unwrap();
    let rounds = choose(3, 5, 30);
    // A partition has no leader for a moment whenever a copy joins its chain.
    let leader_of = |partition: usize| {
        let leader = wait::until(EVENTUALLY, || run.cluster.leaders(0, LOG).ok()?[partition]);
        leader.expect("the partition has no leader")
    };
    let (mut short_pauses, mut limits) = (0, TimeLimits::default());
    for round in 0..(3 * rounds).max(15) {
        let leader = leader_of(round % PARTITIONS);
        let result = pause(&run.cluster, leader, SHORT_PAUSE);
        run.wait_written("after a short pause").unwrap();
        if result.took < SHORT_PAUSE_MAX {
            limits.check(
                result.changed.is_empty(),
                format!("a short pause changed leaders: {result:?}"),
            );
            short_pauses += 1;
        }
        if short_pauses == rounds {
            break;
        }
    }
    limits.check(short_pauses == rounds, "the machine is too busy for short pauses");
    for round in 0..rounds {
        let leader = leader_of(round % PARTITIONS);
        let result = pause(&run.cluster, leader, LONG_PAUSE);
        limits.check(
            result.kept.is_empty(),
            format!("pyramid-{} still leads: {result:?}", leader + 1),
        );
        run.wait_written("after a long pause").unwrap();
    }
    run.finish().unwrap();
    limits.finish();
}

#[test]
#[ignore = "soak: needs root, loop devices and network namespaces"]
fn a_rolling_restart_does_not_interrupt_writes() {
    let _turn = turn();
    let mut run = FailoverRun::start(1).unwrap();
    for pyramid in 0..PYRAMIDS {
        run.record("rolling restart", |run| {
            run.cluster.stop(pyramid)?;
            run.cluster.start_again(pyramid)
        })
        .unwrap();
    }
    assert_short_pauses(&run.finish().unwrap(), 100);
}

/// Kills the coordinator of a group again and again. It starts again at once, or after another node
/// has taken over.
fn kill_coordinators(at_once: bool) {
    let _turn = turn();
    let mut cluster = HealingCluster::start(1).unwrap();
    cluster.create_log(LOG, 1).unwrap();
    let committer = OffsetCommitter::start(&cluster.brokers(), "riders", LOG);
    let wait_committed = |cluster: &HealingCluster, kill: usize| {
        let before = committer.ledger().acknowledged();
        let enough = || committer.ledger().acknowledged() > before + COMMITS_BETWEEN;
        let goes_on = wait::holds(EVENTUALLY, enough);
        assert!(goes_on, "no commits at kill {kill}\n{}", cluster.log_tails());
    };
    for kill in 0..choose(2, 5, 50) {
        wait_committed(&cluster, kill);
        cluster.wait_in_sync("__groups").unwrap();
        let coordinator = cluster.coordinator("riders").unwrap();
        cluster.kill(coordinator).unwrap();
        if !at_once {
            wait_committed(&cluster, kill);
        }
        cluster.start_again(coordinator).unwrap();
    }
    wait_committed(&cluster, usize::MAX);
    let ledger = committer.stop();
    println!("{} commits at {:?}", ledger.acknowledged(), ledger.coordinators());
    assert_none(ledger.wrong(), "committed offsets");
}

#[test]
#[ignore = "soak: needs root, loop devices and network namespaces"]
fn no_committed_offset_goes_back_when_a_coordinator_restarts() {
    kill_coordinators(true);
}

#[test]
#[ignore = "soak: needs root, loop devices and network namespaces"]
fn no_committed_offset_goes_back_when_another_node_coordinates() {
    kill_coordinators(false);
}
