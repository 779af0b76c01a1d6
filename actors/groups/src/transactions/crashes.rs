//! Tells the coordinators where the only copies of this node ended after a crash, because its disk may have gone back.
//!
//! They lower only the offsets that lie after such an end and are older than it. So a crash that has lost nothing changes
//! no offset, and the request can be late or repeated. That is why appends need not wait for a coordinator that is away,
//! and no Obelisk takes part. Such a coordinator asks for the ends before it gives an offset to a consumer.

use super::recoveries::{BATCHING_DELAY, reported};
use super::routing::coordinator_unavailable;
use super::{RETRY_BACKOFF, Transactions};
use crate::GROUPS_LOG;
use crate::protocol::{GroupError, RecoveredEnd, TopicPartition, TransactionRequest};
use futures::future::join_all;
use pyralog_behaviour::{ChildSpec, JobPause, JobResult, PeriodicJob, Vitals};
use pyralog_cluster::{CallServiceId, NodeRequest};
use pyralog_directory::FeatureLevel;
use pyralog_model::{NodeNumber, Offset, PartitionId};
use ractor::ActorProcessingErr;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// This is shorter than the wait of appends, so the ends are stored before new records follow them.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
/// Offsets stay readable while their partitions are down, so a node gets only this time.
const ASK_TIMEOUT: Duration = Duration::from_millis(500);

/// The ends of partitions, each with its age in milliseconds.
type AgedEnds = BTreeMap<TopicPartition, Vec<(RecoveredEnd, i64)>>;

/// Asks a node for the ends of these partitions that some coordinator may not know.
#[derive(Serialize, Deserialize)]
struct ListCrashEnds(BTreeSet<PartitionId>);

impl NodeRequest for ListCrashEnds {
    const SERVICE: CallServiceId = CallServiceId::CrashEnds;
    type Response = AgedEnds;
}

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
        let ends = this.aged_ends(noted.iter());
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

    pub(super) fn offer_crash_ends_service(&self) {
        let this = self.clone();
        self.shen.answer(move |ListCrashEnds(ids)| std::future::ready(this.own_crash_ends(&ids)));
    }

    /// Lets a coordinator of this node lower its offsets to the ends that it may have missed in these partitions.
    pub(crate) async fn apply_crash_ends(
        &self,
        number: u32,
        partitions: &[TopicPartition],
    ) -> Result<(), GroupError> {
        let (view, mut by_node) = (self.shen.view(), BTreeMap::<_, BTreeSet<_>>::new());
        let directory = view.directory();
        if directory.supported_level() < FeatureLevel::CRASH_ENDS {
            return Ok(());
        }
        for TopicPartition { topic, partition } in partitions {
            let Some(log) = view.log(topic) else { continue };
            let id = PartitionId::new(log.number.0, *partition);
            if let Some([node]) = directory.placement(id).map(|it| &it.replicas[..]) {
                by_node.entry(*node).or_default().insert(id);
            }
        }
        let asked = by_node.into_iter().map(|(node, ids)| self.crash_ends_of(node, ids));
        for ends in join_all(asked).await {
            if !ends.is_empty() {
                let applied = self.call_here(number, TransactionRequest::AnnounceCrash(ends)).await;
                applied.and_then(reported).or(Err(GroupError::Loading))?;
            }
        }
        Ok(())
    }

    /// A node that is down has none, because no consumer can read its partitions.
    async fn crash_ends_of(&self, node: NodeNumber, ids: BTreeSet<PartitionId>) -> AgedEnds {
        if node == self.shen.view().node() {
            return self.own_crash_ends(&ids);
        }
        if let Ok(Ok(ends)) = timeout(ASK_TIMEOUT, self.shen.ask(node, ListCrashEnds(ids))).await {
            return ends;
        }
        if self.shen.view().pyramids_up().contains(&node) {
            // A node with an old directory answers no call, but it repeats its announcement within this time.
            sleep(ATTEMPT_TIMEOUT).await;
        }
        AgedEnds::new()
    }

    fn own_crash_ends(&self, ids: &BTreeSet<PartitionId>) -> AgedEnds {
        let Some(copies) = self.shen.records().crashed_copies() else { return AgedEnds::new() };
        let noted = copies.watch_crash_ends().borrow().clone();
        self.aged_ends(noted.iter().filter(|((id, _), _)| ids.contains(id)))
    }

    fn aged_ends<'a>(
        &self,
        noted: impl Iterator<Item = (&'a (PartitionId, Offset), &'a i64)>,
    ) -> AgedEnds {
        let (directory, mut ends) = (self.shen.view().directory(), AgedEnds::new());
        let Some(copies) = self.shen.records().crashed_copies() else { return ends };
        for (&(id, end), &noted_ms) in noted {
            let Some(log) = directory.log_by_number(id.log) else { continue };
            let partition =
                TopicPartition { topic: log.name.to_string(), partition: id.partition.0 };
            let end = RecoveredEnd::new(&directory, id, end);
            ends.entry(partition).or_default().push((end, copies.crash_end_age_ms(noted_ms)));
        }
        ends
    }
}
