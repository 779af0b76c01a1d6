//! Executes requests to this Obelisk. Some need the leader, and a follower answers them with
//! `elsewhere`. Every Obelisk executes the rest.

mod counters;
mod leases;

use crate::change_feed::ChangeFeedMessage;
use crate::handle::ObeliskShared;
use crate::id_generator::IDS_MAX;
use crate::membership::MembershipMessage;
use crate::obelisk_group::CommittedChange;
use crate::timestamp_oracle::TIMESTAMPS_MAX;
use pyralog_directory::{
    Directory, DirectoryCommand, DirectoryOutcome, FeatureLevel, LedgerCommand, LedgerOutcome,
};
use pyralog_model::{
    ApiError, CounterNumber, ErrorCode, Incarnation, LogicalTime, NodeNumber, ProducerId,
};
use pyralog_pharaoh::{
    CLAIM_MAX, CreatedObject, IssuanceGuard, LaneGrant, NodeStart, ObeliskRequest, ObeliskResponse,
    ObeliskResult, ObeliskStatus,
};
use std::sync::Arc;
use std::time::Duration;

/// The longest that a node may wait for a change of the directory.
const LONG_POLL_MAX_MS: u32 = 30_000;
/// A running Obelisk registers its first start within this time.
const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(1);

impl ObeliskShared {
    pub(crate) async fn execute(&self, request: ObeliskRequest) -> ObeliskResult {
        let request = match &request {
            ObeliskRequest::WithDirectoryVersion { version, .. } => {
                self.confirm_if_behind(version.index).await?;
                request.check_directory_version(&*self.directory()?, self.group.is_leader())?
            }
            _ => request,
        };
        // This may wait for long, and must not take the place of other requests.
        if let ObeliskRequest::FetchChanges { after, wait_ms } = request {
            return self.fetch_changes(after, wait_ms).await;
        }
        let Ok(_permit) = self.request_permits.try_acquire() else {
            return Err(overloaded("requests are under way", self.limits.requests_max));
        };
        if needs_issuance_guard(&request) {
            self.check_issuance()?;
        }
        match request {
            ObeliskRequest::Echo(bytes) => Ok(ObeliskResponse::Echo(bytes)),
            ObeliskRequest::Status => self.status().map(ObeliskResponse::Status),
            ObeliskRequest::FetchChanges { .. } | ObeliskRequest::WithDirectoryVersion { .. } => {
                unreachable!("handled above")
            }
            ObeliskRequest::FetchSnapshot { index, from } => {
                let fetch = |reply| ChangeFeedMessage::FetchSnapshot { index, from, reply };
                self.change_feed.call(fetch).await
            }
            ObeliskRequest::NewProducerId => {
                let id =
                    self.claim_internal(&self.producer_ids, CounterNumber::PRODUCER_IDS, 1).await?;
                Ok(ObeliskResponse::ProducerId(ProducerId(id)))
            }
            ObeliskRequest::NewEpochLabels(count) => {
                let count = check_count(count, CLAIM_MAX)?;
                let first =
                    self.claim_internal(&self.epoch_labels, CounterNumber::EPOCHS, count).await;
                first.map(ObeliskResponse::EpochLabels)
            }
            ObeliskRequest::NewTransactionId => {
                let id = self
                    .claim_internal(&self.transaction_ids, CounterNumber::TRANSACTION_IDS, 1)
                    .await;
                id.map(ObeliskResponse::TransactionId)
            }
            ObeliskRequest::NewProducerIds { count, above } => {
                let (counter, count) =
                    (CounterNumber::PRODUCER_IDS, check_count(count, CLAIM_MAX)?);
                let first =
                    self.claim_internal_above(&self.producer_ids, counter, count, above).await?;
                Ok(ObeliskResponse::ProducerId(ProducerId(first)))
            }
            ObeliskRequest::NewTransactionIds { count, above } => {
                let (counter, count) =
                    (CounterNumber::TRANSACTION_IDS, check_count(count, CLAIM_MAX)?);
                let first =
                    self.claim_internal_above(&self.transaction_ids, counter, count, above).await?;
                Ok(ObeliskResponse::TransactionId(first))
            }
            ObeliskRequest::NewIds(count) => {
                check_count(count, IDS_MAX)?;
                self.ids.generate(count, None).await.map(ObeliskResponse::Ids)
            }
            ObeliskRequest::CausalId { after } => {
                self.ids.generate(1, after).await.map(ObeliskResponse::Ids)
            }
            ObeliskRequest::AllocateTimestamps(count) => {
                check_count(count, TIMESTAMPS_MAX)?;
                self.timestamps.take(count).await.map(ObeliskResponse::StrictTimestamps)
            }
            ObeliskRequest::StartNode(start) => self.start_node(start).await,
            ObeliskRequest::Propose(command) => self.propose(command).await,
            ObeliskRequest::LeaseLane { node, incarnation, floor } => {
                self.lease_lane(node, incarnation, floor).await
            }
            ObeliskRequest::ReleaseLane { node, incarnation, lane, granted_to, used_to } => {
                let release =
                    DirectoryCommand::ReleaseLane { node, incarnation, lane, granted_to, used_to };
                self.group.change_directory(release).await.map(|_| ObeliskResponse::LaneReleased)
            }
            ObeliskRequest::CreateCounter { name, mode } => {
                let (number, index) = self.create_counter(name, mode).await?;
                Ok(ObeliskResponse::CounterCreated { number, index })
            }
            ObeliskRequest::ClaimValues { counter, count } => {
                self.claim_values(counter, count).await.map(ObeliskResponse::ValuesClaimed)
            }
            ObeliskRequest::GetCounter(counter) => {
                self.get_counter(counter).await.map(ObeliskResponse::Counter)
            }
            ObeliskRequest::GetCounterBounds { first, count } => {
                self.counter_bounds(first, count).await.map(ObeliskResponse::CounterBounds)
            }
            ObeliskRequest::AllocateRanges { node, incarnation, requests } => {
                let take = LedgerCommand::AllocateRanges { node, incarnation, requests };
                match self.group.change_ledger(take).await? {
                    LedgerOutcome::Ranges(ranges) => Ok(ObeliskResponse::Ranges(ranges)),
                    other => unreachable!("AllocateRanges led to {other:?}"),
                }
            }
            ObeliskRequest::RenewToken { node, incarnation, presented, next } => {
                let renew = LedgerCommand::RenewToken { node, incarnation, presented, next };
                self.group.change_ledger(renew).await.map(|_| ObeliskResponse::TokenRenewed)
            }
            ObeliskRequest::AcquireLease { name, holder, term_ms } => {
                self.acquire_lease(name, holder, term_ms).await
            }
            ObeliskRequest::RenewLease { name, fence, term_ms } => {
                self.renew_lease(name, fence, term_ms).await
            }
            ObeliskRequest::ReleaseLease { name, fence } => {
                let release = LedgerCommand::ReleaseLease { name, fence };
                self.group.change_ledger(release).await.map(|_| ObeliskResponse::LeaseReleased)
            }
            ObeliskRequest::GetLease(name) => self.get_lease(&name).await,
            ObeliskRequest::ConfirmIndex => {
                self.group.confirm_leadership().await?;
                Ok(ObeliskResponse::Index(self.directory()?.last_index()))
            }
            ObeliskRequest::CompareTime(time) => {
                self.group.confirm_leadership().await?;
                Ok(ObeliskResponse::Time(self.clock.compare(time)))
            }
            ObeliskRequest::ListLeases { after } => self.list_leases(after.as_ref()).await,
            ObeliskRequest::ListObelisks => {
                self.membership.call(MembershipMessage::List).await.map(ObeliskResponse::Obelisks)
            }
            ObeliskRequest::AddObelisk { name } => {
                let add = |reply| MembershipMessage::Add { name, reply };
                self.membership.change(add).await.map(ObeliskResponse::Obelisks)
            }
            ObeliskRequest::RemoveObelisk { name } => {
                let remove = |reply| MembershipMessage::Remove { name, reply };
                self.membership.change(remove).await.map(ObeliskResponse::Obelisks)
            }
        }
    }

