//! Workers without a connection of their own, as over HTTP. Any node serves them, and a *receipt* names each lock.
//!
//! ```text
//!   log number . partition . offset . nonce, in hexadecimal
//! ```
//!
//! The owner of the lock is a hash of the nonce and the user. So a receipt is useless for another user and for a later lock.

use crate::leaders::{LeaderReply, LeaderRequest, main_error};
use crate::memory::ResponseShare;
use crate::partition::QueueKey;
use crate::queue::{Acknowledgement, LockOutcome, LockOwner};
use crate::session::ShareSession;
use crate::shares::unexpected_reply;
use crate::worker::{TakeLimits, TakeResults, TakenRecords};
use futures::future::{FutureExt, select_all};
use pyralog_model::{ApiError, ErrorCode, NodeNumber, Operation, PartitionId, ResourceType};
use pyralog_shen::LogMetadata;
use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use twox_hash::XxHash3_64;

/// How long a take waits for a read, and how long it repeats its attempts during a failover.
const READ_TIMEOUT: Duration = Duration::from_secs(2);
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// A waiting take looks at its rights and at the leaders after this time.
const WAIT_STEP: Duration = Duration::from_secs(1);
/// How long the reply may take after a wait. A call that is given up closes its connection.
const WAIT_REPLY_TIMEOUT: Duration = Duration::from_millis(500);

/// The records of one take.
#[derive(Debug)]
pub struct ReceiptBatch {
    /// The locked records of each partition.
    pub partitions: Vec<(PartitionId, TakenRecords)>,
    /// The memory that is reserved for the response.
    pub memory: ResponseShare,
    nonce: u64,
}

/// The receipts that were not acknowledged.
#[derive(Debug)]
pub struct FailedReceipts {
    /// Their positions in the request.
    pub positions: Vec<usize>,
    /// `timeout` if the outcome is unknown for any of them. Otherwise an error that allows a repetition, if there is one.
    pub error: ApiError,
}

impl ReceiptBatch {
    /// The receipt of one of its records.
    pub fn receipt(&self, id: PartitionId, offset: u64) -> String {
        format!("{}.{}.{offset}.{:016x}", id.log.0, id.partition.0, self.nonce)
    }
}

impl ShareSession {
    /// Locks records of a log. It waits up to `wait` for the first one, or until `stopped`.
    /// A caller that drops the future instead may leave locks without a worker.
    ///
    /// # Errors
    /// The group or the log is missing, or no partition answers. `overloaded` if a limit holds records back.
    pub async fn take(
        &self,
        group: &str,
        log: &str,
        records_max: usize,
        bytes_max: usize,
        wait: Duration,
        stopped: impl Future<Output = ()>,
    ) -> Result<ReceiptBatch, ApiError> {
        let (start, nonce, mut has_subscribed) =
            (Instant::now(), self.shares.entropy.next_u64(), false);
        let (mut failing_since, mut stopped) = (None, pin!(stopped));
        loop {
            let attempt_start = Instant::now();
            self.check_group(Operation::Read, group)?;
            let metadata = self.readable_log(log)?;
            let (leaders, mut errors) = self.partitions_by_leader(&metadata);
            let Some(memory) = self.shares.responses.reserve(bytes_max) else {
                if start.elapsed() < wait && stopped.as_mut().now_or_never().is_none() {
                    sleep(RETRY_PAUSE).await;
                    continue;
                }
                let message = "responses that workers read slowly fill this node's share_memory; \
                               try again, or ask another node";
                return Err(ApiError::new(ErrorCode::Overloaded, message));
            };
            let limits =
                TakeLimits { records_max, bytes_max: memory.bytes(), read_timeout: READ_TIMEOUT };
            let mut batch = ReceiptBatch { partitions: Vec::new(), memory, nonce };
            for (id, result) in self.take_once(group, &leaders, self.owner(nonce), limits).await {
                match result {
                    Ok(taken) => batch.partitions.push((id, taken)),
                    Err(error) => errors.push(error),
                }
            }
            batch.memory.set(batch.partitions.iter().map(|(_, taken)| taken.bytes).sum());
            // A queue at a limit still offers the records that become due, so the take waits as usual.
            let failed = errors.iter().filter(|it| it.code != ErrorCode::Overloaded).count();
            let is_missing = |it: &ApiError| {
                matches!(it.code, ErrorCode::GroupNotFound | ErrorCode::LogNotFound)
            };
            let is_failover = |it: &ApiError| {
                is_missing(it) || matches!(it.code, ErrorCode::Unavailable | ErrorCode::Elsewhere)
            };
            let remaining = wait.saturating_sub(start.elapsed());
            failing_since = failing_since.or(Some(attempt_start)).filter(|_| failed > 0);
            let pause = if !batch.partitions.is_empty() {
                return Ok(batch);
            } else if errors.iter().any(is_missing) && !std::mem::replace(&mut has_subscribed, true)
            {
                self.shares.subscribe(group, log).await?;
                continue;
            } else if !remaining.is_zero() && failed < metadata.partitions as usize {
                let step = if failed == 0 { WAIT_STEP } else { RETRY_PAUSE };
                self.wait(group, leaders, remaining.min(step)).left_future()
            } else if errors.is_empty() {
                return Ok(batch);
            } else if let Some(error) = errors.iter().find(|it| !is_failover(it)) {
                return Err(error.clone());
            } else if !remaining.is_zero()
                || failing_since.is_some_and(|it| it.elapsed() < FAILOVER_TIMEOUT)
            {
                sleep(RETRY_PAUSE).right_future()
            } else {
                // An empty answer would say that the queue has no work.
                return Err(main_error(errors).expect("there is an error"));
            };
            tokio::select! {
                biased;
                () = &mut stopped => {
                    let message = "the node is stopping; ask another one";
                    return Err(ApiError::new(ErrorCode::Unavailable, message));
                }
                () = pause => {}
            }
        }
    }

