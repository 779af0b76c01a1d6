//! The requests of a node's other parts, one method each: ids, counters, producer ids,
//! timestamps, leases, and the Obelisks themselves.

use crate::allocator::{AllocatorMessage, AllocatorRegistryMessage};
use crate::pharaoh::{CALL_TIMEOUT, Pharaoh};
use crate::protocol::{
    CLAIM_MAX, CounterView, CreatedObject, LeaseView, ObeliskRequest, ObeliskResponse,
    ObeliskResult, ObeliskStatus, ObeliskView,
};
use crate::retry_policy::RetryPolicy;
use pyralog_counter::ValueBlock;
use pyralog_directory::{
    BackupCommand, DirectoryCommand, FeatureLevel, PropertyChange, floor_after_restore,
};
use pyralog_model::{
    ApiError, CounterMode, CounterName, CounterNumber, ErrorCode, FencingToken, LeaseHolderId,
    LeaseName, LogicalTime, NodeName, ProducerId, ScarabId,
};
use ractor::rpc::CallResult;
use std::ops::Range;
use std::time::Duration;

/// How long this node's copy of the directory may take to show a change that was just made.
const READ_YOUR_WRITES_TIMEOUT: Duration = Duration::from_secs(5);
/// Longer than `CALL_TIMEOUT`, because the allocator may have to call an Obelisk.
const ALLOCATOR_TIMEOUT: Duration = Duration::from_secs(6);
const _: () = assert!(ALLOCATOR_TIMEOUT.as_millis() > CALL_TIMEOUT.as_millis());
/// How often a stopped allocator is looked up again, and the interval between.
const ALLOCATOR_ATTEMPTS: u32 = 8;
const ALLOCATOR_RETRY_INTERVAL: Duration = Duration::from_millis(20);
/// How long a new Obelisk may take to catch up, or a removed one to be replaced.
pub(crate) const MEMBERSHIP_TIMEOUT: Duration = Duration::from_secs(45);

/// Consecutive values of a counter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IssuedValues {
    /// The first value.
    pub first: u64,
    /// How many values.
    pub count: u32,
    /// The counter's mode.
    pub mode: CounterMode,
}

/// These fit into one command.
const FLOORS_PER_COMMAND: usize = 2_000;

/// Ids and counters.
impl Pharaoh {
    /// Issues `count` consecutive ids and returns the first; `ScarabId::nth` gives the others.
    /// All ids of a node come from its own lane if it has one, else from an Obelisk. They are
    /// never mixed, because the ids that one caller gets must increase.
    ///
    /// # Errors
    /// `obelisk-away` if the node has no lease and no Obelisk answers; `disk-full` if the bound of
    /// the lane cannot be written; `overloaded`.
    pub async fn new_ids(&self, count: u32) -> Result<ScarabId, ApiError> {
        if self.shared().lane.is_enabled() {
            return self.ids_of_lane(None, count).await;
        }
        match self.call(ObeliskRequest::NewIds(count), CALL_TIMEOUT).await? {
            ObeliskResponse::Ids(first) => Ok(first),
            other => Err(Pharaoh::unexpected(&other)),
        }
    }

    /// Issues an id that is later than `after` and than every id of this node so far.
    ///
    /// # Errors
    /// `clock-ahead` if `after` is too far in the future; else as `new_ids`.
    pub async fn causal_id(&self, after: Option<ScarabId>) -> Result<ScarabId, ApiError> {
        if self.shared().lane.is_enabled() {
            return self.ids_of_lane(after, 1).await;
        }
        match self.call(ObeliskRequest::CausalId { after }, CALL_TIMEOUT).await? {
            ObeliskResponse::Ids(id) => Ok(id),
            other => Err(Pharaoh::unexpected(&other)),
        }
    }

    async fn ids_of_lane(&self, after: Option<ScarabId>, count: u32) -> Result<ScarabId, ApiError> {
        self.shared().lane.claim_when_ready(after, count).await.map_err(|error| {
            // The error of the last lease request says why there is no lease.
            let cause = self.state().last_error.filter(|_| error.code == ErrorCode::ObeliskAway);
            cause.unwrap_or(error)
        })
    }

    /// Issues the next `count` values of a counter.
    ///
    /// # Errors
    /// `counter-not-found`; `request-invalid` for a count of 0 or above `CLAIM_MAX`;
    /// `obelisk-away`; `timeout` if the values may be lost.
    pub async fn next_values(
        &self,
        name: &CounterName,
        count: u32,
    ) -> Result<IssuedValues, ApiError> {
        check_count(count)?;
        self.check_issuance()?;
        let (number, mode) = self.find_counter(name).await?;
        let first = match mode {
            CounterMode::Exact => self.claim_values(number, count).await?,
            CounterMode::Leased => self.take_leased(number, count).await?,
        };
        Ok(IssuedValues { first, count, mode })
    }

