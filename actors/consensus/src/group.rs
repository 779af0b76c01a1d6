//! The handle of a group. It is made before the replica and outlives it.

use crate::active_replica::ActiveReplica;
use crate::client_requests::Proposal;
use crate::group_state::replica_of;
use crate::knowledge::merge_into;
use crate::messages::{RaftRequest, RaftResponse};
use crate::mutation::ActiveMutation;
use crate::replica::CoreLock;
use crate::{
    COMMAND_BYTES_MAX, GroupKnowledge, RaftGroupError, RaftGroupId, RaftGroupState, RaftMember,
    RaftRole,
};
use pyralog_env::MonotonicTime;
use pyralog_model::StoreId;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

/// A replica whose disk is slow counts as isolated after this multiple of the usual silence.
const SLOW_DISK_FACTOR: u32 = 5;

/// How much a starting replica knows about data that it may have lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplicaAdmission {
    /// All other replicas have told what they know.
    AllAnswered,
    /// Some have not, but nothing suggests that the replica has lost data. It follows a leader as
    /// usual, and skips terms only if it starts an election first.
    NothingLost,
    /// Some have not. The replica may have led in terms that it does not know of, and must not
    /// lead in one of them again. So it starts with a much later term.
    SomeUnreachable,
}

/// A Raft group, as this node takes part in it. Clones share it.
#[derive(Clone)]
pub struct RaftGroup(pub(crate) Arc<RaftGroupShared>);

/// What the handle and the replica share.
pub(crate) struct RaftGroupShared {
    pub(crate) id: RaftGroupId,
    /// The first members, if they are known in advance.
    pub(crate) fixed_members: OnceLock<Vec<RaftMember>>,
    pub(crate) state: watch::Sender<RaftGroupState>,
    pub(crate) admission: watch::Sender<Option<ReplicaAdmission>>,
    /// What other replicas have told this process.
    pub(crate) learned: watch::Sender<GroupKnowledge>,
    /// The replica, while it takes part.
    pub(crate) replica: watch::Sender<Option<Arc<ActiveReplica>>>,
    /// The leader lacks entries that this replica has applied. Its next start discards its log.
    pub(crate) has_diverged: AtomicBool,
    /// How often a log was discarded in this process.
    pub(crate) discards: AtomicU64,
    /// Why the replica has ended, until a later run has recovered.
    pub(crate) failure: watch::Sender<Option<String>>,
    pub(crate) core_lock: CoreLock,
    pub(crate) mutation: ActiveMutation,
}

impl RaftGroup {
    /// The handle of a group whose replica is not started yet.
    pub fn new(id: RaftGroupId) -> RaftGroup {
        RaftGroup::with_mutation(id, ActiveMutation::default())
    }

    /// The handle of a group whose first members are known in advance. Every replica writes the same
    /// first entry before it takes part. So nobody has to found the group, and any majority can start it.
    pub fn with_fixed_members(id: RaftGroupId, members: Vec<RaftMember>) -> RaftGroup {
        let group = RaftGroup::new(id);
        group.0.fixed_members.get_or_init(|| members);
        group
    }

    pub(crate) fn with_mutation(id: RaftGroupId, mutation: ActiveMutation) -> RaftGroup {
        RaftGroup(Arc::new(RaftGroupShared {
            id,
            fixed_members: OnceLock::new(),
            state: watch::Sender::default(),
            admission: watch::Sender::new(None),
            learned: watch::Sender::default(),
            replica: watch::Sender::new(None),
            has_diverged: AtomicBool::new(false),
            discards: AtomicU64::new(0),
            failure: watch::Sender::new(None),
            core_lock: CoreLock::default(),
            mutation,
        }))
    }

    /// Why the replica has ended, unless a later run knows a leader and has applied the entries that
    /// it found in its log. So a replica that ends at the same entry in every run stays failed.
    pub fn failure(&self) -> Option<String> {
        self.0.failure.borrow().clone()
    }

