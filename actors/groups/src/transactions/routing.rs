//! Sends requests to the coordinators of transactions, on this node and on others.

use super::{RETRY_BACKOFF, Transactions, unexpected};
use crate::GROUPS_LOG;
use crate::cluster_groups::api_error;
use crate::protocol::*;
use crate::state_machine::{GroupRequest, GroupResponse};
use futures::future::{join_all, try_join_all};
use pyralog_cluster::{CallServiceId, NodeRequest};
use pyralog_model::{ApiError, ErrorCode, NodeNumber, PartitionId, TransactionId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// How long a request to all coordinators is repeated. A failover usually takes a second.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(5);
/// A produce request waits this long for a coordinator. Its connection reads nothing meanwhile.
const CONSENT_TIMEOUT: Duration = Duration::from_secs(5);

/// The same request for some coordinators of a node.
#[derive(Serialize, Deserialize)]
struct AskCoordinators {
    numbers: Vec<u32>,
    request: TransactionRequest,
}

impl NodeRequest for AskCoordinators {
    const SERVICE: CallServiceId = CallServiceId::TransactionCoordinators;
    type Response = TransactionResult<Vec<TransactionResponse>>;
}

impl Transactions {
    pub(super) fn offer_coordinator_service(&self) {
        let this = self.clone();
        self.shen.answer(move |AskCoordinators { numbers, request }| {
            let this = this.clone();
            async move { this.call_on(None, numbers, &request).await }
        });
    }

    pub(super) async fn call_here(
        &self,
        number: u32,
        request: TransactionRequest,
    ) -> TransactionResult {
        if number >= self.groups.logs().coordinators() {
            return Err(coordinator_unavailable().into());
        }
        match self
            .groups
            .call_confirmed(number, GroupRequest::Transaction(request))
            .await
            .map_err(unavailable)?
        {
            GroupResponse::Transaction(result) => result,
            other => Err(unexpected(&other)),
        }
    }

    /// Like `consent`, but repeats a `Verify` until a coordinator answers.
    pub async fn consent_through_failover(
        &self,
        request: ProducerRequest,
    ) -> TransactionResult<TransactionId> {
        // A repeat with a connection would pass for the repeat of a live client.
        debug_assert!(request.connection.is_none());
        let mut failures = 0;
        let repeated = async {
            loop {
                match self.consent(request.clone()).await {
                    Err(TransactionError::Unavailable(error)) if is_temporary(&error) => {
                        failures += 1
                    }
                    answer => return answer,
                }
                sleep(RETRY_BACKOFF.delay(failures)).await;
            }
        };
        timeout(CONSENT_TIMEOUT, repeated).await.or(Err(coordinator_unavailable()))?
    }

    pub(super) async fn call_anywhere(
        &self,
        number: u32,
        request: TransactionRequest,
    ) -> TransactionResult {
        let node = self.shen.view().served_elsewhere(self.partition_of(number)?);
        let responses = timeout(CONSENT_TIMEOUT, self.call_on(node, vec![number], &request)).await;
        responses
            .or(Err(coordinator_unavailable()))??
            .pop()
            .ok_or_else(|| coordinator_unavailable().into())
    }

    /// The responses of the coordinators that this node has.
    pub(super) async fn call_own(
        &self,
        request: &TransactionRequest,
    ) -> TransactionResult<Vec<TransactionResponse>> {
        if !self.may_have_transactions()? {
            return Ok(Vec::new());
        }
        let mut responses = Vec::new();
        for number in 0..self.groups.logs().coordinators() {
            match self.call_here(number, request.clone()).await {
                Err(TransactionError::Unavailable(error)) if error.code == ErrorCode::Elsewhere => {
                }
                response => responses.push(response?),
            }
        }
        Ok(responses)
    }

    /// Like `call_own`, but leaves out the coordinators that do not run, and needs no other node.
    pub(super) async fn call_running(
        &self,
        request: &TransactionRequest,
    ) -> Vec<TransactionResponse> {
        let mut responses = Vec::new();
        for number in 0..self.groups.logs().coordinators() {
            if let Ok(GroupResponse::Transaction(Ok(response))) = self
                .groups
                .call_coordinator(number, GroupRequest::Transaction(request.clone()))
                .await
            {
                responses.push(response);
            }
        }
        responses
    }

    /// The responses of all coordinators, in no order. Each node is asked once, unless one fails.
    pub(super) async fn call_all(
        &self,
        request: &TransactionRequest,
    ) -> TransactionResult<Vec<TransactionResponse>> {
        let (began, mut failures) = (Instant::now(), 0);
        loop {
            let mut by_node: BTreeMap<Option<NodeNumber>, Vec<u32>> = BTreeMap::new();
            for number in 0..self.groups.logs().coordinators() {
                by_node
                    .entry(self.shen.view().served_elsewhere(self.partition_of(number)?))
                    .or_default()
                    .push(number);
            }
            match try_join_all(
                by_node.into_iter().map(|(node, numbers)| self.call_on(node, numbers, request)),
            )
            .await
            {
                Err(_) if began.elapsed() < FAILOVER_TIMEOUT => {
                    failures += 1;
                    sleep(RETRY_BACKOFF.delay(failures)).await;
                }
                responses => return Ok(responses?.into_iter().flatten().collect()),
            }
        }
    }

    /// The partition of `__groups` that a coordinator has.
    pub(super) fn partition_of(&self, number: u32) -> Result<PartitionId, ApiError> {
        Ok(PartitionId::new(
            self.groups.logs().log_number(GROUPS_LOG).ok_or_else(coordinator_unavailable)?.0,
            number,
        ))
    }

    /// `node` is `None` for this node.
    async fn call_on(
        &self,
        node: Option<NodeNumber>,
        numbers: Vec<u32>,
        request: &TransactionRequest,
    ) -> TransactionResult<Vec<TransactionResponse>> {
        let Some(node) = node else {
            let calls = numbers.into_iter().map(|number| self.call_here(number, request.clone()));
            return join_all(calls).await.into_iter().collect();
        };
        let (partition, request) = (self.partition_of(numbers[0])?, request.clone());
        self.shen.ask_leader(partition, node, AskCoordinators { numbers, request }).await?
    }
}

/// False if the cluster does not support transactions.
fn is_temporary(error: &ApiError) -> bool {
    !matches!(error.code, ErrorCode::Forbidden | ErrorCode::NotSupported)
}

pub(super) fn unavailable(error: GroupError) -> TransactionError {
    api_error(error).into()
}

pub(super) fn coordinator_unavailable() -> ApiError {
    ApiError::unavailable("the coordinator of the transaction")
}
