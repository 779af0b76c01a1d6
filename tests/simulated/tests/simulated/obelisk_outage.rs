//! The Obelisk is killed or paused for longer than the lease. Writes and reads continue without
//! delay. Calls that need the Obelisk return an error, and succeed again after it is back.

use pyralog_simulated::simulate;
use pyralog_tests::checker::assert_none;
use pyralog_tests::http;
use pyralog_tests::issued::{IssuedValue, ValueConsumer, check_values, request_values};
use pyralog_tests::journal::{TimedWrite, WriteJournal, between, percentile};
use pyralog_tests::kafka::{KafkaClient, code};
use pyralog_tests::node::{NodePlan, READY_TIMEOUT};
use pyralog_tests::tiers::{TierProcesses, scarab_ids, status};
use pyralog_tests::wait;
use serde_json::json;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

const LOG: &str = "away";
/// The lease is extended after half of its term, so at least half is left when the Obelisk stops.
const TERM: Duration = Duration::from_secs(4);
/// A tolerance for the end of the lease, which depends on the Pyramid's clock and on an extension
/// in progress.
const MARGIN: Duration = Duration::from_millis(500);
/// The time limit for recovery: the longest pause between two connection attempts, on a busy
/// machine.
const BACK_WITHIN: Duration = Duration::from_secs(15);
/// The time limit for an error that tells a client to retry.
const SESSION_WITHIN: Duration = Duration::from_secs(3);
/// The time limit for all other errors.
const REFUSED_WITHIN: Duration = Duration::from_secs(7);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outage {
    Killed,
    Frozen,
}

/// The moments that separate the phases of a test.
struct Moments {
    began: Instant,
    obelisk_stopped: Instant,
    lease_ended: Instant,
    stopped: Instant,
}

#[test]
fn writes_continue_without_a_killed_obelisk() {
    simulate(|| {
        check_outage(Outage::Killed);
    });
}

#[test]
fn writes_continue_without_a_paused_obelisk() {
    simulate(|| {
        check_outage(Outage::Frozen);
    });
}

/// The lease expires while the Pyramid is paused, and another node's lease may begin.
#[test]
fn a_pyramid_paused_beyond_its_lease_issues_no_id_twice() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let tiers = start(folder.path());
        let (pyramid, obelisk) = (tiers.pyramid_plan.http(), tiers.obelisk_plan.http());
        let journal = WriteJournal::start(tiers.pyramid_plan.kafka(), LOG);
        let consumers = [
            ValueConsumer::start("ids of the pyramid", pyramid, IssuedValue::Ids(50)),
            ValueConsumer::start("ids of the obelisk", obelisk, IssuedValue::Ids(50)),
        ];
        for freeze in 0..2 {
            let before: Vec<u64> = consumers.iter().map(ValueConsumer::received).collect();
            let written = journal.written();
            let served = wait::holds(READY_TIMEOUT, || {
                let enough =
                    |(one, before): (&ValueConsumer, &u64)| one.received() > before + 1_000;
                journal.written() > written + 200 && consumers.iter().zip(&before).all(enough)
            });
            assert!(served, "freeze {freeze}\n{}", tiers.tails());
            tiers.freeze_pyramid().unwrap();
            wait_until(Instant::now() + TERM + MARGIN);
            tiers.thaw_pyramid().unwrap();
        }
        let received = consumers[0].received();
        let back = wait::holds(BACK_WITHIN, || consumers[0].received() > received + 1_000);
        assert!(back, "{}", tiers.tails());
        let (writes, errors) = journal.stop();
        assert!(errors.is_empty(), "{errors:?}");
        let streams = consumers.map(ValueConsumer::stop);
        let ids: Vec<u64> =
            scarab_ids(&tiers.pyramid_plan, LOG, 0).unwrap().into_iter().flatten().collect();
        println!(
            "{} of {} records have ids; refused {:?}",
            ids.len(),
            writes.len(),
            streams[0].refused
        );
        let issued = streams.iter().map(|stream| (stream.name.as_str(), stream.values.as_slice()));
        assert_none(&check_values(issued.chain([("records", ids.as_slice())])), "ids");
    });
}