    /// Claims a block of values for one owner. Values that the owner does not use are lost.
    ///
    /// # Errors
    /// As `next_values`.
    pub async fn lease_block(
        &self,
        name: &CounterName,
        count: u32,
    ) -> Result<ValueBlock, ApiError> {
        check_count(count)?;
        self.check_issuance()?;
        let (number, _) = self.find_counter(name).await?;
        let first = self.claim_values(number, count).await?;
        self.shared().issuance.record();
        Ok(ValueBlock::new(first, u64::from(count)))
    }

    /// The present state of a counter.
    ///
    /// # Errors
    /// `counter-not-found`, `obelisk-away`.
    pub async fn counter_value(&self, name: &CounterName) -> Result<CounterView, ApiError> {
        let (number, _) = self.find_counter(name).await?;
        match self.call(ObeliskRequest::GetCounter(number), CALL_TIMEOUT).await? {
            ObeliskResponse::Counter(view) => Ok(view),
            other => Err(Pharaoh::unexpected(&other)),
        }
    }

    /// For each counter with a number below `end`, the greatest value that it may have issued.
    ///
    /// # Errors
    /// `obelisk-away`.
    pub async fn counter_bounds(&self, end: CounterNumber) -> Result<Vec<u64>, ApiError> {
        let mut bounds = Vec::new();
        for first in (0..end.0).step_by(u16::MAX.into()).map(CounterNumber) {
            let count = u16::try_from(end.0 - first.0).unwrap_or(u16::MAX);
            match self.call(ObeliskRequest::GetCounterBounds { first, count }, CALL_TIMEOUT).await?
            {
                ObeliskResponse::CounterBounds(page) if page.len() == usize::from(count) => {
                    bounds.extend(page)
                }
                other => return Err(Pharaoh::unexpected(&other)),
            }
        }
        Ok(bounds)
    }

    /// Creates a counter. Returns the existing one if it has the same mode.
    ///
    /// # Errors
    /// `counter-exists` if it has the other mode, `counters-exhausted`, `obelisk-away`.
    pub async fn create_counter(
        &self,
        name: CounterName,
        mode: CounterMode,
    ) -> Result<CounterNumber, ApiError> {
        match self.call(ObeliskRequest::CreateCounter { name, mode }, CALL_TIMEOUT).await? {
            ObeliskResponse::CounterCreated { number, index } => {
                self.shared().hub.wait_for_index(index, READ_YOUR_WRITES_TIMEOUT).await?;
                Ok(number)
            }
            other => Err(Pharaoh::unexpected(&other)),
        }
    }

    /// Makes a counter issue only values above `floor`. A counter that is higher stays as it is. Other
    /// nodes give up their blocks of a leased counter when their directory has the returned index.
    ///
    /// # Errors
    /// `counter-not-found`; `not-supported` if a node prevents the feature level; `obelisk-away`.
    pub async fn raise_counter(&self, name: &CounterName, floor: u64) -> Result<u64, ApiError> {
        let (counter, _) = self.find_counter(name).await?;
        let (directory, level) = (self.hub().directory(), FeatureLevel::PROPERTIES);
        let change = PropertyChange::CounterFloor(counter, floor);
        directory.check_property(&change)?;
        self.raise_level(level).await?;
        let (index, _) =
            self.commit(DirectoryCommand::SetProperties { changes: vec![change] }).await?;
        Ok(index)
    }

    /// Makes all counters and fencing tokens continue far above their bounds, because the Obelisks have
    /// returned to an earlier state.
    ///
    /// # Errors
    /// `not-supported` if a node prevents the feature level; `obelisk-away`.
    pub async fn skip_counters(&self) -> Result<(), ApiError> {
        self.raise_level(FeatureLevel::RECOVERY_STEPS).await?;
        let first = CounterNumber::FIRST_USER_COUNTER.0;
        let end = first + self.hub().directory().counter_count() as u64;
        let bounds = self.counter_bounds(CounterNumber(end)).await?;
        let counters = CounterNumber::UNIQUE.into_iter().chain((first..end).map(CounterNumber));
        let floors: Vec<_> =
            counters.map(|it| (it, floor_after_restore(bounds[it.0 as usize]))).collect();
        for floors in floors.chunks(FLOORS_PER_COMMAND) {
            let command = BackupCommand::RaiseCounters { floors: floors.to_vec() };
            self.commit(DirectoryCommand::Backup(command)).await?;
        }
        Ok(())
    }

