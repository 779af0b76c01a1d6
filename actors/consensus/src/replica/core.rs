//! Opening the storage of a group, and running openraft with the tasks around it.

use super::{RaftReplicaArguments, RaftReplicaMessage};
use crate::active_replica::ActiveReplica;
use crate::client_requests::{
    QUEUE_MAX, has_applied_own_term, run_leadership_checks, run_proposals,
};
use crate::codec::encode;
use crate::election_driver::ElectionDriver;
use crate::election_signals::{ElectionSignals, InactiveReason};
use crate::log_storage::GroupLogStorage;
use crate::log_tail::{LogCompaction, LogTail};
use crate::network::PeerNetwork;
use crate::raft_types::{
    FIRST_ENTRY, LogId, Membership, Raft, RaftMetrics, STORAGE_VERSION, SnapshotMeta,
    StoredMembership,
};
use crate::state_machine::GroupStateMachine;
use crate::{
    GroupKnowledge, RaftGroup, RaftGroupState, RaftMember, RaftMemberState, RaftRole,
    ReplicaAdmission,
};
use openraft::rt::WatchReceiver;
use openraft::storage::RaftStateMachine;
use openraft::{Config, LogIdOptionExt, ServerState, SnapshotPolicy, StepDownPolicy};
use pyralog_disk::RaftLog;
use pyralog_meta::{RaftGroupData, RaftSnapshot, RaftStoreChange};
use ractor::{ActorProcessingErr, ActorRef};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::{Mutex, mpsc, watch};
use tokio::task::JoinSet;

/// For openraft's own timers and timeouts, which this crate replaces.
const NEVER: Duration = Duration::from_secs(24 * 3600);
/// For openraft to stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// Entries in one message. `LogTail` also limits their bytes.
const MESSAGE_ENTRIES_MAX: u64 = 4_096;

/// The storage of a group before openraft runs.
pub(super) struct GroupStorage {
    storage: RaftLog,
    pub(super) log: GroupLogStorage,
    state_machine: GroupStateMachine,
    covered_index: watch::Receiver<Option<u64>>,
}

/// Waits until an earlier core of the group has ended, and restores the group from its storage.
pub(super) async fn open_group(
    arguments: &RaftReplicaArguments,
) -> Result<GroupStorage, ActorProcessingErr> {
    let RaftReplicaArguments { group, logs, state_machine, .. } = arguments;
    // Opening the log makes writes of the earlier core fail.
    let (storage, mut stored) = logs.open(group.0.id.0).await?;
    let guard =
        group.0.core_lock.acquire().await.ok_or("the last core of this group does not end")?;
    if group.0.has_diverged.load(Ordering::Acquire) {
        storage.write(vec![RaftStoreChange::Discard { group: storage.group() }]).await?.await?;
        stored = RaftGroupData { vote: stored.vote, ..RaftGroupData::default() };
        // What other replicas have told may be older than the loss.
        group.0.learned.send_replace(GroupKnowledge::default());
        group.0.discards.fetch_add(1, Ordering::AcqRel);
        group.0.has_diverged.store(false, Ordering::Release);
    }
    if stored.is_empty()
        && let Some(machine) = tokio::task::block_in_place(|| (arguments.initial_state)())?
    {
        stored.snapshot = Some(save_initial_snapshot(&arguments.me, &storage, machine).await?);
    }
    let (covered_sender, covered_index) = watch::channel(None);
    let mut log = GroupLogStorage::new(
        storage.clone(),
        &stored,
        covered_index.clone(),
        group.0.mutation,
        guard.clone(),
    )?;
    let mut state_machine = GroupStateMachine::new(
        storage.clone(),
        stored.snapshot.as_ref(),
        state_machine.clone(),
        covered_sender,
        guard,
    )?;
    let (last_applied, stored_membership) = state_machine.applied_state().await?;
    let tail = log.tail();
    if let Some(members) = group.0.fixed_members.get()
        && tail.last().max(last_applied).is_none()
    {
        log.found(membership_of(members)).await?;
    }
    let membership = tail.membership().unwrap_or_else(|| stored_membership.membership().clone());
    let last = tail.last().max(last_applied);
    group.0.state.send_replace(RaftGroupState {
        opened: true,
        pristine: stored.is_empty() && last.is_none(),
        role: RaftRole::Away,
        members: member_states(&membership, None),
        last_index: last.map_or(0, |last| last.index),
        last_term: last.map_or(0, |last| last.leader_id.term),
        knowledge: log.knowledge(last_applied),
        ..RaftGroupState::default()
    });
    Ok(GroupStorage { storage, log, state_machine, covered_index })
}

