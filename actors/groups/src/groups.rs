//! The handle through which other crates use consumer groups. It outlives the coordinators.

mod consumer;
mod losses;

use crate::coordinator::CoordinatorArguments;
use crate::coordinator_slot::{CoordinatorSlot, unavailable};
use crate::group_log::{GroupLogs, ShenLogs, coordinator_of};
use crate::protocol::*;
use crate::recovery_gate::RecoveryGate;
use crate::settings::GroupSettings;
use crate::state_machine::{GroupRequest, GroupResponse, OffsetLookup, dead_group};
use crate::transactions::Transactions;
use futures::future::try_join_all;
use pyralog_behaviour::Vitals;
use pyralog_env::{Clock, Entropy};
use pyralog_model::{ApiError, ErrorCode, LogNumber, PartitionId, TransactionId};
use pyralog_shen::{SHARDS_MAX, Shen};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OnceCell;

/// The longest name of a group in bytes.
const NAME_BYTES_MAX: usize = 249;

/// How long to wait until a coordinator runs.
const COORDINATOR_START_TIMEOUT: Duration = Duration::from_secs(10);
/// How often to check meanwhile whether another node has become the coordinator.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// How long a request waits for the latest changes of the directory.
const DIRECTORY_TIMEOUT: Duration = Duration::from_secs(1);

/// Consumer groups. Clones are cheap and share everything.
#[derive(Debug, Clone)]
pub struct Groups {
    shared: Arc<Shared>,
    /// The coordinators need it for transactions.
    shen: Option<Shen>,
}

#[derive(Debug)]
struct Shared {
    logs: Arc<dyn GroupLogs>,
    clock: Arc<dyn Clock>,
    entropy: Arc<dyn Entropy>,
    settings: Arc<GroupSettings>,
    /// By the number of the coordinator.
    slots: Vec<Arc<CoordinatorSlot>>,
    /// Set when a transactional producer has come to this node.
    first_producer: OnceCell<()>,
    recovery_gate: RecoveryGate,
}

type GroupResult<T> = Result<T, GroupError>;

/// The groups of some coordinators.
pub(crate) struct GroupShare {
    pub(crate) coordinators: Vec<u32>,
    pub(crate) groups: Vec<GroupSummary>,
}

impl Groups {
    /// Groups that are stored in the internal log `__groups`. Their coordinators must be started
    /// with [`groups_child`](crate::groups_child).
    pub fn new(
        shen: Shen,
        clock: Arc<dyn Clock>,
        entropy: Arc<dyn Entropy>,
        settings: GroupSettings,
    ) -> Groups {
        let groups = Groups::with_logs(Arc::new(ShenLogs::new(&shen)), clock, entropy, settings);
        Groups { shen: Some(shen), ..groups }
    }

    /// Groups that are stored in any [`GroupLogs`]. They have no transactions.
    pub fn with_logs(
        logs: Arc<dyn GroupLogs>,
        clock: Arc<dyn Clock>,
        entropy: Arc<dyn Entropy>,
        settings: GroupSettings,
    ) -> Groups {
        let slot = |_| Arc::new(CoordinatorSlot::new(settings.limits.requests_max));
        let slots = (0..SHARDS_MAX).map(slot).collect();
        let settings = Arc::new(settings);
        Groups {
            shared: Arc::new(Shared {
                logs,
                clock,
                entropy,
                settings,
                slots,
                first_producer: OnceCell::new(),
                recovery_gate: RecoveryGate::default(),
            }),
            shen: None,
        }
    }

    /// Creates the internal log if it is missing, and waits until the coordinator of this group
    /// runs.
    ///
    /// # Errors
    /// The name is invalid, the coordinator is on another node, the log cannot be created, or the
    /// wait takes too long.
    pub async fn ensure_coordinator(&self, group: &str) -> GroupResult<()> {
        check_group_name(group)?;
        self.ensure_running(self.coordinator_of(group)).await
    }

    pub(crate) async fn ensure_running(&self, number: u32) -> GroupResult<()> {
        if !self.shared.logs.exists().unwrap_or(false) {
            self.shared.logs.create().await.map_err(GroupError::Unavailable)?;
        }
        self.wait_for_coordinator(number).await
    }

