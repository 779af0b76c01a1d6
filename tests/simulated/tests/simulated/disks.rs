//! A node with two disks: a second disk for existing data, a lost one, an old one and a full one.

use crate::volume::Volume;
use kafka_protocol::messages::DescribeLogDirsRequest;
use pyralog_simulated::{copy_folder, simulate};
use pyralog_tests::batch::{PlainRecord, encode};
use pyralog_tests::kafka::{KafkaClient, code};
use pyralog_tests::node::{NodePlan, READY_TIMEOUT, ServerProcess};
use pyralog_tests::programs::ProgramClient;
use pyralog_tests::wait;
use pyralog_tests::{binary, http};
use rustix::process::Signal;
use serde_json::json;
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

fn with_disk(plan: &NodePlan, disk: &Path) -> NodePlan {
    plan.clone().argument(format!("--disks={}", disk.display()))
}

fn produce(client: &mut KafkaClient, log: &str, partition: i32, bytes: usize) -> i16 {
    client.produce(log, partition, encode(&[PlainRecord::value(vec![7; bytes])])).unwrap().code
}

/// Creates a log with a record in each of its two partitions.
fn create(plan: &NodePlan, log: &str) -> KafkaClient {
    let mut client = KafkaClient::connect(plan.kafka()).unwrap();
    assert_eq!(client.create(log, 2).unwrap(), code::NONE);
    assert_eq!([0, 1].map(|partition| produce(&mut client, log, partition, 10)), [code::NONE; 2]);
    client
}

/// The partitions of a log on each disk, as Kafka's tools see them.
fn partitions_by_disk(client: &mut KafkaClient, log: &str) -> Vec<Vec<i32>> {
    let response = client.call(4, &DescribeLogDirsRequest::default().with_topics(None)).unwrap();
    assert!(response.results.iter().all(|it| (0..it.total_bytes).contains(&it.usable_bytes)));
    let disks = response.results.into_iter().map(|disk| {
        let topics = disk.topics.into_iter().filter(|topic| topic.name.as_str() == log);
        topics.flat_map(|topic| topic.partitions).map(|it| it.partition_index).collect()
    });
    disks.collect()
}

/// The log of a node that does not start.
fn refusal(plan: &NodePlan) -> String {
    let mut node = plan.spawn().unwrap();
    assert!(!node.wait_end(READY_TIMEOUT).unwrap().success());
    node.stderr()
}

#[test]
fn a_node_with_records_gets_a_second_disk() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let (single, disk) = (
            NodePlan::new(&folder.path().join("data"), folder.path()),
            folder.path().join("second"),
        );
        let node = single.start().unwrap();
        create(&single, "old");
        node.kill().unwrap();

        let plan = with_disk(&single, &disk);
        let node = plan.start().unwrap();
        let mut client = create(&plan, "new");
        assert_eq!(partitions_by_disk(&mut client, "old"), [vec![0, 1], vec![]]);
        assert!(
            partitions_by_disk(&mut client, "new").iter().all(|partitions| partitions.len() == 1)
        );
        let query = "SELECT path, journals, replicas, is_full FROM sys.disks WHERE path LIKE '%second' AND bytes > 0";
        assert_eq!(ProgramClient(plan.http()).sql(query), json!([[disk, 1, 1, false]]));
        node.kill().unwrap();

        assert!(refusal(&single).contains("is not in --disks"));
        let node = plan.start().unwrap();
        let counts = "SELECT (SELECT count(*) FROM old), (SELECT count(*) FROM new)";
        assert_eq!(ProgramClient(plan.http()).sql(counts), json!([[2, 2]]));
        node.stop().unwrap();
        let verified = binary::run(["verify", plan.data_dir.to_str().unwrap(), "-o", "json"]);
        let report: serde_json::Value = serde_json::from_str(&verified.stdout).unwrap();
        // The stop can interrupt the indexer between a new file and its manifest.
        let is_unfinished_index = |it: &serde_json::Value| {
            it["severity"] == "note" && it["path"].as_str().unwrap().contains("/keys/")
        };
        assert!(report["findings"].as_array().unwrap().iter().all(is_unfinished_index), "{report}");
        assert_eq!(report["partitions"], 4, "{report}");
    });
}

