//! The handle of a node's keyed and durable actors: the kinds that it hosts, and the log `__actors`.

use crate::call_cycles::OpenCalls;
use crate::feed::FeedRegistry;
use crate::identity::check_kind;
use crate::keyed::KeyedKind;
use crate::kind::check_size;
use crate::lanes::CommandLanes;
use crate::message::{EFFECT_BYTES_MAX, RESPONSE_BYTES_MAX};
use crate::metrics::ShardCounters;
use crate::mutation::ActiveMutation;
use crate::protocol::signature_hash;
use crate::report::ShardProblems;
use crate::subscription::Subscriptions;
use crate::{ActorEffect, ActorIdentity, ActorOutput, DurableKind, DurableMetrics, OutboundClient};
use pyralog_directory::FeatureLevel;
use pyralog_env::{Clock, Entropy};
use pyralog_messaging::Messaging;
use pyralog_model::{
    ACTORS_LOG, ApiError, CleanupPolicy, CleanupSettings, ErrorCode, LogSettings, NodeNumber,
    PartitionId,
};
use pyralog_pharaoh::Pharaoh;
use pyralog_shen::{InternalLog, Leadership, LogMetadata, SHARDS_DEFAULT, SHARDS_MAX, Shen};
use std::collections::HashMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, RwLock};
use std::time::Duration;

/// A node advertises this entry among its addresses if it can store a replica of `__actors`.
/// Compaction in a release without actors would remove the snapshots.
pub const ACTORS_CAPABILITY: (&str, &str) = ("actors", "1");

/// The largest batch of `__actors`.
pub(crate) const BATCH_BYTES_MAX: usize = 8 << 20;
const TIMER_NAME_BYTES_MAX: usize = 255;
pub(crate) const DELAY_MAX: Duration = Duration::from_hours(3_650 * 24);

/// Limits of the actors of a node.
#[derive(Debug, Clone, Copy)]
pub struct DurableSettings {
    /// An actor is evicted from memory after this time without a message.
    pub idle_timeout: Duration,
    /// The maximum number of idle actors in a shard.
    pub idle_actors_max: usize,
    /// The maximum total size of the idle durable actors in a shard.
    pub idle_bytes_max: usize,
    /// The time after which a partition forgets an idle producer session.
    pub producer_id_expiration: Duration,
    /// The size of the segments of `__actors`, if this node creates it.
    pub segment_bytes: u64,
    /// How long idempotency keys and the replies of a deleted actor are kept. It must be equal on all nodes.
    pub reply_retention: Duration,
    /// How often a shard looks for cancelled timers.
    pub timer_sweep_interval: Duration,
}

/// The parts of a node that its actors use.
pub struct DurableArguments {
    /// The façade.
    pub shen: Shen,
    /// The client of the Obelisks.
    pub pharaoh: Pharaoh,
    /// Reaches the shards of other nodes.
    pub messaging: Messaging,
    /// Reaches outside services.
    pub outbound: Arc<dyn OutboundClient>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// Random bits for ids.
    pub entropy: Arc<dyn Entropy>,
    /// The limits.
    pub settings: DurableSettings,
}

impl Default for DurableSettings {
    fn default() -> DurableSettings {
        DurableSettings {
            idle_timeout: Duration::from_secs(60),
            idle_actors_max: 10_000,
            timer_sweep_interval: Duration::from_secs(10),
            idle_bytes_max: 16 << 20,
            producer_id_expiration: Duration::from_secs(24 * 60 * 60),
            segment_bytes: 16 << 20,
            reply_retention: Duration::from_hours(24),
        }
    }
}

/// Hosts kinds of actors, and sends messages to actors on all nodes. Clones share everything. The
/// shards must run: see [`durable_child`](crate::durable_child).
#[derive(Clone)]
pub struct DurableActors(pub(crate) Arc<DurableNode>);

pub(crate) struct DurableNode {
    /// Reads and appends to the logs of users, whichever node leads them.
    pub(crate) shen: Shen,
    pub(crate) log: InternalLog,
    pub(crate) pharaoh: Pharaoh,
    pub(crate) messaging: Messaging,
    pub(crate) outbound: Arc<dyn OutboundClient>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) entropy: Arc<dyn Entropy>,
    pub(crate) settings: DurableSettings,
    pub(crate) lanes: CommandLanes,
    pub(crate) open_calls: OpenCalls,
    pub(crate) counters: Vec<ShardCounters>,
    pub(crate) mutation: ActiveMutation,
    pub(crate) problems: ShardProblems,
    pub(crate) feeds: FeedRegistry,
    pub(crate) subscriptions: Subscriptions,
    kinds: RwLock<HashMap<String, HostedKind>>,
    /// The node has just started, and does not know all of its kinds yet.
    pub(crate) is_loading_kinds: AtomicBool,
}

/// A kind that this node hosts.
#[derive(Clone)]
pub(crate) struct HostedKind {
    pub(crate) code: KindCode,
    /// The hash of the types of its messages, if they are Rust types.
    pub(crate) signature: Option<u64>,
}

