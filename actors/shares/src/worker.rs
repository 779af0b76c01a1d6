//! A worker on the node that leads its partitions: it takes records, waits for them, and acknowledges them.

use crate::flow_control::FlowControl;
use crate::partition::{LiveQueue, QueueKey, QueueMessage, Reply, TakeRequest};
use crate::queue::{Acknowledgement, LockOutcome, LockOwner};
use crate::shares::Shares;
use futures::future::join_all;
use pyralog_access::Caller;
use pyralog_model::{ApiError, ErrorCode, Operation, PartitionId, ResourceType};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

/// How long descriptions mention a queue that has found no room.
const REFUSAL_SHOWN_FOR: Duration = Duration::from_secs(60);
/// How long a take waits for the load of a queue.
const LOAD_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a take that has records looks for more.
const LINGER: Duration = Duration::from_millis(25);
/// It is longer than the failover of a shard, and shorter than the timeouts of clients.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(20);

/// The limits of a take. It gets one record even if that is larger.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct TakeLimits {
    /// The most records.
    pub records_max: usize,
    /// The most bytes of uncompressed records.
    pub bytes_max: usize,
    /// How long it waits for a read from the disk or the bucket.
    pub read_timeout: Duration,
}

/// The records that a take has locked in one partition.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TakenRecords {
    /// Batches with these records. A batch has further records only if its compression keeps it smaller.
    pub batches: Vec<Vec<u8>>,
    /// Their offsets, in ascending order.
    pub ranges: Vec<LockedRange>,
    /// How long the locks last.
    pub lock: Duration,
    pub(crate) records: usize,
    pub(crate) bytes: usize,
    /// No other record may be sent with this one.
    pub(crate) is_alone: bool,
    /// The take has reached the end of the log.
    pub(crate) is_at_end: bool,
    /// Why the take has no record, although the partition may have some.
    #[serde(skip)]
    pub(crate) obstacle: Option<ApiError>,
}

/// Consecutive locked offsets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockedRange {
    /// The first offset.
    pub first: u64,
    /// The last offset.
    pub last: u64,
    /// The number of this attempt, from 1.
    pub attempt: u16,
}

/// The results of a take, for the partitions with records or an error.
pub(crate) type TakeResults = Vec<(PartitionId, Result<TakenRecords, ApiError>)>;

/// Why a call to a queue has failed.
#[derive(Debug)]
pub(crate) enum QueueCallError {
    Failed(ApiError),
    /// The queue has ended without a reply. It may have stored the change.
    Interrupted,
}

/// The owner of some locks. Each method checks the rights of its caller.
pub struct ShareWorker {
    shares: Shares,
    group: String,
    owner: LockOwner,
    /// The partitions in which it may have locks.
    used: std::sync::Mutex<BTreeSet<PartitionId>>,
    flow: std::sync::Mutex<FlowControl>,
}

impl ShareWorker {
    pub(crate) fn new(shares: &Shares, group: &str, owner: LockOwner) -> ShareWorker {
        ShareWorker {
            shares: shares.clone(),
            group: group.to_owned(),
            owner,
            used: Default::default(),
            flow: FlowControl::new().into(),
        }
    }

    /// Locks records of these partitions, beginning at a random one. It does not wait for new records.
    /// A slow worker gets fewer records than it asks for.
    pub async fn take(
        &self,
        caller: &Caller,
        ids: &[PartitionId],
        limits: TakeLimits,
    ) -> Vec<(PartitionId, Result<TakenRecords, ApiError>)> {
        let records_max = limits.records_max.min(self.flow().records_max());
        let mut results = self.ask_queues(caller, ids, TakeLimits { records_max, ..limits }).await;
        // Kafka has no error for an obstacle that its clients would show and survive.
        results.retain(|(_, taken)| !taken.as_ref().is_ok_and(|it| it.ranges.is_empty()));
        let taken = || results.iter().filter_map(|(_, taken)| taken.as_ref().ok());
        if let Some(first) = taken().next() {
            self.flow().took(Instant::now(), taken().map(|it| it.records).sum(), first.lock);
        }
        results
    }

    /// Like `take`, but an obstacle is an error. So a partition without a result has no record to offer.
    pub(crate) async fn take_or_fail(
        &self,
        caller: &Caller,
        ids: &[PartitionId],
        limits: TakeLimits,
    ) -> TakeResults {
        let mut results = self.ask_queues(caller, ids, limits).await;
        for (_, result) in &mut results {
            if let Some(obstacle) = result.as_mut().ok().and_then(|it| it.obstacle.take()) {
                *result = Err(obstacle);
            }
        }
        results
    }