    async fn raise_level(&self, level: FeatureLevel) -> Result<(), ApiError> {
        let directory = self.hub().directory();
        if directory.level() < level {
            directory.check(&DirectoryCommand::RaiseLevel { level })?;
            self.commit(DirectoryCommand::RaiseLevel { level }).await?;
        }
        Ok(())
    }

    /// Changes the directory, and waits until this node's copy has the change. Returns the index of the
    /// command, and what it has created.
    ///
    /// # Errors
    /// The directory refuses the command; `obelisk-away`.
    pub async fn commit(
        &self,
        command: DirectoryCommand,
    ) -> Result<(u64, CreatedObject), ApiError> {
        match self.call(ObeliskRequest::Propose(command), CALL_TIMEOUT).await? {
            ObeliskResponse::Committed { index, created } => {
                self.hub().wait_for_index(index, READ_YOUR_WRITES_TIMEOUT).await?;
                Ok((index, created))
            }
            other => Err(Pharaoh::unexpected(&other)),
        }
    }

    /// The state of the Obelisk that answers first.
    ///
    /// # Errors
    /// `obelisk-away`.
    pub async fn obelisk_status(&self) -> Result<ObeliskStatus, ApiError> {
        match self.call(ObeliskRequest::Status, CALL_TIMEOUT).await? {
            ObeliskResponse::Status(status) => Ok(status),
            other => Err(Pharaoh::unexpected(&other)),
        }
    }

    /// The state of the Obelisk that leads.
    ///
    /// # Errors
    /// `obelisk-away`.
    pub async fn leader_status(&self) -> Result<ObeliskStatus, ApiError> {
        let endpoints = &self.shared().endpoints;
        match endpoints.call(ObeliskRequest::Status, RetryPolicy::Leader, CALL_TIMEOUT).await? {
            ObeliskResponse::Status(status) => Ok(status),
            _ => Err(ApiError::unavailable("the Obelisk")),
        }
    }

    /// Claims values from the Obelisks.
    pub(crate) async fn claim_values(
        &self,
        counter: CounterNumber,
        count: u32,
    ) -> Result<u64, ApiError> {
        match self.call(ObeliskRequest::ClaimValues { counter, count }, CALL_TIMEOUT).await? {
            ObeliskResponse::ValuesClaimed(first) => Ok(first),
            other => Err(Pharaoh::unexpected(&other)),
        }
    }

    fn check_issuance(&self) -> Result<(), ApiError> {
        self.issuance_error().map_or(Ok(()), Err)
    }

    /// Looks a counter up in this node's copy of the directory. The copy may lack a counter that
    /// was created a moment ago. Then the leader is asked for its last index, and the copy has to
    /// reach it first.
    async fn find_counter(
        &self,
        name: &CounterName,
    ) -> Result<(CounterNumber, CounterMode), ApiError> {
        let hub = &self.shared().hub;
        if let Some(found) = hub.directory().counter(name) {
            return Ok((found.number, found.mode));
        }
        let status = self.leader_status().await?;
        let directory = hub.wait_for_index(status.index, READ_YOUR_WRITES_TIMEOUT).await?;
        let found = directory.counter(name).map(|found| (found.number, found.mode));
        found.ok_or_else(|| {
            let message = format!("there is no counter '{name}'; create it first");
            ApiError::new(ErrorCode::CounterNotFound, message)
        })
    }

    /// Takes values of a leased counter from this node's allocator. The allocator may stop between
    /// the lookup and the request; then it is started again.
    async fn take_leased(&self, counter: CounterNumber, count: u32) -> Result<u64, ApiError> {
        for _ in 0..ALLOCATOR_ATTEMPTS {
            let running = self.shared().allocators().get(&counter).cloned();
            let Some(allocator) = running else {
                self.start_allocator(counter).await?;
                continue;
            };
            let take = |reply| AllocatorMessage::Take { count, reply };
            match allocator.call(take, Some(ALLOCATOR_TIMEOUT)).await {
                Ok(CallResult::Success(taken)) => return taken,
                Ok(CallResult::Timeout) => break,
                Ok(CallResult::SenderError) | Err(_) => {
                    tokio::time::sleep(ALLOCATOR_RETRY_INTERVAL).await;
                }
            }
        }
        Err(ApiError::unavailable("the counter's allocator"))
    }

