//! Kills every actor once, under load. Its supervisors must restart exactly the actors that their
//! strategies name. Clients may only see errors that they retry.

use pyralog_simulated::simulate;
use pyralog_tests::actors::{self, ActorInfo};
use pyralog_tests::checker::assert_none;
use pyralog_tests::kafka::{KafkaClient, code};
use pyralog_tests::load::{LoadPlan, ProducerLoad};
use pyralog_tests::node::{EXIT_TIMEOUT, NodePlan, READY_TIMEOUT, ServerProcess};
use pyralog_tests::wait;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

const PRODUCERS: usize = 4;
/// Acknowledged records that show that clients are served again.
const RECORDS_AFTER: u64 = 400;
/// Errors that every client retries: leader not available, not leader, request timed out, storage
/// error.
const RETRIES: [i16; 4] = [5, 6, 7, code::KAFKA_STORAGE_ERROR];
/// The exit code of a command with unknown outcome. The killed actor may be the one that had to
/// respond.
const UNKNOWN: i32 = 4;
/// The root supervisor gives up after more restarts than this within the period.
const ROOT_RESTARTS_MAX: usize = 5;
const ROOT_PERIOD: Duration = Duration::from_secs(10);

fn tree(plan: &NodePlan) -> Option<ActorInfo> {
    actors::ActorInfo::tree_by_http(plan).ok()
}

/// True if all permanent actors run again, and those in `restarted` are new starts. Temporary
/// actors in `restarted` must be gone.
fn is_whole(before: &ActorInfo, after: &ActorInfo, restarted: &BTreeSet<String>) -> bool {
    let generations = after.generations();
    let lives: BTreeSet<&str> = after
        .all()
        .into_iter()
        .filter(|actor| actor.is_up())
        .map(|actor| actor.path.as_str())
        .collect();
    before.all().into_iter().all(|actor| {
        match (restarted.contains(&actor.path), actor.is_temporary()) {
            (true, true) => !generations.contains_key(&actor.path),
            (true, false) => {
                lives.contains(actor.path.as_str()) && generations[&actor.path] > actor.generation
            }
            (false, true) => true,
            (false, false) => lives.contains(actor.path.as_str()),
        }
    })
}

/// The paths of actors that are gone or were restarted.
fn observed(before: &ActorInfo, after: &ActorInfo) -> BTreeSet<String> {
    let generations = after.generations();
    let changed = |actor: &&ActorInfo| generations.get(&actor.path) != Some(&actor.generation);
    before.all().into_iter().filter(changed).map(|actor| actor.path.clone()).collect()
}

/// The actor to kill. If a temporary actor has ended meanwhile, another one of the same kind.
fn victim(listed: &ActorInfo, now: &ActorInfo) -> String {
    let all = now.all();
    let same = all.iter().find(|actor| actor.path == listed.path);
    let alike = || all.iter().find(|actor| listed.is_temporary() && actor.kind == listed.kind);
    let found = same.or_else(alike);
    found
        .unwrap_or_else(|| panic!("{} is missing, and no similar actor exists", listed.path))
        .path
        .clone()
}

/// Kills an actor. Waits until the tree is complete and clients are served.
fn strike(plan: &NodePlan, node: &ServerProcess, load: &ProducerLoad, listed: &ActorInfo) {
    let before = wait::until(READY_TIMEOUT, || tree(plan)).expect("a tree");
    let path = victim(listed, &before);
    let expected = before.restarted_with(&path);
    assert!(expected.contains(&path), "{path} is not in the tree");
    let killed = actors::kill(plan, &path);
    assert!([0, UNKNOWN].contains(&killed.code), "{path}: {}", killed.stderr);

    let mut last = None;
    let healed = wait::until(READY_TIMEOUT, || {
        let after = tree(plan)?;
        let whole = is_whole(&before, &after, &expected);
        last = Some(after);
        whole.then(|| last.clone()).flatten()
    });
    let Some(after) = healed else {
        let states = last.map(|tree| {
            tree.all()
                .iter()
                .map(|actor| format!("{} {} {}", actor.path, actor.state, actor.generation))
                .collect::<Vec<_>>()
        });
        panic!(
            "the tree is not whole after {path} was killed; expected {expected:?}, found {states:#?}\n{}",
            node.tail()
        );
    };
    assert_eq!(observed(&before, &after), expected, "killed {path}");
    let wanted = load.acknowledged() + RECORDS_AFTER;
    assert!(
        wait::holds(READY_TIMEOUT, || load.acknowledged() >= wanted),
        "no service after {path}\n{}",
        node.tail()
    );
    println!("killed {path} ({}): {} restarted or gone", listed.kind, expected.len());
}

