//! Corrects groups and transactions after a partition of this node was recovered or restored.
//!
//! 1. The coordinators lower the committed offsets that lie after the end of the partition. Appends wait for that. For
//!    a coordinator that is away, they wait until the directory has the recovery. It applies that after its return.
//!    The directory also keeps the end, for a coordinator whose own log goes back later.
//! 2. Each interrupted transaction is ended. It is aborted unless its records are certain to be committed ones.

use super::routing::coordinator_unavailable;
use super::{RETRY_BACKOFF, Transactions, unexpected};
use crate::lost_offsets::report_lowered;
use crate::protocol::*;
use crate::record::TransactionState;
use futures::future::{join_all, try_join_all};
use pyralog_behaviour::{ChildSpec, JobPause, JobResult, PeriodicJob, Vitals};
use pyralog_directory::{FeatureLevel, LostCommits, PartitionRecovery, RECOVERIES_PER_COMMAND};
use pyralog_model::{ApiError, TransactionMarker, TransactionOutcome};
use pyralog_shen::{InterruptedTransaction, RecoveredPartition};
use ractor::ActorProcessingErr;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// The partitions that start within this time share their requests.
pub(super) const BATCHING_DELAY: Duration = Duration::from_millis(20);
/// Appends wait at most this long for a coordinator that does not answer.
const APPEND_DELAY_MAX: Duration = Duration::from_secs(3);
const DIRECTORY_TIMEOUT: Duration = Duration::from_secs(2);
/// While the directory has a missed recovery, a node checks this often whether it has got the coordinator.
const COORDINATOR_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// How a partition ends an interrupted transaction.
#[derive(Debug, PartialEq, Eq)]
enum InterruptedEnd {
    Commit(TransactionMarker),
    /// The coordinator must abort its transaction first, because the records may belong to it.
    AbortWithCoordinator(ProducerRequest),
    Abort,
}

/// Takes these steps for the partitions of this node.
struct RecoveriesJob(Transactions, watch::Receiver<u64>);

impl PeriodicJob for RecoveriesJob {
    async fn run(&mut self, _: &Vitals) -> JobResult {
        let RecoveriesJob(this, changes) = self;
        changes.mark_unchanged();
        let announced = this.announce(this.shen.records().recovered_partitions()).await;
        Ok(announced.and(this.end_interrupted().await)?)
    }

    fn pause(&self) -> JobPause {
        JobPause::UntilWoken
    }

    fn pause_after_error(&self, _: &ActorProcessingErr, last: Duration) -> JobPause {
        JobPause::Exactly(RETRY_BACKOFF.after(last))
    }

    async fn woken(&mut self) {
        let _ = self.1.changed().await;
        sleep(BATCHING_DELAY).await;
    }
}

/// Applies the recoveries that the coordinators of this node have missed.
struct MissedRecoveriesJob(Transactions);

impl PeriodicJob for MissedRecoveriesJob {
    async fn run(&mut self, _: &Vitals) -> JobResult {
        let (this, directory) = (&self.0, self.0.shen.view().directory());
        let mut own =
            BTreeSet::from_iter(directory.missed_recoveries().values().flatten().copied());
        own.retain(|number| this.groups.logs().check_leader(*number).is_ok());
        let applied = join_all(own.into_iter().map(|number| this.apply_missed(number))).await;
        Ok(applied.into_iter().collect::<Result<(), ApiError>>()?)
    }

    fn pause(&self) -> JobPause {
        JobPause::UntilWoken
    }

    fn pause_after_error(&self, _: &ActorProcessingErr, _: Duration) -> JobPause {
        JobPause::Exactly(COORDINATOR_CHECK_INTERVAL)
    }

    async fn woken(&mut self) {
        sleep(COORDINATOR_CHECK_INTERVAL).await;
        let mut directories = self.0.shen.view().watch_directory();
        let _ = directories.wait_for(|it| !it.missed_recoveries().is_empty()).await;
    }
}

impl Transactions {
    pub(super) fn recovery_children(&self) -> [ChildSpec; 2] {
        let own = ChildSpec::job("recoveries", "recoveries", self, |this| async move {
            let changes = this.shen.records().watch_leaders();
            RecoveriesJob(this, changes)
        });
        let create = |this| std::future::ready(MissedRecoveriesJob(this));
        [own, ChildSpec::job("missed-recoveries", "missed-recoveries", self, create)]
    }

    async fn announce(&self, recovered: Vec<RecoveredPartition>) -> Result<(), ApiError> {
        if recovered.is_empty() {
            return Ok(());
        }
        let request = self.announcement(recovered.iter().map(|it| &it.recovery));
        let (lowered, away) = self.tell_coordinators(&request, APPEND_DELAY_MAX).await;
        let recoveries = recovered.iter().map(RecoveredPartition::missed_recovery).collect();
        self.shen.admin().add_missed_recoveries(&away, recoveries).await?;
        let commits = self.lost_commits(recovered.iter().map(|it| &it.recovery), lowered);
        self.shen.admin().add_lost_commits(commits).await?;
        recovered.iter().for_each(RecoveredPartition::allow_appends);
        Ok(())
    }

