//! openraft's own tests for log storages and state machines.

use super::command_history::{History, HistoryMachine};
use crate::log_storage::GroupLogStorage;
use crate::mutation::ActiveMutation;
use crate::raft_types::RaftTypes;
use crate::replica::CoreLock;
use crate::state_machine::GroupStateMachine;
use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use pyralog_disk::{HealthLatch, RaftLogs};
use pyralog_env::Disk;
use pyralog_env::sim::SimDisk;
use std::path::Path;
use std::sync::Arc;
use tokio::sync::watch;

struct StorageBuilder;

impl StoreBuilder<RaftTypes, GroupLogStorage, GroupStateMachine, ()> for StorageBuilder {
    async fn build(
        &self,
    ) -> Result<((), GroupLogStorage, GroupStateMachine), StorageError<RaftTypes>> {
        let disk = SimDisk::new(1);
        disk.create_dir_all(Path::new("/d")).unwrap();
        let logs = RaftLogs::start(Arc::new(disk), Path::new("/d/groups"), HealthLatch::default());
        let (disk, stored) = logs.unwrap().open(3).await.unwrap();
        // The suite purges entries without a snapshot, so the log is told that one covers all.
        let (covered, watch_covered) = watch::channel(Some(u64::MAX));
        let guard = CoreLock::default().acquire().await.unwrap();
        let log = GroupLogStorage::new(
            disk.clone(),
            &stored,
            watch_covered,
            ActiveMutation::default(),
            guard.clone(),
        );
        let make = Arc::new(|| Box::new(HistoryMachine(History::default())) as _);
        let applied = GroupStateMachine::new(disk, None, make, covered, guard);
        Ok(((), log.unwrap(), applied.unwrap()))
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_storage_passes_the_tests_of_openraft() {
    Suite::test_all(StorageBuilder).await.unwrap();
}