#[test]
fn a_lost_only_copy_needs_consent_and_begins_a_later_epoch() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let (single, disk) = (
            NodePlan::new(&folder.path().join("data"), folder.path()),
            folder.path().join("second"),
        );
        let plan = with_disk(&single, &disk);
        let node = plan.start().unwrap();
        let mut client = create(&plan, "log");
        let disks = partitions_by_disk(&mut client, "log");
        let (kept, lost) = (disks[0][0], disks[1][0]);
        node.kill().unwrap();
        fs::remove_dir_all(&disk).unwrap();
        fs::create_dir(&disk).unwrap();

        assert!(refusal(&plan).contains("is empty"));
        let replaced = plan.clone().argument(format!("--lost-disk={}", disk.display()));
        let message = refusal(&replaced);
        assert!(message.contains(&format!("the only complete copy of log/{lost}")), "{message}");
        let node = replaced.argument("--accept-data-loss").start().unwrap();
        let mut client = KafkaClient::connect(plan.kafka()).unwrap();
        assert_eq!(
            [kept, lost].map(|partition| client.read_all("log", partition).unwrap().len()),
            [1, 0]
        );
        assert_eq!(produce(&mut client, "log", lost, 10), code::NONE);
        node.kill().unwrap();

        let _node = plan.start().unwrap();
        let mut client = KafkaClient::connect(plan.kafka()).unwrap();
        let epochs = client.partitions("log").unwrap();
        // Consumers and coordinators see the loss by the gap in the epochs.
        assert_eq!(
            [kept, lost].map(|partition| epochs[partition as usize].epoch >= 100_000),
            [false, true]
        );
        assert_eq!(client.read_all("log", lost).unwrap().len(), 1);
    });
}

#[test]
fn shards_from_a_split_that_a_disk_has_lost_wait_for_consent() {
    simulate(|| {
        const ACCOUNTS: &str = "(defactor account [balance] :durable true (init [] 0)
        (receive cents -> (do (reply (+ balance cents)) (recur (+ balance cents)))))";
        let folder = tempfile::tempdir().unwrap();
        let (single, disk) = (
            NodePlan::new(&folder.path().join("data"), folder.path()),
            folder.path().join("second"),
        );
        let client = ProgramClient(single.http());
        let actors = |arguments: &[&str]| {
            let server = format!("--server={}", client.0);
            let finished = binary::run([&["actors"], arguments, &[&server]].concat());
            assert_eq!(finished.code, 0, "{}", finished.stderr);
            finished.stdout
        };
        let deposit_all = || {
            let deposit = |account| client.ask(&format!("bank.account/{account}"), json!(5));
            BTreeSet::from_iter((0..20).map(|account| deposit(account).as_u64().unwrap()))
        };
        let node = single.start().unwrap();
        client.deploy("bank", ACCOUNTS);
        assert_eq!(deposit_all(), [5].into());
        node.stop().unwrap();
        // The new disk gets all new shards.
        let node = with_disk(&single, &disk).start().unwrap();
        actors(&["split", "--shards=32"]);
        assert_eq!(deposit_all(), [10].into());
        assert!(actors(&["recover", "--accept-data-loss"]).contains("nothing was changed"));
        node.kill().unwrap();
        fs::remove_dir_all(&disk).unwrap();

        let lost = single.clone().argument(format!("--lost-disk={}", disk.display()));
        let _node = lost.argument("--accept-data-loss").start().unwrap();
        let status = || http::get(client.0, "/v1/cluster").unwrap().body;
        assert!(wait::holds(READY_TIMEOUT, || status().contains("`pyralog actors recover`")));
        for _ in 0..2 {
            assert_eq!(actors(&["recover"]).matches("begins as at its split").count(), 16);
        }
        assert!(actors(&["recover", "--accept-data-loss"]).contains("The shards run"));
        assert_eq!(deposit_all(), [10, 15].into());
        assert!(!status().contains("actors recover"));
    });
}

