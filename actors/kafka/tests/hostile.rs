//! Malformed requests on the Kafka port. There is one test in this binary, because it counts every
//! byte that the process allocates.
//!
//! The recordings are valid requests of every API in every supported version. Mutations
//! of them must not cause a panic, and none may allocate more than four times its size plus 64 KiB.

#[path = "hostile/mutation.rs"]
mod mutation;
#[path = "../src/tests/node.rs"]
mod node;
#[path = "hostile/port.rs"]
mod port;
#[path = "hostile/recordings.rs"]
mod recordings;

use bytes::Bytes;
use mutation::Mutator;
use peak_alloc::PeakAlloc;
use pyralog_kafka::decode_request;
use recordings::Recording;

#[global_allocator]
static ALLOCATOR: PeakAlloc = PeakAlloc;

const MUTATIONS: usize = 250_000;
const MUTATIONS_FULL: usize = 1_000_000;
/// Fewer, because each needs a round trip. `HOSTILE_MUTATIONS_BY_PORT` sets another number.
const MUTATIONS_BY_PORT: usize = 20_000;
const FACTOR: usize = 4;
const SLACK_BYTES: usize = 64 * 1024;
const LIST_GROUPS: [u8; 10] = [0, 16, 0, 0, 0, 0, 0, 7, 0xff, 0xff];

/// Decodes `frame`. Returns the peak of the allocated memory, including the frame itself.
fn decode_counted(frame: &[u8]) -> (usize, Result<(), String>) {
    let before = ALLOCATOR.current_usage();
    ALLOCATOR.reset_peak_usage();
    let decoded = decode_request(Bytes::copy_from_slice(frame));
    (ALLOCATOR.peak_usage().saturating_sub(before), decoded)
}

fn is_within(peak: usize, frame: &[u8]) -> bool {
    peak <= FACTOR * frame.len() + SLACK_BYTES
}

#[track_caller]
fn check_bound(peak: usize, frame: &[u8]) {
    assert!(is_within(peak, frame), "{peak} bytes for {} received: {frame:02x?}", frame.len());
}

#[test]
fn malformed_requests_do_not_allocate_much_memory() {
    let recordings = recordings::all();
    decode_mutants(&recordings);
    send_mutants(recordings);
}

fn send_mutants(mut recordings: Vec<Recording>) {
    // Mutants of CreateTopics would create logs, whose memory is not part of the request.
    recordings.retain(|recording| !recording.name.starts_with("CreateTopics"));
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let address = runtime.block_on(port::start());
    let mut client = port::Client::new(address);
    let configured = std::env::var("HOSTILE_MUTATIONS_BY_PORT").ok();
    let turns = configured.and_then(|turns| turns.parse().ok()).unwrap_or(MUTATIONS_BY_PORT);
    let (survived, worst) = client.send_mutants(&recordings, turns);
    print_line(&format!("{turns} mutations by port: {survived} survived, at most {worst} bytes"));
    // The mutants have created groups of all kinds, so this request asks every coordinator and shard.
    let peak = client.lowest_peak(&LIST_GROUPS);
    print_line(&format!("ListGroups takes {peak} bytes"));
    assert!(peak <= SLACK_BYTES / 2, "ListGroups takes {peak} bytes");
}

fn decode_mutants(recordings: &[Recording]) {
    for recording in recordings {
        let (peak, decoded) = decode_counted(&recording.frame);
        assert_eq!(decoded, Ok(()), "{}", recording.name);
        check_bound(peak, &recording.frame);
    }
    for frame in recordings::oversized_claims() {
        let (peak, decoded) = decode_counted(&frame);
        assert!(
            decoded.is_err(),
            "the request was accepted: {:02x?}",
            &frame[..frame.len().min(60)]
        );
        check_bound(peak, &frame);
    }
    let mut mutator = Mutator::new(0x5eed + pyralog_effort::seed_offset());
    let (mut decodable, mut worst) = (0_usize, 0_usize);
    let mutations = pyralog_effort::choose(MUTATIONS / 5, MUTATIONS, MUTATIONS_FULL);
    for turn in 0..mutations {
        let frame = mutator.mutate(&recordings[turn % recordings.len()].frame);
        let (peak, decoded) = decode_counted(&frame);
        decodable += usize::from(decoded.is_ok());
        worst = worst.max(peak);
        check_bound(peak, &frame);
    }
    // If nearly all mutants are valid or invalid, they test only one branch.
    assert!((mutations / 50..mutations * 49 / 50).contains(&decodable), "{decodable}");
    let count = recordings.len();
    print_line(&format!(
        "{mutations} mutations of {count} recordings: {decodable} decodable, at most {worst} bytes"
    ));
}

/// Shown by `cargo test -- --nocapture`.
fn print_line(line: &str) {
    use std::io::Write;
    let _ = writeln!(std::io::stderr(), "{line}");
}