    /// A result without records has an obstacle.
    async fn ask_queues(
        &self,
        caller: &Caller,
        ids: &[PartitionId],
        mut limits: TakeLimits,
    ) -> TakeResults {
        let opened = join_all(ids.iter().map(|id| async {
            self.check(caller, *id)?;
            self.shares.shen.records().confirm_leadership(*id).await?;
            self.shares.open_queue(&self.key(*id))
        }));
        let (mut results, mut mailboxes) = (TakeResults::new(), Vec::new());
        for (id, opened) in ids.iter().zip(opened.await) {
            match opened {
                Ok(mailbox) => mailboxes.push((*id, mailbox)),
                Err(error) => results.push((*id, Err(error))),
            }
        }
        let first = self.shares.entropy.next_u64() as usize % mailboxes.len().max(1);
        mailboxes.rotate_left(first);
        let (mut deadline, mut has_records) =
            (Instant::now() + limits.read_timeout + LOAD_TIMEOUT, false);
        for (id, mailbox) in mailboxes {
            let request = |reply| {
                QueueMessage::Take(TakeRequest { owner: self.owner, limits, has_records, reply })
            };
            // The caller may drop this future after the queue has locked records.
            self.used.lock().expect("no holder panics").insert(id);
            match call(&mailbox, deadline, request).await.map_err(QueueCallError::into_unavailable)
            {
                Ok(taken) if taken.ranges.is_empty() => {
                    results.extend(taken.obstacle.is_some().then_some((id, Ok(taken))));
                }
                Ok(taken) => {
                    (has_records, deadline) = (true, deadline.min(Instant::now() + LINGER));
                    limits = limits.after(&taken);
                    results.push((id, Ok(taken)));
                }
                Err(error) if has_records && error.code == ErrorCode::Timeout => {}
                Err(error) => results.push((id, Err(error))),
            }
            if limits.records_max == 0 || !results.is_empty() && Instant::now() >= deadline {
                break;
            }
        }
        results
    }

    /// Undoes a take that has fewer bytes than `bytes_min`, although it had room and got all records. That is no attempt. Returns true if it has done so.
    pub async fn undo_small_take(
        &self,
        results: &[(PartitionId, Result<TakenRecords, ApiError>)],
        limits: TakeLimits,
        bytes_min: usize,
    ) -> bool {
        let taken = || results.iter().filter_map(|(id, taken)| Some((id, taken.as_ref().ok()?)));
        let has_room = taken().fold(limits, |rest, (_, it)| rest.after(it)).records_max > 0;
        // The next record may not fit, so a take cannot always come close to its limit.
        let bytes_min = bytes_min.min(limits.bytes_max / 2);
        if !has_room
            || taken().any(|(_, it)| !it.is_at_end)
            || !(1..bytes_min).contains(&taken().map(|(_, it)| it.bytes).sum())
        {
            return false;
        }
        for (id, taken) in taken() {
            if let Some(mailbox) = self.shares.queues.find(&self.key(*id)) {
                let unlock = mailbox.send(QueueMessage::Unlock(self.owner, taken.ranges.clone()));
                // Otherwise the locks expire.
                let _ = timeout(LOAD_TIMEOUT, unlock).await;
            }
        }
        true
    }

    /// Returns partitions that may have a record now, or none at the deadline. A take must have started their queues.
    pub async fn wait(&self, ids: &[PartitionId], deadline: Instant) -> Vec<PartitionId> {
        let (waiter, mut woken) = mpsc::unbounded_channel();
        for mailbox in ids.iter().filter_map(|id| self.shares.queues.find(&self.key(*id))) {
            // The deadline covers a full mailbox.
            let _ = mailbox.try_send(QueueMessage::Wait(waiter.clone()));
        }
        let mut ready = Vec::new();
        tokio::select! {
            _ = woken.recv_many(&mut ready, ids.len().max(1)) => {}
            () = sleep_until(deadline) => {}
        }
        ready
    }

    /// Applies all acknowledgements or none. Returns when they are durable.
    ///
    /// # Errors
    /// `lock-lost`; `request-invalid` unless the offsets ascend. After other errors the outcome is unknown.
    pub async fn acknowledge(
        &self,
        caller: &Caller,
        id: PartitionId,
        all: Vec<Acknowledgement>,
    ) -> Result<(), ApiError> {
        self.check(caller, id)?;
        match all.iter().any(|it| it.outcome == LockOutcome::Renew) {
            true => self.flow().renewed(),
            false => self.flow().acknowledged(Instant::now()),
        }
        let all = all.into_iter().map(|it| (self.owner, it)).collect();
        self.shares.acknowledge(&self.key(id), all).await.map_err(QueueCallError::into_unavailable)
    }

    /// Ends all its locks. Each counts as a failed attempt.
    pub fn release_all(&self) {
        let used = std::mem::take(&mut *self.used.lock().expect("no holder panics"));
        for mailbox in used.into_iter().filter_map(|id| self.shares.queues.find(&self.key(id))) {
            // The locks expire if the mailbox is full.
            let _ = mailbox.try_send(QueueMessage::ReleaseAll(self.owner));
        }
    }

