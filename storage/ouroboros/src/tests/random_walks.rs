//! Random histories of a cluster: lost, late and repeated messages, restarts, moves, and disks that go back.

use super::cluster::{Circle, Cluster, ClusterCounts, Control, Restart, TIMEOUT, partition};
use super::replica::Snapshot;
use super::{report, seeds};
use crate::{ControllerEvent, MemberEvent, OuroborosMutation};
use pyralog_env::MonotonicTime;
use pyralog_model::StoreId;
use std::collections::BTreeMap;

const STEPS: u64 = 5_000;

/// The stores of a cluster.
#[derive(Debug, Clone, Copy)]
struct World {
    name: &'static str,
    circles: &'static [&'static [u128]],
    min_in_sync: u8,
    /// Only the first store has records at the beginning.
    has_one_copy: bool,
}

const WORLDS: [World; 6] = [
    World { name: "3 stores", circles: &[&[0, 1, 2]], min_in_sync: 1, has_one_copy: false },
    World {
        name: "3 stores, min_in_sync 2",
        circles: &[&[0, 1, 2]],
        min_in_sync: 2,
        has_one_copy: false,
    },
    World {
        name: "4 stores, min_in_sync 2",
        circles: &[&[0, 1, 2, 3]],
        min_in_sync: 2,
        has_one_copy: false,
    },
    World {
        name: "moves",
        circles: &[&[0, 1, 2], &[1, 2, 3]],
        min_in_sync: 1,
        has_one_copy: false,
    },
    World {
        name: "moves, min_in_sync 2",
        circles: &[&[0, 1, 2], &[1, 2, 3]],
        min_in_sync: 2,
        has_one_copy: false,
    },
    World { name: "from 1 copy to 3", circles: &[&[0, 1, 2]], min_in_sync: 1, has_one_copy: true },
];

/// What can happen to the disk of a store that is down.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Disks {
    /// The stores trust their disks. Only then are the logs of their members often far apart.
    Reliable,
    /// Stores stop cleanly, crash, or return from a snapshot.
    GoBack,
}

struct Walk {
    cluster: Cluster,
    next_value: u32,
    /// Faults in 1,000 steps.
    faults: u64,
    has_producers: bool,
    disks: Disks,
    snapshots: BTreeMap<StoreId, Snapshot>,
}

impl Walk {
    fn store(&mut self) -> StoreId {
        StoreId(u128::from(self.cluster.random.below(self.cluster.replicas.len() as u64)))
    }

    fn pair(&mut self) -> (StoreId, StoreId) {
        let count = self.cluster.replicas.len() as u128;
        let a = self.store();
        let distance = 1 + u128::from(self.cluster.random.below(count as u64 - 1));
        (a, StoreId((a.0 + distance) % count))
    }

    fn act(&mut self) {
        self.cluster.now = MonotonicTime(self.cluster.now.0 + self.cluster.random.below(4));
        if self.cluster.random.below(1_000) < self.faults {
            return self.fail();
        }
        let store = self.store();
        let cluster = &mut self.cluster;
        match cluster.random.below(100) {
            0..=2 if self.has_producers => self.produce(store),
            3 if self.faults > 0 && !cluster.down.contains(&store) && cluster.random.chance(30) => {
                cluster.replica(store).withdraw();
            }
            0..=34 => cluster.work(store),
            35..=64 => cluster.deliver(),
            65..=79 => {
                let circle = cluster.random.below(cluster.circles.len() as u64) as usize;
                if !cluster.down.contains(&store) && cluster.circles[circle].stores.contains(&store)
                {
                    let count = 1 + cluster.random.below(3) as usize;
                    cluster.apply(circle, store, count);
                }
            }
            80..=91 => self.deliver_control(),
            92..=94 => self.decide(),
            95..=97 => self.repair(),
            _ => self.observe(store),
        }
    }

    fn produce(&mut self, store: StoreId) {
        for _ in 0..=self.cluster.random.below(4) {
            self.produce_one(store);
        }
    }

    fn produce_one(&mut self, store: StoreId) {
        // Some requests are repeated, also at other stores.
        if self.next_value == 0 || self.cluster.random.chance(60) {
            self.next_value += 1;
        }
        let back = self.cluster.random.below(4) as u32;
        let value = self.next_value.saturating_sub(back).max(1);
        if !self.cluster.down.contains(&store) {
            self.cluster.replica(store).produce(value);
        }
    }