/// Stores the first snapshot of a group whose only voter is this replica.
async fn save_initial_snapshot(
    me: &RaftMember,
    storage: &RaftLog,
    machine: Vec<u8>,
) -> Result<RaftSnapshot, ActorProcessingErr> {
    let first = FIRST_ENTRY;
    let membership = StoredMembership::new(Some(first), membership_of(std::slice::from_ref(me)));
    let metadata = encode(
        STORAGE_VERSION,
        &SnapshotMeta { last_log_id: Some(first), last_membership: membership },
    );
    let snapshot = RaftSnapshot { index: first.index, metadata, machine };
    storage.save_snapshot(&snapshot).await?;
    Ok(snapshot)
}

/// The membership in which all of these members vote.
fn membership_of(members: &[RaftMember]) -> Membership {
    let voters: BTreeSet<u64> = members.iter().map(RaftMember::replica).collect();
    let members = members.iter().map(|member| (member.replica(), member.clone()));
    Membership::new(vec![voters], members.collect::<BTreeMap<u64, RaftMember>>())
        .expect("each voter is a member")
}

/// openraft and its tasks. They stop soon after this is dropped.
pub(super) struct RunningCore {
    replica: Arc<ActiveReplica>,
    _tasks: JoinSet<()>,
}

impl RunningCore {
    pub(super) async fn start(
        arguments: &RaftReplicaArguments,
        storage: GroupStorage,
        learned: watch::Receiver<GroupKnowledge>,
        actor: ActorRef<RaftReplicaMessage>,
    ) -> Result<RunningCore, ActorProcessingErr> {
        let RaftReplicaArguments { group, me, transport, timing, clock, .. } = arguments;
        let (id, mutation, tail) = (me.replica(), group.0.mutation, storage.log.tail());
        let network = PeerNetwork {
            transport: Arc::clone(transport),
            group: group.0.id.0,
            timing: *timing,
            signals: ElectionSignals::new(Arc::clone(clock)),
            learned: group.0.learned.clone(),
        };
        let config = Arc::new(raft_config());
        let GroupStorage { storage, log, state_machine, covered_index } = storage;
        let changes = state_machine.leader_changes();
        let raft = Raft::new(id, config, network.clone(), log, state_machine).await?;
        let (proposals, proposal_queue) = mpsc::channel(QUEUE_MAX);
        let (leadership_checks, check_queue) = mpsc::channel(QUEUE_MAX);
        let replica = Arc::new(ActiveReplica {
            id,
            raft: raft.clone(),
            network: network.clone(),
            storage,
            tail: tail.clone(),
            proposals,
            leadership_checks,
            incoming_snapshot: Mutex::default(),
            membership_lock: Mutex::default(),
        });
        let mut tasks = JoinSet::new();
        let elections = ElectionDriver::new(id, raft.clone(), network, tail.clone(), mutation);
        if *group.0.admission.borrow() == Some(ReplicaAdmission::NothingLost) {
            elections.skip_terms_in_first_election();
        }
        tasks.spawn(elections.run());
        tasks.spawn(run_proposals(
            raft.clone(),
            *timing,
            tail.clone(),
            proposal_queue,
            changes,
            mutation,
        ));
        tasks.spawn(run_leadership_checks(raft.clone(), *timing, check_queue, mutation));
        tasks.spawn(clear_failure_when_recovered(group.clone()));
        let (state, followed) = (group.0.state.clone(), Arc::clone(&replica));
        tasks.spawn(async move {
            let compaction = LogCompaction::new(raft, tail, mutation);
            let reason = publish_state(followed, state, compaction, covered_index, learned).await;
            let _ = actor.cast(RaftReplicaMessage::CoreEnded(reason));
        });
        group.0.replica.send_replace(Some(Arc::clone(&replica)));
        Ok(RunningCore { replica, _tasks: tasks })
    }

    /// Bytes of the log in memory.
    pub(super) fn log_bytes(&self) -> usize {
        self.replica.tail.bytes()
    }

    /// Stops openraft. A leader first tells the others to elect another one.
    pub(super) async fn stop(self) {
        let raft = &self.replica.raft;
        if raft.metrics().borrow_watched().state == ServerState::Leader {
            self.replica.announce_resignation().await;
        }
        if tokio::time::timeout(STOP_TIMEOUT, raft.shutdown()).await.is_err() {
            tracing::warn!("a group's core is still stopping; the next one waits for it");
        }
    }
}

fn raft_config() -> Config {
    let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    Config {
        cluster_name: "pyralog".to_owned(),
        // The maximum is also a lease. A leader refuses proposals after it, and voters refuse votes during
        // it. The pre-vote has better information about the leader; see `vote_without_lease`.
        election_timeout_min: millis(NEVER * 2),
        election_timeout_max: millis(NEVER * 3),
        heartbeat_interval: millis(NEVER),
        install_snapshot_timeout: millis(NEVER),
        max_payload_entries: MESSAGE_ENTRIES_MAX,
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        enable_tick: false,
        enable_heartbeat: false,
        enable_elect: false,
        enable_leader_restore: Some(false),
        // That would need a transfer of the leadership. A leader resigns before it is removed.
        removed_leader_step_down: StepDownPolicy::Never,
        // The followers write one entry while the leader writes the next one.
        broadcast_submitted_on_append: Some(true),
        // A follower whose disk went back must not take its leader down.
        allow_log_reversion: Some(true),
        ..Config::default()
    }
}

