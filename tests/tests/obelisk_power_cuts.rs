//! Power cuts of an Obelisk under load, on a real file system. The Pyramid is on another disk. No
//! id, producer id or counter value may be issued twice.

use pyralog_tests::idempotent::IdempotentLoad;
use pyralog_tests::issued::{IssuedStream, IssuedValue, ValueConsumer, assert_unique};
use pyralog_tests::kafka::{KafkaClient, code};
use pyralog_tests::node::{NodePlan, READY_TIMEOUT};
use pyralog_tests::rng::{self, SeededRng};
use pyralog_tests::tiers::{TierProcesses, record_ids};
use pyralog_tests::volume::{Volume, require_volumes};
use pyralog_tests::wait;
use std::collections::BTreeMap;
use std::path::Path;
use std::thread;
use std::time::Duration;

const VOLUME_BYTES: u64 = 1 << 28;
const CUTS: usize = 3;
const PRODUCERS: usize = 2;
const LOG: &str = "cuts";
/// The values of a counter that a crash can skip.
const BLOCK: u64 = 100_000;
/// The values of each kind between two power cuts.
const VALUES_EACH: u64 = 150;

#[test]
#[ignore = "soak: needs root and loop devices"]
fn no_value_is_issued_twice_after_power_cuts() {
    cut(false);
}

#[test]
#[ignore = "soak: needs root and loop devices"]
fn no_value_is_issued_twice_with_fsync_on_increment() {
    cut(true);
}

fn cut(fsync_on_increment: bool) {
    require_volumes();
    let mut rng = SeededRng::new(rng::seed());
    let folder = tempfile::tempdir().unwrap();
    let mut volume = Volume::create(folder.path(), VOLUME_BYTES).unwrap();
    let mut tiers = start(folder.path(), &volume, fsync_on_increment);
    let kafka = tiers.pyramid_plan.kafka();
    let load = IdempotentLoad::start(kafka, LOG, PRODUCERS, 10, 20);
    let consumers = consumers(&tiers);
    // The last round has no power cut. It checks that all clients are served again.
    for cut in 0..=CUTS {
        let before: Vec<u64> = consumers.iter().map(ValueConsumer::received).collect();
        let sessions = load.sessions();
        let served = wait::holds(READY_TIMEOUT, || {
            let enough =
                |(one, before): (&ValueConsumer, &u64)| one.received() >= before + VALUES_EACH;
            load.sessions() > sessions && consumers.iter().zip(&before).all(enough)
        });
        assert!(served, "cut {cut}: not everybody is served\n{}", tiers.tails());
        if cut < CUTS {
            thread::sleep(Duration::from_micros(rng.below(50_000) as u64));
            volume.cut_power(tiers.obelisk()).unwrap();
            tiers.kill_obelisk().unwrap();
            volume.unmount().unwrap();
            volume.mount().unwrap();
            tiers.start_obelisk().unwrap();
        }
    }
    let outcome = load.stop().unwrap();
    let streams: Vec<IssuedStream> = consumers.into_iter().map(ValueConsumer::stop).collect();
    assert_eq!(outcome.find_anomalies(kafka, LOG).unwrap(), [], "the Pyramid's records");
    println!(
        "{CUTS} power cuts, fsync_on_increment {fsync_on_increment}: {} sessions, {} records, {:#?}",
        outcome.sessions.len(),
        outcome.histories.iter().map(|history| history.sent.len()).sum::<usize>(),
        figures(&streams),
    );
    let record_ids = record_ids(&tiers.pyramid_plan, LOG, PRODUCERS).unwrap();
    assert_unique(&streams, &record_ids, outcome.sessions);
    check_gaps(&streams, fsync_on_increment);
    tiers.kill_obelisk().unwrap();
    volume.unmount().unwrap();
}

fn start(folder: &Path, volume: &Volume, fsync_on_increment: bool) -> TierProcesses {
    let mut obelisk = NodePlan::obelisk(folder);
    obelisk.data_dir = volume.path().join("data");
    if fsync_on_increment {
        obelisk = obelisk.argument("--fsync-on-increment");
    }
    let pyramid = NodePlan::pyramid(folder, "pyramid-1", &[obelisk.link_port]);
    let tiers = TierProcesses::start_as(obelisk, pyramid).unwrap();
    let mut client = KafkaClient::connect(tiers.pyramid_plan.kafka()).unwrap();
    assert_eq!(client.create(LOG, PRODUCERS as i32).unwrap(), code::NONE);
    tiers.create_counter("exact", "exact").unwrap();
    tiers.create_counter("leased", "leased").unwrap();
    tiers
}

fn consumers(tiers: &TierProcesses) -> Vec<ValueConsumer> {
    let (obelisk, pyramid) = (tiers.obelisk_plan.http(), tiers.pyramid_plan.http());
    // More than half of a block, so each request needs a new block.
    let leased = IssuedValue::Counter("leased".into(), 700);
    vec![
        ValueConsumer::start("ids of the obelisk", obelisk, IssuedValue::Ids(100)),
        ValueConsumer::start("ids of the pyramid", pyramid, IssuedValue::Ids(100)),
        ValueConsumer::start(
            "exact at the obelisk",
            obelisk,
            IssuedValue::Counter("exact".into(), 7),
        ),
        ValueConsumer::start(
            "exact at the pyramid",
            pyramid,
            IssuedValue::Counter("exact".into(), 3),
        ),
        ValueConsumer::start("leased at the obelisk", obelisk, leased.clone()),
        ValueConsumer::start("leased at the pyramid", pyramid, leased),
    ]
}

/// A power cut can skip values that were requested but not received. Without `fsync_on_increment`
/// it can also skip a block.
fn check_gaps(streams: &[IssuedStream], fsync_on_increment: bool) {
    let exact = streams.iter().filter_map(|stream| match &stream.wanted {
        IssuedValue::Counter(name, count) if name == "exact" => Some((stream, u64::from(*count))),
        _ => None,
    });
    let (mut received, mut last, mut unanswered) = (0, 0, 0);
    for (stream, count) in exact {
        received += stream.values.len() as u64;
        last = last.max(stream.values.last().copied().unwrap_or(0));
        // One request at each power cut, and those that timed out.
        let timeouts = stream.refused.get("timeout").copied().unwrap_or(0);
        unanswered += count * (CUTS as u64 + timeouts);
    }
    let block = if fsync_on_increment { 0 } else { BLOCK * CUTS as u64 };
    let skipped = last - received;
    println!("exact: {received} values up to {last}, {skipped} skipped");
    assert!(skipped <= unanswered + block, "at most {unanswered} + {block}");
}

/// For each client the number of values, the largest one, and the errors by code.
fn figures(streams: &[IssuedStream]) -> Vec<(&str, usize, u64, &BTreeMap<String, u64>)> {
    streams
        .iter()
        .map(|stream| {
            let last = stream.values.last().copied().unwrap_or(0);
            (stream.name.as_str(), stream.values.len(), last, &stream.refused)
        })
        .collect()
}
