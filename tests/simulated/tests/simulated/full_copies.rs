//! Copies of a log on disks that are full. With `min.insync.replicas=1`, writes go on while one disk
//! has room.

use crate::volume::Volume;
use pyralog_simulated::simulate;
use pyralog_tests::batch::{PlainRecord, encode};
use pyralog_tests::kafka::{KafkaClient, code};
use pyralog_tests::pyramids::{PYRAMIDS, PyramidProcesses};
use pyralog_tests::replicated_log::{Attempt, LOG, ReplicatedLogClient};
use pyralog_tests::wait;
use std::path::Path;
use std::time::{Duration, Instant};

const VOLUME_BYTES: u64 = 320 << 20;
/// Such a record is written directly to a segment.
static BULK: [u8; 900_000] = [7; 900_000];
const EVENTUALLY: Duration = Duration::from_secs(60);
/// The leader changes within a second.
const SOON: Duration = Duration::from_secs(10);

/// A disk for each Pyramid.
fn volumes(folder: &Path) -> Vec<Volume> {
    let volume = |node| Volume::at(folder.join(format!("pyramid-{node}-data")), VOLUME_BYTES);
    (1..=PYRAMIDS).map(volume).collect()
}

/// The leader epoch that a node shows for its partition.
fn epoch(client: &mut KafkaClient) -> i32 {
    client.partitions(LOG).unwrap()[0].epoch
}

#[test]
fn a_copy_with_room_takes_over() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let volumes = volumes(folder.path());
        let cluster = PyramidProcesses::start(folder.path()).unwrap();
        let settings = [("min.insync.replicas", "1")];
        let mut client = ReplicatedLogClient::create(&cluster, &settings).unwrap();
        client.append(&BULK, EVENTUALLY).unwrap();

        // The disk of the leader.
        let leader = client.node();
        volumes[leader].fill();
        let began = Instant::now();
        client.append(&BULK, SOON).expect("another node leads");
        println!("another node has acknowledged a record after {:?}", began.elapsed());
        assert_ne!(client.node(), leader);
        for _ in 0..10 {
            client.append(&BULK, SOON).expect("writes go on");
        }

        // All disks.
        let others = || (0..PYRAMIDS).filter(|at| *at != leader).map(|at| &volumes[at]);
        others().for_each(Volume::fill);
        let full = Attempt::Refused(code::KAFKA_STORAGE_ERROR);
        let mut refuse = || {
            let refused = wait::until(SOON, || {
                let at = client.node();
                (client.attempt(&BULK) == full).then_some(at)
            });
            refused.unwrap_or_else(|| {
                panic!("no node says that its disk is full\n{}", cluster.tails())
            })
        };
        // Epochs may change until the leader knows that no other disk has room.
        (0..5).for_each(|_| _ = refuse());
        let last = refuse();
        let mut reader = KafkaClient::connect(cluster.kafka(last)).unwrap();
        let before = epoch(&mut reader);
        for _ in 0..20 {
            assert_eq!(refuse(), last, "the leader has changed\n{}", cluster.tails());
        }
        assert_eq!(epoch(&mut reader), before, "{}", cluster.tails());
        assert!(reader.read_all(LOG, 0).unwrap().len() >= 12);

        // The first disk has room again.
        volumes[leader].free_up();
        client
            .append(&BULK, EVENTUALLY)
            .unwrap_or_else(|error| panic!("{error}\n{}", cluster.tails()));
        assert_eq!(client.node(), leader);
        others().for_each(|volume| volume.free_up());
        client.append(&BULK, EVENTUALLY).unwrap();
        cluster.stop().unwrap();
    });
}

/// The followers have too little room to take over, and enough for the record that the leader has sent.
#[test]
fn the_offset_of_a_withdrawn_record_gets_one_record_on_all_copies() {
    simulate(|| {
        const REQUEST_TIMED_OUT: i16 = 7;
        let folder = tempfile::tempdir().unwrap();
        let volumes = volumes(folder.path());
        let mut cluster = PyramidProcesses::start(folder.path()).unwrap();
        let mut client = ReplicatedLogClient::create(&cluster, &[]).unwrap();
        client.append(&BULK, EVENTUALLY).unwrap();
        let leader = client.node();
        volumes.iter().for_each(|volume| volume.leave_free(32 << 20));
        volumes[leader].fill();
        assert_eq!(
            client.attempt(&BULK),
            Attempt::Refused(REQUEST_TIMED_OUT),
            "the outcome is unknown"
        );

        volumes[leader].free_up();
        let offset = client.append(b"acknowledged", EVENTUALLY).unwrap();
        cluster.kill(leader).unwrap();
        client.start(EVENTUALLY).unwrap();
        let batches = client.connection().unwrap().read_all(LOG, 0).unwrap();
        let stored = &batches[offset as usize].bytes;
        assert!(stored.windows(12).any(|part| part == b"acknowledged"), "{}", cluster.tails());
    });
}

/// The full follower cannot leave a chain of two, and lacks the records that the third node asks it for.
#[test]
fn a_node_that_returns_replaces_a_full_follower() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let volumes = volumes(folder.path());
        let mut cluster = PyramidProcesses::start(folder.path()).unwrap();
        let mut client = ReplicatedLogClient::create(&cluster, &[]).unwrap();
        client.append(&BULK, EVENTUALLY).unwrap();
        let leader = client.node();
        let (full, absent) = ((leader + 1) % PYRAMIDS, (leader + 2) % PYRAMIDS);
        cluster.kill(absent).unwrap();
        client.append(&BULK, EVENTUALLY).unwrap();
        volumes[full].fill();

        let mut waiting = KafkaClient::connect(cluster.kafka(leader)).unwrap();
        let mut observer = KafkaClient::connect(cluster.kafka(leader)).unwrap();
        let before = epoch(&mut observer);
        waiting.send_produce(LOG, 0, encode(&[PlainRecord::value(&BULK[..])])).unwrap();
        assert!(wait::holds(EVENTUALLY, || epoch(&mut observer) > before), "{}", cluster.tails());
        cluster.spawn(absent).unwrap();
        client
            .append(&BULK, EVENTUALLY)
            .unwrap_or_else(|error| panic!("{error}\n{}", cluster.tails()));
    });
}

#[test]
fn a_node_that_restarts_on_a_full_disk_becomes_ready() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let volumes = volumes(folder.path());
        let mut cluster = PyramidProcesses::start(folder.path()).unwrap();
        let mut client = ReplicatedLogClient::create(&cluster, &[]).unwrap();
        client.append(&BULK, EVENTUALLY).unwrap();
        let full = (client.node() + 1) % PYRAMIDS;
        cluster.kill(full).unwrap();
        volumes[full].fill();
        client.append(&BULK, EVENTUALLY).unwrap();
        cluster.restart(full).unwrap_or_else(|error| panic!("{error}\n{}", cluster.tails()));

        // Another program takes the space of the reserve, which that start has removed.
        cluster.kill(full).unwrap();
        assert!(!volumes[full].path().join("reserve").exists());
        volumes[full].fill();
        cluster.restart(full).unwrap_or_else(|error| panic!("{error}\n{}", cluster.tails()));
    });
}