    /// Joins a group. Returns when all members have joined.
    pub async fn join(&self, join: JoinGroup) -> GroupResult<JoinGroupResult> {
        self.ensure_coordinator(&join.group).await?;
        let group = join.group.clone();
        match self.call(&group, GroupRequest::Join(join)).await? {
            GroupResponse::Joined(joined) => Ok(joined),
            other => Err(unexpected_response(&other)),
        }
    }

    /// Returns the assignment of a member, when the leader has sent it.
    pub async fn sync(&self, sync: SyncGroup) -> GroupResult<SyncGroupResult> {
        let group = sync.group.clone();
        match self.call(&group, GroupRequest::Sync(sync)).await? {
            GroupResponse::Synced(synced) => Ok(synced),
            other => Err(unexpected_response(&other)),
        }
    }

    /// Extends the session of a member.
    pub async fn heartbeat(&self, heartbeat: GroupHeartbeat) -> GroupResult<()> {
        let group = heartbeat.group.clone();
        self.call(&group, GroupRequest::Heartbeat(heartbeat)).await.map(|_| ())
    }

    /// Removes members. Returns a result for each, in order.
    pub async fn leave(&self, leave: LeaveGroup) -> GroupResult<Vec<GroupResult<()>>> {
        let group = leave.group.clone();
        results(self.call(&group, GroupRequest::Leave(leave)).await?)
    }

    /// Commits offsets. Returns when they are durable, with a result for each, in order. The caller
    /// must check that the partitions exist.
    pub async fn commit(&self, commit: CommitOffsets) -> GroupResult<Vec<GroupResult<()>>> {
        self.ensure_coordinator(&commit.group).await?;
        let uncounted = self.count_skipped(&commit).await;
        self.admit_commit(&commit).await?;
        let group = commit.group.clone();
        let response = self.call(&group, GroupRequest::Commit(commit)).await?;
        self.begin_counts(&group, uncounted).await;
        results(response)
    }

    /// Stores offsets that a mirror has read at its source. It leaves out a group that has had a member here, and
    /// each partition for which a client has committed here.
    pub async fn copy_offsets(&self, group: &str, offsets: Vec<OffsetToCommit>) -> GroupResult<()> {
        self.ensure_coordinator(group).await?;
        let commit = CommitOffsets {
            group: group.to_owned(),
            generation: -1,
            member: String::new(),
            instance: None,
            offsets,
        };
        self.admit_commit(&commit).await?;
        results(self.call(group, GroupRequest::CopyOffsets(commit)).await?)?.into_iter().collect()
    }

    /// Like `commit`, but the offsets stay pending until the transaction ends.
    pub async fn commit_in_transaction(
        &self,
        commit: CommitOffsets,
        producer: i64,
        transaction: TransactionId,
    ) -> GroupResult<Vec<GroupResult<()>>> {
        let uncounted = self.count_skipped(&commit).await;
        self.admit_commit(&commit).await?;
        let group = commit.group.clone();
        let request = GroupRequest::CommitInTransaction { commit, producer, transaction };
        let response = self.call(&group, request).await?;
        self.begin_counts(&group, uncounted).await;
        results(response)
    }

    /// Returns durable committed offsets.
    pub async fn fetch(&self, fetch: FetchOffsets) -> GroupResult<Vec<PartitionOffset>> {
        let fetch_all = fetch.partitions.is_none();
        let mut offsets = self.look_up(fetch).await?;
        offsets.retain(|offset| !fetch_all || offset.committed.is_some());
        Ok(offsets)
    }

    /// All offsets of a group, and the partitions without one whose losses are counted.
    pub async fn fetch_with_counts(&self, group: String) -> GroupResult<Vec<PartitionOffset>> {
        let mut offsets = self.look_up(FetchOffsets { group, partitions: None }).await?;
        offsets.retain(PartitionOffset::has_count);
        Ok(offsets)
    }