    fn fail(&mut self) {
        let (a, b) = self.pair();
        let cluster = &mut self.cluster;
        match cluster.random.below(10) {
            0..=2 => cluster.stop(a),
            3..=4 if !cluster.down.contains(&a) => cluster.restart_actors(a),
            5..=6 => cluster.cut(a, b),
            7 => {
                for other in (0..cluster.replicas.len() as u128).map(StoreId) {
                    if other != a {
                        cluster.cut(a, other);
                    }
                }
            }
            8 => self.elect(a),
            _ if cluster.circles.len() > 1 => {
                let circle = cluster.random.below(2) as usize;
                cluster.leave(circle);
            }
            _ => {}
        }
    }

    /// A store becomes the controller of a circle. The old one may continue for a while.
    fn elect(&mut self, store: StoreId) {
        let cluster = &mut self.cluster;
        let circle = cluster.random.below(cluster.circles.len() as u64) as usize;
        if cluster.circles[circle].stores.contains(&store) && !cluster.down.contains(&store) {
            let is_same = |controller: &(usize, StoreId, _)| controller.0 == circle;
            if cluster.controllers.iter().filter(|controller| is_same(controller)).count() > 1 {
                let oldest = cluster.controllers.iter().position(is_same);
                cluster.controllers.remove(oldest.expect("there are two"));
            }
            cluster.add_controller(circle, store);
        }
    }

    fn repair(&mut self) {
        let (a, b) = self.pair();
        if self.cluster.random.chance(30) {
            self.elect(b);
        }
        if self.cluster.down.contains(&a) {
            let forgotten = self.cluster.random.below(12);
            let restart = self.restart_of(a);
            self.cluster.start_after(restart, a, forgotten);
        }
        self.cluster.connect(a, b);
    }

    fn restart_of(&mut self, store: StoreId) -> Restart {
        if self.disks == Disks::Reliable {
            return Restart::PowerFailure;
        }
        let snapshot = self.snapshots.get(&store);
        let snapshot = snapshot.filter(|snapshot| self.cluster.may_roll_back(store, snapshot));
        match (self.cluster.random.below(10), snapshot) {
            (0..=5, Some(snapshot)) => Restart::RollBack(snapshot.clone()),
            (6..=7, _) => Restart::CleanStop,
            _ => Restart::PowerFailure,
        }
    }

    fn deliver_control(&mut self) {
        let cluster = &mut self.cluster;
        if cluster.controls.is_empty() {
            return;
        }
        // Most messages arrive soon.
        let count = cluster.controls.len() as u64;
        let recent = if cluster.random.chance(85) { count.min(4) } else { count };
        let next = (count - 1 - cluster.random.below(recent)) as usize;
        let control = match cluster.random.chance(15) {
            true => cluster.controls[next].clone(),
            false => cluster.controls.swap_remove(next),
        };
        // Old messages would displace the new ones.
        while cluster.controls.len() > 40 {
            cluster.controls.remove(0);
        }
        if !cluster.random.chance(5) {
            cluster.deliver_control(control);
        }
    }

    fn decide(&mut self) {
        let cluster = &mut self.cluster;
        if cluster.controllers.is_empty() {
            return;
        }
        let next = cluster.random.below(cluster.controllers.len() as u64) as usize;
        let (_, own, controller) = &mut cluster.controllers[next];
        for other in (0..cluster.replicas.len() as u128).map(StoreId) {
            let is_found = other == *own || cluster.network.is_connected(*own, other);
            controller.record(match is_found {
                true => ControllerEvent::StoreFound(other),
                false => ControllerEvent::StoreLost(other),
            });
        }
        cluster.decide(next);
    }

