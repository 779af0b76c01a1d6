//! The resources of an Obelisk: it has no user data, and needs little processor time, memory and
//! disk space. It starts quickly.

use pyralog_tests::batch::{PlainRecord, encode};
use pyralog_tests::counters::create_and_increment;
use pyralog_tests::is_full_run;
use pyralog_tests::issued::{IssuedValue, request_values};
use pyralog_tests::kafka::{KafkaClient, code};
use pyralog_tests::node::{NodePlan, ServerProcess};
use pyralog_tests::process::{cpu_ticks, peak_bytes, resident_bytes};
use pyralog_tests::tiers::{TierProcesses, status};
use pyralog_tests::timing::TimeLimits;
use pyralog_tests::{binary, wait};
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// All files that an Obelisk may have in its data directory.
const FILES: [&str; 6] =
    ["LOCK", "agreed", "node.toml", "obelisk/arena", "obelisk/groups.redb", "obelisk/lane"];
const RECORDS: usize = 2_000;
const IDLE: Duration = Duration::from_secs(5);
/// Of 500 ticks: 2 % of one core, in a debug build.
const IDLE_TICKS_MAX: u64 = 10;
const RESIDENT_MAX: u64 = 100_000_000;
const READY_WITHIN: Duration = Duration::from_millis(100);
/// The default of `counter_file_size`.
const APPARENT_BYTES: u64 = 1_000_000_000_000;

/// The number of counters to create, and the folder of the node. Creating a counter syncs the
/// disk, so a full run uses a memory file system if there is one.
fn counters() -> (u64, TempDir) {
    let full = is_full_run();
    match tempfile::tempdir_in("/dev/shm") {
        Ok(memory) if full => (1_000_000, memory),
        _ if full => (1_000_000, tempfile::tempdir().unwrap()),
        _ => (5_000, tempfile::tempdir().unwrap()),
    }
}

fn is_optimised() -> bool {
    binary::path().parent().is_some_and(|folder| folder.ends_with("release"))
}

fn files(folder: &Path) -> Vec<PathBuf> {
    let mut all = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        match path.is_dir() {
            true => all.extend(files(&path)),
            false => all.push(path),
        }
    }
    all
}

fn having(folder: &Path, marker: &[u8]) -> Vec<PathBuf> {
    let has = |path: &PathBuf| {
        let bytes = fs::read(path).unwrap();
        bytes.windows(marker.len()).any(|window| window == marker)
    };
    files(folder).into_iter().filter(has).collect()
}

#[test]
#[ignore = "soak: bounds real time or memory"]
fn an_obelisk_stores_no_records() {
    const MARKER: &[u8] = b"<a record that no Obelisk has seen>";
    let folder = tempfile::tempdir().unwrap();
    // Small enough to read the whole file.
    let obelisk = NodePlan::obelisk(folder.path()).argument("--counter-file-size=16MB");
    let pyramid = NodePlan::pyramid(folder.path(), "pyramid-1", &[obelisk.link_port]);
    let mut tiers = TierProcesses::start_as(obelisk, pyramid).unwrap();
    let mut client = KafkaClient::connect(tiers.pyramid_plan.kafka()).unwrap();
    assert_eq!(client.create("marked", 1).unwrap(), code::NONE);
    tiers.create_counter("counted", "exact").unwrap();
    let large = PlainRecord::value(MARKER.repeat(1_000_000 / MARKER.len()));
    assert_eq!(client.produce("marked", 0, encode(&[large])).unwrap().code, code::NONE);
    for number in 0..RECORDS {
        let key = [MARKER, number.to_string().as_bytes()].concat();
        let record = PlainRecord { key: Some(key), ..PlainRecord::value(MARKER) };
        assert_eq!(client.produce("marked", 0, encode(&[record])).unwrap().code, code::NONE);
        if number % 100 == 0 {
            assert_eq!(client.init_producer().unwrap().0, code::NONE);
            request_values(tiers.obelisk_plan.http(), &IssuedValue::Ids(10)).unwrap();
            request_values(tiers.obelisk_plan.http(), &IssuedValue::Counter("counted".into(), 1))
                .unwrap();
        }
    }
    let data = tiers.obelisk_plan.data_dir.clone();
    tiers.kill_obelisk().unwrap();
    assert_eq!(having(&data, MARKER), [] as [PathBuf; 0]);
    // The search works: the Pyramid has the records.
    assert_ne!(having(&tiers.pyramid_plan.data_dir, MARKER), [] as [PathBuf; 0]);
    let found: BTreeSet<String> = files(&data)
        .iter()
        .map(|path| path.strip_prefix(&data).unwrap().to_string_lossy().into_owned())
        .collect();
    let known: BTreeSet<String> = FILES.map(str::to_owned).into();
    assert_eq!(found, known);
}

