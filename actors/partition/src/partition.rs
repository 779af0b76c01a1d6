//! The actor of a partition. It opens the partition's log in the store, which fences the previous
//! writer, and registers the partition. It removes it from the registry when it ends, also after a
//! kill.
//!
//! A partition with several copies has an actor on each of their nodes. Only that of the leader
//! registers the partition, once it knows which records are committed.

mod server;

pub(crate) use server::PartitionServer;

use crate::circles::Circles;
use crate::registry::PartitionRegistry;
use crate::replication::{OwnedReplica, ReplicaArguments, ReplicaEvent, ReplicaLinks};
use crate::served_partition::{LeaderState, PartitionCopy};
use crate::services::PartitionServices;
use crate::store::{HighWatermark, StoreHandle};
use pyralog_behaviour::{ActorSnapshot, Observe, Vitals};
use pyralog_env::Clock;
use pyralog_log::{CommitterRequest, CommitterResponse, LogError, PartitionLog};
use pyralog_model::{LeaderEpoch, LogName, Offset, PartitionId, StoreId};
use pyralog_pharaoh::DirectoryHub;
use ractor::{Actor, ActorProcessingErr, ActorRef, RpcReplyPort};
use ractor_cluster_derive::RactorMessage;
use std::sync::Arc;
use std::time::Duration;

/// Idle sessions are looked for eight times in the time after which they are forgotten, within
/// these bounds.
const IDLE_CHECK_INTERVAL_MIN: Duration = Duration::from_millis(10);
const IDLE_CHECK_INTERVAL_MAX: Duration = Duration::from_secs(600);

/// The messages of a partition.
#[derive(RactorMessage)]
pub enum PartitionMessage {
    /// Forget the sessions of idle producers.
    ExpireSessions,
    /// An event of the replication.
    Replicate(ReplicaEvent),
    /// An event of the links or the store that could not be handled at once.
    FromInbox(ReplicaEvent),
    /// End with this error. The supervisor starts the partition again.
    Fail(String),
    /// Returns a snapshot for operators.
    Observe(RpcReplyPort<ActorSnapshot>),
}

impl From<Observe> for PartitionMessage {
    fn from(Observe(reply): Observe) -> PartitionMessage {
        PartitionMessage::Observe(reply)
    }
}

/// The arguments of [`Partition`].
#[derive(Clone)]
pub struct PartitionArguments {
    /// Its id.
    pub id: PartitionId,
    /// The name of its log.
    pub log_name: LogName,
    /// The node's copy of the directory, with the settings of the log.
    pub hub: DirectoryHub,
    /// The store that has its records.
    pub store: StoreHandle,
    /// Where it registers.
    pub registry: PartitionRegistry,
    /// Services of the node.
    pub services: PartitionServices,
    /// The id of this node's data directory.
    pub store_id: StoreId,
    /// True if a circle decides who leads the partition.
    pub is_replicated: bool,
    /// The earliest placement generation that counts for this run. No later epoch is lower.
    pub first_generation: u64,
    /// The streams to the other copies, and the circles. `None` if the node has no links.
    pub replication: Option<(ReplicaLinks, Circles)>,
    /// The counters that the supervisor reads.
    pub vitals: Vitals,
}

/// The actor.
pub struct Partition;

/// The state of the actor.
pub struct PartitionState {
    log: Arc<PartitionLog>,
    clock: Arc<dyn Clock>,
    server: PartitionServer,
    /// `None` if there is only one copy.
    replica: Option<OwnedReplica>,
    registry: PartitionRegistry,
    producer_id_expiration: Duration,
    idle_check_interval: Duration,
    vitals: Vitals,
}

impl Actor for Partition {
    type Msg = PartitionMessage;
    type State = PartitionState;
    type Arguments = PartitionArguments;