#[derive(Clone)]
pub(crate) enum KindCode {
    Durable(Arc<dyn DurableKind>),
    Keyed(Arc<KeyedKind>),
}

impl DurableActors {
    /// The actors of a node.
    pub fn new(arguments: DurableArguments) -> DurableActors {
        let DurableArguments { shen, pharaoh, messaging, outbound, clock, entropy, settings } =
            arguments;
        DurableActors(Arc::new(DurableNode {
            shen: shen.for_all_nodes(),
            log: InternalLog::new(&shen.for_all_nodes(), ACTORS_LOG, check_log),
            pharaoh,
            messaging,
            outbound,
            clock,
            settings,
            lanes: CommandLanes::new(entropy.next_u64()),
            entropy,
            open_calls: OpenCalls::default(),
            problems: ShardProblems::default(),
            feeds: FeedRegistry::default(),
            subscriptions: Subscriptions::default(),
            counters: (0..SHARDS_MAX).map(|_| ShardCounters::default()).collect(),
            mutation: ActiveMutation::default(),
            kinds: RwLock::default(),
            is_loading_kinds: AtomicBool::new(false),
        }))
    }

    /// Plants a bug. Call this before the handle is cloned.
    #[cfg(any(test, debug_assertions))]
    pub fn with_mutation(mut self, mutation: Option<crate::DurableMutation>) -> DurableActors {
        let node = Arc::get_mut(&mut self.0).expect("the handle has no clones");
        node.mutation = ActiveMutation::new(mutation);
        self
    }

    /// Hosts a durable kind on this node, or replaces its code from the next command on. Then
    /// creates `__actors`, if it is missing.
    ///
    /// # Errors
    /// `request-invalid` for the name; the errors of [`create_log`](DurableActors::create_log).
    pub async fn host_kind(&self, kind: &str, code: Arc<dyn DurableKind>) -> Result<(), ApiError> {
        let signature = code.signature();
        self.register(kind, KindCode::Durable(code), signature).await
    }

    pub(crate) async fn register(
        &self,
        kind: &str,
        code: KindCode,
        signature: Option<String>,
    ) -> Result<(), ApiError> {
        check_kind(kind)?;
        let hosted = HostedKind { code, signature: signature.as_deref().map(signature_hash) };
        self.0.kinds.write().expect("no one panics with the kinds").insert(kind.into(), hosted);
        self.create_log().await
    }

    /// While this is set, a command for a kind that this node does not host is refused as
    /// `unavailable` and repeated, instead of failing with `actor-not-found`.
    pub fn set_loading_kinds(&self, is_loading: bool) {
        self.0.is_loading_kinds.store(is_loading, Ordering::Release);
    }

    /// Stops hosting a kind. Its stored states stay. Returns false if it was not hosted.
    pub fn remove_kind(&self, kind: &str) -> bool {
        self.0.kinds.write().expect("no one panics with the kinds").remove(kind).is_some()
    }

    /// Creates `__actors`, unless it exists. With three Pyramids or more it gets three copies.
    ///
    /// # Errors
    /// `obelisk-away`; `not-supported` while a Pyramid runs a release without actors.
    pub async fn create_log(&self) -> Result<(), ApiError> {
        let shen = &self.0.shen;
        if let Some(log) = shen.view().log(ACTORS_LOG) {
            return check_log(&log);
        }
        let (directory, here) = (shen.view().directory(), shen.view().node());
        let mut others = directory.pyramids().filter(|node| node.number != here);
        if let Some(old) = others.find(|node| !node.advertised.contains_key(ACTORS_CAPABILITY.0)) {
            let message = format!(
                "node '{}' last ran a release without keyed and durable actors; upgrade it first",
                old.name
            );
            return Err(ApiError::new(ErrorCode::NotSupported, message));
        }
        let settings = LogSettings {
            segment_bytes: self.0.settings.segment_bytes,
            max_message_bytes: BATCH_BYTES_MAX as u32,
            scarab_ids: false,
            cleanup: CleanupSettings { policy: CleanupPolicy::Compact, ..Default::default() },
            ..LogSettings::default()
        };
        self.0.log.create_with_shards(settings).await
    }

    /// Checks whether the log of this output would accept it now.
    ///
    /// # Errors
    /// `log-not-found`, `log-name-invalid`, `partition-not-found`, `key-missing`,
    /// `record-too-large`.
    pub fn check_output(&self, output: &ActorOutput) -> Result<(), ApiError> {
        output.check(&self.0.shen).map(|_| ())
    }

    /// True if `check_output` would refuse the schema of the record. That is only final after the node has caught up with the registry.
    pub fn lacks_schema(&self, output: &ActorOutput) -> bool {
        output.lacks_schema(&self.0.shen)
    }