    async fn look_up(&self, fetch: FetchOffsets) -> GroupResult<Vec<PartitionOffset>> {
        check_group_name(&fetch.group)?;
        if !self.log_exists()? {
            let partitions = fetch.partitions.unwrap_or_default().into_iter();
            return Ok(partitions.map(PartitionOffset::uncommitted).collect());
        }
        self.admit_fetch(&fetch).await?;
        let (group, fetch_all) = (fetch.group.clone(), fetch.partitions.is_none());
        match self.call_when_running(&group, GroupRequest::Fetch(fetch)).await? {
            GroupResponse::Fetched(found) => {
                self.await_later_logs(&found).await?;
                self.for_present_logs(found, fetch_all)
            }
            other => Err(unexpected_response(&other)),
        }
    }

    /// The previous coordinator may have known a restored log that this node's directory still lacks.
    async fn await_later_logs(&self, found: &[OffsetLookup]) -> GroupResult<()> {
        let Some(view) = self.shen.as_ref().map(Shen::view) else { return Ok(()) };
        let newest = found.iter().filter_map(|it| it.stored.as_ref()?.log).max();
        if newest >= Some(view.directory().next_log_number()) {
            view.wait_for_current_directory(DIRECTORY_TIMEOUT)
                .await
                .map_err(|_| GroupError::Loading)?;
        }
        Ok(())
    }

    async fn admit_commit(&self, commit: &CommitOffsets) -> GroupResult<()> {
        let Some(shen) = &self.shen else { return Ok(()) };
        let (gate, number) = (&self.shared.recovery_gate, self.coordinator_of(&commit.group));
        gate.admit_commit(shen, number, |all| {
            commit.offsets.iter().any(|it| all.contains(&it.partition))
        })
        .await
    }

    /// Consumers name their partitions. Lists and metrics do not, and show the stored offsets at once.
    async fn admit_fetch(&self, fetch: &FetchOffsets) -> GroupResult<()> {
        let (Some(shen), Some(partitions)) = (&self.shen, &fetch.partitions) else { return Ok(()) };
        let (gate, number) = (&self.shared.recovery_gate, self.coordinator_of(&fetch.group));
        self.wait_for_coordinator(number).await?;
        gate.admit_fetch(shen, number, partitions).await?;
        Box::pin(Transactions::new(self, shen).apply_crash_ends(number, partitions)).await
    }

    /// An offset of a deleted log counts only in a log that was restored from it.
    fn for_present_logs(
        &self,
        mut found: Vec<OffsetLookup>,
        fetch_all: bool,
    ) -> GroupResult<Vec<PartitionOffset>> {
        let mut offsets = Vec::with_capacity(found.len());
        for topic in found.chunk_by_mut(|a, b| a.partition.topic == b.partition.topic) {
            let log = self.shared.logs.log_number(&topic[0].partition.topic);
            for lookup in topic {
                // Without its offset, a consumer would begin again.
                if log.is_some_and(|log| self.inherit(lookup, log).is_err()) && !fetch_all {
                    return Err(GroupError::Loading);
                }
                offsets.push(lookup.clone().into_offset(log));
            }
        }
        Ok(offsets)
    }

    /// Fails while the log is being restored.
    fn inherit(&self, lookup: &mut OffsetLookup, log: LogNumber) -> Result<(), ApiError> {
        let id = PartitionId::new(log.0, lookup.partition.partition);
        if let Some(stored) = &mut lookup.stored
            && let Some(earlier) = stored.log.filter(|it| *it != log)
            && let Some(end) = self.shared.logs.inherited_end(id, earlier)?
        {
            (stored.log, stored.leader_epoch) = (Some(log), -1);
            stored.offset = stored.offset.min(end.0 as i64);
        } else if lookup.stored.is_none()
            && (1..log.0).contains(&lookup.expired.log)
            && let Ok(Some(_)) = self.shared.logs.inherited_end(id, LogNumber(lookup.expired.log))
        {
            lookup.expired.log = log.0;
        }
        Ok(())
    }

    /// Lists all groups, sorted by name.
    ///
    /// # Errors
    /// A coordinator does not respond, or is on another node: then the list would be incomplete.
    pub async fn list(&self) -> GroupResult<Vec<GroupSummary>> {
        if self.log_exists()? {
            (0..self.logs().coordinators())
                .try_for_each(|number| self.check_not_elsewhere(number))?;
        }
        self.list_local(&GroupState::ALIVE).await
    }