    async fn start_node(&self, start: NodeStart) -> ObeliskResult {
        let NodeStart { name, store, roles, presented, next, advertised } = start;
        if roles.pyramid {
            self.group.state().read().directory.check_pyramid_start(&name, store, &advertised)?;
        }
        let start = DirectoryCommand::StartNode { name, store, roles, presented, next, advertised };
        let CommittedChange { index, outcome } = self.group.change_directory(start).await?;
        match (outcome, self.group.state().read().directory.cluster()) {
            (DirectoryOutcome::NodeStarted { number, incarnation }, Some(cluster)) => {
                Ok(ObeliskResponse::NodeStarted { cluster, node: number, incarnation, index })
            }
            (other, _) => unreachable!("StartNode led to {other:?}"),
        }
    }

    /// Clients may propose changes of logs and counters. The other commands contain values that
    /// only an Obelisk may set, and have requests of their own.
    async fn propose(&self, command: DirectoryCommand) -> ObeliskResult {
        match command {
            DirectoryCommand::CreateCounter { name, mode } => {
                let (number, index) = self.create_counter(name, mode).await?;
                Ok(ObeliskResponse::Committed { index, created: CreatedObject::Counter(number) })
            }
            DirectoryCommand::CreateLog { .. }
            | DirectoryCommand::CreateTypedLog { .. }
            | DirectoryCommand::CreateLocalLog { .. }
            | DirectoryCommand::CreatePlacedLog { .. }
            | DirectoryCommand::DeleteLog { .. }
            | DirectoryCommand::AlterLog { .. }
            | DirectoryCommand::AlterSchema { .. }
            | DirectoryCommand::AddPartitions { .. }
            | DirectoryCommand::AddLocalPartitions { .. }
            | DirectoryCommand::AddPlacedPartitions { .. }
            | DirectoryCommand::ChangeReplicas { .. }
            | DirectoryCommand::ContinueMoves { .. }
            | DirectoryCommand::RecoverPartitions { .. }
            | DirectoryCommand::CancelMoves { .. }
            | DirectoryCommand::RevertMoves { .. }
            | DirectoryCommand::RaiseLevel { .. }
            | DirectoryCommand::SetProperties { .. }
            | DirectoryCommand::ExchangeReplicas { .. }
            | DirectoryCommand::Backup(_)
            | DirectoryCommand::Access(_)
            | DirectoryCommand::Mirror(_)
            | DirectoryCommand::ForgetNode { .. } => {
                self.check_level(&command).await?;
                if let DirectoryCommand::ForgetNode { number } = &command {
                    self.check_is_no_obelisk(*number)?;
                }
                let CommittedChange { index, outcome } =
                    self.group.change_directory(command).await?;
                let created = match outcome {
                    DirectoryOutcome::LogCreated(number) => CreatedObject::Log(number),
                    _ => CreatedObject::Nothing,
                };
                Ok(ObeliskResponse::Committed { index, created })
            }
            _ => {
                let message = "this command cannot be proposed; it has a request of its own";
                Err(ApiError::new(ErrorCode::RequestInvalid, message))
            }
        }
    }

