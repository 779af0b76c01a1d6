//! The configuration table of a circle: for each partition the current epoch and its chain.
//!
//! The stores of a circle replicate the table with Raft. Copies that have applied the same commands
//! are equal. A store acts by its own copy: applying a command that seals a partition *is* the
//! promise to stop it, and applying `Activate` installs the new configuration.
//!
//! ```text
//!   Enter ─▶ sealing epoch e ──Activate──▶ active in e ──Boot, Seal──▶ sealing epoch e + 1 ─▶ …
//!                   │                          │
//!                   └──────────Leave───────────┴─▶ left ──Tombstone──▶ tombstone
//! ```
//!
//! `Abandon` turns a row that has not left into a tombstone.

mod command;

pub(crate) use command::CHAIN_MAX;
pub use command::{Activation, ActivationGroup, CircleNumber, Destination, TableCommand};

use crate::codec::{self, ReplicationDecodeError};
use crate::mutation::{ActiveMutation, OuroborosMutation};
use crate::{Assignment, Configuration, MemberIncarnation};
use pyralog_model::{BootNumber, LeaderEpoch, LogNumber, Offset, PartitionId, StoreId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use thiserror::Error;

/// Maximum length of an encoded table in bytes.
const SNAPSHOT_BYTES_MAX: usize = 256 * 1024 * 1024;

/// A store in a chain.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChainMember {
    /// The store.
    pub store: StoreId,
    /// Only this incarnation has a role.
    pub incarnation: MemberIncarnation,
}

/// The state of a partition in its circle.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionRow {
    /// The placement generation.
    pub generation: u64,
    /// The last epoch that began.
    pub epoch: LeaderEpoch,
    /// The end of the head's log when it began.
    pub start: Offset,
    /// The members, from head to tail. They have all committed records, so only they can be the
    /// source of the next epoch. After `Enter`, these are the eligible stores in any order.
    pub chain: Vec<ChainMember>,
    /// The commit offset advances only if the chain has at least this many members.
    pub min_in_sync: u8,
    /// True while the next epoch is being prepared.
    pub is_sealing: bool,
    /// The placement generation and the place to which the partition has left. Such a row never
    /// changes.
    pub left: Option<(u64, Destination)>,
    /// The number that an Obelisk gave to the epoch.
    pub label: Option<u64>,
}

impl PartitionRow {
    /// The epoch after the current one.
    pub fn next_epoch(&self) -> LeaderEpoch {
        LeaderEpoch(self.epoch.0.saturating_add(1))
    }

    /// The store that takes the writes. After `Enter`, this is any eligible store.
    pub(crate) fn head(&self) -> Option<StoreId> {
        self.chain.first().map(|member| member.store)
    }

    /// True if no epoch has begun since `Enter`.
    pub(crate) fn has_just_entered(&self) -> bool {
        self.chain.iter().all(|member| member.incarnation == MemberIncarnation::default())
    }

    /// The number of members for which `holds` is true.
    pub(crate) fn count(&self, holds: impl Fn(StoreId) -> bool) -> usize {
        self.chain.iter().filter(|member| holds(member.store)).count()
    }

    /// The smallest number of members that can commit records.
    pub(crate) fn members_min(&self) -> usize {
        usize::from(self.min_in_sync.max(1))
    }

    /// True if the store has all committed records.
    pub fn is_eligible(&self, store: StoreId) -> bool {
        self.chain.iter().any(|member| member.store == store)
    }

    /// True if the partition has moved to a place without this store.
    pub fn is_left_by(&self, store: StoreId) -> bool {
        self.left.as_ref().is_some_and(|(_, destination)| match destination {
            Destination::Circle { stores, .. } => !stores.contains(&store),
            Destination::Store(last) => *last != store,
        })
    }

    /// The current configuration. `None` while there is none.
    pub fn configuration(&self) -> Option<Configuration> {
        (!self.is_sealing).then(|| self.last_configuration())
    }

    fn last_configuration(&self) -> Configuration {
        Configuration {
            epoch: self.epoch,
            start: self.start,
            chain: self.chain.iter().map(|member| member.store).collect(),
            min_in_sync: self.min_in_sync,
        }
    }

    /// The command that brings a partition that has left into its new circle. Every old member repeats
    /// it until the new circle has the row.
    pub fn enter(&self, partition: PartitionId) -> Option<TableCommand> {
        let (generation, destination) = self.left.as_ref()?;
        let Destination::Circle { stores, .. } = destination else { return None };
        let eligible = stores.iter().copied().filter(|store| self.is_eligible(*store)).collect();
        let (generation, epoch) = (*generation, self.next_epoch());
        Some(TableCommand::Enter { partition, generation, epoch, eligible })
    }