    /// Lists the groups that this node coordinates and that are in one of `states`, sorted by name.
    /// Kafka's clients ask every node for its own groups.
    pub async fn list_local(&self, states: &[GroupState]) -> GroupResult<Vec<GroupSummary>> {
        Ok(self.list_by_coordinators(states).await?.groups)
    }

    /// Like `list_local`, with the coordinators that have answered.
    pub(crate) async fn list_by_coordinators(
        &self,
        states: &[GroupState],
    ) -> GroupResult<GroupShare> {
        if !self.log_exists()? {
            return Ok(GroupShare {
                coordinators: (0..self.logs().coordinators()).collect(),
                groups: Vec::new(),
            });
        }
        let calls = (0..self.logs().coordinators()).map(|number| async move {
            let listed = async {
                self.wait_for_coordinator(number).await?;
                self.call_coordinator(number, GroupRequest::List(states.to_vec())).await
            };
            match listed.await {
                Ok(GroupResponse::Listed(groups)) => Ok(Some((number, groups))),
                Ok(other) => Err(unexpected_response(&other)),
                Err(GroupError::Unavailable(error)) if error.code == ErrorCode::Elsewhere => {
                    Ok(None)
                }
                Err(error) => Err(error),
            }
        });
        let answers = try_join_all(calls).await?.into_iter().flatten();
        let (coordinators, groups): (Vec<_>, Vec<_>) = answers.unzip();
        let mut groups = groups.concat();
        groups.sort_by(|a, b| a.group.cmp(&b.group));
        Ok(GroupShare { coordinators, groups })
    }

    /// Describes a group. A missing group has the state `Dead`.
    pub async fn describe(&self, group: &str) -> GroupResult<GroupDescription> {
        check_group_name(group)?;
        if !self.log_exists()? {
            return Ok(dead_group(group.to_owned()));
        }
        match self.call_when_running(group, GroupRequest::Describe(group.to_owned())).await? {
            GroupResponse::Described(description) => Ok(description),
            other => Err(unexpected_response(&other)),
        }
    }

    /// Deletes a group without members, and its offsets.
    pub async fn delete(&self, group: &str) -> GroupResult<()> {
        self.check_log_exists(group)?;
        self.call_when_running(group, GroupRequest::Delete(group.to_owned())).await.map(|_| ())
    }

    /// Reserves a name for a share group, or releases it.
    pub(crate) async fn set_reserved(&self, name: &str, is_reserved: bool) -> GroupResult<()> {
        let request = if is_reserved {
            self.ensure_coordinator(name).await?;
            GroupRequest::ReserveName(name.to_owned())
        } else {
            self.check_log_exists(name)?;
            GroupRequest::ReleaseName(name.to_owned())
        };
        self.call_when_running(name, request).await.map(drop)
    }

    /// Deletes the offsets of partitions that no member reads. Returns a result for each, in order.
    pub async fn delete_offsets(
        &self,
        group: &str,
        partitions: Vec<TopicPartition>,
    ) -> GroupResult<Vec<GroupResult<()>>> {
        self.check_log_exists(group)?;
        let request = GroupRequest::DeleteOffsets(group.to_owned(), partitions);
        results(self.call_when_running(group, request).await?)
    }

    /// The number of a group's coordinator, which is also its partition of `__groups`.
    pub fn coordinator_of(&self, group: &str) -> u32 {
        coordinator_of(group, self.logs().coordinators())
    }

    pub(crate) fn recovery_gate(&self) -> &RecoveryGate {
        &self.shared.recovery_gate
    }

    pub(crate) fn logs(&self) -> &dyn GroupLogs {
        &*self.shared.logs
    }

    pub(crate) fn clock(&self) -> &dyn Clock {
        &*self.shared.clock
    }

    pub(crate) fn settings(&self) -> &GroupSettings {
        &self.shared.settings
    }

