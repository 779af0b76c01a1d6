//! The supervision tree of an Obelisk:
//!
//! ```text
//! obelisk          rest_for_one
//! ├─ replica       this Obelisk's replica of the Raft group
//! ├─ council       discovers the other Obelisks; changes the membership
//! ├─ directory     sends changes of the directory to nodes that follow it
//! ├─ arena         the file with all counters
//! └─ services      one_for_one: sessions, epochs, transactions, counters, scarab (ids)
//! ```
//!
//! On a stop the services end first, so that they can still release what they hold. The arena is
//! closed after them.

use crate::arena::{ArenaActor, ArenaArguments, ArenaMessage};
use crate::change_feed::{ChangeFeed, ChangeFeedArguments, ChangeFeedMessage};
use crate::counter_allocator::CounterAllocator;
use crate::counter_service::{CounterService, CounterServiceArguments, CounterServiceMessage};
use crate::group_marker;
use crate::handle::ObeliskHandle;
use crate::id_generator::{IdService, IdServiceArguments, IdServiceMessage};
use crate::membership::{MembershipActor, MembershipArguments, MembershipMessage};
use crate::peer_transport::{GroupTransport, ObeliskPeerTransport};
use crate::replicated_state::ObeliskStateMachine;
use pyralog_behaviour::{ChildContext, ChildSpec, RestartIntensity, SupervisorSpec};
use pyralog_consensus::{ElectionTiming, RaftMember, RaftReplicaArguments, replica_child};
use pyralog_counter::ArenaOptions;
use pyralog_counter::slots::SlotSource;
use pyralog_disk::{HealthLatch, RaftLogs};
use pyralog_env::{Clock, Disk};
use pyralog_model::{ClusterId, CounterNumber, StartToken};
use pyralog_pharaoh::Pharaoh;
use ractor::Actor;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// How long the arena may take to close, and the id service to release its lane.
const STOP_TIMEOUT: Duration = Duration::from_secs(15);

/// The arguments of `obelisk_child`.
#[derive(Clone)]
pub struct ObeliskArguments {
    /// The handle that the actors serve.
    pub handle: ObeliskHandle,
    /// A client of all Obelisks, this one first. The services get values and leases from the leader
    /// with it. Its membership is this Obelisk's start.
    pub pharaoh: Pharaoh,
    /// The disk.
    pub disk: Arc<dyn Disk>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// The data directory. The Obelisk's files are in its folder `obelisk`.
    pub data_dir: PathBuf,
    /// The logs of the data directory's Raft groups.
    pub logs: RaftLogs,
    /// This Obelisk, with the address at which others reach it.
    pub me: RaftMember,
    /// The addresses of the Obelisks in the configuration. This one may be among them.
    pub endpoints: Vec<String>,
    /// Calls the other Obelisks.
    pub transport: Arc<dyn ObeliskPeerTransport>,
    /// The tokens of this start and of earlier ones.
    pub tokens: Vec<StartToken>,
    /// The id of the cluster, if it has to be founded.
    pub cluster: ClusterId,
    /// The election timeout and the heartbeat interval.
    pub timing: ElectionTiming,
    /// The arena's settings.
    pub arena: ArenaOptions,
    /// How the arena accesses its values: `slots::MappedSource` on a real disk.
    pub slots: Arc<dyn SlotSource>,
    /// Fails when a sync of this data directory fails, for the rest of the process.
    pub health: HealthLatch,
}

/// The supervision tree.
pub fn obelisk_child(arguments: ObeliskArguments) -> ChildSpec {
    ChildSpec::supervisor("obelisk", move |_| {
        // Restarts are not limited: a Pyramid in the same process continues without its Obelisk.
        SupervisorSpec::rest_for_one(vec![
            replica(&arguments),
            membership_child(&arguments),
            change_feed_child(&arguments),
            arena_child(&arguments),
            services_child(&arguments),
        ])
        .intensity(RestartIntensity::unlimited())
    })
}

fn replica(arguments: &ObeliskArguments) -> ChildSpec {
    let group = &arguments.handle.shared().group;
    let state = group.state().clone();
    let (disk, data_dir) = (Arc::clone(&arguments.disk), arguments.data_dir.clone());
    replica_child(RaftReplicaArguments {
        group: group.raft().clone(),
        me: arguments.me.clone(),
        logs: arguments.logs.clone(),
        state_machine: Arc::new(move || Box::new(ObeliskStateMachine::new(state.clone()))),
        transport: Arc::new(GroupTransport(Arc::clone(&arguments.transport))),
        timing: arguments.timing,
        initial_state: Arc::new(move || {
            group_marker::check_is_new(&disk, &data_dir)?;
            Ok(None)
        }),
        clock: Arc::clone(&arguments.clock),
        health: arguments.health.clone(),
    })
}

