//! An Obelisk and a Pyramid in separate processes are killed repeatedly under load. Writes
//! continue while the Obelisk is stopped, and ids, producer ids and counter values are never
//! issued twice.

use pyralog_tests::checker::assert_none;
use pyralog_tests::http;
use pyralog_tests::idempotent::IdempotentLoad;
use pyralog_tests::issued::{
    IssuedStream, IssuedValue, ValueConsumer, assert_unique, request_values,
};
use pyralog_tests::kafka::{KafkaClient, code};
use pyralog_tests::node::READY_TIMEOUT;
use pyralog_tests::rng::{self, SeededRng};
use pyralog_tests::tiers::{TierProcesses, record_ids};
use pyralog_tests::wait;
use serde_json::json;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

const PRODUCERS: usize = 3;
/// The batches of one producer id. The number is small, so that producers often need a new id.
const SESSION_BATCHES: u64 = 40;
/// The acknowledged records between two kills.
const RECORDS_EACH: u64 = 600;
const LOG: &str = "tiers";
/// A log that is written without a producer id.
const PLAIN: &str = "plain";
/// One of this many outages of the Obelisk lasts until a change is refused. In the other cases the
/// change waits and succeeds.
const REFUSED_OF: usize = 5;

/// A change that was requested while the Obelisk was stopped.
struct Awaited {
    name: String,
    answer: JoinHandle<Answer>,
}

/// `None` if the change was applied, else the public error code.
type Answer = Result<Option<String>, String>;

/// Values of single requests.
type Asked = Vec<IssuedStream>;

fn consumers(tiers: &TierProcesses) -> Vec<ValueConsumer> {
    let (obelisk, pyramid) = (tiers.obelisk_plan.http(), tiers.pyramid_plan.http());
    let counter = |name: &str| IssuedValue::Counter(name.into(), 7);
    vec![
        ValueConsumer::start("ids of the obelisk", obelisk, IssuedValue::Ids(100)),
        ValueConsumer::start("ids of the pyramid", pyramid, IssuedValue::Ids(100)),
        ValueConsumer::start("exact at the obelisk", obelisk, counter("exact")),
        ValueConsumer::start("exact at the pyramid", pyramid, counter("exact")),
        ValueConsumer::start("leased at the pyramid", pyramid, counter("leased")),
    ]
}

#[test]
#[ignore = "soak: kills real processes at random"]
fn either_tier_can_be_killed_at_any_time() {
    let kills = pyralog_effort::choose(6, 20, 60);
    let seed = rng::seed();
    let mut rng = SeededRng::new(seed);
    let folder = tempfile::tempdir().unwrap();
    let mut tiers = TierProcesses::start(folder.path()).unwrap();
    let kafka = tiers.pyramid_plan.kafka();
    assert_eq!(
        KafkaClient::connect(kafka).unwrap().create(LOG, PRODUCERS as i32).unwrap(),
        code::NONE
    );
    assert_eq!(KafkaClient::connect(kafka).unwrap().create(PLAIN, 1).unwrap(), code::NONE);
    tiers.create_counter("exact", "exact").unwrap();
    tiers.create_counter("leased", "leased").unwrap();
    let load = IdempotentLoad::start(kafka, LOG, PRODUCERS, 20, SESSION_BATCHES);
    let consumers = consumers(&tiers);

    let began = Instant::now();
    let (mut of_obelisk, mut of_pyramid, mut created) = (0, 0, Vec::new());
    let (mut awaited, mut asked) = (Vec::new(), Asked::new());
    for kill in 0..kills {
        let before: Vec<u64> = consumers.iter().map(ValueConsumer::received).collect();
        let (records, sessions) = (load.acknowledged(), load.sessions());
        let all_served = wait::holds(READY_TIMEOUT, || {
            load.acknowledged() >= records + RECORDS_EACH
                && load.sessions() > sessions
                && consumers.iter().zip(&before).all(|(one, before)| one.received() > *before)
        });
        assert!(
            all_served,
            "seed {seed}, kill {kill}: {} records, {} sessions, {:?}\n{}",
            load.acknowledged() - records,
            load.sessions() - sessions,
            consumers.iter().zip(&before).map(|(c, b)| c.received() - b).collect::<Vec<_>>(),
            tiers.tails()
        );
        thread::sleep(Duration::from_micros(rng.below(20_000) as u64));
        if kill % 2 == 0 {
            tiers.kill_obelisk().unwrap();
            asked.push(obelisk_is_away(&tiers, &load));
            let change = create_in_the_background(tiers.pyramid_plan.http(), kill);
            if of_obelisk % REFUSED_OF == 0 {
                change_is_refused(change);
            } else {
                awaited.push(change);
            }
            of_obelisk += 1;
            tiers.start_obelisk().unwrap();
        } else {
            tiers.kill_pyramid().unwrap();
            of_pyramid += 1;
            asked.extend(pyramid_is_away(&tiers));
            // Sometimes both are stopped and restart at the same time.
            if rng.below(3) == 0 {
                tiers.kill_obelisk().unwrap();
                of_obelisk += 1;
                tiers.start_obelisk().unwrap();
            }
            tiers.start_pyramid().unwrap();
        }
        let name = format!("created-{kill}");
        let answer = wait::until(READY_TIMEOUT, || {
            let answer = KafkaClient::connect(kafka).ok()?.create(&name, 1).ok()?;
            [code::NONE, code::TOPIC_ALREADY_EXISTS].contains(&answer).then_some(answer)
        });
        assert!(answer.is_some(), "{name} was not created\n{}", tiers.tails());
        created.push(name);
    }

    let outcome = load.stop().unwrap();
    let streams: Vec<IssuedStream> = consumers.into_iter().map(ValueConsumer::stop).collect();
    let anomalies = outcome.find_anomalies(kafka, LOG).unwrap();
    assert_none(&anomalies, format!("seed {seed}"));
    let mut client = KafkaClient::connect(kafka).unwrap();
    for name in &created {
        assert_eq!(client.metadata(name, false).unwrap(), (code::NONE, 1), "{name}");
    }
    let changes = check_changes(&mut client, awaited);
    let seconds = began.elapsed().as_secs_f32();
    let record_ids = record_ids(&tiers.pyramid_plan, LOG, PRODUCERS).unwrap();
    let counts: Vec<usize> = record_ids.iter().map(Vec::len).collect();
    let enough = counts.iter().all(|count| *count > 1_000);
    assert!(enough, "this run proves nothing: records with ids: {counts:?}");
    assert_unique(streams.iter().chain(&asked), &record_ids, outcome.sessions.clone());

    let count = |streams: &[IssuedStream]| -> BTreeMap<String, (usize, BTreeMap<String, u64>)> {
        let row = |s: &IssuedStream| (s.name.clone(), (s.values.len(), s.refused.clone()));
        streams.iter().map(row).collect()
    };
    println!(
        "seed {seed}: {of_obelisk} kills of the obelisk, {of_pyramid} of the pyramid in {seconds:.0} s; \
         {} records once each, {} batches sent again, {} sessions, codes {:?}; changes asked for \
         while nobody decided {changes:?}; {:#?}",
        outcome.histories.iter().map(|history| history.sent.len()).sum::<usize>(),
        outcome.resent,
        outcome.sessions.len(),
        outcome.codes,
        count(&streams),
    );
    assert!(of_obelisk >= kills / 2 && of_pyramid >= kills / 2);
    assert!(outcome.resent > 0, "this run proves nothing: nothing was ever sent again");
}