    /// Refuses a command that an Obelisk or a node could not decode.
    async fn check_level(&self, command: &DirectoryCommand) -> Result<(), ApiError> {
        let is_raise = matches!(command, DirectoryCommand::RaiseLevel { .. });
        if !is_raise && command.required_level() == FeatureLevel::FIRST {
            return Ok(());
        }
        // The directory of a follower may lack the last start of a node.
        self.group.confirm_leadership().await?;
        if is_raise {
            self.wait_for_registered_members().await;
        }
        let directory = self.directory()?;
        directory.check_level(command)?;
        if let DirectoryCommand::RaiseLevel { level } = command {
            for state in self.group.raft_state().members.iter() {
                directory.check_member_level(state.member.store, &state.member.name, *level)?;
            }
        }
        Ok(())
    }

    /// In a new cluster, a Pyramid can ask before the Obelisks have registered. Their levels are unknown until then.
    async fn wait_for_registered_members(&self) {
        let stores =
            Vec::from_iter(self.group.raft_state().members.iter().map(|state| state.member.store));
        let mut directories = self.group.state().hub().watch();
        let registered = directories.wait_for(|directory| {
            stores.iter().all(|store| directory.node_of_store(*store).is_some())
        });
        // The caller's check names a member that is still missing.
        let _ = tokio::time::timeout(REGISTRATION_TIMEOUT, registered).await;
    }

    /// An Obelisk must leave the consensus as well.
    fn check_is_no_obelisk(&self, number: NodeNumber) -> Result<(), ApiError> {
        let directory = self.directory()?;
        match directory.node(number).filter(|node| node.roles.obelisk) {
            None => Ok(()),
            Some(node) => {
                let message = format!("node '{}' is an Obelisk; remove it as such", node.name.0);
                Err(ApiError::new(ErrorCode::RequestInvalid, message))
            }
        }
    }

    /// A caller that knows more than this leader has followed another directory, or this Obelisk
    /// does not lead any more. Only a majority can tell.
    async fn confirm_if_behind(&self, callers_index: u64) -> Result<(), ApiError> {
        if self.group.is_leader() && callers_index > self.directory()?.last_index() {
            self.group.confirm_leadership().await?;
        }
        Ok(())
    }