    async fn start_allocator(&self, counter: CounterNumber) -> Result<(), ApiError> {
        let unavailable = || ApiError::unavailable("the registry of counters");
        let registry = self.shared().registry().ok_or_else(unavailable)?;
        let start = |reply| AllocatorRegistryMessage::Start { counter, reply };
        match registry.call(start, Some(ALLOCATOR_TIMEOUT)).await {
            Ok(CallResult::Success(started)) => started,
            Ok(_) | Err(_) => Err(unavailable()),
        }
    }
}

/// Numbers, timestamps and leases that the Obelisks give out directly.
impl Pharaoh {
    /// A producer id that was never given out before.
    ///
    /// # Errors
    /// `obelisk-away`.
    pub async fn new_producer_id(&self) -> Result<ProducerId, ApiError> {
        // A Kafka client keeps asking the same node for its id.
        match self.call_or_relay(ObeliskRequest::NewProducerId, CALL_TIMEOUT).await? {
            ObeliskResponse::ProducerId(id) => Ok(id),
            other => Err(Pharaoh::unexpected(&other)),
        }
    }

    /// `count` consecutive labels of epochs: the first of them.
    ///
    /// # Errors
    /// `obelisk-away`.
    pub async fn new_epoch_labels(&self, count: u32) -> Result<u64, ApiError> {
        match self.call(ObeliskRequest::NewEpochLabels(count), CALL_TIMEOUT).await? {
            ObeliskResponse::EpochLabels(first) => Ok(first),
            other => Err(Pharaoh::unexpected(&other)),
        }
    }

    /// A transaction id that was never given out before.
    ///
    /// # Errors
    /// `obelisk-away`.
    pub async fn new_transaction_id(&self) -> Result<u64, ApiError> {
        match self.call(ObeliskRequest::NewTransactionId, CALL_TIMEOUT).await? {
            ObeliskResponse::TransactionId(id) => Ok(id),
            other => Err(Pharaoh::unexpected(&other)),
        }
    }

    /// `count` consecutive producer ids that are greater than `above`.
    ///
    /// # Errors
    /// `obelisk-away`.
    pub async fn new_producer_ids(&self, count: u32, above: u64) -> Result<Range<u64>, ApiError> {
        match self.call(ObeliskRequest::NewProducerIds { count, above }, CALL_TIMEOUT).await? {
            ObeliskResponse::ProducerId(ProducerId(first)) => Ok(first..first + u64::from(count)),
            other => Err(Pharaoh::unexpected(&other)),
        }
    }

    /// `count` consecutive transaction ids that are greater than `above`.
    ///
    /// # Errors
    /// `obelisk-away`.
    pub async fn new_transaction_ids(
        &self,
        count: u32,
        above: u64,
    ) -> Result<Range<u64>, ApiError> {
        match self.call(ObeliskRequest::NewTransactionIds { count, above }, CALL_TIMEOUT).await? {
            ObeliskResponse::TransactionId(first) => Ok(first..first + u64::from(count)),
            other => Err(Pharaoh::unexpected(&other)),
        }
    }

    /// `count` consecutive strict timestamps: the first of them; `LogicalTime::plus` gives the
    /// others. They are later than every strict timestamp that any client received before this
    /// call.
    ///
    /// # Errors
    /// `obelisk-away` while no Obelisk leads, `timeout`, `request-invalid` for too many.
    pub async fn strict_timestamps(&self, count: u32) -> Result<LogicalTime, ApiError> {
        match self.call(ObeliskRequest::AllocateTimestamps(count), CALL_TIMEOUT).await? {
            ObeliskResponse::StrictTimestamps(first) => Ok(first),
            other => Err(Pharaoh::unexpected(&other)),
        }
    }

    /// A random id for a new holder of leases.
    pub fn new_lease_holder(&self) -> LeaseHolderId {
        LeaseHolderId(self.shared().entropy.next_u128())
    }

    /// Acquires a lease for `term_ms`. Extends it if the same holder has it already.
    ///
    /// # Errors
    /// `lease-held` by another holder; `obelisk-away`; `timeout` if the lease may have been
    /// acquired: a second call with the same holder finds out.
    pub async fn acquire_lease(
        &self,
        name: LeaseName,
        holder: LeaseHolderId,
        term_ms: u32,
    ) -> Result<LeaseView, ApiError> {
        lease(self.call(ObeliskRequest::AcquireLease { name, holder, term_ms }, CALL_TIMEOUT).await)
    }

