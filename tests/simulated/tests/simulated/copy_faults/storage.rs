//! Copies that are damaged, that have missed a tombstone, or whose disk hangs.

use super::{Cluster, EVENTUALLY};
use pyralog_simulated::{disks, simulate};
use pyralog_tests::batch::{PlainRecord, encode};
use pyralog_tests::kafka::{KafkaClient, code};
use pyralog_tests::pyramids::PYRAMIDS;
use pyralog_tests::replicated_log::LOG;
use pyralog_tests::{http, wait};
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

impl Cluster {
    /// Waits until the first Pyramid leads.
    fn wait_for_preferred_leader(&mut self) {
        assert!(wait::holds(EVENTUALLY, || self.leader() == 0), "{}", self.nodes.tails());
    }

    /// Flips a bit in the first segment of a Pyramid, while that is stopped.
    fn restart_with_flipped_bit(&mut self, at: usize, position: usize) {
        self.nodes.stop_one(at).unwrap();
        let folder = fs::read_dir(self.nodes.data_dir(at).join("pyramid/logs/1/0")).unwrap();
        let files = folder.map(|entry| entry.unwrap().path());
        let first = files.filter(|path| path.extension().is_some_and(|end| end == "segment")).min();
        let mut bytes = fs::read(first.as_ref().unwrap()).unwrap();
        bytes[position] ^= 1;
        fs::write(first.unwrap(), bytes).unwrap();
        self.nodes.restart(at).unwrap();
    }

    fn put(&mut self, key: &str, value: Option<&str>) {
        let (key, value) = (Some(key.into()), value.map(Into::into));
        let batch = encode(&[PlainRecord { key, value, ..PlainRecord::value("") }]);
        let is_stored = wait::holds(EVENTUALLY, || {
            self.leader();
            let produced =
                self.client.connection().and_then(|to| to.produce(LOG, 0, batch.clone()));
            produced.is_ok_and(|produced| produced.code == code::NONE)
        });
        assert!(is_stored, "{}", self.nodes.tails());
    }
}

#[test]
fn a_leader_with_a_flipped_bit_is_rebuilt() {
    simulate(|| {
        let mut cluster = Cluster::start(&[("segment.bytes", "1048576")]);
        let end = cluster.append(30, &[7; 100_000]);
        cluster.restart_with_flipped_bit(0, 500_000);
        cluster.wait_for_preferred_leader();
        cluster.check_records(end);
        cluster.wait_logged(0, "it is damaged");
        cluster.wait_for_preferred_leader();
        assert_eq!(
            cluster.client.connection().unwrap().read_all(LOG, 0).unwrap().len(),
            end as usize
        );
    });
}

/// The only other copy may be damaged in another place.
#[test]
fn a_damaged_copy_stays_until_two_others_are_in_sync() {
    simulate(|| {
        let mut cluster = Cluster::start(&[("segment.bytes", "1048576")]);
        let end = cluster.append(30, &[7; 100_000]);
        cluster.nodes.kill(2).unwrap();
        cluster.restart_with_flipped_bit(0, 500_000);
        cluster.wait_for_preferred_leader();
        assert!(cluster.client.connection().unwrap().read_all(LOG, 0).is_err());
        cluster.wait_logged(0, "records of a partition are damaged");
        let is_removed =
            || cluster.nodes.process(0).unwrap().stderr().contains("a copy is removed");
        assert!(!wait::holds(Duration::from_secs(3), is_removed));

        cluster.nodes.restart(2).unwrap();
        cluster.wait_logged(0, "a copy is removed");
        cluster.wait_in_sync(PYRAMIDS);
        cluster.check_records(end);
    });
}