    /// A store looks at its own state, as its actor does from time to time.
    fn observe(&mut self, store: StoreId) {
        let cluster = &mut self.cluster;
        if cluster.down.contains(&store) {
            return;
        }
        cluster.assign(store);
        if self.disks == Disks::GoBack && cluster.random.chance(10) {
            self.snapshots.insert(store, cluster.replica(store).snapshot());
        }
        if cluster.random.chance(10) {
            cluster.delete_old_records(store);
        }
        let replica = cluster.replica(store);
        replica.step(MemberEvent::Retry);
        let lag = replica.member.learner_lag();
        // Reports can be outdated.
        if lag.is_some_and(|lag| lag <= 2) || cluster.random.chance(15) {
            cluster.controls.push(Control::LearnerIsNear(store));
        }
        let replica = cluster.replica(store);
        let epoch = replica.member.matched_epoch();
        let lagging = replica.member.lagging_member();
        if let (Some(epoch), Some((successor, _))) = (epoch, lagging)
            && cluster.random.chance(5)
        {
            cluster.controls.push(Control::NeighbourStuck(successor, epoch));
        }
        cluster.carry_on_move(store);
    }

    /// Ends all faults. The partition must then have a chain of all stores with equal logs, and the
    /// preferred store must lead.
    fn heal(&mut self) -> Result<(), String> {
        let cluster = &mut self.cluster;
        cluster.network.forget_late();
        cluster.controllers.clear();
        let stores: Vec<StoreId> = (0..cluster.replicas.len() as u128).map(StoreId).collect();
        for store in &stores {
            if cluster.down.contains(store) {
                cluster.start(*store, 3);
            }
        }
        for a in &stores {
            for b in &stores {
                if a < b {
                    cluster.connect(*a, *b);
                }
            }
        }
        for circle in 0..cluster.circles.len() {
            cluster.add_controller(circle, StoreId(1));
        }
        (self.faults, self.has_producers) = (0, false);
        for step in 0..60_000 {
            self.act();
            self.cluster.check()?;
            if step % 100 == 0 {
                // Pauses between epochs are long compared to a step.
                self.cluster.now = self.cluster.now + TIMEOUT;
                if self.is_healed() {
                    return Ok(());
                }
            }
        }
        let rows = self.cluster.circles.iter().map(|circle| circle.table.row(partition()));
        Err(format!("no common log after all faults: {:?}", rows.collect::<Vec<_>>()))
    }

    fn is_healed(&self) -> bool {
        let cluster = &self.cluster;
        let eligible = cluster.eligible();
        let ends = eligible.iter().map(|store| &cluster.replicas[store.0 as usize]);
        let mut ends = ends.map(|replica| (replica.end(), replica.member.committed().0));
        let circles = cluster.circles.iter();
        let row = |circle: &&Circle| circle.table.row(partition()).map(|row| row.generation);
        let preferred = circles.max_by_key(row).map(|circle| circle.stores[0]);
        eligible.len() >= cluster.circles[0].stores.len()
            && eligible.first().copied() == preferred
            && ends
                .all(|(end, committed)| end == committed && end == cluster.committed.len() as u64)
    }
}

fn run(
    seed: u64,
    world: World,
    disks: Disks,
    mutation: Option<OuroborosMutation>,
) -> Result<ClusterCounts, String> {
    let cluster = match world.has_one_copy {
        true => Cluster::from_one_copy(seed, world.circles[0], mutation),
        false => Cluster::new(seed, world.circles, world.min_in_sync, mutation),
    };
    let mut walk = Walk {
        cluster,
        next_value: 0,
        faults: 0,
        has_producers: true,
        disks,
        snapshots: BTreeMap::new(),
    };
    walk.cluster.reports_crashes = disks == Disks::GoBack;
    for circle in 0..world.circles.len() {
        walk.cluster.add_controller(circle, StoreId(1));
    }
    if walk.cluster.random.chance(30) {
        let store = walk.store();
        walk.cluster.replica(store).is_earlier_release = true;
    }
    walk.faults = [1, 3, 8, 20][walk.cluster.random.below(4) as usize];
    for _ in 0..STEPS {
        walk.act();
        walk.cluster.check()?;
    }
    if mutation.is_none() {
        walk.heal()?;
    }
    let mut counts = walk.cluster.counts;
    for replica in &walk.cluster.replicas {
        counts.truncations += replica.counts.truncations;
        counts.lower_epochs += replica.counts.lower_epochs;
        counts.overlaps += replica.counts.overlaps;
        counts.withdrawals += replica.counts.withdrawals;
    }
    Ok(counts)
}