#[test]
fn a_new_pyramid_waits_for_its_first_obelisk() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let obelisk = NodePlan::obelisk(folder.path());
        let pyramid = NodePlan::pyramid(folder.path(), "pyramid-1", &[obelisk.link_port]);
        let mut node = pyramid.spawn().unwrap();
        let says_so = || node.stderr().contains("no Obelisk at") && node.readyz() == Some(503);
        assert!(wait::holds(READY_TIMEOUT, says_so), "{}", node.tail());
        assert!(node.is_alive() && !node.is_ready(), "{}", node.tail());
        let _obelisk = obelisk.start().unwrap();
        node.wait_ready(BACK_WITHIN).unwrap();
        let mut client = KafkaClient::connect(pyramid.kafka()).unwrap();
        assert_eq!(client.create(LOG, 1).unwrap(), code::NONE);
    });
}

fn check_outage(away: Outage) {
    let folder = tempfile::tempdir().unwrap();
    let mut tiers = start(folder.path());
    let (kafka, http) = (tiers.pyramid_plan.kafka(), tiers.pyramid_plan.http());
    let mut leased: Vec<u64> =
        request_values(http, &IssuedValue::Counter("leased".into(), 5)).unwrap();
    let journal = WriteJournal::start(kafka, LOG);
    let began = Instant::now();
    assert!(wait::holds(READY_TIMEOUT, || journal.written() > 300), "{}", tiers.tails());

    stop_obelisk(&mut tiers, away);
    let obelisk_stopped = Instant::now();
    // This request starts before anybody can know that the Obelisk is gone.
    let early = std::thread::spawn(move || {
        http::post(http, "/v1/logs", &json!({ "name": "early" })).unwrap()
    });
    check_session_is_refused(kafka);
    let ids = request_values(http, &IssuedValue::Ids(100));
    assert!(
        ids.is_ok() || obelisk_stopped.elapsed() > TERM / 2 - MARGIN,
        "ids within the lease: {ids:?}"
    );
    wait_until(obelisk_stopped + TERM + MARGIN);
    let lease_ended = Instant::now();
    check_waiting_changes_are_reported(http);
    check_session_is_refused(kafka);
    leased.extend(
        request_values(http, &IssuedValue::Counter("leased".into(), 100)).expect("a leased block"),
    );
    let written = journal.written() + 200;
    assert!(wait::holds(READY_TIMEOUT, || journal.written() > written), "{}", tiers.tails());
    assert!(
        wait::holds(READY_TIMEOUT, || journal.read() >= written as u64),
        "readers must continue"
    );
    let stopped = Instant::now();
    let (writes, errors) = journal.stop();
    assert!(errors.is_empty(), "{errors:?}");
    let moments = Moments { began, obelisk_stopped, lease_ended, stopped };
    check_writes(away, &tiers.pyramid_plan, &writes, &moments);

    let acknowledged = writes.len();
    pyramid_starts_alone(&mut tiers, acknowledged);
    leased.extend(restore_obelisk(&mut tiers, away));
    check_refused_log_is_not_created(kafka, &early.join().unwrap());
    let once: BTreeSet<u64> = leased.iter().copied().collect();
    assert_eq!(once.len(), leased.len(), "a leased value was issued twice: {leased:?}");
    assert!(leased.is_sorted(), "{leased:?}");
}

fn start(folder: &Path) -> TierProcesses {
    let mut obelisk = NodePlan::obelisk(folder);
    let term = ("PYRALOG_OBELISK_LEASE_TERM".to_owned(), format!("{}s", TERM.as_secs()));
    obelisk.environment.push(term);
    let pyramid = NodePlan::pyramid(folder, "pyramid-1", &[obelisk.link_port]);
    let tiers = TierProcesses::start_as(obelisk, pyramid).unwrap();
    let mut client = KafkaClient::connect(tiers.pyramid_plan.kafka()).unwrap();
    assert_eq!(client.create(LOG, 1).unwrap(), code::NONE);
    tiers.create_counter("exact", "exact").unwrap();
    tiers.create_counter("leased", "leased").unwrap();
    tiers.wait_leased().unwrap();
    tiers
}

