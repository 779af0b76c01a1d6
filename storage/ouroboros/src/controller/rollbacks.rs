//! Decides which members of the last chain have all committed records, if a disk may have gone back.
//!
//! A snapshot of a running store looks like that store after a power failure. So a member that has *crashed* since it
//! was last admitted to a chain may lack committed records. The rules assume that one disk goes back at a time:
//!
//! - The next epoch needs the report of one member that has not crashed, of two members, or of all that have a log.
//! - A log that ends below a commit offset of another member proves a roll-back. That store has also forgotten Raft
//!   entries, so the table may lack later epochs. Its partitions then wait for all members.
//! - A crashed member stays in the chain only if its log contains a complete one. Otherwise it would count as complete
//!   in the next epoch.
//!
//! The reports cannot reveal these roll-backs:
//!
//! - The store is the only member of the chain, and still has the records from before the epoch.
//! - The snapshot is older than the last change of the chain, the majority knows no later table, and no member of that
//!   earlier chain has stored a commit offset past the snapshot.
//! - All members that report have crashed, and the snapshot has truncated records of a later epoch than their logs.

use crate::mutation::{ActiveMutation, OuroborosMutation};
use crate::table::PartitionRow;
use crate::{LogEnd, Sealed};
use pyralog_model::{BootNumber, StoreId};
use std::collections::{BTreeMap, BTreeSet};

/// Why the next epoch of a partition cannot begin with the members that have reported.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EpochObstacle {
    /// The member that may lack committed records.
    pub suspect: StoreId,
    /// True if its disk is known to have gone back. Otherwise it has only crashed.
    pub has_gone_back: bool,
    /// The members that have not reported. If there are none, only an operator can choose a log.
    pub awaited: Vec<StoreId>,
    /// The member with the longest log that was reported.
    pub longest: StoreId,
}

/// What the controller knows about disks that have gone back.
#[derive(Debug, Default)]
pub(super) struct Rollbacks {
    /// The start of each store in which one of its logs has lacked committed records.
    proven: BTreeMap<StoreId, BootNumber>,
}

impl Rollbacks {
    /// The members in `reports` that have all committed records. `reports` must not be empty. The members in
    /// `without_log` will not report.
    pub(super) fn complete_members(
        &mut self,
        row: &PartitionRow,
        reports: &[(StoreId, Sealed)],
        without_log: &BTreeSet<StoreId>,
        mutation: ActiveMutation,
    ) -> Result<Vec<(StoreId, Sealed)>, EpochObstacle> {
        if mutation.is(OuroborosMutation::CrashedMemberSuffices) {
            return Ok(reports.to_vec());
        }
        let committed =
            reports.iter().map(|(_, sealed)| sealed.committed).max().unwrap_or_default();
        let is_short = |(store, sealed): &(StoreId, Sealed)| {
            sealed.log.end < committed || row.head() == Some(*store) && sealed.log.end < row.start
        };
        let (short, candidates): (Vec<_>, Vec<_>) = reports.iter().copied().partition(is_short);
        self.proven.extend(short.iter().map(|(store, sealed)| (*store, sealed.incarnation.boot)));

        // A new partition has no committed records.
        let is_new = row.has_just_entered() && row.generation == 1;
        let has_crashed = |sealed: &Sealed| sealed.has_crashed && !is_new;
        let intact = candidates.iter().filter(|(_, sealed)| !has_crashed(sealed));
        let mut complete_logs: Vec<LogEnd> = intact.map(|(_, sealed)| sealed.log).collect();
        let suffice = !complete_logs.is_empty() || reports.len() > 1;
        if complete_logs.is_empty() {
            complete_logs.extend(candidates.iter().map(|(_, sealed)| sealed.log).max());
        }

        let is_proven = |(store, sealed): &&(StoreId, Sealed)| {
            has_crashed(sealed) && self.proven.get(store) == Some(&sealed.incarnation.boot)
        };
        let gone_back = short.first().or(reports.iter().find(is_proven)).map(|(store, _)| *store);
        let is_awaited = |member: &StoreId| {
            !without_log.contains(member) && reports.iter().all(|(store, _)| store != member)
        };
        let members = row.chain.iter().map(|member| member.store);
        let awaited: Vec<StoreId> = members.filter(is_awaited).collect();
        let may_begin = awaited.is_empty() || suffice && gone_back.is_none();
        if !may_begin || candidates.is_empty() {
            let longest = reports.iter().max_by_key(|(_, sealed)| sealed.log);
            let longest = longest.expect("a member has reported").0;
            let (suspect, has_gone_back) = (gone_back.unwrap_or(longest), gone_back.is_some());
            return Err(EpochObstacle { suspect, has_gone_back, awaited, longest });
        }
        if mutation.is(OuroborosMutation::CrashedMemberStays) {
            return Ok(candidates);
        }
        let is_complete = |(_, sealed): &(StoreId, Sealed)| {
            complete_logs.iter().any(|complete| contains(row, sealed.log, *complete))
        };
        Ok(candidates.into_iter().filter(is_complete).collect())
    }
}

/// True if `log` has the committed records of `other`. An earlier epoch than the row's proves that only if both logs end
/// in it, because a snapshot can have records that were truncated since.
fn contains(row: &PartitionRow, log: LogEnd, other: LogEnd) -> bool {
    log >= other && (log.epoch == other.epoch || log.epoch >= row.epoch)
}