#[test]
fn committed_records_survive_random_histories() {
    // This is rare in some worlds.
    let mut lower_epochs = None;
    for world in WORLDS {
        let mut total = ClusterCounts::default();
        let seeds = seeds(200, 20_000);
        let histories = seeds.end - seeds.start;
        for seed in seeds {
            let counts = run(seed, world, Disks::Reliable, None);
            let counts =
                counts.unwrap_or_else(|wrong| panic!("{}, seed {seed}: {wrong}", world.name));
            total.commits += counts.commits;
            total.answers += counts.answers;
            total.epochs += counts.epochs;
            total.moves += counts.moves;
            total.returns += counts.returns;
            total.restarts += counts.restarts;
            total.truncations += counts.truncations;
            total.lower_epochs += counts.lower_epochs;
            total.overlaps += counts.overlaps;
            total.withdrawals += counts.withdrawals;
        }
        report(&format!("{}, {histories} histories: {total:?}", world.name));
        if histories == 1 {
            continue;
        }
        assert!(total.commits > 0 && total.answers > 0 && total.epochs > 0, "{total:?}");
        assert!(total.restarts > 0 && total.truncations > 0, "{total:?}");
        assert!(total.overlaps > 0 && total.withdrawals > 0, "{total:?}");
        *lower_epochs.get_or_insert(0) += total.lower_epochs;
        assert!(total.moves > 0 || world.circles.len() == 1, "{total:?}");
        assert!(total.returns > 0, "{total:?}");
    }
    assert_ne!(lower_epochs, Some(0), "no append of a lower epoch after a truncation");
}

#[test]
fn committed_records_survive_disks_that_go_back() {
    let (mut histories, mut losses, mut waits) = (0, 0, 0);
    for seed in seeds(1_000, 20_000) {
        let world = WORLDS[seed as usize % WORLDS.len()];
        let counts = run(seed, world, Disks::GoBack, None);
        let counts = counts.unwrap_or_else(|wrong| panic!("{}, seed {seed}: {wrong}", world.name));
        (histories, losses, waits) = (histories + 1, losses + counts.losses, waits + counts.waits);
    }
    report(&format!(
        "{histories} histories: {losses} roll-backs of committed records, {waits} waits"
    ));
    assert!(histories == 1 || losses > 0 && waits > 0);
}

/// The first history in which a planted bug breaks an invariant.
fn catch(mutation: OuroborosMutation, disks: Disks, histories: u64) -> Option<String> {
    (0..histories).find_map(|seed| {
        let caught = |world: &World| {
            run(seed, *world, disks, Some(mutation)).err().map(|wrong| (world.name, wrong))
        };
        let (world, wrong) = WORLDS.iter().find_map(caught)?;
        Some(format!("{world}, history {seed}: {wrong}"))
    })
}

#[test]
fn deliberate_bugs_are_detected() {
    use OuroborosMutation as Bug;
    // Directed traces catch the other ones.
    for mutation in [
        Bug::MatchingSkipped,
        Bug::MinInSyncIgnored,
        Bug::DurableBeforeSync,
        Bug::HeadServesBeforeTail,
        Bug::SealIgnored,
        Bug::EligibleStoreLearns,
        Bug::IncarnationIgnored,
        Bug::LeftRowChanges,
        Bug::EnterCountsTwice,
        Bug::AllStoresEnterEligible,
        Bug::EpochReusedAfterMove,
        Bug::LearnerIsSource,
        Bug::CaughtUpByLength,
        Bug::LearnerJoinsEarly,
        Bug::OldAppendAccepted,
        Bug::RetryAnsweredAtOnce,
        Bug::SourceSyncIgnored,
        Bug::StableBeforeSync,
        Bug::WithdrawnOffsetsReused,
        Bug::CrashedMemberSuffices,
        Bug::CrashedMemberStays,
    ] {
        let disks = match mutation {
            Bug::CrashedMemberSuffices | Bug::CrashedMemberStays => Disks::GoBack,
            _ => Disks::Reliable,
        };
        let caught = catch(mutation, disks, 1_000);
        let caught = caught.unwrap_or_else(|| panic!("{mutation:?} was not detected"));
        report(&format!("{mutation:?} is caught: {caught}"));
    }
}
