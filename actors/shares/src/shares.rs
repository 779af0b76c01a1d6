//! The handle of share groups on a Pyramid, its subtree, and the way of a request to its shard.

use crate::leaders::WaitRequest;
use crate::mailboxes::{Mailboxes, SharedReceiver};
use crate::memory::{PerBudget, ResponseMemory, ShareMemory};
use crate::partition::reads::ReadLimits;
use crate::partition::{self, QueueKey, QueueMessage};
use crate::queue::QueueTime;
use crate::session::ShareSession;
use crate::shard::requests::{GroupRequest, ShardCall, ShardReply, ShardRequest};
use crate::shard::state::no_group;
use crate::shard::{self, ShardMessage};
use pyralog_access::{Access, Caller};
use pyralog_behaviour::{ChildContext, ChildSpec, DynamicChildren, SupervisorSpec};
use pyralog_cluster::NodeRequest;
use pyralog_env::{Clock, Entropy, WallMillis};
use pyralog_groups::{ClusterGroups, Groups, coordinator_of};
use pyralog_model::{ApiError, ErrorCode};
use pyralog_shen::{InternalLog, RetentionTime, Shen};
use ractor::ActorProcessingErr;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout_at};

/// The internal log with the state of all share groups.
pub const SHARE_STATE_LOG: &str = "__share_group_state";
/// A failover of a shard fits into this time.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// The measured memory of a running queue without records.
const QUEUE_BYTES: usize = 26 << 10;

/// The parts of the node that share groups use.
pub struct ShareArguments {
    /// The logs.
    pub shen: Shen,
    /// The consumer groups, which have the same space of names.
    pub groups: Groups,
    /// The rules, for dead letters.
    pub access: Access,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// Makes the ids of locks and writers.
    pub entropy: Arc<dyn Entropy>,
    /// The setting `share_memory`.
    pub memory_bytes: usize,
}

/// Share groups. The handle outlives its actors, and clones share everything.
#[derive(Clone)]
pub struct Shares(Arc<SharedParts>);

/// The content of [`Shares`].
pub struct SharedParts {
    pub(crate) shen: Shen,
    pub(crate) all_nodes: Shen,
    pub(crate) log: InternalLog,
    pub(crate) names: ClusterGroups,
    pub(crate) access: Access,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) entropy: Arc<dyn Entropy>,
    pub(crate) memory: ShareMemory,
    pub(crate) read_limits: ReadLimits,
    pub(crate) responses: ResponseMemory,
    /// The most queues that run on this node, and the last one beyond them.
    pub(crate) queues_max: usize,
    pub(crate) refused_queue: std::sync::Mutex<Option<(QueueKey, Instant)>>,
    pub(crate) queues: Mailboxes<QueueKey, QueueMessage>,
    shards: Mailboxes<u32, ShardMessage>,
}

impl Deref for Shares {
    type Target = SharedParts;

    fn deref(&self) -> &SharedParts {
        &self.0
    }
}

impl Shares {
    /// Also answers other Pyramids from now on.
    pub fn new(arguments: ShareArguments) -> Shares {
        let ShareArguments { shen, groups, access, clock, entropy, memory_bytes } = arguments;
        let shares = Shares(Arc::new(SharedParts {
            all_nodes: shen.for_all_nodes(),
            log: InternalLog::new(&shen, SHARE_STATE_LOG, |_| Ok(())),
            names: ClusterGroups::new(&groups, &shen),
            shen,
            access,
            clock,
            entropy,
            memory: ShareMemory::new(PerBudget {
                unfinished: memory_bytes / 2,
                dead: memory_bytes / 3,
            }),
            read_limits: ReadLimits::new(memory_bytes / 6),
            responses: ResponseMemory::new(memory_bytes),
            queues_max: memory_bytes / QUEUE_BYTES,
            refused_queue: Default::default(),
            queues: Mailboxes::new(),
            shards: Mailboxes::new(),
        }));
        shares.offer(|shares, request| async move { shares.ask_own_shard(request).await });
        shares.offer(|shares, request| async move { shares.answer_as_leader(request).await });
        shares
            .offer(|shares, WaitRequest(wait)| async move { shares.answer_as_leader(wait).await });
        shares
    }

    /// The supervisor of its actors.
    pub fn child(&self) -> ChildSpec {
        let subtree = |name, starter: ChildSpec| {
            let actors = ChildSpec::supervisor("running", |_| SupervisorSpec::dynamic());
            ChildSpec::supervisor(name, move |_| {
                SupervisorSpec::one_for_all(vec![actors.clone(), starter.clone()])
            })
        };
        let (for_shards, for_queues) = (self.clone(), self.clone());
        let shards = ChildSpec::task("starter", "share-shard-starter", move |it| {
            Ok(for_shards.clone().start_shards(it))
        });
        let queues = ChildSpec::task("starter", "share-queue-starter", move |it| {
            Ok(for_queues.clone().start_queues(it))
        });
        let children = vec![subtree("shards", shards), subtree("queues", queues)];
        ChildSpec::supervisor("shares", move |_| SupervisorSpec::one_for_one(children.clone()))
    }

    /// The requests of one caller.
    pub fn for_caller(&self, caller: &Caller) -> ShareSession {
        ShareSession { shares: self.clone(), caller: caller.clone() }
    }

    /// The bytes that count against `share_memory`, without those of records.
    pub fn memory_bytes(&self) -> usize {
        self.memory.used()
    }

