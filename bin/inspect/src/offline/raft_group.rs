//! Reads the replicated state of the Obelisks from the `groups.redb` of one of them: the snapshot,
//! the log entries after it, and the resulting state.

use super::proposal::describe_proposal;
use pyralog_consensus::inspection::{RaftEntryContent, RaftEntryView, RaftGroupView};
use pyralog_consensus::{RaftGroupId, RaftMemberState};
use pyralog_directory::{ClusterCommand, ClusterState};
use pyralog_meta::{MetaError, RaftStore};
use pyralog_model::{Corruption, StoreId};

/// The stored state of the Obelisks' Raft group.
#[derive(Debug)]
pub struct StoredRaftGroup {
    /// Raft state of the group, and all damage.
    pub group: RaftGroupView,
    pub snapshot_bytes: Option<usize>,
    /// Index of the last entry that is certainly committed. A single Obelisk has committed all of
    /// its entries, even if its own `committed_index` is older.
    pub agreed_index: Option<u64>,
    pub entries: Vec<ReplicatedEntry>,
    /// The state after the last entry that could be applied.
    pub state: ClusterState,
}

/// A proposal, or an entry without proposals.
#[derive(Debug)]
pub struct ReplicatedEntry {
    pub index: u64,
    pub description: String,
    /// Whether it was applied.
    pub state: EntryState,
}

/// Whether a proposal was applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EntryState {
    InSnapshot,
    Applied,
    /// Rejected by the state machine, with the reason. This is not an error.
    Rejected(String),
    /// Not known to be committed.
    Uncommitted,
    /// Not applied, because an earlier entry is damaged.
    AfterDamage,
}

impl StoredRaftGroup {
    /// Reads the state from an open database. Returns `None` if it is empty. `store` is the store
    /// id of the Obelisk, if known.
    ///
    /// # Errors
    /// Fails if an entry or a part of the snapshot is missing.
    pub fn load(
        file: &RaftStore,
        store: Option<StoreId>,
    ) -> Result<Option<StoredRaftGroup>, MetaError> {
        let stored = file.load(RaftGroupId::OBELISKS.0)?;
        if stored.is_empty() {
            return Ok(None);
        }
        let mut group = RaftGroupView::read(&stored);
        let restored =
            stored.snapshot.as_ref().map(|stored| ClusterState::restore(&stored.machine));
        let (state, damage) = match restored.transpose() {
            Ok(state) => (state.unwrap_or_default(), None),
            Err(error) => (ClusterState::default(), Some(error.to_string())),
        };
        let mut replay = EntryReplay {
            next: group.snapshot_index.map_or(0, |index| index.saturating_add(1)),
            agreed_index: group.agreed_index(store),
            is_broken: damage.is_some(),
            state,
            entries: Vec::new(),
            damage: Vec::new(),
        };
        replay.damage.extend(damage.map(|found| Corruption::new(0..0, "a snapshot", found)));
        group.entries.iter().for_each(|entry| replay.entry(entry));
        let EntryReplay { agreed_index, state, entries, damage, .. } = replay;
        group.damage.extend(damage);
        let snapshot_bytes = stored.snapshot.map(|snapshot| snapshot.machine.len());
        Ok(Some(StoredRaftGroup { group, snapshot_bytes, agreed_index, entries, state }))
    }
}

/// Applies entries to the state.
struct EntryReplay {
    next: u64,
    agreed_index: Option<u64>,
    /// True after the first missing or damaged entry.
    is_broken: bool,
    state: ClusterState,
    entries: Vec<ReplicatedEntry>,
    damage: Vec<Corruption>,
}

impl EntryReplay {
    fn entry(&mut self, entry: &RaftEntryView) {
        let (index, skipped) = (entry.index, self.skipped_state(entry.index));
        match &entry.content {
            RaftEntryContent::Nothing => {
                let description = format!("begin term {}", entry.term);
                self.step(index, description, skipped);
            }
            RaftEntryContent::Members(members) => {
                self.step(index, format!("set members to {}", member_names(members)), skipped);
            }
            RaftEntryContent::Commands(commands) => {
                commands.iter().for_each(|command| self.command(index, command, skipped.clone()));
            }
        }
    }

    /// Returns the state of an entry that must not be applied.
    fn skipped_state(&mut self, index: u64) -> Option<EntryState> {
        if index < self.next {
            // Older entries are kept for Obelisks that lag behind.
            return Some(EntryState::InSnapshot);
        }
        self.is_broken |= index > self.next;
        self.next = index.saturating_add(1);
        (Some(index) > self.agreed_index).then_some(EntryState::Uncommitted)
    }

    fn command(&mut self, index: u64, command: &[u8], skipped: Option<EntryState>) {
        let proposal = match ClusterCommand::decode(command) {
            Ok(proposal) => proposal,
            Err(error) if let Some(reason) = error.rejection() => {
                let rejected = EntryState::Rejected(reason.to_string());
                return self.step(
                    index,
                    "an invalid command".to_owned(),
                    skipped.or(Some(rejected)),
                );
            }
            Err(error) => {
                let expected = format!("a proposal in entry {index}");
                self.damage.push(Corruption::new(0..0, expected, error.to_string()));
                self.is_broken |= skipped.is_none();
                return;
            }
        };
        let refused = match skipped {
            None if !self.is_broken => self.state.apply(&proposal).err(),
            _ => None,
        };
        let refused = refused.map(|reason| EntryState::Rejected(reason.to_string()));
        self.step(index, describe_proposal(&proposal), skipped.or(refused));
    }

    fn step(&mut self, index: u64, description: String, state: Option<EntryState>) {
        let missed = self.is_broken.then_some(EntryState::AfterDamage);
        let state = state.or(missed).unwrap_or(EntryState::Applied);
        self.entries.push(ReplicatedEntry { index, description, state });
    }
}

/// Formats the names of members. Members without a vote are marked.
pub fn member_names(members: &[RaftMemberState]) -> String {
    let name = |state: &RaftMemberState| match state.voter {
        true => state.member.name.clone(),
        false => format!("{} (learner)", state.member.name),
    };
    members.iter().map(name).collect::<Vec<_>>().join(", ")
}