    /// Checks whether a commit could have this effect.
    ///
    /// # Errors
    /// `record-too-large`; `request-invalid` for a name, a delay or an HTTP request.
    pub fn check_effect(&self, effect: &ActorEffect) -> Result<(), ApiError> {
        check_size("a message, a timer or a request", effect.bytes(), EFFECT_BYTES_MAX)?;
        let message = match effect {
            ActorEffect::StartTimer { name: Some(name), .. }
                if name.len() > TIMER_NAME_BYTES_MAX =>
            {
                format!("the name of a timer has at most {TIMER_NAME_BYTES_MAX} bytes")
            }
            ActorEffect::Request { request, command, .. } => {
                let bytes_max = EFFECT_BYTES_MAX - RESPONSE_BYTES_MAX;
                check_size("the message for a response", command.body.len(), bytes_max)?;
                return self.0.outbound.check(request).map(drop);
            }
            _ => return Ok(()),
        };
        Err(ApiError::new(ErrorCode::RequestInvalid, message))
    }

    /// True if the cluster has the feature level for messages, timers, requests and the control of triggers.
    pub fn has_messages(&self) -> bool {
        self.0.shen.view().directory().level() >= FeatureLevel::DURABLE_MESSAGES
    }

    /// Raises the feature level for them, if it is lower.
    ///
    /// # Errors
    /// `not-supported` names a node that prevents it; `obelisk-away`.
    pub async fn require_messages(&self) -> Result<(), ApiError> {
        let feature = "this feature of durable actors and triggers";
        self.0.shen.admin().require_level(FeatureLevel::DURABLE_MESSAGES, feature).await
    }

    /// The shard of an actor. `None` while `__actors` does not exist.
    pub fn shard_of(&self, actor: &ActorIdentity) -> Option<u32> {
        self.0.log.shards().map(|shards| actor.shard(shards))
    }

    /// The shard that an actor had before the first split. It never changes. `None` while `__actors` does not exist.
    pub fn first_shard_of(&self, actor: &ActorIdentity) -> Option<u32> {
        self.0.log.first_shards().map(|shards| actor.shard(shards))
    }

    /// Waits until `__actors` exists. Returns the shard of the actor.
    pub async fn wait_for_shard_of(&self, actor: &ActorIdentity) -> u32 {
        actor.shard(self.0.log.wait_for_shards().await)
    }

    /// Like `wait_for_shard_of`, for the [first shard](DurableActors::first_shard_of).
    pub async fn wait_for_first_shard_of(&self, actor: &ActorIdentity) -> u32 {
        let current = self.wait_for_shard_of(actor).await;
        self.first_shard_of(actor).unwrap_or(current)
    }

    /// The node that leads a shard, as this node knows it. `None` during a failover, and while
    /// `__actors` does not exist.
    pub fn leader(&self, shard: u32) -> Option<NodeNumber> {
        self.0.log.partition(shard)?.leader()
    }

    /// Waits until `__actors` exists and this node leads the shard.
    pub async fn wait_until_led(&self, shard: u32) -> Leadership {
        self.0.log.wait_until_led(shard).await.leadership().clone()
    }

    /// The counters of this node.
    pub fn metrics(&self) -> DurableMetrics {
        DurableMetrics::sum(&self.0.counters)
    }
}

impl fmt::Debug for DurableActors {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("DurableActors").finish_non_exhaustive()
    }
}

impl DurableNode {
    pub(crate) fn kind(&self, kind: &str) -> Option<HostedKind> {
        self.kinds.read().expect("no one panics with the kinds").get(kind).cloned()
    }

    pub(crate) fn kind_names(&self) -> Vec<String> {
        self.kinds.read().expect("no one panics with the kinds").keys().cloned().collect()
    }

    /// The code of a durable kind that this node hosts.
    pub(crate) fn durable_kind(&self, kind: &str) -> Option<Arc<dyn DurableKind>> {
        if let KindCode::Durable(code) = self.kind(kind)?.code { Some(code) } else { None }
    }

    /// The cluster's time in milliseconds since 1970, or this node's until an Obelisk has told it.
    pub(crate) fn cluster_time_ms(&self) -> i64 {
        self.pharaoh.lane().time().map_or_else(|| self.clock.wall().0, |time| time.unix_ms() as i64)
    }

    /// True if the log of this partition existed and was deleted. A log that this node does not
    /// know yet has a higher number.
    pub(crate) fn is_deleted(&self, partition: PartitionId) -> bool {
        let directory = self.shen.view().directory();
        partition.log < directory.next_log_number()
            && directory.log_by_number(partition.log).is_none()
    }
}

/// Earlier releases let users create a log with this name. Its records are not ours.
fn check_log(log: &LogMetadata) -> Result<(), ApiError> {
    let LogSettings { cleanup, max_message_bytes, .. } = log.settings;
    let is_ours = (SHARDS_DEFAULT..=SHARDS_MAX).contains(&log.partitions)
        && cleanup.policy == CleanupPolicy::Compact
        && max_message_bytes as usize == BATCH_BYTES_MAX;
    if is_ours {
        return Ok(());
    }
    let message = "a user created the log '__actors' under an earlier release, so this cluster \
                   cannot store actors";
    Err(ApiError::new(ErrorCode::LogExists, message))
}