    async fn pre_start(
        &self,
        myself: ActorRef<PartitionMessage>,
        arguments: PartitionArguments,
    ) -> Result<PartitionState, ActorProcessingErr> {
        let PartitionArguments { id, log_name, hub, store, registry, services, vitals, .. } =
            &arguments;
        vitals.set_detail("log", log_name.as_str());
        let directory = hub.directory();
        let durability = directory.log_by_number(id.log).map(|log| log.settings.durability);
        let durability = durability.ok_or("the log of this partition is not in the directory")?;
        if directory.partition_move(*id).is_some() {
            store.place_arriving(*id).await?;
        }
        let log = store.create_partition(*id, durability).await?;
        // After a recovery, this skips the epochs that the lost copies may have used.
        let below = u32::try_from(arguments.first_generation.saturating_sub(1))?;
        store.raise_epoch(&log, LeaderEpoch(below)).await?;
        let of_only_copy = arguments.replication.as_ref().filter(|_| !arguments.is_replicated);
        let circles = of_only_copy.map(|(_, circles)| circles);
        // The last copy goes on after the epochs of its circle.
        if let Some(last) = circles.and_then(|it| it.last_epoch_in_circle(*id)) {
            store.raise_epoch(&log, last).await?;
        }
        let skipped = circles.and_then(|it| it.epoch_to_skip(&log)).unwrap_or_default();
        match store.raise_epoch(&log, skipped).await {
            // The first record stores the epoch too.
            Ok(()) | Err(LogError::DiskFull { .. }) => {}
            Err(error) => return Err(error.into()),
        }
        let opened = match store.submit(CommitterRequest::Open(Arc::clone(&log))).await? {
            CommitterResponse::Opened(opened) => opened,
            CommitterResponse::Refused(error) => return Err(error.into()),
            other => return Err(format!("an Open was answered by {other:?}").into()),
        };
        let producer_id_expiration = services.producer_id_expiration;
        let mut server = PartitionServer::new(
            log_name.clone(),
            (Arc::clone(&log), store.clone()),
            services.clone(),
            registry.clone(),
            hub.clone(),
        );
        let replica = if !arguments.is_replicated {
            log.set_single_copy();
            store.start_handlers.remove(*id);
            let epoch = LeaderEpoch(opened.last_epoch.max(skipped).0 + 1);
            if let Some(circles) = circles {
                circles.note_crash_end(&log, epoch);
            }
            server.begin_epoch(LeaderState {
                opened,
                epoch,
                durable: Arc::new(HighWatermark::new(opened.end)),
                committed: None,
                in_sync: 1,
            });
            server.register();
            None
        } else {
            // The copies tell each other which records are committed.
            log.set_replicated(Offset::ZERO);
            let actor = myself.clone();
            store.start_handlers.insert(*id, move |request| {
                // The actor may have ended. Then the caller gets no answer.
                let event = ReplicaEvent::MoveStart(request);
                let _ = actor.cast(PartitionMessage::Replicate(event));
            });
            let copy = PartitionCopy {
                log_name: log_name.clone(),
                log: Arc::clone(&log),
                store: store.clone(),
            };
            registry.insert_copy(*id, Arc::new(copy), &directory);
            let replication = arguments.replication.clone();
            let (links, circles) = replication.ok_or("a node without links cannot have copies")?;
            let replica = ReplicaArguments {
                store_id: arguments.store_id,
                log: Arc::clone(&log),
                store: store.clone(),
                links,
                circles,
                first_generation: arguments.first_generation,
                actor: myself.clone(),
            };
            Some(OwnedReplica::start(replica, opened))
        };
        let idle_check_interval =
            (producer_id_expiration / 8).clamp(IDLE_CHECK_INTERVAL_MIN, IDLE_CHECK_INTERVAL_MAX);
        myself.send_after(idle_check_interval, || PartitionMessage::ExpireSessions);
        let clock = Arc::clone(store.clock());
        let PartitionArguments { registry, vitals, .. } = arguments;
        Ok(PartitionState {
            log,
            clock,
            server,
            replica,
            registry,
            producer_id_expiration,
            idle_check_interval,
            vitals,
        })
    }

    async fn handle(
        &self,
        myself: ActorRef<PartitionMessage>,
        message: PartitionMessage,
        state: &mut PartitionState,
    ) -> Result<(), ActorProcessingErr> {
        state.vitals.handled();
        match message {
            PartitionMessage::ExpireSessions => {
                state.expire_sessions();
                myself.send_after(state.idle_check_interval, || PartitionMessage::ExpireSessions);
            }
            PartitionMessage::Replicate(event) => {
                if let Some(replica) = &state.replica {
                    replica.handle(event, &mut state.server).await?;
                }
            }
            PartitionMessage::FromInbox(event) => {
                if let Some(replica) = &state.replica {
                    replica.handle_posted(event, &mut state.server).await?;
                }
            }
            PartitionMessage::Fail(error) => return Err(error.into()),
            PartitionMessage::Observe(reply) => {
                let _ = reply.send(state.observe());
            }
        }
        Ok(())
    }
}

impl PartitionState {
    fn expire_sessions(&self) {
        match self.server.served() {
            Some(served) => served.appender.expire_sessions(),
            None => {
                self.log.expire_idle_sessions(self.clock.monotonic(), self.producer_id_expiration);
            }
        }
    }

    fn observe(&self) -> ActorSnapshot {
        let detail = |name, value: String| self.vitals.set_detail(name, value);
        let (log_start, committed) = self.log.bounds();
        detail("log_start", log_start.to_string());
        detail("durability", self.log.durability().to_string());
        detail("sessions", self.log.session_count().to_string());
        if let Some(replica) = &self.replica {
            replica.describe(&self.vitals);
        }
        let Some(partition) = self.server.served() else {
            detail("high_watermark", committed.to_string());
            return self.vitals.snapshot();
        };
        let marks = partition.watermarks();
        detail("high_watermark", marks.high.to_string());
        detail("epoch", marks.epoch.to_string());
        if let Some(label) = partition.epoch_label() {
            detail("epoch_label", label.to_string());
        }
        detail("bytes_in_flight", partition.appender.bytes_in_flight().to_string());
        self.vitals.snapshot()
    }
}

impl Drop for PartitionState {
    /// A killed actor runs no `post_stop`, but its state is dropped.
    fn drop(&mut self) {
        self.registry.remove_copy(self.log.id(), &self.log);
    }
}
