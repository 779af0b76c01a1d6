//! The committer of logs with a durability below `fsync`. It is separate, so that these logs never
//! wait for the syncs of others.

use super::commit_queue::QueuedCommitGroup;
use super::metrics::StoreGauges;
use super::segment_writer_thread::SegmentWriterJob;
use super::shared_committer::GroupCommitter;
use pyralog_disk::HealthLatch;
use pyralog_log::{UnsyncedCommitter, WriterTask};
use std::sync::Arc;
use std::sync::mpsc::SyncSender;

pub(crate) struct UnsyncedGroupCommitter {
    pub(crate) committer: UnsyncedCommitter,
    /// Tasks that the segment writer does not have yet.
    pub(crate) writer_tasks: Vec<WriterTask>,
    pub(crate) writer_jobs: SyncSender<SegmentWriterJob>,
    pub(crate) health: HealthLatch,
    pub(crate) gauges: Arc<StoreGauges>,
}

impl UnsyncedGroupCommitter {
    /// A failure in any part of the data directory stops the committer, too.
    fn check_health(&mut self) {
        if let Some(cause) = self.health.failure() {
            self.committer.fail(cause);
        }
    }
}

impl GroupCommitter for UnsyncedGroupCommitter {
    fn commit(&mut self, group: QueuedCommitGroup) {
        self.check_health();
        let before = self.committer.counts();
        let responses = self.committer.step(group.requests);
        self.gauges.committed_unsynced(before, self.committer.counts());
        if let Some(cause) = self.committer.failure() {
            self.health.fail(cause);
        }
        for (response, reply) in responses.into_iter().zip(group.replies) {
            reply.answer(response, &self.gauges);
        }
        self.writer_tasks.extend(self.committer.take_tasks());
    }

    fn has_room(&mut self, _: usize) -> bool {
        true
    }

    fn has_writer_tasks(&self) -> bool {
        !self.writer_tasks.is_empty()
    }

    /// Waiting here bounds how much is not synced.
    fn send_writer_tasks(&mut self) {
        for task in self.writer_tasks.drain(..) {
            if self.writer_jobs.send(SegmentWriterJob::Write(task)).is_err() {
                self.committer.fail("the segment writer ended".to_owned());
            }
        }
    }

    fn stop(&mut self, clean: bool) {
        self.check_health();
        if clean && self.committer.failure().is_none() {
            self.writer_tasks.extend(self.committer.finish());
            self.send_writer_tasks();
        }
    }
}
