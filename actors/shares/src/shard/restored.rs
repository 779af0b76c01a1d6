//! Corrects the stored queues during the restore of a cluster.

use super::records::{StateKey, StoredQueue, decode_queue};
use crate::queue::stored::QueueState;
use pyralog_directory::Directory;
use pyralog_model::{LeaderEpoch, LogNumber, PartitionNumber};

/// The new value of a record, if its queue has an epoch or a partition that the backup of its log did not know. The
/// restored log could get either again, and the queue would then take new records for finished ones.
pub fn correct_restored_queue(directory: &Directory, key: &[u8], value: &[u8]) -> Option<Vec<u8>> {
    let lower = |state: &mut QueueState, partition: u32| {
        let restore = directory.log_restore(state.log)?;
        if partition >= directory.log_by_number(state.log)?.partitions {
            // No log has this number, so the queue counts as that of a deleted log.
            state.log = LogNumber(0);
            return Some(());
        }
        let filled = restore.filled.get(&PartitionNumber(partition))?;
        let before_gap = LeaderEpoch(filled.epoch.0.saturating_sub(LeaderEpoch::GAP_MIN));
        (state.epoch > before_gap).then(|| state.epoch = before_gap)
    };
    let key = StateKey::decode(key).ok()?;
    match key {
        StateKey::Queue(_, _, partition) => {
            let mut queue: StoredQueue = decode_queue(value).ok()?;
            lower(&mut queue.state, partition)?;
            key.with(&queue).value
        }
        StateKey::EarlierQueue(_, _, partition, _) => {
            let mut state: QueueState = decode_queue(value).ok()?;
            lower(&mut state, partition)?;
            key.with(&state).value
        }
        _ => None,
    }
}
