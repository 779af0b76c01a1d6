//! Requests for the queues that run on a Pyramid, which may be this one. HTTP and the commands reach all leaders with them.

use crate::partition::{LiveQueue, QueueKey, QueueMessage};
use crate::queue::{Acknowledgement, LockOwner};
use crate::shares::Shares;
use crate::worker::{QueueCallError, ShareWorker, TakeLimits, TakeResults, call};
use futures::future::{join_all, try_join_all};
use pyralog_access::Caller;
use pyralog_cluster::{CallServiceId, NodeRequest};
use pyralog_model::{ApiError, ErrorCode, NodeNumber, PartitionId, Remedy};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout, timeout_at};

/// How long a queue may take to describe itself, and to follow a change of its group.
const OBSERVE_TIMEOUT: Duration = Duration::from_millis(500);
const REFRESH_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_TIMEOUT: Duration = Duration::from_secs(40);
/// The calls to other nodes that one request makes at a time. Each needs a connection.
const CALLS_MAX: usize = 32;
/// How long a further call waits for its turn.
const TURN_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum LeaderRequest {
    /// The reply is `Taken`.
    Take {
        group: String,
        ids: Vec<PartitionId>,
        owner: LockOwner,
        limits: TakeLimits,
    },
    /// The reply comes when one of the partitions may have a record, or after this time.
    Wait {
        group: String,
        ids: Vec<PartitionId>,
        time: Duration,
    },
    Acknowledge(QueueKey, Vec<(LockOwner, Acknowledgement)>),
    /// The reply is `Retried`.
    Retry(QueueKey),
    /// Starts a queue, so that it writes its dead letters.
    Start(QueueKey),
    /// Lets the running queues of a group read its settings again, and notice a reset.
    Refresh(String),
    /// The reply is `Observed`, with the running queues of these groups. It fails if one of them does not answer.
    Observe(Vec<String>),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum LeaderReply {
    Done,
    Taken(TakeResults),
    Retried(u64),
    Observed(Vec<(QueueKey, LiveQueue)>),
}

impl NodeRequest for LeaderRequest {
    const SERVICE: CallServiceId = CallServiceId::ShareQueues;
    type Response = Result<LeaderReply, ApiError>;
}

/// A `Wait` for another node. It has a service of its own, so that idle workers delay no other request.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct WaitRequest(pub(crate) LeaderRequest);

impl NodeRequest for WaitRequest {
    const SERVICE: CallServiceId = CallServiceId::ShareWaits;
    type Response = Result<LeaderReply, ApiError>;
}

impl Shares {
    pub(crate) fn leader_of(&self, id: PartitionId) -> Result<NodeNumber, ApiError> {
        let leader = self.shen.view().partition_copies(id).and_then(|it| it.leader);
        let message = "a partition has no leader; try again, or see `pyralog status`";
        leader.ok_or_else(|| ApiError::new(ErrorCode::Unavailable, message))
    }

    /// Sends a request that is safe to repeat to the leader of a partition.
    pub(crate) async fn ask_leader(
        &self,
        id: PartitionId,
        request: LeaderRequest,
    ) -> Result<LeaderReply, ApiError> {
        match self.leader_of(id)? {
            node if node == self.shen.view().node() => self.answer_as_leader(request).await,
            node if matches!(request, LeaderRequest::Wait { .. }) => {
                self.shen.ask_leader(id, node, WaitRequest(request)).await?
            }
            node => self.shen.ask_leader(id, node, request).await?,
        }
    }

    /// Sends a request that changes queues to the leader of their partitions. After `timeout`, the outcome is unknown.
    pub(crate) async fn ask_leader_once(
        &self,
        ids: &[PartitionId],
        request: LeaderRequest,
    ) -> Result<LeaderReply, ApiError> {
        match self.leader_of(ids[0])? {
            node if node == self.shen.view().node() => self.answer_as_leader(request).await,
            node => self.shen.ask_leader_once(ids, node, request).await?,
        }
    }

    /// Like `ask_leader_once` for each partition, but waits while one begins a new epoch. The replies have the same order.
    pub(crate) async fn change_queues(
        &self,
        requests: Vec<(PartitionId, LeaderRequest)>,
    ) -> Vec<Result<LeaderReply, ApiError>> {
        let (turns, deadline) = (&Semaphore::new(CALLS_MAX), Instant::now() + TURN_TIMEOUT);
        let change = |(id, request): (PartitionId, LeaderRequest)| async move {
            let (ids, request) = (&[id], &request);
            let attempt = || async move {
                let is_remote = self.leader_of(id)? != self.shen.view().node();
                let turn = timeout_at(deadline, turns.acquire_many(is_remote.into())).await;
                let _turn = turn.map_err(|_| {
                    let message =
                        "the leaders of other partitions answer slowly; send this part again";
                    ApiError::new(ErrorCode::Unavailable, message)
                })?;
                self.ask_leader_once(ids, request.clone()).await
            };
            self.all_nodes.records().repeat_during_failover(ids, attempt).await
        };
        join_all(requests.into_iter().map(change)).await
    }

    /// The replies of the Pyramids that answer in time.
    pub(crate) async fn ask_all(
        &self,
        request: LeaderRequest,
    ) -> BTreeMap<NodeNumber, LeaderReply> {
        let limit = OBSERVE_TIMEOUT
            + if let LeaderRequest::Refresh(_) = request {
                REFRESH_TIMEOUT
            } else {
                OBSERVE_TIMEOUT
            };
        let (here, mut nodes) = (self.shen.view().node(), self.shen.view().pyramids_up());
        nodes.insert(here);
        let ask = async |node| match node == here {
            true => self.answer_as_leader(request.clone()).await,
            false => self.shen.ask(node, request.clone()).await?,
        };
        let replies =
            join_all(nodes.clone().into_iter().map(|node| timeout(limit, ask(node)))).await;
        nodes
            .into_iter()
            .zip(replies)
            .filter_map(|(node, it)| Some((node, it.ok()?.ok()?)))
            .collect()
    }

    /// A failure is left to the next call.
    pub(crate) async fn wake_queues(&self, queues: Vec<(String, String, u32)>) {
        let start = |(group, log, partition): (String, String, u32)| {
            let id = PartitionId::new(self.shen.view().log(&log)?.number.0, partition);
            Some(self.ask_leader(id, LeaderRequest::Start(QueueKey { group, id })))
        };
        join_all(queues.into_iter().filter_map(start)).await;
    }

    /// The node that the client has reached has checked the rights.
    pub(crate) async fn answer_as_leader(
        &self,
        request: LeaderRequest,
    ) -> Result<LeaderReply, ApiError> {
        let after = |time| Instant::now() + time;
        match request {
            LeaderRequest::Take { group, ids, owner, limits } => {
                let worker = ShareWorker::new(self, &group, owner);
                return Ok(LeaderReply::Taken(
                    worker.take_or_fail(&Caller::node(), &ids, limits).await,
                ));
            }
            LeaderRequest::Wait { group, ids, time } => {
                _ = ShareWorker::new(self, &group, LockOwner(0)).wait(&ids, after(time)).await
            }
            LeaderRequest::Acknowledge(key, all) => {
                self.acknowledge(&key, all).await.map_err(QueueCallError::into_timeout)?
            }
            LeaderRequest::Retry(key) => {
                return call(&self.open_queue(&key)?, after(RETRY_TIMEOUT), QueueMessage::Retry)
                    .await
                    .map(LeaderReply::Retried)
                    .map_err(QueueCallError::into_timeout);
            }
            LeaderRequest::Start(key) => _ = self.open_queue(&key)?,
            LeaderRequest::Refresh(group) => {
                let running = self.queues.find_all(|key| key.group == group);
                join_all(
                    running
                        .iter()
                        .map(|(_, it)| call(it, after(REFRESH_TIMEOUT), QueueMessage::Refresh)),
                )
                .await;
            }
            LeaderRequest::Observe(mut groups) => {
                groups.sort();
                let observe = |(key, mailbox)| async move {
                    match call(&mailbox, after(OBSERVE_TIMEOUT), QueueMessage::Observe).await {
                        Ok(live) => Ok(Some((key, live))),
                        Err(QueueCallError::Failed(error)) if error.code == ErrorCode::Timeout => {
                            Err(error)
                        }
                        // The queue has ended, and its locks with it.
                        Err(_) => Ok(None),
                    }
                };
                let running = self.queues.find_all(|key| groups.binary_search(&key.group).is_ok());
                let observed = try_join_all(running.into_iter().map(observe)).await?;
                let all = observed.into_iter().flatten().chain(self.observe_refused());
                return Ok(LeaderReply::Observed(all.collect()));
            }
        }
        Ok(LeaderReply::Done)
    }
}

/// The error that stands for those of several partitions: an unknown outcome, or else one that allows a repetition.
pub(crate) fn main_error(errors: Vec<ApiError>) -> Option<ApiError> {
    // The client can ask any node, so it needs no other address.
    let without_redirect = |error: ApiError| match error.code {
        ErrorCode::Elsewhere => ApiError::unavailable("the partition"),
        _ => error,
    };
    let rank = |it: &ApiError| (it.code != ErrorCode::Timeout, it.code.remedy() != Remedy::Retry);
    errors.into_iter().map(without_redirect).min_by_key(rank)
}