    /// Ends or renews locks. Returns when that is durable. Only receipts that fail with `timeout` may have had their effect.
    ///
    /// # Errors
    /// A receipt is malformed or repeated, or the caller lacks a right. Nothing has changed then.
    pub async fn acknowledge(
        &self,
        group: &str,
        receipts: &[String],
        outcome: LockOutcome,
    ) -> Result<Option<FailedReceipts>, ApiError> {
        self.check_group(Operation::Read, group)?;
        let mut partitions: BTreeMap<PartitionId, BTreeMap<u64, (usize, LockOwner)>> =
            BTreeMap::new();
        for (position, receipt) in receipts.iter().enumerate() {
            let invalid = |cause| {
                ApiError::new(
                    ErrorCode::RequestInvalid,
                    format!("receipt {} {cause}", position + 1),
                )
            };
            let (id, offset, nonce) =
                parse(receipt).ok_or_else(|| invalid("is none that a take has returned"))?;
            if partitions
                .entry(id)
                .or_default()
                .insert(offset, (position, self.owner(nonce)))
                .is_some()
            {
                return Err(invalid("names the same record as an earlier one"));
            }
        }
        for id in partitions.keys() {
            let log = self.shares.shen.view().log_by_number(id.log)?;
            self.caller.check(Operation::Read, ResourceType::Log, log.name.as_str())?;
            if id.partition.0 >= log.partitions {
                let message =
                    format!("a receipt names a partition that the log '{}' lacks", log.name);
                return Err(ApiError::new(ErrorCode::PartitionNotFound, message));
            }
        }
        let requests = partitions.iter().map(|(id, locks)| {
            let all = locks.iter().map(|(offset, (_, owner))| {
                (*owner, Acknowledgement { offsets: *offset..=*offset, outcome })
            });
            let key = QueueKey { group: group.to_owned(), id: *id };
            (*id, LeaderRequest::Acknowledge(key, all.collect()))
        });
        let results = self.shares.change_queues(requests.collect()).await;
        let (mut positions, mut errors) = (Vec::new(), Vec::new());
        for (locks, result) in partitions.values().zip(results) {
            if let Err(error) = result {
                positions.extend(locks.values().map(|(position, _)| position));
                errors.push(error);
            }
        }
        Ok(main_error(errors).map(|error| FailedReceipts { positions, error }))
    }

    fn owner(&self, nonce: u64) -> LockOwner {
        LockOwner(XxHash3_64::oneshot_with_seed(nonce, self.caller.principal().as_bytes()))
    }

    /// The partitions of each leader that is not down, beginning at a random one; and an error for each other partition.
    fn partitions_by_leader(&self, log: &LogMetadata) -> (Vec<Vec<PartitionId>>, Vec<ApiError>) {
        let (mut by_node, mut errors) = (BTreeMap::<NodeNumber, Vec<_>>::new(), Vec::new());
        let down = self.shares.shen.view().pyramids_down();
        for id in log.partition_ids() {
            match self.shares.leader_of(id) {
                Ok(node) if down.contains(&node) => {
                    errors.push(ApiError::unavailable("the leader of a partition"))
                }
                Ok(node) => by_node.entry(node).or_default().push(id),
                Err(error) => errors.push(error),
            }
        }
        let mut leaders = Vec::from_iter(by_node.into_values());
        let first = self.shares.entropy.next_u64() as usize % leaders.len().max(1);
        leaders.rotate_left(first);
        (leaders, errors)
    }

    /// Asks one leader after the other, until one has records.
    async fn take_once(
        &self,
        group: &str,
        leaders: &[Vec<PartitionId>],
        owner: LockOwner,
        limits: TakeLimits,
    ) -> TakeResults {
        let mut results = TakeResults::new();
        for ids in leaders {
            let request =
                LeaderRequest::Take { group: group.to_owned(), ids: ids.clone(), owner, limits };
            // A take that is given up may have locked records, which then wait for the end of their locks.
            match self.shares.ask_leader_once(ids, request).await {
                Ok(LeaderReply::Taken(taken)) => results.extend(taken),
                other => {
                    let mut error = other.err().unwrap_or_else(unexpected_reply);
                    if error.code == ErrorCode::Timeout {
                        error = ApiError::unavailable("the leader of a partition");
                    }
                    results.extend(ids.iter().map(|id| (*id, Err(error.clone()))));
                }
            }
            if results.iter().any(|(_, result)| result.is_ok()) {
                break;
            }
        }
        results
    }

    async fn wait(&self, group: &str, leaders: Vec<Vec<PartitionId>>, time: Duration) {
        let waits = leaders.into_iter().map(|ids| {
            Box::pin(async move {
                if self
                    .shares
                    .ask_leader(ids[0], LeaderRequest::Wait { group: group.to_owned(), ids, time })
                    .await
                    .is_err()
                {
                    sleep(time.min(RETRY_PAUSE)).await;
                }
            })
        });
        // A leader with too many waiting workers admits this one late.
        let _ = timeout(time + WAIT_REPLY_TIMEOUT, select_all(waits)).await;
    }
}

fn parse(receipt: &str) -> Option<(PartitionId, u64, u64)> {
    let [log, partition, offset, nonce] = Vec::from_iter(receipt.splitn(4, '.')).try_into().ok()?;
    let id = PartitionId::new(log.parse().ok()?, partition.parse().ok()?);
    Some((id, offset.parse().ok()?, u64::from_str_radix(nonce, 16).ok()?))
}