    /// Commits `command`, applies it, and returns the answer of the state machine.
    ///
    /// # Errors
    /// Nothing is committed after `NotLeader`, `DiskFull` and `NotDone`. The last one means that
    /// the command is longer than `COMMAND_BYTES_MAX` or that too many commands wait. After
    /// `Unknown` the command may be committed.
    pub async fn propose(
        &self,
        command: Vec<u8>,
        wait: Duration,
    ) -> Result<Vec<u8>, RaftGroupError> {
        if command.len() > COMMAND_BYTES_MAX {
            let bytes = command.len();
            let message = format!("a command of {bytes} bytes; at most {COMMAND_BYTES_MAX}");
            return Err(RaftGroupError::NotDone(message));
        }
        let leader = self.leader()?;
        if leader.storage.is_disk_full() {
            return Err(RaftGroupError::DiskFull);
        }
        let (reply, answer) = oneshot::channel();
        leader.proposals.try_send(Proposal { command, reply }).map_err(|_| {
            RaftGroupError::NotDone("too many proposals wait already; try again".to_owned())
        })?;
        match timeout(wait, answer).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(_)) => Err(RaftGroupError::Unknown("the replica stopped".to_owned())),
            Err(_) => Err(RaftGroupError::Unknown(format!("no answer within {wait:?}"))),
        }
    }

    /// Confirms that this replica leads and has applied everything that was committed before
    /// the call. For this a majority must answer a message that is sent after the call. Returns
    /// the term in which the replica leads.
    ///
    /// # Errors
    /// `NotLeader`; `NotDone` if no majority answers in time.
    pub async fn confirm_leadership(&self, wait: Duration) -> Result<u64, RaftGroupError> {
        let leader = self.leader()?;
        let (reply, term) = oneshot::channel();
        leader.leadership_checks.try_send(reply).map_err(|_| {
            RaftGroupError::NotDone("too many requests wait already; try again".to_owned())
        })?;
        match timeout(wait, term).await {
            Ok(Ok(term)) => term,
            Ok(Err(_)) => Err(RaftGroupError::NotDone("the replica stopped".to_owned())),
            Err(_) => Err(RaftGroupError::NotDone(format!("no majority within {wait:?}"))),
        }
    }

    /// Handles a request that a peer sent by [`RaftTransport::call`](crate::RaftTransport::call).
    /// Dropping the future does not undo the request.
    pub async fn receive(&self, body: Vec<u8>) -> Vec<u8> {
        let response = match (RaftRequest::decode(&body), self.replica()) {
            (Ok(request), Some(replica))
                if request.group == self.0.id.0 && request.to == replica.id =>
            {
                let can_discard = self.0.fixed_members.get().is_some();
                match can_discard && replica.contradicts_applied(&request.body) {
                    true => self.stop_diverged(replica),
                    false => replica.handle(request.body).await,
                }
            }
            _ => RaftResponse::NotServing,
        };
        response.encode()
    }

    /// A majority has lost committed entries, so a disk was rolled back. This replica could never
    /// follow it again. It stops, and its supervisor starts it with an empty log.
    fn stop_diverged(&self, replica: Arc<ActiveReplica>) -> RaftResponse {
        if !self.0.has_diverged.swap(true, Ordering::AcqRel) {
            tracing::error!(
                group = self.0.id.0,
                "the other nodes have lost decisions that this one knows; was a disk rolled back? \
                 This node follows their decisions"
            );
        }
        tokio::spawn(async move { replica.raft.shutdown().await });
        RaftResponse::NotServing
    }

    /// How often the replica has discarded its log in this process, because a majority had lost
    /// committed entries. What earlier state machines have applied is void then. Only groups with
    /// fixed members do this.
    pub fn discards(&self) -> u64 {
        self.0.discards.load(Ordering::Acquire)
    }

    /// Tells the replica what another one knows. Has no effect after the admission. The
    /// knowledge is durable on return, unless the disk takes longer than `wait`.
    pub async fn learn(&self, other: GroupKnowledge, wait: Duration) {
        if self.is_admitted() {
            return;
        }
        merge_into(&self.0.learned, other);
        let mut state = self.0.state.subscribe();
        let stored = state.wait_for(|state| state.knowledge.merge(other) == state.knowledge);
        drop(timeout(wait, stored).await);
    }

    /// Lets the replica take part. Before that it neither votes nor accepts entries, because it
    /// may have lost votes and entries. The caller must have asked the other replicas, passed
    /// what they know to [`learn`](RaftGroup::learn), and heard from none of them that this
    /// disk was restored to an old state.
    pub fn admit(&self, admission: ReplicaAdmission) {
        self.0.admission.send_replace(Some(admission));
    }

    /// Whether the replica was admitted in this process.
    pub fn is_admitted(&self) -> bool {
        self.0.admission.borrow().is_some()
    }

    /// The current state of the group.
    pub fn state(&self) -> RaftGroupState {
        self.0.state.borrow().clone()
    }

    /// The state of the group and its changes.
    pub fn watch(&self) -> watch::Receiver<RaftGroupState> {
        self.0.state.subscribe()
    }

    /// The time since another member last answered this replica. `None` if it never did.
    pub fn silence_of(&self, store: StoreId) -> Option<Duration> {
        let replica = self.replica()?;
        let signals = replica.signals();
        let answered = signals.last_response(replica_of(store));
        (answered != MonotonicTime::default()).then(|| signals.now().since(answered))
    }

    /// The time that the members wait longer for each other at present, because they have agreed on
    /// slow heartbeats. See [`RaftTransport::allows_slow_heartbeats`](crate::RaftTransport::allows_slow_heartbeats).
    pub fn extra_timeout(&self) -> Duration {
        self.replica().map_or(Duration::ZERO, |replica| replica.network.extra_timeout())
    }

    /// True if this replica has been without a leader for `silence`: it leads without a majority, or
    /// it has heard from no leader. A request that waits for the disk counts as heard, but not for long.
    pub fn is_isolated(&self, silence: Duration) -> bool {
        let Some(replica) = self.replica() else { return true };
        // A shorter silence can lie between two heartbeats.
        let (signals, silence) =
            (replica.signals(), silence.max(replica.network.timing.election_timeout));
        match self.0.state.borrow().role {
            RaftRole::Leader => signals.has_lost_quorum(),
            _ => {
                signals.now().since(signals.last_heard()) >= silence
                    || !signals.has_answered_within(silence * SLOW_DISK_FACTOR)
            }
        }
    }

    pub(crate) fn replica(&self) -> Option<Arc<ActiveReplica>> {
        self.0.replica.borrow().clone()
    }

    /// The replica, if it leads as far as it knows.
    pub(crate) fn leader(&self) -> Result<Arc<ActiveReplica>, RaftGroupError> {
        let (role, quorum_lost, leader) = {
            let state = self.0.state.borrow();
            (state.role, state.quorum_lost, state.leader.clone())
        };
        let is_leader = role == RaftRole::Leader && !quorum_lost;
        match self.replica() {
            Some(replica) if is_leader && replica.signals().inactive_reason().is_none() => {
                Ok(replica)
            }
            // `leader` is this replica itself.
            _ if role == RaftRole::Leader => Err(RaftGroupError::NotLeader { leader: None }),
            _ => Err(RaftGroupError::NotLeader { leader }),
        }
    }
}

impl std::fmt::Debug for RaftGroup {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let RaftGroupShared { id, state, .. } = &*self.0;
        f.debug_struct("RaftGroup").field("id", id).field("state", &*state.borrow()).finish()
    }
}
