//! The state machine of a group, and its snapshots.
//!
//! The state machine is in memory. Durable are the last snapshot and the log entries after it.

use crate::codec::{decode, encode};
use crate::command_batch::CommandAnswers;
use crate::leader_changes::LeaderChanges;
use crate::raft_types::{
    LogId, RaftTypes, STORAGE_VERSION, Snapshot, SnapshotMeta, StoredMembership,
};
use crate::replica::CoreGuard;
use futures::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder};
use pyralog_disk::{RaftLog, RaftLogError};
use pyralog_meta::RaftSnapshot;
use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::watch;

/// A deterministic state machine: the same commands in the same order lead to the same state.
pub trait StateMachine: Send + 'static {
    /// Applies a committed command. The caller that proposed it gets the answer.
    fn apply(&mut self, command: &[u8]) -> Vec<u8>;

    /// Captures the current state. This delays the next command, so it must be fast. The
    /// returned function encodes the state while further commands are applied.
    fn snapshot(&self) -> SnapshotFn;

    /// Replaces the state of a new state machine by a snapshot.
    ///
    /// # Errors
    /// Why the snapshot is invalid. The state machine is not used then.
    fn restore(&mut self, snapshot: &[u8]) -> Result<(), String>;
}

/// Encodes a captured state.
pub type SnapshotFn = Box<dyn FnOnce() -> Vec<u8> + Send>;

/// Makes state machines to which nothing was applied.
pub type StateMachineFactory = Arc<dyn Fn() -> Box<dyn StateMachine> + Send + Sync>;

/// The state machine as openraft uses it.
pub(crate) struct GroupStateMachine {
    /// The mutex is never locked. It makes the field `Sync`, as openraft requires.
    machine: Mutex<Box<dyn StateMachine>>,
    factory: StateMachineFactory,
    last_applied: Option<LogId>,
    leader_changes: watch::Sender<LeaderChanges>,
    membership: StoredMembership,
    snapshots: SnapshotStorage,
    _guard: CoreGuard,
}

#[derive(Clone)]
struct SnapshotStorage {
    storage: RaftLog,
    /// The last index that the durable snapshot covers. The log storage waits for it.
    covered_index: watch::Sender<Option<u64>>,
}

impl GroupStateMachine {
    /// Restores the state machine from the stored snapshot.
    pub(crate) fn new(
        storage: RaftLog,
        snapshot: Option<&RaftSnapshot>,
        factory: StateMachineFactory,
        covered_index: watch::Sender<Option<u64>>,
        guard: CoreGuard,
    ) -> Result<GroupStateMachine, String> {
        let mut machine = factory();
        let mut meta = SnapshotMeta::default();
        if let Some(snapshot) = snapshot {
            meta =
                decode(STORAGE_VERSION, &snapshot.metadata).map_err(|error| error.to_string())?;
            machine.restore(&snapshot.machine)?;
            covered_index.send_replace(Some(snapshot.index));
        }
        Ok(GroupStateMachine {
            machine: Mutex::new(machine),
            factory,
            last_applied: meta.last_log_id,
            leader_changes: watch::Sender::default(),
            membership: meta.last_membership,
            snapshots: SnapshotStorage { storage, covered_index },
            _guard: guard,
        })
    }

    pub(crate) fn leader_changes(&self) -> watch::Receiver<LeaderChanges> {
        self.leader_changes.subscribe()
    }

    fn machine(&mut self) -> &mut dyn StateMachine {
        &mut **self.machine.get_mut().unwrap_or_else(PoisonError::into_inner)
    }
}

impl SnapshotStorage {
    /// Returns the encoded state machine when the snapshot is durable.
    async fn save(&self, meta: &SnapshotMeta, machine: Vec<u8>) -> Result<Vec<u8>, RaftLogError> {
        let index = meta.last_log_id.map_or(0, |last| last.index);
        let snapshot = RaftSnapshot { index, metadata: encode(STORAGE_VERSION, meta), machine };
        self.storage.save_snapshot(&snapshot).await?;
        self.covered_index.send_modify(|covered| *covered = (*covered).max(Some(index)));
        Ok(snapshot.machine)
    }
}

impl RaftStateMachine<RaftTypes> for GroupStateMachine {
    type SnapshotData = Vec<u8>;
    type SnapshotBuilder = GroupSnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.last_applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<RaftTypes>>> + Unpin + OptionalSend,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            self.last_applied = Some(entry.log_id);
            self.leader_changes.send_if_modified(|changes| changes.record(entry.log_id));
            let answers = match entry.payload {
                EntryPayload::Blank => CommandAnswers::new(),
                EntryPayload::Normal(batch) => {
                    let machine = self.machine();
                    batch.commands().map(|command| machine.apply(command)).collect()
                }
                EntryPayload::Membership(membership) => {
                    self.membership = StoredMembership::new(self.last_applied, membership);
                    CommandAnswers::new()
                }
            };
            if let Some(responder) = responder {
                responder.send(answers);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> GroupSnapshotBuilder {
        let meta = SnapshotMeta {
            last_log_id: self.last_applied,
            last_membership: self.membership.clone(),
        };
        let encode_machine = Mutex::new(Some(self.machine().snapshot()));
        GroupSnapshotBuilder { meta, encode_machine, snapshots: self.snapshots.clone() }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: Vec<u8>) -> io::Result<()> {
        let mut machine = (self.factory)();
        machine.restore(&snapshot).map_err(io::Error::other)?;
        self.snapshots.save(meta, snapshot).await.map_err(io::Error::other)?;
        self.machine = Mutex::new(machine);
        self.last_applied = meta.last_log_id;
        self.leader_changes
            .send_if_modified(|changes| meta.last_log_id.is_some_and(|last| changes.record(last)));
        self.membership = meta.last_membership.clone();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        let stored = self.snapshots.storage.snapshot().await.map_err(io::Error::other)?;
        let Some(RaftSnapshot { metadata, machine, .. }) = stored else { return Ok(None) };
        let meta = decode(STORAGE_VERSION, &metadata).map_err(io::Error::other)?;
        Ok(Some(Snapshot { meta, snapshot: machine }))
    }
}

/// Encodes and stores a captured state.
pub(crate) struct GroupSnapshotBuilder {
    meta: SnapshotMeta,
    encode_machine: Mutex<Option<SnapshotFn>>,
    snapshots: SnapshotStorage,
}

impl RaftSnapshotBuilder<RaftTypes> for GroupSnapshotBuilder {
    type SnapshotData = Vec<u8>;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let encode = self.encode_machine.get_mut().unwrap_or_else(PoisonError::into_inner).take();
        let encode = encode.ok_or_else(|| io::Error::other("it was written already"))?;
        // A large state takes long to encode, and must not delay elections.
        let machine = tokio::task::spawn_blocking(encode).await.map_err(io::Error::other)?;
        let machine = self.snapshots.save(&self.meta, machine).await.map_err(io::Error::other)?;
        Ok(Snapshot { meta: self.meta.clone(), snapshot: machine })
    }
}