#[test]
fn a_snapshot_of_one_disk_from_the_last_run_needs_restored() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let (disk, snapshot) = (folder.path().join("second"), folder.path().join("snapshot"));
        let plan = with_disk(&NodePlan::new(&folder.path().join("data"), folder.path()), &disk);
        let node = plan.start().unwrap();
        let mut client = create(&plan, "log");
        let partition = partitions_by_disk(&mut client, "log")[1][0];
        let take_snapshot = |node: &ServerProcess| {
            node.signal(Signal::STOP).unwrap();
            copy_folder(&disk, &snapshot);
            node.signal(Signal::CONT).unwrap();
        };
        take_snapshot(&node);
        let count = |path: &Path| fs::read(path).unwrap()[16];
        let before = count(&snapshot.join("journals/1/progress"));
        assert_eq!(produce(&mut client, "log", partition, 10), code::NONE);
        let copy = plan.data_dir.join("pyramid/progress-1");
        assert!(wait::holds(READY_TIMEOUT, || count(&copy) > before));
        node.kill().unwrap();
        let swap = || {
            let between = folder.path().join("between");
            for (from, to) in [(&disk, &between), (&snapshot, &disk), (&between, &snapshot)] {
                fs::rename(from, to).unwrap();
            }
        };

        swap();
        assert!(refusal(&plan).contains("second is older than the data directory"));
        let verified = binary::run(["verify", plan.data_dir.to_str().unwrap()]);
        assert!(verified.stdout.contains("is older"), "{}", verified.stdout);
        // The refusal has changed nothing, so the current disk is still accepted.
        swap();
        let node = plan.start().unwrap();
        let mut client = KafkaClient::connect(plan.kafka()).unwrap();
        assert_eq!(client.read_all("log", partition).unwrap().len(), 2);

        fs::remove_dir_all(&snapshot).unwrap();
        take_snapshot(&node);
        assert_eq!(produce(&mut client, "log", partition, 10), code::NONE);
        node.stop().unwrap();
        swap();
        assert!(refusal(&plan).contains("with --restored"));
        let _node = plan.clone().argument("--restored").start().unwrap();
        let mut client = KafkaClient::connect(plan.kafka()).unwrap();
        assert_eq!(client.read_all("log", partition).unwrap().len(), 2);
    });
}

#[test]
fn a_wal_file_that_is_deleted_after_a_crash_needs_restored() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let disk = folder.path().join("second");
        let plan = with_disk(&NodePlan::new(&folder.path().join("data"), folder.path()), &disk);
        let delete_wal = || fs::remove_dir_all(disk.join("journals/1/wal")).unwrap();
        let count = || ProgramClient(plan.http()).sql("SELECT count(*) FROM log");
        let node = plan.start().unwrap();
        create(&plan, "log");
        node.stop().unwrap();
        delete_wal();
        let node = plan.start().unwrap();
        assert_eq!(count(), json!([[2]]), "a clean stop empties the WAL");

        node.kill().unwrap();
        delete_wal();
        let refusal = refusal(&plan);
        assert!(refusal.contains("00000000.wal") && refusal.contains("--restored"), "{refusal}");
        plan.clone().argument("--restored").start().unwrap().kill().unwrap();
        let _node = plan.start().unwrap();
        assert_eq!(count(), json!([[2]]));
    });
}

#[test]
fn a_further_disk_counts_the_commits_of_the_data_directory() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let disk = folder.path().join("second");
        let plan = with_disk(&NodePlan::new(&folder.path().join("data"), folder.path()), &disk);
        let _node = plan.start().unwrap();
        let mut client = create(&plan, "log");
        let partition = partitions_by_disk(&mut client, "log")[0][0];
        let count = || fs::read(disk.join("journals/1/progress")).unwrap()[16];
        let before = count();
        let writes =
            || produce(&mut client, "log", partition, 10) == code::NONE && count() > before + 1;
        assert!(wait::holds(READY_TIMEOUT, writes));
    });
}

#[test]
fn a_loss_stays_known_if_the_start_that_accepts_it_is_killed() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let disk = folder.path().join("second");
        let single = NodePlan::new(&folder.path().join("data"), folder.path());
        let plan = with_disk(&single, &disk);
        let node = plan.start().unwrap();
        let lost = partitions_by_disk(&mut create(&plan, "log"), "log")[1][0];
        node.kill().unwrap();
        fs::remove_dir_all(&disk).unwrap();

        let accepting = single.clone().argument(format!("--lost-disk={}", disk.display()));
        let node = accepting.argument("--accept-data-loss").spawn().unwrap();
        let folder = single.data_dir.join(format!("pyramid/logs/1/{lost}"));
        assert!(wait::holds(READY_TIMEOUT, || folder.exists()));
        node.kill().unwrap();

        let _node = single.start().unwrap();
        let mut client = KafkaClient::connect(plan.kafka()).unwrap();
        assert!(wait::holds(READY_TIMEOUT, || produce(&mut client, "log", lost, 10) == code::NONE));
        assert!(client.partitions("log").unwrap()[lost as usize].epoch >= 100_000);
    });
}

