//! The Raft group of the Obelisks, as the parts of this Obelisk use it.
//!
//! ```text
//!   propose ──▶ Raft ──committed──▶ ObeliskStateMachine ──▶ ReplicatedState: directory, ledger
//! ```
//!
//! Only the leader accepts proposals. Other Obelisks answer `elsewhere` at once, and the client
//! finds the leader. The local state may be behind the leader's.

use crate::directory_budget::DirectoryBudget;
use crate::recent_commands::RecentCommandsLimits;
use crate::replicated_state::{ReplicatedState, decode_outcome};
use pyralog_consensus::{COMMAND_BYTES_MAX, RaftGroup, RaftGroupError, RaftGroupState, RaftRole};
use pyralog_directory::{
    ClusterCommand, ClusterOutcome, DIRECTORY_COMMAND_BYTES_MAX, DirectoryCommand,
    DirectoryOutcome, LedgerCommand, LedgerOutcome, RestoreStage,
};
use pyralog_model::{ApiError, ErrorCode, StoreId};
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// How long a proposal may take. An election takes a fraction of it.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);
/// How long an Obelisk may have no leader before clients that wait here are redirected.
const ISOLATION_TIMEOUT: Duration = Duration::from_secs(1);

// In the Raft log, one byte precedes a command of the directory.
const _: () = assert!(DIRECTORY_COMMAND_BYTES_MAX < COMMAND_BYTES_MAX);

/// A committed command of the directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct CommittedChange {
    /// The command's index, or the last index if the command changed nothing.
    pub(crate) index: u64,
    pub(crate) outcome: DirectoryOutcome,
}

/// Clones share the group. It outlives the replica's actor.
#[derive(Clone)]
pub(crate) struct ObeliskGroup {
    raft: RaftGroup,
    state: ReplicatedState,
    budget: Arc<DirectoryBudget>,
    discovered: Arc<Mutex<Option<Vec<StoreId>>>>,
}

impl ObeliskGroup {
    pub(crate) fn new(
        raft: RaftGroup,
        limits: RecentCommandsLimits,
        directory_bytes_max: usize,
    ) -> ObeliskGroup {
        let budget = Arc::new(DirectoryBudget::new(directory_bytes_max));
        ObeliskGroup {
            raft,
            state: ReplicatedState::new(limits),
            budget,
            discovered: Arc::default(),
        }
    }