#[test]
fn a_key_stays_deleted_on_a_copy_that_has_missed_its_tombstone() {
    simulate(|| {
        let mut cluster = Cluster::start(&[
            ("cleanup.policy", "compact"),
            ("delete.retention.ms", "0"),
            ("segment.ms", "1000"),
            ("min.cleanable.dirty.ratio", "0.01"),
        ]);
        cluster.put("secret", Some("personal data"));
        cluster.nodes.kill(0).unwrap();
        cluster.put("secret", None);
        let has_no_record = |cluster: &Cluster, at| {
            let path = format!("/v1/logs/{LOG}/keys/secret?all=true");
            let found = http::get(cluster.nodes.http(at), &path).unwrap();
            found.status == 404 || found.status == 200 && found.body.is_empty()
        };
        // The tail is the source of the returning copy. It compacts at about the same time as the leader.
        let mut passes = 0;
        let is_removed = wait::holds(EVENTUALLY * 2, || {
            cluster.put("other", Some("seals the segment"));
            std::thread::sleep(Duration::from_secs(1));
            passes += u32::from(has_no_record(&cluster, 1));
            passes > 11
        });
        assert!(is_removed, "{}", cluster.nodes.tails());

        cluster.nodes.restart(0).unwrap();
        cluster.wait_logged(0, "it has missed deletions of keys");
        cluster.wait_for_preferred_leader();
        assert!(has_no_record(&cluster, 0));
    });
}

/// The first Pyramid leads. Also returns its data directory.
fn start_with_first_leader() -> (PathBuf, Cluster) {
    let mut cluster = Cluster::start(&[]);
    cluster.wait_for_preferred_leader();
    (cluster.nodes.data_dir(0).to_owned(), cluster)
}

#[test]
fn a_hung_write_to_a_single_copy_stops_no_other_connection() {
    simulate(|| {
        let (data, cluster) = start_with_first_leader();
        let words = ["log", "create", "single", "--partitions=3", "--replication-factor=1"];
        pyralog_tests::commands::run(cluster.nodes.http(0), &words);
        let mut writer = KafkaClient::connect(cluster.nodes.kafka(0)).unwrap();
        let mut is_local =
            |partition| writer.offset_at("single", partition, -1).unwrap().0 == code::NONE;
        assert!(wait::holds(EVENTUALLY, || (0..3).any(&mut is_local)));
        let local = (0..3).find(|partition| is_local(*partition)).unwrap();

        disks().set_hanging(&data, true);
        writer.send_produce("single", local, encode(&[PlainRecord::value("hangs")])).unwrap();
        cluster.wait_logged(0, "the disk does not answer");
        let mut reader = KafkaClient::connect(cluster.nodes.kafka(0)).unwrap();
        let is_refused = || reader.offset_at(LOG, 0, -1).unwrap().0 == code::NOT_LEADER_OR_FOLLOWER;
        assert!(wait::holds(EVENTUALLY, is_refused));
    });
}

#[test]
fn the_other_copies_take_over_from_a_leader_whose_disk_hangs() {
    simulate(|| {
        hang_during_append(-1);
    });
}

#[test]
fn a_producer_that_waits_only_for_a_hung_leader_is_sent_elsewhere() {
    simulate(|| {
        hang_during_append(1);
    });
}

fn hang_during_append(acks: i16) {
    let (data, mut cluster) = start_with_first_leader();
    let end = cluster.append(3, b"before");

    disks().set_hanging(&data, true);
    let mut waiting = KafkaClient::connect(cluster.nodes.kafka(0)).unwrap();
    waiting.send_with_acks(acks, LOG, 0, encode(&[PlainRecord::value("hangs")])).unwrap();
    cluster.wait_logged(0, "the disk does not answer");
    assert_eq!(waiting.receive_produced().unwrap().code, code::NOT_LEADER_OR_FOLLOWER);
    cluster.client.go_on();
    // The leader has sent the unanswered record on before its own write, so the other copies keep it.
    assert_eq!(cluster.append(1, b"after"), end + 2);
    let mut reader = KafkaClient::connect(cluster.nodes.kafka(0)).unwrap();
    assert_eq!(reader.offset_at(LOG, 0, -1).unwrap().0, code::NOT_LEADER_OR_FOLLOWER);
    let readiness = |cluster: &Cluster| http::get(cluster.nodes.http(0), "/readyz").unwrap().status;
    assert_eq!(readiness(&cluster), 503);

    disks().set_hanging(&data, false);
    cluster.wait_in_sync(PYRAMIDS);
    assert!(wait::holds(EVENTUALLY, || readiness(&cluster) == 200));
    cluster.check_records(end + 2);
}