fn stop_obelisk(tiers: &mut TierProcesses, away: Outage) {
    match away {
        Outage::Killed => tiers.kill_obelisk().unwrap(),
        Outage::Frozen => tiers.freeze_obelisk().unwrap(),
    }
}

/// Checks that a request for a producer id returns an error that every client retries.
fn check_session_is_refused(kafka: SocketAddr) {
    let started = Instant::now();
    let (answer, ..) = KafkaClient::connect(kafka).unwrap().init_producer().unwrap();
    let took = started.elapsed();
    assert_eq!(answer, code::COORDINATOR_LOAD_IN_PROGRESS);
    assert!(took < SESSION_WITHIN, "{took:?}");
}

/// Checks the errors after the lease has expired.
fn check_waiting_changes_are_reported(http: SocketAddr) {
    let requests = [
        ("/v1/logs", json!({ "name": "nobody-decides" })),
        ("/v1/counters", json!({ "name": "nobody-counts" })),
        ("/v1/counters/exact", json!({ "count": 3 })),
        ("/v1/ids", json!({ "count": 1 })),
        ("/v1/timestamps/unique", json!({})),
    ];
    for (path, body) in requests {
        let started = Instant::now();
        let refused = http::post(http, path, &body).unwrap();
        let took = started.elapsed();
        assert!(took < REFUSED_WITHIN, "{path}: {took:?}");
        assert_eq!(refused.status, 503, "{path}: {}", refused.body);
        assert!(refused.body.contains("obelisk-away"), "{path}: {}", refused.body);
        assert!(refused.body.contains("try again"), "{path}: {}", refused.body);
    }
}

fn check_writes(away: Outage, plan: &NodePlan, writes: &[TimedWrite], moments: &Moments) {
    let ids = scarab_ids(plan, LOG, 0).unwrap();
    assert_eq!(ids.len(), writes.len(), "every record must exist exactly once");
    let before = between(writes, moments.began, moments.obelisk_stopped);
    let within =
        between(writes, moments.obelisk_stopped, moments.obelisk_stopped + TERM / 2 - MARGIN);
    let beyond = between(writes, moments.lease_ended, moments.stopped);
    let have = |writes: &[TimedWrite]| {
        writes.iter().filter(|write| ids[write.offset as usize].is_some()).count()
    };
    assert_eq!((have(&before), have(&within)), (before.len(), within.len()), "ids of the lease");
    assert_eq!(have(&beyond), 0, "ids beyond the lease");
    let given: Vec<u64> = ids.iter().flatten().copied().collect();
    assert!(given.is_sorted_by(|before, after| before < after), "ids of records must increase");
    for (phase, writes) in [("before", &before), ("within", &within), ("beyond", &beyond)] {
        println!(
            "{away:?}, {phase} the lease's end: {} writes, p50 {:?}, p99 {:?}, longest {:?}",
            writes.len(),
            percentile(writes, 50),
            percentile(writes, 99),
            percentile(writes, 100),
        );
        assert!(writes.len() > 100, "{phase}: only {} writes", writes.len());
        // Allows no waiting for the Obelisk.
        let limit = percentile(&before, 50) * 2 + Duration::from_millis(3);
        let [median, longest] = [50, 100].map(|percent| percentile(writes, percent));
        assert!(median < limit, "{phase}: p50 {median:?}");
        assert!(longest < Duration::from_secs(2), "{phase}: a write waited");
    }
}

