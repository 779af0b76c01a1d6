//! The question of compaction whether other partitions have values for the keys of expired tombstones. Those can be
//! on other nodes, so the store cannot answer it.

use bytes::Bytes;
use pyralog_model::PartitionId;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;
use tokio::sync::{Mutex, mpsc};

/// Each journal has at most one check that it waits for.
const CHECKS_MAX: usize = 64;

/// Dropping it keeps the tombstones until the next run.
#[derive(Debug)]
pub struct TombstoneCheck {
    /// The partition with the tombstones.
    pub partition: PartitionId,
    /// Their keys.
    pub keys: Vec<Bytes>,
    /// Takes for each key whether its last record in any other partition has a value.
    pub reply: SyncSender<Vec<bool>>,
}

impl TombstoneCheck {
    /// How long compaction waits for the reply.
    pub const TIMEOUT: Duration = Duration::from_secs(10);
}

/// The checks that wait for an answer. Clones share them.
#[derive(Debug, Clone)]
pub struct TombstoneChecks {
    sender: mpsc::Sender<TombstoneCheck>,
    receiver: Arc<Mutex<mpsc::Receiver<TombstoneCheck>>>,
}

impl TombstoneChecks {
    pub(super) fn new() -> TombstoneChecks {
        let (sender, receiver) = mpsc::channel(CHECKS_MAX);
        TombstoneChecks { sender, receiver: Arc::new(Mutex::new(receiver)) }
    }

    /// Waits for the next check.
    pub async fn next(&self) -> TombstoneCheck {
        self.receiver.lock().await.recv().await.expect("this value has a sender")
    }

    /// `None` if too many checks wait.
    pub(super) fn ask(
        &self,
        partition: PartitionId,
        keys: Vec<Bytes>,
    ) -> Option<Receiver<Vec<bool>>> {
        let (reply, answer) = sync_channel(1);
        self.sender.try_send(TombstoneCheck { partition, keys, reply }).ok().map(|()| answer)
    }
}