    pub(crate) fn first_producer(&self) -> &OnceCell<()> {
        &self.shared.first_producer
    }

    pub(crate) fn coordinator_arguments(
        &self,
        number: u32,
        vitals: Vitals,
    ) -> CoordinatorArguments {
        let shared = &self.shared;
        CoordinatorArguments {
            logs: Arc::clone(&shared.logs),
            number,
            log_numbers: shared.logs.watch_log_numbers(),
            slot: Arc::clone(&shared.slots[number as usize]),
            clock: Arc::clone(&shared.clock),
            entropy: Arc::clone(&shared.entropy),
            settings: Arc::clone(&shared.settings),
            transactions: self.shen.as_ref().map(|shen| Transactions::new(self, shen)),
            vitals,
        }
    }

    /// Without the internal log there is no group.
    fn check_log_exists(&self, group: &str) -> GroupResult<()> {
        check_group_name(group)?;
        self.log_exists()?.then_some(()).ok_or(GroupError::NotFound)
    }

    fn log_exists(&self) -> GroupResult<bool> {
        self.shared.logs.exists().map_err(GroupError::Unavailable)
    }

    async fn call(&self, group: &str, request: GroupRequest) -> GroupResult<GroupResponse> {
        check_group_name(group)?;
        self.call_coordinator(self.coordinator_of(group), request).await
    }

    pub(crate) async fn call_coordinator(
        &self,
        number: u32,
        request: GroupRequest,
    ) -> GroupResult<GroupResponse> {
        let response = self.shared.slots[number as usize].call(request).await;
        // While another node is the coordinator, or none, the one of this node would seem to load.
        response.map_err(|error| match self.shared.logs.check_leader(number) {
            Ok(()) => error,
            Err(moved) => GroupError::Unavailable(moved),
        })
    }

    /// For requests that do not come from members. Members retry by themselves while the
    /// coordinator is loading.
    async fn call_when_running(
        &self,
        group: &str,
        request: GroupRequest,
    ) -> GroupResult<GroupResponse> {
        check_group_name(group)?;
        self.call_confirmed(self.coordinator_of(group), request).await
    }

    pub(crate) async fn call_confirmed(
        &self,
        number: u32,
        request: GroupRequest,
    ) -> GroupResult<GroupResponse> {
        self.wait_for_coordinator(number).await?;
        // A coordinator that was paused may not know yet that another one has taken over.
        self.shared.logs.confirm_leader(number).await.map_err(GroupError::Unavailable)?;
        self.call_coordinator(number, request).await
    }

    async fn wait_for_coordinator(&self, number: u32) -> GroupResult<()> {
        let slot = &self.shared.slots[number as usize];
        let is_running = async {
            loop {
                self.check_not_elsewhere(number)?;
                if slot.wait_until_running(LEADER_CHECK_INTERVAL).await.is_ok() {
                    return Ok(());
                }
            }
        };
        let is_running = tokio::time::timeout(COORDINATOR_START_TIMEOUT, is_running).await;
        is_running.unwrap_or(Err(GroupError::Loading))
    }

    /// Fails if another node leads the partition of this coordinator. The error names that node.
    fn check_not_elsewhere(&self, number: u32) -> GroupResult<()> {
        match self.shared.logs.check_leader(number) {
            Err(error) if error.code == ErrorCode::Elsewhere => Err(GroupError::Unavailable(error)),
            _ => Ok(()),
        }
    }
}

/// Fails if no group can have this name.
pub fn check_group_name(group: &str) -> GroupResult<()> {
    let is_valid = (1..=NAME_BYTES_MAX).contains(&group.len());
    is_valid.then_some(()).ok_or(GroupError::InvalidGroup)
}

fn results(response: GroupResponse) -> GroupResult<Vec<GroupResult<()>>> {
    match response {
        GroupResponse::Results(results) => Ok(results),
        other => Err(unexpected_response(&other)),
    }
}

/// A bug in the coordinator. The caller gets an error instead of a panic.
pub(crate) fn unexpected_response(response: &impl std::fmt::Debug) -> GroupError {
    tracing::error!(?response, "a coordinator sent an unexpected response; please report it");
    unavailable()
}