    /// If this Obelisk was copied while it ran, only one of the copies may issue. The other copy
    /// sends its clients to the rest of the Obelisks.
    fn check_issuance(&self) -> Result<(), ApiError> {
        let checked = self.issuance_guard.get().map_or(Ok(()), IssuanceGuard::check);
        checked.map_err(|error| {
            let message = format!("this Obelisk must not issue any more: {error}");
            ApiError::new(ErrorCode::Unavailable, message)
        })
    }

    async fn fetch_changes(&self, after: u64, wait_ms: u32) -> ObeliskResult {
        self.confirm_if_behind(after).await?;
        let hub = self.group.state().hub();
        let has_no_changes = hub.directory().last_index() == after;
        if has_no_changes && wait_ms == 0 {
            self.group.check_connected().await?;
            // After a pause of its process, a leader assumes for a moment that the others still answer.
            if self.group.is_leader() {
                self.group.confirm_leadership().await?;
            }
        } else if has_no_changes {
            let Ok(_permit) = self.follower_permits.try_acquire() else {
                return Err(overloaded("nodes wait for changes", self.limits.followers_max));
            };
            let mut directories = hub.watch();
            let changed = directories.wait_for(|directory| directory.last_index() != after);
            let timeout = Duration::from_millis(u64::from(wait_ms.min(LONG_POLL_MAX_MS)));
            tokio::select! {
                // After a timeout the response has no commands.
                _ = tokio::time::timeout(timeout, changed) => {}
                // Other Obelisks may have changes that do not reach this one.
                error = self.group.wait_until_isolated() => return Err(error),
            }
        }
        self.change_feed.call(|reply| ChangeFeedMessage::FetchChanges { after, reply }).await
    }

    /// The lease starts at this Obelisk's time, which is never before that of an earlier lease.
    async fn lease_lane(
        &self,
        node: NodeNumber,
        incarnation: Incarnation,
        floor: LogicalTime,
    ) -> ObeliskResult {
        let (now, term_ms) = (self.clock.now(), self.limits.lease_term_ms);
        let lease = DirectoryCommand::LeaseLane { node, incarnation, floor, now, term_ms };
        match self.group.change_directory(lease).await?.outcome {
            DirectoryOutcome::LaneLeased { lane, from, to } => {
                Ok(ObeliskResponse::LaneLeased(LaneGrant { lane, from, to, now }))
            }
            other => unreachable!("LeaseLane led to {other:?}"),
        }
    }

    fn status(&self) -> Result<ObeliskStatus, ApiError> {
        let directory = self.directory()?;
        let now = self.clock.now();
        let own = directory.node_of_store(self.store);
        let leased = directory.lanes().filter(|lane| lane.holder.is_some() && lane.to > now);
        Ok(ObeliskStatus {
            node: own.map(|node| node.number).unwrap_or_default(),
            index: directory.last_index(),
            lanes_leased: u32::try_from(leased.count()).unwrap_or(u32::MAX),
            counters: directory.counter_count() as u64,
            producer_ids: self.producer_ids.value(CounterNumber::PRODUCER_IDS).unwrap_or(0),
            epoch_labels: self.epoch_labels.value(CounterNumber::EPOCHS).unwrap_or(0),
            is_leader: self.group.is_leader(),
            term: self.group.raft_state().term,
        })
    }

    /// The directory, or an error while it has not been read. An empty directory would look as if
    /// nothing existed.
    fn directory(&self) -> Result<Arc<Directory>, ApiError> {
        let directory = self.group.state().hub().directory();
        match directory.last_index() {
            0 => Err(ApiError::unavailable("the directory")),
            _ => Ok(directory),
        }
    }
}

/// Whether the response contains values that must be unique.
fn needs_issuance_guard(request: &ObeliskRequest) -> bool {
    matches!(
        request,
        ObeliskRequest::NewProducerId
            | ObeliskRequest::NewEpochLabels(_)
            | ObeliskRequest::NewTransactionId
            | ObeliskRequest::NewProducerIds { .. }
            | ObeliskRequest::NewTransactionIds { .. }
            | ObeliskRequest::NewIds(_)
            | ObeliskRequest::CausalId { .. }
            | ObeliskRequest::ClaimValues { .. }
    )
}

fn check_count(count: u32, max: u32) -> Result<u64, ApiError> {
    if (1..=max).contains(&count) {
        return Ok(u64::from(count));
    }
    let message = format!("a request may ask for 1 to {max}, not for {count}");
    Err(ApiError::new(ErrorCode::RequestInvalid, message))
}

fn overloaded(what: &str, max: usize) -> ApiError {
    let message = format!("{max} {what} already, which is the maximum; try again");
    ApiError::new(ErrorCode::Overloaded, message)
}