    /// The stores of the configured Obelisks, this one included. Empty until all have answered;
    /// `None` until this Obelisk's own state has been read.
    pub(crate) fn discovered(&self) -> Option<Vec<StoreId>> {
        self.discovered.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn set_discovered(&self, discovered: Vec<StoreId>) {
        *self.discovered.lock().unwrap_or_else(PoisonError::into_inner) = Some(discovered);
    }

    pub(crate) fn raft(&self) -> &RaftGroup {
        &self.raft
    }

    /// The state that was replicated to this Obelisk.
    pub(crate) fn state(&self) -> &ReplicatedState {
        &self.state
    }

    pub(crate) fn raft_state(&self) -> RaftGroupState {
        self.raft.state()
    }

    /// Whether this Obelisk leads and has applied everything that was committed before.
    pub(crate) fn is_leader(&self) -> bool {
        let state = self.raft.state();
        state.role == RaftRole::Leader && state.ready
    }

    /// Returns an error when this Obelisk cannot tell any more whether its directory is current.
    pub(crate) async fn wait_until_isolated(&self) -> ApiError {
        loop {
            if let Err(error) = self.check_connected().await {
                return error;
            }
            tokio::time::sleep(ISOLATION_TIMEOUT).await;
        }
    }

    /// Fails if this Obelisk has no leader or has failed, and an election does not end that soon.
    pub(crate) async fn check_connected(&self) -> Result<(), ApiError> {
        let is_connected = || {
            // A follower that is cut off keeps its last leader. A replica that fails again and again knows one in
            // each of its short runs.
            let state = self.raft.state();
            state.leader.is_some()
                && !state.quorum_lost
                && !self.raft.is_isolated(ISOLATION_TIMEOUT)
                && self.raft.failure().is_none()
        };
        let mut states = self.raft.watch();
        let connected = async { while !is_connected() && states.changed().await.is_ok() {} };
        let _ = tokio::time::timeout(ISOLATION_TIMEOUT / 2, connected).await;
        let message = "this Obelisk has no leader; ask another one";
        is_connected().then_some(()).ok_or_else(|| ApiError::new(ErrorCode::Elsewhere, message))
    }

    /// Changes the directory. The change is durable and published when this returns.
    ///
    /// # Errors
    /// `elsewhere` from a follower; `timeout` if the change may have been committed; the
    /// directory's error.
    pub(crate) async fn change_directory(
        &self,
        command: DirectoryCommand,
    ) -> Result<CommittedChange, ApiError> {
        match self.propose(&ClusterCommand::Directory(command)).await? {
            ClusterOutcome::Directory { index, outcome } => Ok(CommittedChange { index, outcome }),
            other => unreachable!("a command of the directory led to {other:?}"),
        }
    }

    /// Changes the ledger.
    ///
    /// # Errors
    /// As `change_directory`.
    pub(crate) async fn change_ledger(
        &self,
        command: LedgerCommand,
    ) -> Result<LedgerOutcome, ApiError> {
        match self.propose(&ClusterCommand::Ledger(command)).await? {
            ClusterOutcome::Ledger(outcome) => Ok(outcome),
            other => unreachable!("a command of the ledger led to {other:?}"),
        }
    }

    /// Every command enters the Raft log here. The checks keep out what an Obelisk could not read
    /// again, as a command or in a snapshot.
    async fn propose(&self, command: &ClusterCommand) -> Result<ClusterOutcome, ApiError> {
        let (level, restore) = {
            let directory = &self.state.read().directory;
            (directory.level(), directory.cluster_restore())
        };
        // The old cluster had room for all that its restore adds, although it may have been full.
        let is_restoring = matches!(restore, Some((_, RestoreStage::Listing)));
        let bytes = command.encode_proposal(level)?;
        let _permit = match command {
            // The directory of a follower may lack a deletion. Raft refuses its proposal anyway.
            ClusterCommand::Directory(command)
                if command.is_addition()
                    && !is_restoring
                    && self.raft_state().role == RaftRole::Leader =>
            {
                Some(self.budget.admit(command, &self.state).await?)
            }
            _ => None,
        };
        let proposed = self.raft.propose(bytes, PROPOSAL_TIMEOUT).await;
        decode_outcome(&proposed.map_err(api_error)?)
    }

    /// Confirms with a majority that this Obelisk still leads, and returns the term. Then its state
    /// contains everything that was committed before this call.
    ///
    /// # Errors
    /// `elsewhere` from a follower, or if a majority does not answer in time.
    pub(crate) async fn confirm_leadership(&self) -> Result<u64, ApiError> {
        self.raft.confirm_leadership(PROPOSAL_TIMEOUT).await.map_err(|error| match error {
            // Nothing was proposed, so the client may ask another Obelisk.
            RaftGroupError::Unknown(cause) | RaftGroupError::NotDone(cause) => {
                let message =
                    format!("this Obelisk cannot confirm that it leads: {cause}; ask another one");
                ApiError::new(ErrorCode::Elsewhere, message)
            }
            error => api_error(error),
        })
    }
}

impl fmt::Debug for ObeliskGroup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ObeliskGroup").field("raft", &self.raft_state()).finish_non_exhaustive()
    }
}

pub(crate) fn api_error(error: RaftGroupError) -> ApiError {
    match error {
        RaftGroupError::NotLeader { leader } => {
            let leader = leader.map_or("there is no leader yet".to_owned(), |leader| {
                format!("the leader is {} at {}", leader.name, leader.endpoint)
            });
            ApiError::new(ErrorCode::Elsewhere, format!("this Obelisk does not lead; {leader}"))
        }
        RaftGroupError::NotDone(cause) => {
            let message = format!("the change was not committed: {cause}; try again");
            ApiError::new(ErrorCode::Unavailable, message)
        }
        RaftGroupError::DiskFull => {
            let message = "the Obelisk's disk is full; free some space";
            ApiError::new(ErrorCode::DiskFull, message)
        }
        RaftGroupError::Unknown(cause) => {
            let message = format!(
                "the Obelisks did not commit the change in time ({cause}); it may or may not have \
                 been made"
            );
            ApiError::new(ErrorCode::Timeout, message)
        }
    }
}
