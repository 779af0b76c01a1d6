//! Partitions behind the façade, on a simulated disk. The store, the directory and the reconciler
//! are the real ones.

#[path = "shen/all_nodes.rs"]
mod all_nodes;
#[path = "shen/changing.rs"]
mod changing;
#[path = "shen/durability.rs"]
mod durability;

use bytes::Bytes;
use pyralog_behaviour::SupervisorMessage;
use pyralog_directory::DirectoryCommand;
use pyralog_env::Disk;
use pyralog_env::sim::SimDisk;
use pyralog_model::{
    ApiError, BatchBuilder, BatchHeader, ErrorCode, LogName, LogSettings, Offset, PartitionId,
    StoreId, split_produced_batches,
};
use pyralog_pharaoh::simulated::SimBehaviour;
use pyralog_shen::Shen;
use pyralog_shen::test_node::{TestMachine, TestPyramid};
use ractor::call_t;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

fn machine() -> TestMachine {
    let mut machine = TestMachine::new(11);
    machine.settings.default_partitions = 2;
    (machine.settings.partitions_per_log_max, machine.settings.partitions_max) = (16, 20);
    machine
}

struct TestNode {
    disk: SimDisk,
    shen: Shen,
    pyramid: TestPyramid,
}

impl TestNode {
    async fn start(machine: &TestMachine) -> TestNode {
        let pyramid = machine.start().await;
        TestNode { disk: machine.disk.clone(), shen: pyramid.shen.clone(), pyramid }
    }

    async fn kill(self) {
        self.pyramid.kill().await;
        // The children of a killed supervisor end later, and must not write beside the next start.
        self.disk.kill_process();
    }

    async fn create(&self, name: &str, partitions: u32) -> Result<PartitionId, ApiError> {
        let log = self.pyramid.create_log(name, partitions, "", &[]).await?;
        Ok(PartitionId::new(log.number.0, 0))
    }

    async fn append(&self, id: PartitionId, value: &[u8]) -> Result<Offset, ApiError> {
        Ok(self.shen.records().append(id, batch(value)).await?.await?.base_offset)
    }

    async fn values(&self, id: PartitionId) -> Vec<Vec<u8>> {
        let (mut from, mut values) = (Offset::ZERO, Vec::new());
        while from < self.shen.records().watermarks(id).unwrap().high {
            let slice = self.shen.records().read(id, from, 1 << 20).await.unwrap();
            for (header, bytes) in split_produced_batches(slice.batches.concat().into()).unwrap() {
                let records = pyralog_model::decode_records(&header, &bytes, 1 << 20).unwrap();
                values.extend(records.map(|record| record.unwrap().value.unwrap().to_vec()));
                from = Offset(header.base_offset as u64).plus(header.records());
            }
        }
        values
    }
}

fn batch(value: &[u8]) -> Vec<(BatchHeader, Bytes)> {
    let mut builder = BatchBuilder::new();
    builder.push(0, None, Some(value), &[]);
    split_produced_batches(builder.finish().unwrap()).unwrap()
}

async fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let waited = tokio::time::timeout(Duration::from_secs(10), async {
        while !holds() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    });
    waited.await.unwrap_or_else(|_| panic!("not within 10 s: {what}"));
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn appended_records_are_read_back_after_a_restart() {
    let fixture = machine();
    let node = TestNode::start(&fixture).await;
    let id = node.create("flights", 2).await.unwrap();
    assert_eq!(node.append(id, b"a").await.unwrap(), Offset(0));
    let (b, c) = (batch(b"b"), batch(b"c"));
    let first = node.shen.records().append(id, b).await.unwrap();
    let second = node.shen.records().append(id, c).await.unwrap();
    assert_eq!(second.await.unwrap().base_offset, Offset(2), "in the order of the calls");
    assert_eq!(first.await.unwrap().base_offset, Offset(1));
    let epoch = node.shen.records().watermarks(id).unwrap().epoch;
    node.kill().await;

    let node = TestNode::start(&fixture).await;
    assert_eq!(node.values(id).await, [b"a", b"b", b"c"]);
    assert!(
        node.shen.records().watermarks(id).unwrap().epoch > epoch,
        "a new leadership is a new epoch"
    );
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_reader_is_notified_when_the_high_watermark_moves() {
    let node = TestNode::start(&machine()).await;
    let id = node.create("told", 1).await.unwrap();
    let mut watch = node.shen.records().watch(id).unwrap();
    let waiting = tokio::spawn(async move { *watch.wait_for(|high| high.0 == 1).await.unwrap() });
    node.append(id, b"x").await.unwrap();
    assert_eq!(waiting.await.unwrap(), Offset(1));
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn offsets_have_no_gap_after_a_refused_append() {
    let node = TestNode::start(&machine()).await;
    let id = node.create("refused", 1).await.unwrap();
    node.append(id, b"kept").await.unwrap();
    node.disk.set_capacity(node.disk.used_bytes());
    let big = vec![0; 16 << 10];
    let (mut stored, mut refusals) = (1, 0);
    while refusals < 3 {
        match node.append(id, &big).await {
            Ok(offset) => {
                assert_eq!(offset, Offset(stored));
                stored += 1;
            }
            Err(error) => {
                let retryable = [ErrorCode::DiskFull, ErrorCode::Overloaded];
                assert!(retryable.contains(&error.code), "{error:?}");
                refusals += 1;
            }
        }
    }
    node.disk.set_capacity(u64::MAX);
    let resumed = tokio::time::timeout(Duration::from_secs(10), async {
        loop {
            if let Ok(offset) = node.append(id, b"again").await {
                return offset;
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    });
    assert_eq!(resumed.await.unwrap(), Offset(stored));
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn deleting_a_log_removes_its_files_and_retires_its_number() {
    let fixture = machine();
    let node = TestNode::start(&fixture).await;
    let id = node.create("gone", 2).await.unwrap();
    node.append(id, b"x").await.unwrap();
    let files = PathBuf::from(format!("/data/pyramid/logs/{}", id.log.0));
    assert!(fixture.disk.exists(&files).unwrap());
    node.shen.admin().delete_log(id.log).await.unwrap();
    eventually("the files are gone", || !fixture.disk.exists(&files).unwrap()).await;
    let error = node.append(id, b"y").await.unwrap_err();
    assert_eq!(error.code, ErrorCode::LogNotFound);
    let again = node.create("gone", 1).await.unwrap();
    assert!(again.log > id.log);
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_killed_partition_restarts_in_a_higher_epoch_with_all_records() {
    let node = TestNode::start(&machine()).await;
    let id = node.create("healed", 1).await.unwrap();
    node.append(id, b"before").await.unwrap();
    let epoch = node.shen.records().watermarks(id).unwrap().epoch;
    let path = format!("partitions/{}-0", id.log.0);
    // The partition serves a moment before its supervisor knows it.
    loop {
        let kill = |reply| SupervisorMessage::Kill { path: path.clone(), reply };
        if call_t!(node.pyramid.partitions, kill, 5_000).unwrap().is_ok() {
            break;
        }
    }
    eventually("it serves again", || {
        node.shen.records().watermarks(id).is_ok_and(|marks| marks.epoch > epoch)
    })
    .await;
    node.append(id, b"after").await.unwrap();
    assert_eq!(node.values(id).await, [&b"before"[..], b"after"]);
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_store_is_not_started_under_another_directory() {
    let fixture = machine();
    let node = TestNode::start(&fixture).await;
    let id = node.create("mine", 1).await.unwrap();
    node.append(id, b"kept").await.unwrap();
    node.kill().await;
    fixture.disk.remove_file(Path::new("/data/pyramid/directory.redb")).unwrap();
    let other = TestMachine { obelisk: machine().obelisk, ..fixture.clone() };
    let node = TestNode::start(&other).await;
    // The new directory does not know the log.
    let refused = node.shen.records().watermarks(id).map(|_| ()).unwrap_err();
    assert_eq!(refused.code, ErrorCode::LogNotFound);
    let files = PathBuf::from(format!("/data/pyramid/logs/{}", id.log.0));
    assert!(fixture.disk.exists(&files).unwrap(), "nothing is removed");
    node.kill().await;
    fixture.disk.remove_file(Path::new("/data/pyramid/directory.redb")).unwrap();
    let node = TestNode::start(&fixture).await;
    eventually("it serves under its own", || node.shen.records().watermarks(id).is_ok()).await;
    assert_eq!(node.values(id).await, [b"kept"]);
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn without_an_obelisk_logs_are_served_but_not_created() {
    let fixture = machine();
    let node = TestNode::start(&fixture).await;
    let id = node.create("served", 1).await.unwrap();
    node.append(id, b"a").await.unwrap();
    node.kill().await;
    fixture.obelisk.set_behaviour(SimBehaviour::Unavailable);
    let node = TestNode::start(&fixture).await;
    eventually("it serves", || node.shen.records().watermarks(id).is_ok()).await;
    assert_eq!(node.append(id, b"b").await.unwrap(), Offset(1));
    assert_eq!(node.values(id).await, [b"a", b"b"]);
    let creating = node.create("later", 1).await.map(|_| ()).unwrap_err();
    assert_eq!(creating.code, ErrorCode::ObeliskAway, "{creating}");
    let deleting = node.shen.admin().delete_log(id.log).await.unwrap_err();
    assert_eq!(deleting.code, ErrorCode::ObeliskAway, "{deleting}");
    fixture.obelisk.set_behaviour(SimBehaviour::Healthy);
    node.create("later", 1).await.unwrap();
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_node_serves_only_the_partitions_placed_on_it() {
    let fixture = machine();
    let node = TestNode::start(&fixture).await;
    let (_other, _) = fixture.obelisk.member_client(Arc::new(SimDisk::new(1)), StoreId(10));
    let create = DirectoryCommand::CreateLog {
        name: LogName::for_user("spread").unwrap(),
        partitions: 4,
        replication_factor: 1,
        settings: LogSettings::default(),
        internal: false,
    };
    fixture.obelisk.apply(create).unwrap();
    let directory = fixture.obelisk.directory();
    let log = directory.log(&LogName::for_user("spread").unwrap()).unwrap().number;
    let number = node.shen.view().node();
    let here = |partition| {
        let placement = directory.placement(PartitionId::new(log.0, partition)).unwrap();
        placement.replicas.contains(&number)
    };
    let serves =
        |partition| node.shen.records().watermarks(PartitionId::new(log.0, partition)).is_ok();
    assert_eq!((0..4).filter(|partition| here(*partition)).count(), 2);
    eventually("its own are served", || (0..4).filter(|p| here(*p)).all(serves)).await;
    assert!(!(0..4).any(|partition| !here(partition) && serves(partition)));
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn logs_are_created_after_the_directory_copy_was_killed() {
    let fixture = machine();
    let node = TestNode::start(&fixture).await;
    node.create("before", 1).await.unwrap();
    loop {
        let path = "coordination/directory".to_owned();
        let kill = |reply| SupervisorMessage::Kill { path, reply };
        if call_t!(node.pyramid.coordination, kill, 5_000).unwrap().is_ok() {
            break;
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    let id = node.create("after", 1).await.unwrap();
    node.append(id, b"x").await.unwrap();
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn impossible_requests_get_their_error_codes() {
    let node = TestNode::start(&machine()).await;
    node.create("one", 3).await.unwrap();
    let code = |error: ApiError| error.code;
    assert_eq!(node.create("one", 1).await.map_err(code), Err(ErrorCode::LogExists));
    assert_eq!(node.create("none", 0).await.map_err(code), Err(ErrorCode::PartitionsInvalid));
    assert_eq!(node.create("many", 17).await.map_err(code), Err(ErrorCode::PartitionsInvalid));
    node.create("fill", 16).await.unwrap();
    assert_eq!(node.create("over", 2).await.map_err(code), Err(ErrorCode::PartitionsInvalid));
    let beyond = PartitionId::new(1, 3);
    assert_eq!(node.append(beyond, b"x").await.map_err(code), Err(ErrorCode::PartitionNotFound));
    let id = PartitionId::new(1, 0);
    let past = node.shen.records().read(id, Offset(1), 1).await.map(|_| ()).map_err(code);
    assert_eq!(past, Err(ErrorCode::OffsetOutOfRange));
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn appends_recover_from_a_full_disk_under_load() {
    let node = TestNode::start(&machine()).await;
    let id = node.create("storm", 1).await.unwrap();
    node.disk.set_capacity(node.disk.used_bytes());
    let big = vec![0; 16 << 10];
    while node.append(id, &big).await.is_ok() {}
    node.disk.set_capacity(u64::MAX);
    // Many callers send without a pause. The segment writer takes a moment to notice that there is
    // room. After that no append may be refused because another one was.
    let calm = tokio::time::timeout(Duration::from_secs(20), async {
        while refusals(&node, id).await > 0 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    });
    calm.await.expect("refusals cause further refusals");
    node.kill().await;
}

/// How many of 1,600 appends by 32 callers at once are refused.
async fn refusals(node: &TestNode, id: PartitionId) -> u32 {
    let mut callers = tokio::task::JoinSet::new();
    for _ in 0..32 {
        let shen = node.shen.clone();
        callers.spawn(async move {
            let mut refused = 0;
            for _ in 0..50 {
                let stored = match shen.records().append(id, batch(b"x")).await {
                    Ok(pending) => pending.await.is_ok(),
                    Err(_) => false,
                };
                refused += u32::from(!stored);
            }
            refused
        });
    }
    callers.join_all().await.into_iter().sum()
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_log_refused_on_a_full_disk_is_created_later() {
    let node = TestNode::start(&machine()).await;
    let id = node.create("first", 1).await.unwrap();
    let mut changes = node.shen.records().watch(id).unwrap();
    node.disk.set_capacity(0);
    let refused = node.create("second", 1).await;
    node.append(id, b"small things still fit the WAL").await.unwrap();
    assert!(changes.has_changed().unwrap());
    changes.mark_unchanged();
    node.disk.set_capacity(u64::MAX);
    let error = refused.map(|_| ()).unwrap_err();
    assert!([ErrorCode::DiskFull, ErrorCode::Timeout].contains(&error.code), "{error:?}");
    let made = tokio::time::timeout(Duration::from_secs(10), async {
        loop {
            match node.create("second", 1).await {
                Ok(id) => return id,
                Err(error) if error.code == ErrorCode::LogExists => {
                    // The log exists, but this node's copy of the directory may not have it yet.
                    if let Some(log) = node.shen.view().log("second") {
                        return PartitionId::new(log.number.0, 0);
                    }
                }
                Err(_) => {}
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    });
    let second = made.await.unwrap();
    eventually("the new log serves", || node.shen.records().watermarks(second).is_ok()).await;
    node.append(second, b"x").await.unwrap();
    node.kill().await;
}