/// Waits until the replica knows a leader and has applied the entries that its log has now. The
/// leader may replace some of them by fewer entries.
async fn clear_failure_when_recovered(group: RaftGroup) {
    let mut states = group.watch();
    let stored_index = states.borrow().last_index;
    let has_recovered = |state: &RaftGroupState| {
        state.leader.is_some() && state.applied_index >= stored_index.min(state.last_index)
    };
    if states.wait_for(has_recovered).await.is_ok() {
        group.0.failure.send_replace(None);
    }
}

/// Publishes the state of the group and compacts its log until openraft stops. Returns the
/// reason.
async fn publish_state(
    replica: Arc<ActiveReplica>,
    state: watch::Sender<RaftGroupState>,
    mut compaction: LogCompaction,
    mut covered_index: watch::Receiver<Option<u64>>,
    mut learned: watch::Receiver<GroupKnowledge>,
) -> String {
    let (mut metrics, mut inactive) = (replica.raft.metrics(), replica.signals().watch_inactive());
    let mut quorum_lost = replica.signals().watch_quorum_lost();
    loop {
        let is_removed = *inactive.borrow_and_update() == Some(InactiveReason::Removed);
        let now = metrics.borrow_and_update().clone();
        if let Err(error) = &now.running_state {
            return format!("the group's core ended: {error}");
        }
        let current =
            group_state(&now, &replica.tail, is_removed, *quorum_lost.borrow_and_update());
        // A change of the voters goes through a state with two sets of them.
        let has_unfinished_change =
            current.ready && now.membership_config.membership().get_joint_config().len() > 1;
        state.send_if_modified(|state| {
            let changed = *state != current;
            *state = current;
            changed
        });
        compaction.step(&now, replica.signals().now()).await;
        if has_unfinished_change {
            // Has no effect while this replica itself makes the change.
            let replica = Arc::clone(&replica);
            tokio::spawn(async move { replica.complete_membership_change().await });
        }
        tokio::select! {
            changed = metrics.changed() => if changed.is_err() {
                return "the group's core panicked; please report it with the log".to_owned();
            },
            _ = inactive.changed() => {}
            _ = quorum_lost.changed() => {}
            _ = learned.changed() => if learned.borrow().vote() > now.vote {
                return "this replica has led in a later term, and its disk has lost that".to_owned();
            },
            // The state machine holds the sender. It is dropped when a command panics.
            _ = covered_index.wait_for(|_| false) => {
                return "the group's machine panicked; please report it with the log".to_owned();
            }
        }
    }
}

fn group_state(
    metrics: &RaftMetrics,
    tail: &LogTail,
    is_removed: bool,
    quorum_lost: bool,
) -> RaftGroupState {
    let membership = metrics.membership_config.membership();
    let last_applied = metrics.last_applied;
    let role = match metrics.state {
        _ if is_removed => RaftRole::Away,
        ServerState::Learner => RaftRole::Learner,
        ServerState::Follower => RaftRole::Follower,
        ServerState::Candidate => RaftRole::Candidate,
        ServerState::Leader => RaftRole::Leader,
        ServerState::Shutdown => RaftRole::Away,
    };
    let quorum_lost = role == RaftRole::Leader && quorum_lost;
    RaftGroupState {
        opened: true,
        pristine: metrics.last_log_index.is_none() && metrics.current_term == 0,
        role,
        ready: role == RaftRole::Leader && has_applied_own_term(metrics) && !quorum_lost,
        quorum_lost,
        term: metrics.current_term,
        leader: metrics.current_leader.and_then(|leader| membership.get_node(&leader).cloned()),
        members: member_states(membership, metrics.replication.as_ref()),
        last_index: metrics.last_log_index.unwrap_or(0),
        last_term: tail.last().max(last_applied).map_or(0, |last| last.leader_id.term),
        applied_index: last_applied.index().unwrap_or(0),
        knowledge: GroupKnowledge::new(
            metrics.vote,
            tail.required().max(last_applied),
            tail.last(),
        ),
    }
}

/// `replication` is what a leader knows about the logs of the others.
pub(crate) fn member_states(
    membership: &Membership,
    replication: Option<&BTreeMap<u64, Option<LogId>>>,
) -> Vec<RaftMemberState> {
    let voters: Vec<u64> = membership.voter_ids().collect();
    let state = |(replica, member): (&u64, &RaftMember)| RaftMemberState {
        member: member.clone(),
        voter: voters.contains(replica),
        matched: replication.and_then(|all| all.get(replica)?.index()),
    };
    membership.nodes().map(state).collect()
}