#[test]
fn every_actor_is_restarted_by_its_supervisors() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let plan =
            NodePlan::new(&folder.path().join("data"), folder.path()).argument("--debug-faults");
        let mut node = plan.start().unwrap();
        let created =
            KafkaClient::connect(plan.kafka()).unwrap().create("heal", PRODUCERS as i32).unwrap();
        assert_eq!(created, code::NONE);
        let load = ProducerLoad::start(LoadPlan {
            address: plan.kafka(),
            topic: "heal".into(),
            producers: PRODUCERS,
            batch_records: 20,
            in_flight: 2,
        });
        assert!(wait::holds(READY_TIMEOUT, || load.acknowledged() >= RECORDS_AFTER));

        let table = ActorInfo::tree(&plan).unwrap();
        let (root, rest) =
            table.all().split_first().map(|(root, rest)| ((*root).clone(), rest.to_vec())).unwrap();
        assert!(rest.len() > 10, "a short table: {table:?}");
        assert!(
            rest.iter().any(|actor| actor.is_temporary()),
            "no connections in the table: {table:?}"
        );
        let mut root_restarts: Vec<Instant> = Vec::new();
        for listed in &rest {
            let is_child_of_root = listed.path.matches('/').count() == 1;
            if is_child_of_root
                && let Some(oldest) = root_restarts.iter().nth_back(ROOT_RESTARTS_MAX - 1)
            {
                std::thread::sleep(ROOT_PERIOD.saturating_sub(oldest.elapsed()));
            }
            strike(&plan, &node, &load, listed);
            if is_child_of_root {
                root_restarts.push(Instant::now());
            }
        }
        println!("killed {} actors of the table and the root", rest.len());

        // No supervisor restarts the root, so the process ends.
        let killed = actors::kill(&plan, &root.path);
        assert!([0, UNKNOWN].contains(&killed.code), "{}", killed.stderr);
        let status = node.wait_end(EXIT_TIMEOUT).unwrap();
        assert!(!status.success(), "the root supervisor failed, but the exit status was 0");
        let node = plan.start().unwrap();

        let outcome = load.stop();
        let anomalies = outcome.find_anomalies(plan.kafka(), "heal").unwrap();
        println!("{} records acknowledged, codes {:?}", outcome.acknowledged(), outcome.codes);
        assert_none(&anomalies, "after the restarts");
        let fatal: Vec<_> = outcome.codes.keys().filter(|code| !RETRIES.contains(code)).collect();
        assert!(fatal.is_empty(), "codes that no client retries: {:?}", outcome.codes);
        node.stop().unwrap();
    });
}

#[test]
fn debug_faults_are_disabled_by_default() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let plan = NodePlan::new(&folder.path().join("data"), folder.path());
        let node = plan.start().unwrap();
        let before = ActorInfo::tree(&plan).unwrap();
        let refused = actors::kill(&plan, "pyralog/store");
        assert_eq!(refused.code, 1, "{}", refused.stderr);
        assert!(refused.stderr.contains("debug-disabled"), "{}", refused.stderr);
        let after = ActorInfo::tree(&plan).unwrap();
        let permanent = |tree: &ActorInfo| -> Vec<_> {
            tree.all()
                .iter()
                .filter(|actor| !actor.is_temporary())
                .map(|actor| (actor.path.clone(), actor.generation))
                .collect()
        };
        assert_eq!(permanent(&before), permanent(&after));
        node.stop().unwrap();
    });
}