    /// Extends a lease that has not expired, to `term_ms` from now on.
    ///
    /// # Errors
    /// `lease-lost` if it has expired or has another holder; else as `acquire_lease`.
    pub async fn renew_lease(
        &self,
        name: LeaseName,
        fence: FencingToken,
        term_ms: u32,
    ) -> Result<LeaseView, ApiError> {
        lease(self.call(ObeliskRequest::RenewLease { name, fence, term_ms }, CALL_TIMEOUT).await)
    }

    /// Ends a lease before it expires. Idempotent.
    ///
    /// # Errors
    /// `lease-lost` if another holder has it; else as `acquire_lease`.
    pub async fn release_lease(
        &self,
        name: LeaseName,
        fence: FencingToken,
    ) -> Result<(), ApiError> {
        match self.call(ObeliskRequest::ReleaseLease { name, fence }, CALL_TIMEOUT).await? {
            ObeliskResponse::LeaseReleased => Ok(()),
            other => Err(Pharaoh::unexpected(&other)),
        }
    }

    /// A lease that is held now, or `None`.
    ///
    /// # Errors
    /// `obelisk-away`.
    pub async fn get_lease(&self, name: LeaseName) -> Result<Option<LeaseView>, ApiError> {
        match lease(self.call(ObeliskRequest::GetLease(name), CALL_TIMEOUT).await) {
            Err(error) if error.code == ErrorCode::LeaseLost => Ok(None),
            held => held.map(Some),
        }
    }

    /// The next [`LEASES_LISTED_MAX`](crate::LEASES_LISTED_MAX) leases that are held, by name.
    ///
    /// # Errors
    /// `obelisk-away`; `request-invalid` while an Obelisk of an earlier release leads.
    pub async fn list_leases(&self, after: Option<LeaseName>) -> Result<Vec<LeaseView>, ApiError> {
        match self.call(ObeliskRequest::ListLeases { after }, CALL_TIMEOUT).await {
            Ok(ObeliskResponse::Leases(page)) => Ok(page),
            Ok(other) => Err(Pharaoh::unexpected(&other)),
            Err(error) if error.code == ErrorCode::RequestInvalid => {
                let message = "an Obelisk of an earlier release cannot list leases; upgrade it";
                Err(ApiError::new(error.code, message))
            }
            Err(error) => Err(error),
        }
    }
}

/// The members of the Obelisks' Raft group.
impl Pharaoh {
    /// The Obelisks by name, as the leader sees them.
    ///
    /// # Errors
    /// `obelisk-away` while no Obelisk leads.
    pub async fn list_obelisks(&self) -> Result<Vec<ObeliskView>, ApiError> {
        obelisks(self.call(ObeliskRequest::ListObelisks, CALL_TIMEOUT).await)
    }

    /// Makes a running Obelisk that has joined the cluster a voter. Returns when it has caught up.
    /// Idempotent.
    ///
    /// # Errors
    /// `request-invalid` for an unknown name; `timeout` if it may still become a voter.
    pub async fn add_obelisk(&self, name: NodeName) -> Result<Vec<ObeliskView>, ApiError> {
        obelisks(self.call(ObeliskRequest::AddObelisk { name }, MEMBERSHIP_TIMEOUT).await)
    }

    /// Removes an Obelisk from the Raft group and from the directory.
    ///
    /// # Errors
    /// `request-invalid` for an unknown name or the last Obelisk; `timeout` if it may still be
    /// removed.
    pub async fn remove_obelisk(&self, name: NodeName) -> Result<Vec<ObeliskView>, ApiError> {
        obelisks(self.call(ObeliskRequest::RemoveObelisk { name }, MEMBERSHIP_TIMEOUT).await)
    }
}

fn check_count(count: u32) -> Result<(), ApiError> {
    if (1..=CLAIM_MAX).contains(&count) {
        return Ok(());
    }
    let message = format!("a claim takes 1 to {CLAIM_MAX} values, not {count}");
    Err(ApiError::new(ErrorCode::RequestInvalid, message))
}

fn lease(result: ObeliskResult) -> Result<LeaseView, ApiError> {
    match result? {
        ObeliskResponse::Lease(view) => Ok(view),
        other => Err(Pharaoh::unexpected(&other)),
    }
}

fn obelisks(result: ObeliskResult) -> Result<Vec<ObeliskView>, ApiError> {
    match result? {
        ObeliskResponse::Obelisks(all) => Ok(all),
        other => Err(Pharaoh::unexpected(&other)),
    }
}
