//! The handle through which other crates use transactions. It outlives the coordinators.

mod children;
mod crashes;
mod markers;
mod orphans;
mod recoveries;
mod routing;

use crate::groups::Groups;
use crate::protocol::*;
use crate::record::StoredTransaction;
use crate::recovery_gate::RecoveryGate;
use pyralog_behaviour::Backoff;
use pyralog_directory::FeatureLevel;
use pyralog_model::{ApiError, IdBlocks, ProducerEpoch, TransactionId, TransactionSnapshot};
use pyralog_shen::Shen;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const NAME_BYTES_MAX: usize = 4_096;
const RETRY_BACKOFF: Backoff =
    Backoff { first: Duration::from_millis(10), max: Duration::from_millis(500) };
/// How long the first producer on a node waits until all coordinators have ids.
const FIRST_LEASE_TIMEOUT: Duration = Duration::from_secs(2);

/// The transactions of the cluster. Clones are cheap.
#[derive(Debug, Clone)]
pub struct Transactions {
    groups: Groups,
    shen: Shen,
}

impl Transactions {
    /// `groups` has the coordinators of this node.
    pub fn new(groups: &Groups, shen: &Shen) -> Transactions {
        Transactions { groups: groups.clone(), shen: shen.clone() }
    }

    /// Answers the requests of other Pyramids from now on.
    pub fn offer_services(&self) {
        self.offer_coordinator_service();
        self.offer_marker_service();
        self.offer_crash_ends_service();
        RecoveryGate::offer_service(&self.shen);
    }

    /// False while a node runs a release without transactions.
    pub fn are_supported(&self) -> bool {
        self.shen.view().directory().supported_level() >= FeatureLevel::TRANSACTIONS
    }

    /// Prepares the cluster for transactions, and waits until the coordinator of this name runs.
    ///
    /// # Errors
    /// `not-supported` names a node of an earlier release; `elsewhere` if another node coordinates.
    pub async fn ensure_coordinator(&self, name: &str) -> TransactionResult<()> {
        check_name(name)?;
        self.shen.admin().require_level(FeatureLevel::TRANSACTIONS, "a transaction").await?;
        self.groups
            .ensure_running(self.groups.coordinator_of(name))
            .await
            .map_err(routing::unavailable)
    }

    /// Sends `Init` to a coordinator on this node. Returns the producer's id and epoch.
    pub async fn init(&self, request: ProducerRequest) -> TransactionResult<ProducerEpoch> {
        self.ensure_coordinator(&request.name).await?;
        self.lease_ids_everywhere().await;
        self.call_for_epoch(request).await
    }

    /// Sends `End` to a coordinator on this node. Returns the id and epoch for the next transaction.
    pub async fn end(&self, request: ProducerRequest) -> TransactionResult<ProducerEpoch> {
        let (gate, number) = (self.groups.recovery_gate(), self.coordinator_of(&request.name)?);
        gate.admit_commit(&self.shen, number, |all| !all.is_empty())
            .await
            .map_err(routing::unavailable)?;
        self.call_for_epoch(request).await
    }

    async fn call_for_epoch(&self, request: ProducerRequest) -> TransactionResult<ProducerEpoch> {
        match self
            .call_here(self.coordinator_of(&request.name)?, TransactionRequest::Producer(request))
            .await?
        {
            TransactionResponse::Producer(producer) => Ok(producer),
            other => Err(unexpected(&other)),
        }
    }

    /// Sends `Add` to a coordinator on this node.
    pub async fn add_participants(&self, request: ProducerRequest) -> TransactionResult<()> {
        self.call_here(self.coordinator_of(&request.name)?, TransactionRequest::Producer(request))
            .await
            .map(drop)
    }

    /// Sends `Add` or `Verify` for a participant, to a coordinator on any node.
    pub async fn consent(&self, request: ProducerRequest) -> TransactionResult<TransactionId> {
        match self
            .call_anywhere(
                self.coordinator_of(&request.name)?,
                TransactionRequest::Producer(request),
            )
            .await?
        {
            TransactionResponse::Consent(id) => Ok(id),
            other => Err(unexpected(&other)),
        }
    }

    /// The state of a transactional id that this node coordinates.
    pub async fn describe(&self, name: &str) -> TransactionResult<Option<Box<StoredTransaction>>> {
        if !self.may_have_transactions()? {
            return Ok(None);
        }
        match self
            .call_here(self.coordinator_of(name)?, TransactionRequest::Describe(name.to_owned()))
            .await?
        {
            TransactionResponse::Described(transaction) => Ok(transaction),
            other => Err(unexpected(&other)),
        }
    }

