//! The actor that sends the directory to nodes that follow it: the next commands while they are in
//! memory, or a snapshot in chunks. Every Obelisk does this.

use crate::actor_slot::ObeliskActorSlot;
use crate::obelisk_group::ObeliskGroup;
use pyralog_behaviour::{ActorSnapshot, Observe, Vitals};
use pyralog_model::{ApiError, ErrorCode};
use pyralog_pharaoh::{CHANGES_BYTES_MAX, ObeliskResponse, ObeliskResult, behind_caller};
use ractor::{Actor, ActorProcessingErr, ActorRef, RpcReplyPort};
use ractor_cluster_derive::RactorMessage;
use std::time::Duration;
use tokio::task::AbortHandle;

/// A snapshot is dropped after this time without a reader.
const SNAPSHOT_IDLE_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(RactorMessage)]
pub(crate) enum ChangeFeedMessage {
    /// Returns the commands after an index, at once.
    FetchChanges {
        after: u64,
        reply: RpcReplyPort<ObeliskResult>,
    },
    /// Returns a chunk of a snapshot.
    FetchSnapshot {
        index: u64,
        from: u64,
        reply: RpcReplyPort<ObeliskResult>,
    },
    /// Drops the snapshot, which has had no reader for a while.
    DropSnapshot,
    Observe(RpcReplyPort<ActorSnapshot>),
}

impl From<Observe> for ChangeFeedMessage {
    fn from(Observe(reply): Observe) -> ChangeFeedMessage {
        ChangeFeedMessage::Observe(reply)
    }
}

#[derive(Clone)]
pub(crate) struct ChangeFeedArguments {
    pub(crate) group: ObeliskGroup,
    pub(crate) slot: ObeliskActorSlot<ChangeFeedMessage>,
    pub(crate) vitals: Vitals,
}

pub(crate) struct ChangeFeed;

pub(crate) struct ChangeFeedState {
    group: ObeliskGroup,
    /// The snapshot that nodes fetch in chunks.
    snapshot: Option<DirectorySnapshot>,
    drop_timer: Option<AbortHandle>,
    vitals: Vitals,
}

struct DirectorySnapshot {
    index: u64,
    bytes: Vec<u8>,
}

impl Actor for ChangeFeed {
    type Msg = ChangeFeedMessage;
    type State = ChangeFeedState;
    type Arguments = ChangeFeedArguments;

    async fn pre_start(
        &self,
        myself: ActorRef<ChangeFeedMessage>,
        arguments: ChangeFeedArguments,
    ) -> Result<ChangeFeedState, ActorProcessingErr> {
        let ChangeFeedArguments { group, slot, vitals } = arguments;
        slot.set(myself);
        Ok(ChangeFeedState { group, snapshot: None, drop_timer: None, vitals })
    }

    async fn handle(
        &self,
        myself: ActorRef<ChangeFeedMessage>,
        message: ChangeFeedMessage,
        state: &mut ChangeFeedState,
    ) -> Result<(), ActorProcessingErr> {
        state.vitals.handled();
        match message {
            ChangeFeedMessage::FetchChanges { after, reply } => {
                let _ = reply.send(state.fetch_changes(&myself, after));
            }
            ChangeFeedMessage::FetchSnapshot { index, from, reply } => {
                let _ = reply.send(state.fetch_snapshot(&myself, index, from));
            }
            ChangeFeedMessage::DropSnapshot => state.snapshot = None,
            ChangeFeedMessage::Observe(reply) => state.observe(reply),
        }
        Ok(())
    }
}

impl ChangeFeedState {
    fn fetch_changes(&mut self, myself: &ActorRef<ChangeFeedMessage>, after: u64) -> ObeliskResult {
        let recent = self.group.state().recent_commands();
        let last_index = recent.last_index();
        if after > last_index {
            return Err(behind_caller(after, last_index, self.group.is_leader()));
        }
        let commands = recent.after(after, CHANGES_BYTES_MAX);
        drop(recent);
        Ok(commands.map_or_else(|| self.offer_snapshot(myself), ObeliskResponse::Commands))
    }

    /// All nodes that are far behind share one snapshot, as long as the commands after it are in
    /// memory.
    fn offer_snapshot(&mut self, myself: &ActorRef<ChangeFeedMessage>) -> ObeliskResponse {
        let state = self.group.state();
        let is_usable = |snapshot: &DirectorySnapshot| {
            state.recent_commands().after(snapshot.index, 0).is_some()
        };
        if !self.snapshot.as_ref().is_some_and(is_usable) {
            let directory = state.read().directory.clone();
            let (index, bytes) = (directory.last_index(), directory.snapshot());
            self.snapshot = Some(DirectorySnapshot { index, bytes });
        }
        self.restart_drop_timer(myself);
        let snapshot = self.snapshot.as_ref().expect("it was set above");
        let bytes = snapshot.bytes.len() as u64;
        ObeliskResponse::SnapshotAvailable { index: snapshot.index, bytes }
    }

    fn fetch_snapshot(
        &mut self,
        myself: &ActorRef<ChangeFeedMessage>,
        index: u64,
        from: u64,
    ) -> ObeliskResult {
        let snapshot = self.snapshot.as_ref().filter(|snapshot| snapshot.index == index);
        let Some(DirectorySnapshot { bytes, .. }) = snapshot else {
            let message =
                format!("the snapshot of index {index} is not available; ask for changes again");
            return Err(ApiError::new(ErrorCode::Unavailable, message));
        };
        let from = usize::try_from(from).unwrap_or(usize::MAX).min(bytes.len());
        let to = from.saturating_add(CHANGES_BYTES_MAX).min(bytes.len());
        let chunk = bytes[from..to].to_vec();
        self.restart_drop_timer(myself);
        Ok(ObeliskResponse::SnapshotChunk(chunk))
    }

    fn restart_drop_timer(&mut self, myself: &ActorRef<ChangeFeedMessage>) {
        let timer = myself.send_after(SNAPSHOT_IDLE_TIMEOUT, || ChangeFeedMessage::DropSnapshot);
        if let Some(earlier) = self.drop_timer.replace(timer.abort_handle()) {
            earlier.abort();
        }
    }

    fn observe(&self, reply: RpcReplyPort<ActorSnapshot>) {
        let detail = |name, value: usize| self.vitals.set_detail(name, value.to_string());
        let state = self.group.state().read();
        let directory = &state.directory;
        self.vitals.set_detail("index", directory.last_index().to_string());
        detail("nodes", directory.nodes().count());
        detail("logs", directory.logs().count());
        detail("counters", directory.counter_count());
        detail("lanes", directory.lanes().filter(|lane| lane.holder.is_some()).count());
        detail("leases", state.ledger.leases().count());
        drop(state);
        detail("commands_in_memory", self.group.state().recent_commands().len());
        let snapshot_bytes = self.snapshot.as_ref().map_or(0, |snapshot| snapshot.bytes.len());
        detail("snapshot_offered_bytes", snapshot_bytes);
        let _ = reply.send(self.vitals.snapshot());
    }
}