/// A Pyramid that starts without an Obelisk serves its data.
fn pyramid_starts_alone(tiers: &mut TierProcesses, acknowledged: usize) {
    tiers.kill_pyramid().unwrap();
    let started = Instant::now();
    tiers.start_pyramid().unwrap();
    println!("a Pyramid without an Obelisk is ready after {:?}", started.elapsed());
    let (kafka, http) = (tiers.pyramid_plan.kafka(), tiers.pyramid_plan.http());
    assert_eq!(tiers.pyramid().readyz(), Some(200));
    let mut client = KafkaClient::connect(kafka).unwrap();
    let there: i32 = client.read_all(LOG, 0).unwrap().iter().map(|batch| batch.record_count).sum();
    assert_eq!(there as usize, acknowledged);
    let record = [pyralog_tests::batch::PlainRecord::value("alone")];
    for _ in 0..20 {
        let produced = client.produce(LOG, 0, pyralog_tests::batch::encode(&record)).unwrap();
        assert_eq!(produced.code, code::NONE);
    }
    let ids = scarab_ids(&tiers.pyramid_plan, LOG, 0).unwrap();
    assert_eq!(ids.len(), acknowledged + 20);
    assert!(ids[acknowledged..].iter().all(Option::is_none), "it must have no lease");
    check_session_is_refused(kafka);
    // The block was lost with the process.
    let refused = request_values(http, &IssuedValue::Counter("leased".into(), 1));
    assert_eq!(refused, Err("obelisk-away".into()));
    // The first request for a lease may time out a little later than that request.
    let shown = || status(&tiers.pyramid_plan).unwrap();
    let has_error = wait::holds(REFUSED_WITHIN, || shown()["coordination_error"].is_string());
    assert!(has_error && shown()["lease"].is_null(), "{}", shown());
}

/// Brings the Obelisk back. Everything must recover without further action.
fn restore_obelisk(tiers: &mut TierProcesses, away: Outage) -> Vec<u64> {
    let back = Instant::now();
    match away {
        Outage::Killed => tiers.start_obelisk().unwrap(),
        Outage::Frozen => tiers.thaw_obelisk().unwrap(),
    }
    let (kafka, http) = (tiers.pyramid_plan.kafka(), tiers.pyramid_plan.http());
    let within = |what: &str, mut holds: Box<dyn FnMut() -> bool + '_>| {
        assert!(wait::holds(BACK_WITHIN, &mut holds), "{what}\n{}", tiers.tails());
        println!("{away:?}, back: {what} after {:?}", back.elapsed());
    };
    let mut client = KafkaClient::connect(kafka).unwrap();
    within("a log", Box::new(|| client.create("decided", 1).unwrap() == code::NONE));
    let mut client = KafkaClient::connect(kafka).unwrap();
    within("a session", Box::new(|| client.init_producer().unwrap().0 == code::NONE));
    let exact = IssuedValue::Counter("exact".into(), 3);
    within("an exact counter", Box::new(|| request_values(http, &exact).is_ok()));
    let mut client = KafkaClient::connect(kafka).unwrap();
    within("ids in records", Box::new(|| has_id(&mut client, http)));
    within("ids", Box::new(|| request_values(http, &IssuedValue::Ids(1)).is_ok()));
    request_values(http, &IssuedValue::Counter("leased".into(), 10)).unwrap()
}

/// After `obelisk-away` a change is never applied later. Only `timeout` leaves that open.
fn check_refused_log_is_not_created(kafka: SocketAddr, early: &http::HttpResponse) {
    let mut client = KafkaClient::connect(kafka).unwrap();
    let mut is_there = |name: &str| client.metadata(name, false).unwrap().0 == code::NONE;
    assert!(!is_there("nobody-decides"));
    println!("the response to the first change was {} {}", early.status, early.body);
    assert!(early.status >= 500, "{}", early.body);
    let unknown = early.body.contains("may or may not");
    assert!(unknown || (early.body.contains("obelisk-away") && !is_there("early")));
}

/// Whether a new record gets an id.
fn has_id(client: &mut KafkaClient, http: SocketAddr) -> bool {
    let record = [pyralog_tests::batch::PlainRecord::value("back")];
    let produced = client.produce(LOG, 0, pyralog_tests::batch::encode(&record)).unwrap();
    let path =
        format!("/v1/logs/{LOG}/records?from={}&limit=1&until_end=true", produced.base_offset);
    http::get(http, &path).unwrap().body.contains("\"scarab_id\":\"")
}

fn wait_until(moment: Instant) {
    std::thread::sleep(moment.saturating_duration_since(Instant::now()));
}