/// Checks that writes and leased ids work without the Obelisk.
fn obelisk_is_away(tiers: &TierProcesses, load: &IdempotentLoad) -> IssuedStream {
    let written = load.acknowledged();
    // Idempotent producers stop only when they need a new producer id.
    let plain = |client: &mut KafkaClient| {
        let record = [pyralog_tests::batch::PlainRecord::value("away")];
        client.produce(PLAIN, 0, pyralog_tests::batch::encode(&record)).unwrap().code
    };
    let mut client = KafkaClient::connect(tiers.pyramid_plan.kafka()).unwrap();
    for _ in 0..20 {
        assert_eq!(plain(&mut client), code::NONE, "a write while the Obelisk is away");
    }
    assert!(load.acknowledged() >= written);
    asked("leased ids", tiers.pyramid_plan.http(), IssuedValue::Ids(1_000))
}

/// Checks that ids and counters work without the Pyramid.
fn pyramid_is_away(tiers: &TierProcesses) -> Asked {
    let obelisk = tiers.obelisk_plan.http();
    vec![
        asked("ids of the obelisk alone", obelisk, IssuedValue::Ids(100)),
        asked("exact of the obelisk alone", obelisk, IssuedValue::Counter("exact".into(), 3)),
    ]
}

fn asked(name: &str, address: SocketAddr, wanted: IssuedValue) -> IssuedStream {
    let values = request_values(address, &wanted)
        .unwrap_or_else(|code| panic!("{name}: {wanted:?} was answered with {code}"));
    IssuedStream { name: name.into(), wanted, values, refused: BTreeMap::new() }
}

fn create_in_the_background(address: SocketAddr, kill: usize) -> Awaited {
    let name = format!("awaited-{kill}");
    let body = json!({ "name": name });
    let answer = thread::spawn(move || -> Answer {
        let broken = |error: anyhow::Error| error.to_string();
        let made = http::post(address, "/v1/logs", &body).map_err(broken)?;
        let document = made.json().map_err(broken)?;
        let says_what = made.body.contains("try again");
        match made.status {
            200 | 201 => Ok(None),
            503 | 504 if says_what || made.body.contains("may or may not") => {
                Ok(document["error"]["code"].as_str().map(str::to_owned))
            }
            status => Err(format!("{status} {}", made.body)),
        }
    });
    Awaited { name, answer }
}

/// No Obelisk is available for longer than a request waits.
fn change_is_refused(change: Awaited) {
    let answer = change.answer.join().unwrap().unwrap();
    assert_eq!(answer.as_deref(), Some("obelisk-away"));
}

/// Checks that applied changes exist and refused ones do not. Returns the number of responses by
/// kind.
fn check_changes(client: &mut KafkaClient, awaited: Vec<Awaited>) -> BTreeMap<String, usize> {
    let mut answers = BTreeMap::new();
    for Awaited { name, answer } in awaited {
        let answer = match answer.join().unwrap() {
            // The Pyramid was killed before it could respond.
            Err(broken) if !broken.starts_with(['4', '5']) => "connection".to_owned(),
            Err(wrong) => panic!("{name}: {wrong}"),
            Ok(answer) => answer.unwrap_or_else(|| "made".into()),
        };
        let there = client.metadata(&name, false).unwrap().0 == code::NONE;
        match answer.as_str() {
            "made" => assert!(there, "{name} was made and is not there"),
            "obelisk-away" => assert!(!there, "{name} was refused and is there"),
            _ => {}
        }
        *answers.entry(answer).or_default() += 1;
    }
    answers
}
