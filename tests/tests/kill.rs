//! Kills a node under load, while it serves and while it starts. Every acknowledged record must
//! exist afterwards, at its offset and in order.

use pyralog_tests::checker::assert_none;
use pyralog_tests::kafka::{KafkaClient, code};
use pyralog_tests::load::{LoadPlan, ProducerLoad};
use pyralog_tests::node::{NodePlan, READY_TIMEOUT, ServerProcess};
use pyralog_tests::rng::{self, SeededRng};
use pyralog_tests::wait;
use std::time::Duration;

const PRODUCERS: usize = 5;
const ACKNOWLEDGED_MIN: u64 = 100_000;
/// A starting node is killed within this time after its first request.
const START_MICROS_MAX: usize = 60_000;

/// The activity at the time of a kill.
struct Kill {
    starting: bool,
    producers_in_flight: usize,
}

struct Run {
    kills: usize,
    /// The longest delay of the next kill in a start. It is halved after a start that was faster.
    start_micros: usize,
    rng: SeededRng,
    load: ProducerLoad,
    plan: NodePlan,
    log: Vec<Kill>,
}

impl Run {
    /// The number of kills before `ready`. It is at least a third of all kills.
    fn starts_wanted(&self) -> usize {
        self.kills * 9 / 20
    }

    fn starts(&self) -> usize {
        self.log.iter().filter(|kill| kill.starting).count()
    }

    /// Kills and restarts the node until there were enough kills of both kinds.
    fn kill_repeatedly(&mut self, mut node: ServerProcess) -> ServerProcess {
        let each = ACKNOWLEDGED_MIN / (self.kills - self.starts_wanted()) as u64 + 1;
        while self.log.len() < self.kills || self.starts() < self.starts_wanted() {
            assert!(self.log.len() < 4 * self.kills, "only {} kills in starts", self.starts());
            node.wait_ready(READY_TIMEOUT).unwrap();
            self.kill_serving(node, each);
            node = self.plan.spawn().unwrap();
            // Sometimes the next start is killed too, so that a recovery begins with the files of
            // an interrupted recovery.
            for _ in 0..=self.rng.below(2) {
                if self.starts() < self.starts_wanted() {
                    node = self.kill_starting(node);
                }
            }
        }
        node.wait_ready(READY_TIMEOUT).unwrap();
        node
    }

    /// Waits for `each` more acknowledgements, and kills the node while every producer has a
    /// request in flight.
    fn kill_serving(&mut self, node: ServerProcess, each: u64) {
        let wanted = self.load.acknowledged() + each;
        let served = wait::holds(READY_TIMEOUT, || self.load.acknowledged() >= wanted);
        assert!(served, "no acknowledgements after a restart\n{}", node.tail());
        let all = wait::until(READY_TIMEOUT, || {
            Some(self.load.producers_in_flight()).filter(|count| *count == PRODUCERS)
        });
        let producers_in_flight = all.expect("producers without requests in flight");
        node.kill().unwrap();
        self.log.push(Kill { starting: false, producers_in_flight });
    }

    /// Kills a starting node after producers have sent it a request. Its socket accepts requests
    /// long before the node is ready. If the start finishes first, the node lives and the kill
    /// does not count.
    fn kill_starting(&mut self, mut node: ServerProcess) -> ServerProcess {
        let begun =
            wait::holds(READY_TIMEOUT, || self.load.producers_in_flight() > 0 || !node.is_alive());
        assert!(begun && node.is_alive(), "the start failed\n{}", node.tail());
        // The kill can hit any moment of the recovery.
        std::thread::sleep(Duration::from_micros(self.rng.below(self.start_micros) as u64));
        let producers_in_flight = self.load.producers_in_flight();
        if node.is_ready() || producers_in_flight == 0 {
            self.start_micros = self.start_micros.div_ceil(2);
            return node;
        }
        node.kill().unwrap();
        self.log.push(Kill { starting: true, producers_in_flight });
        self.plan.spawn().unwrap()
    }
}

fn kills() -> usize {
    pyralog_effort::choose(8, 24, 100)
}

#[test]
#[ignore = "soak: kills real processes at random"]
fn acknowledged_records_survive_sigkills() {
    let seed = rng::seed();
    let folder = tempfile::tempdir().unwrap();
    let plan = NodePlan::new(&folder.path().join("data"), folder.path());
    let node = plan.start().unwrap();
    let created =
        KafkaClient::connect(plan.kafka()).unwrap().create("kills", PRODUCERS as i32).unwrap();
    assert_eq!(created, code::NONE);
    let load = ProducerLoad::start(LoadPlan {
        address: plan.kafka(),
        topic: "kills".into(),
        producers: PRODUCERS,
        batch_records: 40,
        in_flight: 4,
    });
    let mut run = Run {
        kills: kills(),
        start_micros: START_MICROS_MAX,
        rng: SeededRng::new(seed),
        load,
        plan: plan.clone(),
        log: Vec::new(),
    };
    let node = run.kill_repeatedly(node);
    let (starts, log) = (run.starts(), run.log);
    let outcome = run.load.stop();
    let anomalies = outcome.find_anomalies(plan.kafka(), "kills").unwrap();
    println!(
        "seed {seed}: {} kills, {starts} of them in starts, {} records acknowledged, {} connections broken, codes {:?}",
        log.len(),
        outcome.acknowledged(),
        outcome.broken,
        outcome.codes,
    );
    assert_none(&anomalies, format!("seed {seed}"));
    node.stop().unwrap();

    // The run proves nothing if no requests were in flight at the kills.
    assert!(
        starts * 3 >= kills(),
        "this run proves nothing: {starts} of {} kills in starts",
        log.len()
    );
    let serving = |kill: &&Kill| !kill.starting;
    assert!(
        log.iter().filter(serving).all(|kill| kill.producers_in_flight == PRODUCERS),
        "this run proves nothing: producers without requests in flight"
    );
    assert!(
        log.iter().all(|kill| kill.producers_in_flight > 0),
        "this run proves nothing: no requests in flight"
    );
    assert!(
        outcome.acknowledged() as u64 >= ACKNOWLEDGED_MIN,
        "this run proves nothing: {} records",
        outcome.acknowledged()
    );
}