#[test]
#[ignore = "soak: bounds real time or memory"]
fn idle_nodes_use_no_processor_time() {
    let folder = tempfile::tempdir().unwrap();
    let tiers = TierProcesses::start(folder.path()).unwrap();
    tiers.wait_leased().unwrap();
    let mut client = KafkaClient::connect(tiers.pyramid_plan.kafka()).unwrap();
    assert_eq!(client.create("idle", 3).unwrap(), code::NONE);
    let produced = client.produce("idle", 0, encode(&[PlainRecord::value("v")])).unwrap();
    assert_eq!(produced.code, code::NONE);
    let nodes = [tiers.obelisk(), tiers.pyramid()];
    let ticks = || nodes.map(|node| cpu_ticks(node.id()).unwrap());
    // The work after the start and the last write is done when the nodes are idle for a second.
    wait::until(Duration::from_secs(20), || {
        let before = ticks();
        std::thread::sleep(Duration::from_secs(1));
        let used = std::iter::zip(ticks(), before).map(|(after, before)| after - before);
        used.max().filter(|ticks| *ticks < 3)
    });
    let before = ticks();
    std::thread::sleep(IDLE);
    let after = ticks();
    let used = [after[0] - before[0], after[1] - before[1]];
    println!("idle for {IDLE:?}: obelisk {} ticks, pyramid {} ticks, of 500", used[0], used[1]);
    assert!(used.iter().all(|used| *used <= IDLE_TICKS_MAX), "{used:?}");
}

/// The shortest time of five from the start of the process until `ready`, after regular stops or
/// after kills.
fn ready_after(plan: &NodePlan, mut node: ServerProcess, clean: bool) -> (Duration, ServerProcess) {
    let mut best = Duration::MAX;
    for _ in 0..5 {
        if clean {
            node.stop().unwrap();
        } else {
            node.kill().unwrap();
        }
        let began = Instant::now();
        node = plan.start().unwrap();
        best = best.min(began.elapsed());
    }
    (best, node)
}

#[test]
#[ignore = "soak: bounds real time or memory"]
fn many_counters_use_little_memory() {
    let (count, folder) = counters();
    let plan = NodePlan::obelisk(folder.path());
    let node = plan.start().unwrap();
    let idle = resident_bytes(node.id()).unwrap();
    let began = Instant::now();
    assert_eq!(create_and_increment(plan.http(), count).unwrap(), count, "each begins with 1");
    let took = began.elapsed();
    let touched = resident_bytes(node.id()).unwrap();
    println!(
        "{count} counters made and touched in {took:.1?}: resident {} MB, {} MB before, {} MB at most",
        touched / 1_000_000,
        idle / 1_000_000,
        peak_bytes(node.id()).unwrap() / 1_000_000,
    );
    // A debug build uses more memory for itself.
    let most = if is_optimised() { RESIDENT_MAX } else { RESIDENT_MAX * 3 / 2 };
    assert!(touched < most, "{touched} bytes");

    let arena = fs::metadata(plan.data_dir.join("obelisk/arena")).unwrap();
    let allocated = arena.blocks() * 512;
    println!("arena: {} bytes apparent, {allocated} allocated", arena.len());
    assert_eq!(arena.len(), APPARENT_BYTES);
    assert!(allocated < (1 << 20) + count * 256, "{allocated} bytes");

    let (clean, node) = ready_after(&plan, node, true);
    let (killed, node) = ready_after(&plan, node, false);
    println!(
        "ready after {clean:?}, after SIGKILL {killed:?}, best of five{}",
        if is_optimised() { "" } else { " (a build that is not optimised)" }
    );
    let within = if is_optimised() { READY_WITHIN } else { READY_WITHIN * 20 };
    let mut limits = TimeLimits::default();
    limits.check(clean < within && killed < within, format!("ready within {within:?}"));
    let again =
        request_values(plan.http(), &IssuedValue::Counter(format!("many-{}", count - 1), 1))
            .unwrap();
    assert!(again[0] > 1, "{again:?}");
    assert_eq!(status(&plan).unwrap()["role"], "obelisk");
    println!("resident after a restart: {} MB", resident_bytes(node.id()).unwrap() / 1_000_000);
    limits.finish();
}