    /// Returns the offsets that the coordinators have lowered, and those of them that have not answered in time.
    pub(super) async fn tell_coordinators(
        &self,
        request: &TransactionRequest,
        limit: Duration,
    ) -> (Vec<LoweredOffset>, BTreeSet<u32>) {
        let tell = |number| async move {
            let mut failures = 0;
            loop {
                match self.call_anywhere(number, request.clone()).await.and_then(reported) {
                    Ok(lowered) => return lowered,
                    Err(error) => {
                        tracing::debug!(number, ?error, "a coordinator has not applied a recovery")
                    }
                }
                failures += 1;
                sleep(RETRY_BACKOFF.delay(failures)).await;
            }
        };
        let numbers = 0..self.groups.logs().coordinators();
        let answers = join_all(numbers.clone().map(|it| timeout(limit, tell(it)))).await;
        let away = BTreeSet::from_iter(numbers.filter(|it| answers[*it as usize].is_err()));
        (answers.into_iter().flatten().flatten().collect(), away)
    }

    /// Applies some of the recoveries that a coordinator of this node has missed, at most one of each partition.
    async fn apply_missed(&self, number: u32) -> Result<(), ApiError> {
        // Another node may have applied them, and taken new commits since.
        self.shen.view().wait_for_current_directory(DIRECTORY_TIMEOUT).await?;
        let (directory, mut chosen) = (self.shen.view().directory(), BTreeMap::new());
        for (recovery, coordinators) in directory.missed_recoveries() {
            if coordinators.contains(&number) && chosen.len() < RECOVERIES_PER_COMMAND {
                chosen.entry(TopicPartition::from(recovery)).or_insert_with(|| recovery.clone());
            }
        }
        if chosen.is_empty() {
            return Ok(());
        }
        let applied = self.call_here(number, self.announcement(chosen.values()));
        let lowered = reported(
            timeout(APPEND_DELAY_MAX, applied).await.or(Err(coordinator_unavailable()))??,
        )?;
        self.shen.admin().add_lost_commits(self.lost_commits(chosen.values(), lowered)).await?;
        self.shen.admin().remove_missed_recoveries(number, chosen.into_values().collect()).await
    }

    fn announcement<'a>(
        &self,
        recoveries: impl Iterator<Item = &'a PartitionRecovery>,
    ) -> TransactionRequest {
        let directory = self.shen.view().directory();
        let end = |recovery: &PartitionRecovery| {
            let &PartitionRecovery { id, end, lost_before_ms, .. } = recovery;
            (
                recovery.into(),
                RecoveredEnd { lost_before_ms, ..RecoveredEnd::new(&directory, id, end) },
            )
        };
        TransactionRequest::AnnounceRecovery(RecoveredEnds { ends: recoveries.map(end).collect() })
    }

    /// What the directory must keep for a coordinator that goes back later. Its earlier states can have lost offsets
    /// although the present one has none.
    fn lost_commits<'a>(
        &self,
        recoveries: impl Iterator<Item = &'a PartitionRecovery>,
        mut lowered: Vec<LoweredOffset>,
    ) -> LostCommits {
        let (view, directory) = (self.shen.view(), self.shen.view().directory());
        lowered.sort_by_key(|it| it.at_ms);
        let mut last_lowered = BTreeMap::new();
        last_lowered.extend(lowered.into_iter().map(|it| (it.partition, it.at_ms)));
        let entry = |recovery: &PartitionRecovery| {
            let (offsets, lowered_ms) =
                (recovery.lost_offsets(), last_lowered.get(&recovery.into()).copied());
            // An idle partition repeats its recovery at each start. That must not raise the level or need an Obelisk.
            let is_optional = directory.level() < FeatureLevel::RECOVERY_STEPS
                || (directory.lost_commits().contains_key(&offsets) && !view.follows_directory());
            let last_ms = lowered_ms.max(recovery.lost_before_ms)?;
            (lowered_ms.is_some() || !is_optional).then_some((offsets, last_ms))
        };
        recoveries.filter_map(entry).collect()
    }

    async fn end_interrupted(&self) -> Result<(), ApiError> {
        let interrupted = self.shen.records().interrupted_transactions().await;
        if interrupted.is_empty() {
            return Ok(());
        }
        let producers = interrupted.iter().map(|it| it.open.producer.id).collect();
        let request = TransactionRequest::FindUnfinished(producers);
        let responses = timeout(APPEND_DELAY_MAX, self.call_all(&request)).await;
        let mut histories = Vec::new();
        for response in responses.or(Err(coordinator_unavailable()))?? {
            let TransactionResponse::Unfinished(found) = response else {
                return Err(unexpected(&response).into());
            };
            histories.extend(found);
        }
        let ends = interrupted.iter().map(|it| self.end_one(it, choose_end(it, &histories)));
        let ended = timeout(APPEND_DELAY_MAX, try_join_all(ends)).await;
        ended.or(Err(ApiError::unavailable("a recovered partition")))?.map(drop)
    }

    async fn end_one(
        &self,
        InterruptedTransaction { open, .. }: &InterruptedTransaction,
        end: InterruptedEnd,
    ) -> Result<(), ApiError> {
        match end {
            InterruptedEnd::Commit(marker) => {
                return self.shen.records().end_interrupted(open.partition, marker).await;
            }
            InterruptedEnd::AbortWithCoordinator(request) => {
                let number = self.groups.coordinator_of(&request.name);
                self.call_anywhere(number, TransactionRequest::Producer(request)).await?;
            }
            InterruptedEnd::Abort => {}
        }
        self.shen.records().abort_orphan(*open).await?;
        let partition = self.shen.view().directory().partition_name(open.partition);
        let (producer, first) = (open.producer.id, open.first.0);
        tracing::warn!(partition, producer, first, "a recovery has aborted a transaction");
        Ok(())
    }
}

