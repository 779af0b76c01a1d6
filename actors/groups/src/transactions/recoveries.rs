//! Corrects groups and transactions after a partition of this node was recovered or restored.
//!
//! 1. The coordinators lower the committed offsets that lie after the end of the partition. Appends wait for the first
//!    attempt. A coordinator that is away then gets the request later. Each later leader repeats the request, for the
//!    offsets that were committed before the first new record.
//! 2. Each interrupted transaction is ended. It is aborted unless its records are certain to be committed ones.

use super::{RETRY_BACKOFF, Transactions, unexpected};
use crate::protocol::*;
use crate::record::TransactionState;
use futures::future::try_join_all;
use pyralog_behaviour::{ChildSpec, Vitals};
use pyralog_model::{ApiError, TransactionMarker, TransactionOutcome};
use pyralog_shen::{InterruptedTransaction, RecoveredPartition};
use ractor::ActorProcessingErr;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// The partitions that start within this time share their requests.
const BATCHING_DELAY: Duration = Duration::from_millis(20);
/// Appends wait at most this long for a coordinator that does not answer.
const APPEND_DELAY_MAX: Duration = Duration::from_secs(3);

/// How a partition ends an interrupted transaction.
#[derive(Debug, PartialEq, Eq)]
enum InterruptedEnd {
    Commit(TransactionMarker),
    /// The coordinator must abort its transaction first, because the records may belong to it.
    AbortWithCoordinator(ProducerRequest),
    Abort,
}

impl Transactions {
    /// The task that takes these steps.
    pub fn recoveries_child(&self) -> ChildSpec {
        let this = self.clone();
        ChildSpec::task("recoveries", "recoveries", move |context| {
            Ok(this.clone().run_recoveries(context.vitals()))
        })
    }

    async fn run_recoveries(self, vitals: Vitals) -> Result<(), ActorProcessingErr> {
        let (mut changes, mut failures) = (self.shen.records().watch_recoveries(), 0);
        // The requests that a coordinator has missed, and since when their partitions take appends.
        let mut missed: Vec<(RecoveredEnds, Instant)> = Vec::new();
        loop {
            changes.mark_unchanged();
            vitals.handled();
            let recovered = self.shen.records().recovered_partitions().await;
            let ends = self.ends_of(&recovered);
            let failed = self.announce(&ends).await.err();
            drop(recovered);
            missed.extend(failed.is_some().then(|| (ends, Instant::now())));
            let ended = self.end_interrupted().await;
            match self.repeat_oldest(&mut missed).await.and(ended) {
                Ok(()) if missed.is_empty() => {
                    failures = 0;
                    changes.changed().await?;
                    sleep(BATCHING_DELAY).await;
                }
                outcome => {
                    outcome.unwrap_or_else(|error| vitals.set_last_error(&error.to_string()));
                    failures += 1;
                    sleep(RETRY_BACKOFF.delay(failures)).await;
                }
            }
        }
    }

    fn ends_of(&self, recovered: &[RecoveredPartition]) -> RecoveredEnds {
        let directory = self.shen.view().directory();
        let end = |recovered: &RecoveredPartition| {
            let &RecoveredPartition { id, end, committed_max_ms, lost_before_ms, .. } = recovered;
            let topic = self.shen.view().log_by_number(id.log).ok()?.name.to_string();
            let is_deleted = |(log, _): &(_, _)| directory.log_by_number(*log).is_none();
            let earlier_logs = directory.earlier_logs(id).filter(is_deleted).collect();
            let end =
                RecoveredEnd { log: id.log, end, committed_max_ms, lost_before_ms, earlier_logs };
            Some((TopicPartition { topic, partition: id.partition.0 }, end))
        };
        let ends = recovered.iter().filter_map(end).collect();
        RecoveredEnds { ends, written_for: Duration::ZERO }
    }

    async fn repeat_oldest(
        &self,
        missed: &mut Vec<(RecoveredEnds, Instant)>,
    ) -> Result<(), ApiError> {
        let Some((ends, since)) = missed.first_mut() else { return Ok(()) };
        ends.written_for = since.elapsed();
        // A coordinator that stays away must not keep the later requests from the other ones.
        let (outcome, oldest) = (self.announce(ends).await, missed.remove(0));
        outcome.inspect_err(|_| missed.push(oldest))
    }

    async fn announce(&self, recovered: &RecoveredEnds) -> Result<(), ApiError> {
        if recovered.ends.is_empty() {
            return Ok(());
        }
        let (began, coordinators) = (Instant::now(), 0..self.groups.logs().coordinators());
        let lower = |number| async move {
            for failures in 1.. {
                let mut recovered = recovered.clone();
                if !recovered.written_for.is_zero() {
                    recovered.written_for += began.elapsed();
                }
                let request = TransactionRequest::AnnounceRecovery(recovered);
                if let Ok(TransactionResponse::Lowered(lowered)) =
                    self.call_anywhere(number, request).await
                {
                    return lowered.iter().for_each(report);
                }
                sleep(RETRY_BACKOFF.delay(failures)).await;
            }
        };
        let all = futures::future::join_all(coordinators.map(lower));
        let late = |_| ApiError::unavailable("a coordinator of consumer groups");
        timeout(APPEND_DELAY_MAX, all).await.map(drop).map_err(late)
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
        for response in responses.or(Err(super::routing::coordinator_unavailable()))?? {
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

fn report(LoweredOffset { group, partition, from }: &LoweredOffset) {
    tracing::warn!(
        group,
        log = partition.topic,
        partition = partition.partition,
        from,
        "a group has read records that are lost, and continues with the first new record"
    );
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