#[test]
fn a_full_disk_refuses_only_its_own_records() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let volume = Volume::create(folder.path(), 400 << 20);
        let second = tempfile::tempdir().unwrap();
        let small = Volume::create(second.path(), 300 << 20);
        let plan = with_disk(
            &NodePlan::new(&volume.path().join("data"), folder.path()),
            &small.path().join("disk"),
        );
        let node = plan.start().unwrap();
        let mut client = create(&plan, "log");
        let disks = partitions_by_disk(&mut client, "log");
        let (other, full) = (disks[0][0], disks[1][0]);
        small.leave_free(140 << 20);
        let mut codes = (0..400).map(|_| produce(&mut client, "log", full, 900_000));
        assert_eq!(codes.find(|code| *code != code::NONE), Some(code::KAFKA_STORAGE_ERROR));
        assert_eq!(
            [10, 900_000].map(|bytes| produce(&mut client, "log", other, bytes)),
            [code::NONE; 2]
        );
        let query = "SELECT is_full FROM sys.disks ORDER BY free_bytes";
        assert_eq!(ProgramClient(plan.http()).sql(query), json!([[true], [false]]));
        let mut client = create(&plan, "later");
        assert_eq!(partitions_by_disk(&mut client, "later"), [vec![0, 1], vec![]]);
        assert!(client.read_all("log", full).unwrap().len() > 100);
        // No append can show that the disk has room again.
        let server = format!("--server={}", plan.http());
        assert_eq!(binary::run(["log", "delete", "log", &server]).code, 0);
        let has_room = || ProgramClient(plan.http()).sql(query) == json!([[false], [false]]);
        assert!(wait::holds(READY_TIMEOUT, has_room));
        node.kill().unwrap();
    });
}

#[test]
fn a_small_volume_gets_only_the_journals_that_fit() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let volume = Volume::create(folder.path(), 300 << 20);
        let plan = NodePlan::new(&volume.path().join("data"), folder.path());
        let with = |setting: &str| {
            let file = folder.path().join("pyralog.toml");
            fs::write(&file, format!("[pyramid]\n{setting}")).unwrap();
            plan.clone().argument(format!("--config={}", file.display()))
        };
        assert!(refusal(&with("journals = 8")).contains("each new journal needs 96 MiB"));
        let node = with("cores = 64").start().unwrap();
        assert_eq!(ProgramClient(plan.http()).sql("SELECT journals FROM sys.disks"), json!([[1]]));
        node.kill().unwrap();
    });
}

#[test]
fn an_idle_node_ends_when_one_of_its_folders_is_gone() {
    simulate(|| {
        for name in ["data", "second"] {
            let folder = tempfile::tempdir().unwrap();
            let disk = folder.path().join("second");
            let plan = with_disk(&NodePlan::new(&folder.path().join("data"), folder.path()), &disk);
            let mut node = plan.start().unwrap();
            fs::rename(folder.path().join(name), folder.path().join("unmounted")).unwrap();
            assert!(!node.wait_end(READY_TIMEOUT).unwrap().success());
            let message = format!("{name} has lost the LOCK file");
            assert!(node.stderr().contains(&message), "{}", node.stderr());
        }
    });
}

#[test]
fn a_new_replica_is_not_created_in_the_mount_point_of_a_disk_that_is_gone() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let (disk, unmounted) = (folder.path().join("second"), folder.path().join("unmounted"));
        let plan = with_disk(&NodePlan::new(&folder.path().join("data"), folder.path()), &disk);
        let node = plan.start().unwrap();
        create(&plan, "old");
        node.stop().unwrap();
        let mut node = plan.start().unwrap();
        let mut client = KafkaClient::connect(plan.kafka()).unwrap();
        fs::rename(&disk, &unmounted).unwrap();
        fs::create_dir(&disk).unwrap();
        // The node may end first, or put both partitions on the other disk.
        let _ = client.create("new", 2);
        assert!(!node.wait_end(READY_TIMEOUT).unwrap().success());
        assert!(refusal(&plan).contains("is empty; mount it"));

        fs::rename(&unmounted, &disk).unwrap();
        let _node = plan.start().unwrap();
        assert_eq!(ProgramClient(plan.http()).sql("SELECT count(*) FROM old"), json!([[2]]));
    });
}