    fn seal(&mut self) -> bool {
        !std::mem::replace(&mut self.is_sealing, true)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
enum TableEntry {
    Row(PartitionRow),
    /// The partition has left this circle, where it had this placement generation.
    Tombstone(u64),
}

/// Why a command was refused. It has changed nothing but the version of the table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum TableError {
    /// A later start of this store is known. Its data directory is a copy or was restored.
    #[error(
        "store {store} has started {} times elsewhere, and {} times here; it must begin with an empty data directory",
        .known.0, .found.0
    )]
    StoreRestored {
        /// The store.
        store: StoreId,
        /// The last known start.
        known: BootNumber,
        /// The start of the command.
        found: BootNumber,
    },
}

/// The replicated state of a circle.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConfigurationTable {
    version: u64,
    boots: BTreeMap<StoreId, BootNumber>,
    entries: BTreeMap<PartitionId, TableEntry>,
    mutation: ActiveMutation,
}

impl ConfigurationTable {
    #[cfg(test)]
    pub(crate) fn with_mutation(mutation: Option<OuroborosMutation>) -> ConfigurationTable {
        ConfigurationTable { mutation: ActiveMutation::new(mutation), ..Default::default() }
    }

    /// The number of commands that were applied since the table was founded, including those that
    /// changed nothing. Copies with the same version are equal. A Raft replica that restarts within a
    /// running process begins with an older copy: do not act on it until its version has caught up.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// The row of a partition.
    pub fn row(&self, partition: PartitionId) -> Option<&PartitionRow> {
        match self.entries.get(&partition)? {
            TableEntry::Row(row) => Some(row),
            TableEntry::Tombstone(_) => None,
        }
    }

    /// All rows, by partition.
    pub fn rows(&self) -> impl Iterator<Item = (PartitionId, &PartitionRow)> {
        self.rows_after(None)
    }

    /// The rows after this partition.
    pub(crate) fn rows_after(
        &self,
        last: Option<PartitionId>,
    ) -> impl Iterator<Item = (PartitionId, &PartitionRow)> {
        let first = last.map_or(Bound::Unbounded, Bound::Excluded);
        let entries = self.entries.range((first, Bound::Unbounded));
        entries.filter_map(|(partition, entry)| match entry {
            TableEntry::Row(row) => Some((*partition, row)),
            TableEntry::Tombstone(_) => None,
        })
    }

    /// The stores that have started since the table was founded.
    pub(crate) fn stores(&self) -> impl Iterator<Item = &StoreId> {
        self.boots.keys()
    }

    /// The last start of a store that this copy knows.
    pub fn last_boot(&self, store: StoreId) -> Option<BootNumber> {
        self.boots.get(&store).copied()
    }

    /// True if this copy has applied the `Boot` of this start of the store. An older copy must not be
    /// used: it may say that the store is a learner, although the store has acknowledged records
    /// since. For the same reason, a running store must not replace its copy by an older one, not
    /// even if its Raft replica restarts alone.
    pub fn has_booted(&self, store: StoreId, boot: BootNumber) -> bool {
        self.boots.get(&store) == Some(&boot) || self.mutation.is(OuroborosMutation::OldTableUsed)
    }

    /// True if the chain of the partition names this start of the store, or a later one. The store had all committed
    /// records then. After `Enter`, that is known only for the start 0.
    pub fn was_member_since(
        &self,
        partition: PartitionId,
        store: StoreId,
        boot: BootNumber,
    ) -> bool {
        let mut chain = self.row(partition).into_iter().flat_map(|row| &row.chain);
        chain.any(|member| member.store == store && member.incarnation.boot >= boot)
    }

    /// The role of a store in a partition. `None` if this copy of the table has no row, or is too
    /// old.
    pub fn assignment(
        &self,
        partition: PartitionId,
        store: StoreId,
        incarnation: MemberIncarnation,
    ) -> Option<Assignment> {
        let row = self.row(partition).filter(|_| self.has_booted(store, incarnation.boot))?;
        let present = row.chain.iter().find(|member| member.store == store);
        let is_outdated = present.is_some_and(|member| member.incarnation != incarnation);
        if row.left.is_some() {
            return Some(Assignment::Idle);
        }
        if row.is_sealing {
            let eligible = present.is_some();
            return Some(Assignment::Sealing { epoch: row.next_epoch(), eligible });
        }
        let mut configuration = row.last_configuration();
        if is_outdated && self.mutation.is(OuroborosMutation::EligibleStoreLearns) {
            configuration.chain.retain(|member| *member != store);
        } else if is_outdated && !self.mutation.is(OuroborosMutation::IncarnationIgnored) {
            return Some(Assignment::Replaced { epoch: row.epoch });
        }
        Some(match configuration.chain.is_empty() {
            true => Assignment::Idle,
            false => Assignment::Active(configuration),
        })
    }

