//! Tells the coordinators where the only copies of this node ended after a crash, because its disk may have gone back.
//!
//! They lower only the offsets that lie after such an end and are older than it. So a crash that has lost nothing changes
//! no offset, and the request can be late or repeated. That is why appends need not wait for a coordinator that is away,
//! and no Obelisk takes part.

use super::recoveries::BATCHING_DELAY;
use super::routing::coordinator_unavailable;
use super::{RETRY_BACKOFF, Transactions};
use crate::GROUPS_LOG;
use crate::protocol::{RecoveredEnd, TopicPartition, TransactionRequest};
use pyralog_behaviour::{ChildSpec, JobPause, JobResult, PeriodicJob, Vitals};
use ractor::ActorProcessingErr;
use std::collections::BTreeMap;
use std::future::pending;
use std::time::Duration;
use tokio::time::sleep;

/// This is shorter than the wait of appends, so the ends are stored before new records follow them.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);

struct CrashesJob(Transactions);

impl PeriodicJob for CrashesJob {
    async fn run(&mut self, _: &Vitals) -> JobResult {
        let (this, view) = (&self.0, self.0.shen.view());
        let Some(copies) = this.shen.records().crashed_copies() else { return Ok(()) };
        let noted = copies.watch_crash_ends().borrow().clone();
        if !noted.is_empty() && view.log(GROUPS_LOG).is_none() {
            // The first group can be newer than the disk.
            view.wait_for_current_directory(ATTEMPT_TIMEOUT).await?;
        }
        let (directory, mut ends) = (view.directory(), BTreeMap::<_, Vec<_>>::new());
        for (&(id, end), &noted_ms) in &noted {
            let Some(log) = directory.log_by_number(id.log) else { continue };
            let partition =
                TopicPartition { topic: log.name.to_string(), partition: id.partition.0 };
            let end = RecoveredEnd::new(&directory, id, end);
            ends.entry(partition).or_default().push((end, copies.crash_end_age_ms(noted_ms)));
        }
        if !ends.is_empty() && view.log(GROUPS_LOG).is_some() {
            let request = TransactionRequest::AnnounceCrash(ends);
            let (_, away) = this.tell_coordinators(&request, ATTEMPT_TIMEOUT).await;
            if !away.is_empty() {
                copies.store_crash_ends().await?;
                return Err(coordinator_unavailable().into());
            }
        }
        Ok(copies.forget_crash_ends(&noted).await?)
    }

    fn pause(&self) -> JobPause {
        JobPause::UntilWoken
    }

    fn pause_after_error(&self, _: &ActorProcessingErr, last: Duration) -> JobPause {
        JobPause::Exactly(RETRY_BACKOFF.after(last))
    }

    async fn woken(&mut self) {
        let Some(copies) = self.0.shen.records().crashed_copies() else { return pending().await };
        let _ = copies.watch_crash_ends().wait_for(|ends| !ends.is_empty()).await;
        sleep(BATCHING_DELAY).await;
    }
}

impl Transactions {
    pub(super) fn crashes_child(&self) -> ChildSpec {
        ChildSpec::job("crashes", "crashes", self, |this| std::future::ready(CrashesJob(this)))
    }
}