    /// The transactional ids of the cluster, sorted by name.
    pub async fn list(&self) -> TransactionResult<Vec<TransactionSummary>> {
        match self.may_have_transactions()? {
            true => summaries(self.call_all(&TransactionRequest::List).await?),
            false => Ok(Vec::new()),
        }
    }

    /// The transactions of the cluster that are open or lack markers.
    pub async fn list_unfinished(&self) -> TransactionResult<Vec<TransactionSummary>> {
        match self.may_have_transactions()? {
            true => summaries(self.call_all(&TransactionRequest::ListUnfinished).await?),
            false => Ok(Vec::new()),
        }
    }

    /// The transactional ids that this node coordinates. Kafka's clients ask every node.
    pub async fn list_local(&self) -> TransactionResult<Vec<TransactionSummary>> {
        summaries(self.call_own(&TransactionRequest::List).await?)
    }

    /// How long each unfinished transaction that this node coordinates has existed.
    pub async fn unfinished_ages(&self) -> Vec<Duration> {
        let unfinished = summaries(self.call_running(&TransactionRequest::ListUnfinished).await);
        unfinished.iter().flatten().filter_map(|it| self.age_of(it)).collect()
    }

    /// How long the unfinished transaction of a transactional id has existed.
    pub fn age_of(&self, summary: &TransactionSummary) -> Option<Duration> {
        let age_ms = self.groups.clock().wall().0 - summary.unfinished?.1;
        Some(Duration::from_millis(age_ms.try_into().unwrap_or(0)))
    }

    /// The decisions of all coordinators. It has every commit that was acknowledged before the call.
    pub async fn snapshot(&self) -> TransactionResult<TransactionSnapshot> {
        let mut snapshot = TransactionSnapshot::default();
        for response in self.call_all(&TransactionRequest::Snapshot).await? {
            let TransactionResponse::Snapshot(part) = response else {
                return Err(unexpected(&response));
            };
            snapshot.merge(part);
        }
        Ok(snapshot)
    }

    /// The partitions for which a group of this node has offsets in unfinished transactions.
    pub async fn unstable_offsets(
        &self,
        group: &str,
    ) -> TransactionResult<BTreeSet<TopicPartition>> {
        if !self.groups.logs().exists()? {
            return Ok(BTreeSet::new());
        }
        match self
            .call_here(
                self.groups.coordinator_of(group),
                TransactionRequest::FindUnstable(group.to_owned()),
            )
            .await?
        {
            TransactionResponse::Unstable(partitions) => Ok(partitions),
            other => Err(unexpected(&other)),
        }
    }

    /// Asks the Obelisks until they answer.
    pub(crate) async fn lease_ids(&self, last: &IdBlocks) -> IdBlocks {
        let mut failures = 0;
        loop {
            match self.shen.admin().lease_id_blocks(last).await {
                Ok(blocks) => return blocks,
                Err(error) => {
                    tracing::debug!(%error, "a coordinator of transactions gets no new ids for now")
                }
            }
            failures += 1;
            sleep(RETRY_BACKOFF.delay(failures)).await;
        }
    }

    /// After the first producer, any other one can start while all Obelisks are away. If a coordinator
    /// does not answer in time, a task asks it again.
    async fn lease_ids_everywhere(&self) {
        let lease = || async {
            drop(timeout(FIRST_LEASE_TIMEOUT, self.call_all(&TransactionRequest::LeaseIds)).await)
        };
        self.groups.first_producer().get_or_init(lease).await;
    }

    fn may_have_transactions(&self) -> Result<bool, ApiError> {
        Ok(self.groups.logs().exists()? && self.are_supported())
    }

    fn coordinator_of(&self, name: &str) -> TransactionResult<u32> {
        check_name(name)?;
        match self.may_have_transactions()? {
            true => Ok(self.groups.coordinator_of(name)),
            false => Err(routing::coordinator_unavailable().into()),
        }
    }
}

fn check_name(name: &str) -> TransactionResult<()> {
    (1..=NAME_BYTES_MAX).contains(&name.len()).then_some(()).ok_or(TransactionError::InvalidName)
}

fn summaries(responses: Vec<TransactionResponse>) -> TransactionResult<Vec<TransactionSummary>> {
    let mut all = Vec::new();
    for response in responses {
        let TransactionResponse::Listed(listed) = response else {
            return Err(unexpected(&response));
        };
        all.extend(listed);
    }
    all.sort_unstable_by(|a, b| a.name.cmp(&b.name));
    Ok(all)
}

fn unexpected(response: &impl std::fmt::Debug) -> TransactionError {
    routing::unavailable(crate::groups::unexpected_response(response))
}
