//! Moves the start of a new partition to that of its source. With `--follow-deletes`, it keeps doing so.

use crate::mirror::Mirror;
use crate::source::lock;
use futures::{StreamExt, stream};
use pyralog_behaviour::{JobPause, JobResult, PeriodicJob, Vitals};
use pyralog_directory::MirrorStage;
use pyralog_model::Offset;
use std::sync::Arc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(2);
const CONCURRENT_PARTITIONS: usize = 16;

pub(crate) struct LogStartsJob(pub(crate) Arc<Mirror>);

impl PeriodicJob for LogStartsJob {
    async fn run(&mut self, _: &Vitals) -> JobResult {
        let (mirror, mut deletions) = (&self.0, Vec::new());
        let (records, directory) = (mirror.node.shen.records(), mirror.node.directory());
        for (id, led) in lock(&mirror.partitions).iter() {
            // The start of a source that has not passed the checks may belong to other records.
            let is_followed =
                mirror.entry.follows_deletes && led.current_until.is_some() && led.stop.is_none();
            let start = led
                .progress
                .source_start
                .filter(|_| is_followed)
                .unwrap_or(Offset::ZERO)
                .max(led.progress.first_offset);
            let is_mirrored = directory
                .mirrored_log(id.log)
                .is_some_and(|log| log.stage == MirrorStage::Mirroring);
            if is_mirrored
                && records.watermarks(*id).is_ok_and(|it| it.log_start < start && start <= it.high)
            {
                deletions.push(records.delete_records(*id, start));
            }
        }
        let results: Vec<_> =
            stream::iter(deletions).buffer_unordered(CONCURRENT_PARTITIONS).collect().await;
        Ok(results.into_iter().try_for_each(|result| result.map(drop))?)
    }

    fn pause(&self) -> JobPause {
        JobPause::AtMost(INTERVAL)
    }

    async fn woken(&mut self) {
        self.0.starts_changed.notified().await;
    }
}