fn membership_child(arguments: &ObeliskArguments) -> ChildSpec {
    let arguments = arguments.clone();
    let start = move |context: ChildContext| {
        let shared = arguments.handle.shared();
        let (disk, data_dir) = (Arc::clone(&arguments.disk), arguments.data_dir.clone());
        let arguments = MembershipArguments {
            group: shared.group.clone(),
            transport: Arc::clone(&arguments.transport),
            me: arguments.me.clone(),
            endpoints: arguments.endpoints.clone(),
            tokens: arguments.tokens.clone(),
            cluster: arguments.cluster,
            mark: Arc::new(move || group_marker::write(&disk, &data_dir)),
            slot: shared.membership.clone(),
            vitals: context.vitals(),
        };
        Actor::spawn_linked(None, MembershipActor, arguments, context.supervisor())
    };
    ChildSpec::new::<MembershipMessage, _, _>("council", "council", start)
}

fn change_feed_child(arguments: &ObeliskArguments) -> ChildSpec {
    let handle = arguments.handle.clone();
    let start = move |context: ChildContext| {
        let shared = handle.shared();
        let arguments = ChangeFeedArguments {
            group: shared.group.clone(),
            slot: shared.change_feed.clone(),
            vitals: context.vitals(),
        };
        Actor::spawn_linked(None, ChangeFeed, arguments, context.supervisor())
    };
    ChildSpec::new::<ChangeFeedMessage, _, _>("directory", "directory", start)
}

fn arena_child(arguments: &ObeliskArguments) -> ChildSpec {
    let arguments = arguments.clone();
    let start = move |context: ChildContext| {
        let shared = arguments.handle.shared();
        let arguments = ArenaArguments {
            disk: Arc::clone(&arguments.disk),
            folder: arguments.data_dir.join("obelisk"),
            store: arguments.me.store,
            slots: Arc::clone(&arguments.slots),
            options: arguments.arena.clone(),
            slot: shared.arena.clone(),
            pharaoh: arguments.pharaoh.clone(),
            state: shared.group.state().clone(),
            health: arguments.health.clone(),
            vitals: context.vitals(),
        };
        Actor::spawn_linked(None, ArenaActor, arguments, context.supervisor())
    };
    ChildSpec::new::<ArenaMessage, _, _>("arena", "arena", start).shutdown_timeout(STOP_TIMEOUT)
}

fn services_child(arguments: &ObeliskArguments) -> ChildSpec {
    let shared = arguments.handle.shared();
    let counter_service = |id: &str, allocator: &CounterAllocator, counter| {
        counter_service_child(id, allocator.clone(), counter, arguments.pharaoh.clone())
    };
    let children = vec![
        counter_service("sessions", &shared.producer_ids, Some(CounterNumber::PRODUCER_IDS)),
        counter_service("epochs", &shared.epoch_labels, Some(CounterNumber::EPOCHS)),
        counter_service(
            "transactions",
            &shared.transaction_ids,
            Some(CounterNumber::TRANSACTION_IDS),
        ),
        counter_service("counters", &shared.counters, None),
        id_service_child(arguments),
    ];
    ChildSpec::supervisor("services", move |_| {
        SupervisorSpec::one_for_one(children.clone()).intensity(RestartIntensity::unlimited())
    })
}

fn counter_service_child(
    id: &str,
    allocator: CounterAllocator,
    counter: Option<CounterNumber>,
    pharaoh: Pharaoh,
) -> ChildSpec {
    let start = move |context: ChildContext| {
        let (allocator, pharaoh) = (allocator.clone(), pharaoh.clone());
        let vitals = context.vitals();
        let arguments = CounterServiceArguments { allocator, counter, pharaoh, vitals };
        Actor::spawn_linked(None, CounterService, arguments, context.supervisor())
    };
    ChildSpec::new::<CounterServiceMessage, _, _>(id, "allocator", start)
}

fn id_service_child(arguments: &ObeliskArguments) -> ChildSpec {
    let arguments = arguments.clone();
    let start = move |context: ChildContext| {
        let arguments = IdServiceArguments {
            disk: Arc::clone(&arguments.disk),
            path: arguments.data_dir.join("obelisk").join("lane"),
            store: arguments.me.store,
            ids: arguments.handle.shared().ids.clone(),
            pharaoh: arguments.pharaoh.clone(),
            health: arguments.health.clone(),
            vitals: context.vitals(),
        };
        Actor::spawn_linked(None, IdService, arguments, context.supervisor())
    };
    ChildSpec::new::<IdServiceMessage, _, _>("scarab", "allocator", start)
        .shutdown_timeout(STOP_TIMEOUT)
}