    /// A record is due when this node and the Obelisks both say so. Without their time, the clock of retention decides,
    /// which doubts each pause of the node.
    pub(crate) fn now(&self) -> QueueTime {
        let (view, own) = (self.shen.view(), RetentionTime::from(self.clock.wall()));
        let wall = match view.pharaoh().lane().time() {
            Some(cluster) => own.including(WallMillis(cluster.unix_ms() as i64)),
            // Without a store the time is uncertain, so nothing is due.
            None => view.retention_time().unwrap_or_else(|| own.including(WallMillis(0))),
        };
        QueueTime { monotonic_ms: (self.clock.monotonic().0 / 1_000_000) as i64, wall }
    }

    /// The number of shards. It is 0 before the first share group.
    pub(crate) fn shard_count(&self) -> Result<u32, ApiError> {
        match self.log.shards() {
            None if self.shen.view().may_lack_logs() => {
                Err(ApiError::unavailable("this node's copy of the directory"))
            }
            shards => Ok(shards.unwrap_or(0)),
        }
    }

    pub(crate) async fn ask_group(
        &self,
        group: &str,
        request: GroupRequest,
    ) -> Result<ShardReply, ApiError> {
        match self.shard_count()? {
            0 => Err(no_group(group)),
            shards => {
                self.ask_shard(
                    coordinator_of(group, shards),
                    ShardRequest::Group(group.to_owned(), request),
                )
                .await
            }
        }
    }

    /// Repeats the request while the leader of the shard changes.
    pub(crate) async fn ask_shard(
        &self,
        shard: u32,
        request: ShardRequest,
    ) -> Result<ShardReply, ApiError> {
        let (deadline, request) = (Instant::now() + REQUEST_TIMEOUT, ShardCall { shard, request });
        let attempt = || async {
            let partition = self.log.partition(shard).ok_or_else(shard_away)?;
            match partition.leader().ok_or_else(shard_away)? {
                node if node == self.shen.view().node() => {
                    self.ask_own_shard(request.clone()).await
                }
                node => self.shen.ask_leader(partition.id(), node, request.clone()).await?,
            }
        };
        loop {
            match timeout_at(deadline, Box::pin(attempt())).await.map_err(|_| shard_away())? {
                Err(error)
                    if !matches!(error.code, ErrorCode::Unavailable | ErrorCode::Elsewhere) =>
                {
                    return Err(error);
                }
                Err(_) if Instant::now() + RETRY_PAUSE >= deadline => return Err(shard_away()),
                Err(_) => sleep(RETRY_PAUSE).await,
                reply => return reply,
            }
        }
    }

    async fn ask_own_shard(
        &self,
        ShardCall { shard, request }: ShardCall,
    ) -> Result<ShardReply, ApiError> {
        self.log.partition(shard).ok_or_else(shard_away)?.led()?;
        let (reply, result) = oneshot::channel();
        self.shards.open(&shard).send((request, reply)).await.map_err(|_| shard_away())?;
        result.await.map_err(|_| shard_away())?
    }

    fn offer<R, T, F>(&self, answer: fn(Shares, R) -> F)
    where
        R: NodeRequest<Response = Result<T, ApiError>>,
        F: Future<Output = R::Response> + Send + 'static,
    {
        let parts = Arc::downgrade(&self.0);
        self.shen.answer(move |request: R| {
            let answered = parts.upgrade().map(|parts| answer(Shares(parts), request));
            async move { answered.ok_or_else(|| ApiError::unavailable("the node"))?.await }
        });
    }

    async fn start_shards(self, context: ChildContext) -> Result<(), ActorProcessingErr> {
        (0..self.log.wait_for_shards().await).for_each(|number| drop(self.shards.open(&number)));
        let child = |id, number, mailbox| {
            let parts = (self.clone(), mailbox);
            ChildSpec::task(id, "share-shard", move |context| {
                let (shares, mailbox): (Shares, SharedReceiver<ShardMessage>) = parts.clone();
                Ok(async move {
                    shard::run(&shares, number, &mut *mailbox.lock().await, &context.vitals())
                        .await;
                    Ok(())
                })
            })
        };
        self.shards
            .start_actors(DynamicChildren::beside(&context, "running")?, u32::to_string, child)
            .await
    }

    async fn start_queues(self, context: ChildContext) -> Result<(), ActorProcessingErr> {
        // The name of a group can have any character.
        let id = |key: &QueueKey| {
            let group = key.group.escape_default().to_string().replace('/', "\\u{2f}");
            format!("{group}:{}:{}", key.id.log.0, key.id.partition.0)
        };
        let child = |id, key: QueueKey, mailbox| {
            let parts = (self.clone(), key, mailbox);
            ChildSpec::task(id, "share-queue", move |context| {
                let (shares, key, mailbox): (Shares, _, SharedReceiver<QueueMessage>) =
                    parts.clone();
                Ok(async move {
                    let mailbox = &mut *mailbox.lock().await;
                    if !mailbox.is_closed() {
                        partition::run(&shares, &key, mailbox, &context.vitals()).await;
                        shares.queues.close(&key, mailbox);
                    }
                    // The starter stops this actor.
                    std::future::pending().await
                })
            })
        };
        self.queues.start_actors(DynamicChildren::beside(&context, "running")?, id, child).await
    }
}

fn shard_away() -> ApiError {
    let message = "the shard of the share group in __share_group_state is not available; try again, and see `pyralog status`";
    ApiError::new(ErrorCode::Unavailable, message)
}

pub(crate) fn unexpected_reply() -> ApiError {
    ApiError::new(
        ErrorCode::Internal,
        "an actor of share groups gave an unexpected reply; please report it",
    )
}