    fn flow(&self) -> std::sync::MutexGuard<'_, FlowControl> {
        self.flow.lock().expect("no holder panics")
    }

    fn key(&self, id: PartitionId) -> QueueKey {
        QueueKey { group: self.group.clone(), id }
    }

    fn check(&self, caller: &Caller, id: PartitionId) -> Result<(), ApiError> {
        caller.check(Operation::Read, ResourceType::Group, &self.group)?;
        caller.check(
            Operation::Read,
            ResourceType::Log,
            self.shares.shen.view().log_by_number(id.log)?.name.as_str(),
        )
    }
}

impl TakeLimits {
    /// What remains of the limits.
    fn after(self, taken: &TakenRecords) -> TakeLimits {
        let is_full = taken.is_alone || taken.bytes >= self.bytes_max;
        TakeLimits {
            records_max: if is_full { 0 } else { self.records_max - taken.records },
            bytes_max: self.bytes_max.saturating_sub(taken.bytes),
            read_timeout: self.read_timeout.min(LINGER),
        }
    }
}

impl Shares {
    /// The mailbox of a queue whose partition this node leads.
    pub(crate) fn open_queue(
        &self,
        key: &QueueKey,
    ) -> Result<mpsc::Sender<QueueMessage>, ApiError> {
        self.shen.records().watermarks(key.id)?;
        match self.queues.find(key) {
            Some(mailbox) => Ok(mailbox),
            None if self.queues.len() < self.queues_max => Ok(self.queues.open(key)),
            None => {
                *self.refused_queue.lock().expect("no holder panics") =
                    Some((key.clone(), Instant::now()));
                Err(ApiError::new(ErrorCode::Overloaded, self.too_many_queues()))
            }
        }
    }

    /// True if idle queues must make room for others.
    pub(crate) fn is_crowded(&self) -> bool {
        self.queues.len() > self.queues_max / 4 * 3
    }

    /// The last queue that has found no room, if it still has none. Kafka's clients do not show that error.
    pub(crate) fn observe_refused(&self) -> Option<(QueueKey, LiveQueue)> {
        let (key, at) = self.refused_queue.lock().expect("no holder panics").clone()?;
        (at.elapsed() < REFUSAL_SHOWN_FOR && self.queues.find(&key).is_none())
            .then(|| (key, LiveQueue { locked: 0, problem: Some(self.too_many_queues()) }))
    }

    fn too_many_queues(&self) -> String {
        format!(
            "the leader already runs {} partitions of share groups; raise share_memory, or add a Pyramid",
            self.queues_max
        )
    }

    pub(crate) async fn acknowledge(
        &self,
        key: &QueueKey,
        all: Vec<(LockOwner, Acknowledgement)>,
    ) -> Result<(), QueueCallError> {
        // A renewal writes nothing, so nothing else would tell a deposed leader.
        self.shen.records().confirm_leadership(key.id).await?;
        let message = |reply| QueueMessage::Acknowledge(all, reply);
        call(&self.open_queue(key)?, Instant::now() + COMMIT_TIMEOUT, message).await.map(drop)
    }
}

impl QueueCallError {
    /// For a caller that then looks for the next leader.
    fn into_unavailable(self) -> ApiError {
        self.into_error(ErrorCode::Unavailable, "its locks have ended")
    }

    /// For a caller that repeats a change after `unavailable`.
    pub(crate) fn into_timeout(self) -> ApiError {
        self.into_error(ErrorCode::Timeout, "the change may or may not be stored")
    }

    fn into_error(self, code: ErrorCode, effect: &str) -> ApiError {
        match self {
            QueueCallError::Failed(error) => error,
            QueueCallError::Interrupted => ApiError::new(
                code,
                format!("the queue has changed its leader or was reset meanwhile, and {effect}"),
            ),
        }
    }
}

impl From<ApiError> for QueueCallError {
    fn from(error: ApiError) -> QueueCallError {
        QueueCallError::Failed(error)
    }
}

/// Sends a message to a queue. A reply that was sent before the deadline is not lost.
pub(crate) async fn call<T>(
    mailbox: &mpsc::Sender<QueueMessage>,
    deadline: Instant,
    message: impl FnOnce(Reply<T>) -> QueueMessage,
) -> Result<T, QueueCallError> {
    let (reply, mut result) = oneshot::channel();
    let exchange = async {
        let sent = mailbox.send(message(reply)).await;
        sent.map_err(|_| ApiError::unavailable("the queue"))?;
        Ok((&mut result).await.map_err(|_| QueueCallError::Interrupted)??)
    };
    match timeout_at(deadline, exchange).await {
        Ok(replied) => replied,
        Err(_) => {
            result.close();
            let message = "the queue has not answered in time; see `pyralog group describe`";
            Ok(result.try_recv().map_err(|_| ApiError::new(ErrorCode::Timeout, message))??)
        }
    }
}