/// Logs the offsets that a coordinator has lowered.
pub(super) fn reported(response: TransactionResponse) -> TransactionResult<Vec<LoweredOffset>> {
    let TransactionResponse::Lowered(lowered) = response else { return Err(unexpected(&response)) };
    report_lowered(&lowered);
    Ok(lowered)
}

fn choose_end(
    InterruptedTransaction { open, previous }: &InterruptedTransaction,
    histories: &[ProducerHistory],
) -> InterruptedEnd {
    let participant = Participant::Partition(open.partition);
    let Some(ProducerHistory { name, coordinator, unfinished, state, aborts }) =
        histories.iter().find(|it| it.unfinished.producer == open.producer)
    else {
        return InterruptedEnd::Abort;
    };
    let (producer, outcome) = (open.producer, TransactionOutcome::Commit);
    match state {
        _ if !unfinished.participants.contains(&participant) => InterruptedEnd::Abort,
        TransactionState::Ongoing => InterruptedEnd::AbortWithCoordinator(ProducerRequest {
            name: name.clone(),
            connection: None,
            action: ProducerAction::End {
                producer,
                outcome: TransactionOutcome::Abort,
                raises_epoch: true,
            },
        }),
        TransactionState::Ending(TransactionOutcome::Commit)
            if aborts.max_in(&participant) <= *previous && *previous < unfinished.id =>
        {
            let (transaction, coordinator) = (unfinished.id, *coordinator);
            InterruptedEnd::Commit(TransactionMarker {
                producer,
                transaction,
                coordinator,
                outcome,
            })
        }
        _ => InterruptedEnd::Abort,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::UnfinishedTransaction;
    use crate::stored_state::aborts::LastAborts;
    use TransactionOutcome::{Abort, Commit};
    use TransactionState::{Ending, Ongoing};
    use pyralog_model::{Offset, PartitionId, ProducerEpoch, TransactionId};
    use pyralog_shen::PartitionTransaction;

    /// The last marker of the partition has the id 10, and the unfinished transaction has 20.
    fn end(state: TransactionState, change: impl Fn(&mut ProducerHistory)) -> InterruptedEnd {
        let (partition, producer) = (PartitionId::new(1, 0), ProducerEpoch { id: 7, epoch: 2 });
        let open = PartitionTransaction { partition, producer, first: Offset(5) };
        let participants = [Participant::Partition(partition)].into();
        let unfinished =
            UnfinishedTransaction { id: TransactionId(20), producer, started_ms: 0, participants };
        let (name, aborts) = ("teller".to_owned(), LastAborts::unknown_until(TransactionId(10)));
        let mut history = ProducerHistory { name, coordinator: 3, unfinished, state, aborts };
        change(&mut history);
        choose_end(&InterruptedTransaction { open, previous: TransactionId(10) }, &[history])
    }

    #[test]
    fn only_records_that_no_abort_can_have_covered_are_committed() {
        let InterruptedEnd::Commit(marker) = end(Ending(Commit), |_| {}) else { panic!() };
        assert_eq!((marker.transaction, marker.coordinator), (TransactionId(20), 3));
        let changes: [fn(&mut ProducerHistory); 4] = [
            |it| it.aborts = LastAborts::unknown_until(TransactionId(11)),
            |it| it.unfinished.producer.epoch += 1,
            |it| it.unfinished.participants.clear(),
            |it| it.unfinished.id = TransactionId(10),
        ];
        for change in changes {
            assert_eq!(end(Ending(Commit), change), InterruptedEnd::Abort);
        }
        assert_eq!(end(Ending(Abort), |_| {}), InterruptedEnd::Abort);
    }

    #[test]
    fn an_open_transaction_is_aborted_as_a_whole() {
        assert!(matches!(end(Ongoing, |_| {}), InterruptedEnd::AbortWithCoordinator(_)));
    }
}