    /// The role of a store that is in several circles. The row with the latest placement decides.
    pub fn latest_assignment<'a>(
        tables: impl IntoIterator<Item = &'a ConfigurationTable>,
        partition: PartitionId,
        store: StoreId,
        incarnation: MemberIncarnation,
    ) -> Option<Assignment> {
        let assignments = tables.into_iter().filter_map(|table| {
            let assignment = table.assignment(partition, store, incarnation)?;
            Some((table.row(partition)?.generation, assignment))
        });
        assignments.max_by_key(|(generation, _)| *generation).map(|(_, assignment)| assignment)
    }

    /// Applies a command. Returns the partitions whose rows have changed. After the `Boot` of this
    /// store, all assignments must be read again.
    ///
    /// # Errors
    /// `StoreRestored` for the `Boot` of an old copy of a store. Other commands that no longer apply
    /// change nothing.
    pub fn apply(&mut self, command: &TableCommand) -> Result<Vec<PartitionId>, TableError> {
        self.version = self.version.saturating_add(1);
        match command {
            TableCommand::Boot { store, boot } => self.boot(*store, *boot),
            TableCommand::SealStore { store } => Ok(self.seal_rows(|row| row.is_eligible(*store))),
            TableCommand::SealPartitions { partitions } => Ok(self
                .change(partitions.iter().map(|(partition, _)| *partition), |at, row| {
                    row.epoch == partitions[at].1 && row.seal()
                })),
            TableCommand::Activate { groups } => {
                let activations: Vec<_> =
                    groups.iter().flat_map(ActivationGroup::activations).collect();
                let boots = std::mem::take(&mut self.boots);
                let partitions = activations.iter().map(|activation| activation.partition);
                let changed =
                    self.change(partitions, |at, row| activate(row, &activations[at], &boots));
                self.boots = boots;
                Ok(changed)
            }
            TableCommand::Enter { partition, generation, epoch, eligible } => {
                Ok(self.enter(*partition, *generation, *epoch, eligible))
            }
            TableCommand::Leave { partition, generation, destination } => {
                Ok(self.change([*partition], |_, row| {
                    // The chain may have changed since the command was proposed.
                    let has_source = match destination {
                        Destination::Circle { stores, .. } => {
                            stores.iter().any(|store| row.is_eligible(*store))
                        }
                        Destination::Store(store) => row.is_eligible(*store),
                    };
                    let leaves = has_source && *generation > row.generation;
                    if leaves {
                        row.seal();
                        row.left = Some((*generation, destination.clone()));
                    }
                    leaves
                }))
            }
            TableCommand::Tombstone { partition, generation } => {
                Ok(self.remove_row(*partition, *generation, |row| row.left.is_some()))
            }
            TableCommand::Abandon { partition, generation } => {
                Ok(self.remove_row(*partition, *generation, |row| row.left.is_none()))
            }
            TableCommand::Delete { log } => Ok(self.delete(*log)),
            TableCommand::Label { labels } => {
                Ok(self.change(labels.iter().map(|(partition, ..)| *partition), |at, row| {
                    let (_, epoch, label) = labels[at];
                    row.epoch == epoch && row.label.replace(label) != Some(label)
                }))
            }
        }
    }

    /// Changes rows, except those of partitions that have left. `change` gets the index and the row,
    /// and returns true if it has changed the row.
    fn change(
        &mut self,
        partitions: impl IntoIterator<Item = PartitionId>,
        mut change: impl FnMut(usize, &mut PartitionRow) -> bool,
    ) -> Vec<PartitionId> {
        let mut changed = Vec::new();
        for (index, partition) in partitions.into_iter().enumerate() {
            if let Some(TableEntry::Row(row)) = self.entries.get_mut(&partition)
                && (row.left.is_none() || self.mutation.is(OuroborosMutation::LeftRowChanges))
                && change(index, row)
            {
                changed.push(partition);
            }
        }
        changed
    }

    /// Replaces the row of this placement generation by a tombstone, if `may_go` accepts it.
    fn remove_row(
        &mut self,
        partition: PartitionId,
        generation: u64,
        may_go: impl Fn(&PartitionRow) -> bool,
    ) -> Vec<PartitionId> {
        if !self.row(partition).is_some_and(|row| row.generation == generation && may_go(row)) {
            return Vec::new();
        }
        self.entries.insert(partition, TableEntry::Tombstone(generation));
        vec![partition]
    }

    fn seal_rows(&mut self, is_affected: impl Fn(&PartitionRow) -> bool) -> Vec<PartitionId> {
        let affected = self.rows().filter(|(_, row)| is_affected(row));
        let affected: Vec<PartitionId> = affected.map(|(partition, _)| partition).collect();
        self.change(affected, |_, row| row.seal())
    }

    fn boot(&mut self, store: StoreId, boot: BootNumber) -> Result<Vec<PartitionId>, TableError> {
        let known = self.boots.get(&store).copied().unwrap_or_default();
        if boot < known {
            return Err(TableError::StoreRestored { store, known, found: boot });
        }
        self.boots.insert(store, boot);
        Ok(self.seal_rows(|row| {
            let mut chain = row.chain.iter();
            chain.any(|member| member.store == store && member.incarnation.boot < boot)
        }))
    }

    fn enter(
        &mut self,
        partition: PartitionId,
        generation: u64,
        epoch: LeaderEpoch,
        eligible: &[StoreId],
    ) -> Vec<PartitionId> {
        let is_new = match self.entries.get(&partition) {
            None => true,
            Some(TableEntry::Tombstone(last)) => generation > *last,
            // A row that has not left is still in use.
            Some(TableEntry::Row(row)) => row.left.is_some() && generation > row.generation,
        };
        let is_valid = epoch.0 > 0 && is_set(eligible.iter().copied());
        if !is_valid || !is_new && !self.mutation.is(OuroborosMutation::EnterCountsTwice) {
            return Vec::new();
        }
        let incarnation = MemberIncarnation::default();
        let row = PartitionRow {
            generation,
            epoch: LeaderEpoch(epoch.0 - 1),
            start: Offset::ZERO,
            chain: eligible
                .iter()
                .map(|store| ChainMember { store: *store, incarnation })
                .collect(),
            min_in_sync: 1,
            is_sealing: true,
            left: None,
            label: None,
        };
        self.entries.insert(partition, TableEntry::Row(row));
        vec![partition]
    }

    fn delete(&mut self, log: LogNumber) -> Vec<PartitionId> {
        let of_log = |partition: &PartitionId| partition.log == log;
        let deleted = self.entries.keys().copied().filter(of_log).collect();
        self.entries.retain(|partition, _| !of_log(partition));
        deleted
    }

    /// Encodes the table.
    pub fn snapshot(&self) -> Vec<u8> {
        codec::encode(&(self.version, &self.boots, &self.entries))
    }

    /// Decodes a table from untrusted bytes.
    ///
    /// # Errors
    /// The first problem of the encoding.
    pub fn restore(bytes: &[u8]) -> Result<ConfigurationTable, ReplicationDecodeError> {
        let (version, boots, entries): (_, _, BTreeMap<PartitionId, TableEntry>) =
            codec::decode(bytes, SNAPSHOT_BYTES_MAX)?;
        let mutation = ActiveMutation::default();
        let table = ConfigurationTable { version, boots, entries, mutation };
        let has_chain = |row: &PartitionRow| is_set(row.chain.iter().map(|member| member.store));
        if !table.rows().all(|(_, row)| has_chain(row)) {
            return Err(ReplicationDecodeError::Inconsistent(
                "a chain without stores, or with one twice",
            ));
        }
        Ok(table)
    }
}

/// True if there are 1 to `CHAIN_MAX` stores, without duplicates.
fn is_set(stores: impl ExactSizeIterator<Item = StoreId>) -> bool {
    let count = stores.len();
    (1..=CHAIN_MAX).contains(&count) && stores.collect::<BTreeSet<_>>().len() == count
}

/// Begins a new epoch, if the row still waits for it and no member has restarted since.
fn activate(
    row: &mut PartitionRow,
    new: &Activation,
    boots: &BTreeMap<StoreId, BootNumber>,
) -> bool {
    let is_present =
        |member: &ChainMember| boots.get(&member.store) == Some(&member.incarnation.boot);
    let counts = row.is_sealing
        && row.next_epoch() == new.epoch
        && new.epoch <= LeaderEpoch::MAX
        && row.generation == new.generation
        && is_set(new.chain.iter().map(|member| member.store))
        && new.chain.iter().all(is_present);
    if counts {
        *row = PartitionRow {
            generation: row.generation,
            epoch: new.epoch,
            start: new.start,
            chain: new.chain.clone(),
            min_in_sync: new.min_in_sync,
            is_sealing: false,
            left: None,
            label: None,
        };
    }
    counts
}
