//! Checks a request against the permission that its API declares. Handlers check before they look a name up, so
//! that a denial does not show whether it exists.
//!
//! The handles of records, groups, transactions and the administration are private to this module. A handler gets
//! one only as the result of a check, so it cannot forget that check.

use crate::context::KafkaContext;
use crate::handlers::partition_id;
use crate::kafka_errors::{
    CLUSTER_AUTHORIZATION_FAILED, KafkaError, error_with_message, kafka_error,
};
use crate::request::KafkaRequest;
use pyralog_directory::AccessChange;
use pyralog_groups::{
    GroupError, GroupState, GroupSummary, Groups, TopicPartition, TransactionResult,
    TransactionSummary, Transactions,
};
use pyralog_model::{ApiError, CLUSTER_NAME, ErrorCode, Operation, PartitionId, ResourceType};
use pyralog_shares::{ShareSession, Shares};
use pyralog_shen::{Administration, ClusterView, LogMetadata, Records, Shen};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// What a client needs for the requests of an API.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ApiPermission {
    /// Nothing, not even a login.
    Nothing,
    /// Any login.
    Login,
    /// This operation on each log of the request.
    Log(Operation),
    /// This operation on each group of the request.
    Group(Operation),
    /// This operation on each transactional id of the request.
    TransactionalId(Operation),
    /// This operation on the cluster.
    Cluster(Operation),
}

/// The parts of the node that read and change users' data.
pub(crate) struct GuardedParts {
    shen: Shen,
    groups: Groups,
    shares: Shares,
    transactions: Transactions,
}

impl GuardedParts {
    pub(crate) fn new(shen: Shen, groups: Groups, shares: Shares) -> GuardedParts {
        GuardedParts { transactions: Transactions::new(&groups, &shen), shen, groups, shares }
    }
}

/// What a handler gets without a check.
impl KafkaContext {
    /// The directory and the Obelisks. A handler that shows rules, quotas or logs from it must check the right itself.
    pub(crate) fn view(&self) -> &ClusterView {
        self.guarded.shen.view()
    }

    pub(crate) fn default_replication_factor(&self) -> u16 {
        self.guarded.shen.admin().default_replication_factor()
    }

    pub(crate) fn coordinator_of(&self, name: &str) -> u32 {
        self.guarded.groups.coordinator_of(name)
    }

    pub(crate) fn supports_transactions(&self) -> bool {
        self.guarded.transactions.are_supported()
    }

    pub(crate) fn age_of(&self, transaction: &TransactionSummary) -> Option<Duration> {
        self.guarded.transactions.age_of(transaction)
    }

    /// The age of the oldest unfinished transaction that has offsets. `None` while a coordinator is missing.
    pub(crate) async fn age_of_oldest_offsets(&self) -> Option<Duration> {
        let unfinished = self.guarded.transactions.list_unfinished().await.ok()?;
        let with_offsets = unfinished.iter().filter(|it| it.groups > 0);
        Some(with_offsets.filter_map(|it| self.age_of(it)).max().unwrap_or_default())
    }
}

/// A log that a request names.
pub(crate) struct NamedLog<'a> {
    context: &'a KafkaContext,
    found: Result<Option<Arc<LogMetadata>>, ApiError>,
}

impl<'a> NamedLog<'a> {
    /// `None` if the log is missing, or the caller may not use it.
    pub(crate) fn get(&self) -> Option<&LogMetadata> {
        self.found.as_ref().ok()?.as_deref()
    }

    /// Why the caller may not use the log.
    pub(crate) fn denial(&self) -> Option<&ApiError> {
        self.found.as_ref().err()
    }

    /// A partition and its records, or an error code. See `KafkaContext::unknown_log` for `retriable`.
    pub(crate) fn partition(
        &self,
        index: i32,
        retriable: i16,
    ) -> Result<(PartitionId, &'a Records), i16> {
        match (partition_id(self.get(), index), self.denial()) {
            (Some(id), _) => Ok((id, self.context.guarded.shen.records())),
            (None, Some(denial)) => Err(kafka_error(denial.code)),
            (None, None) => Err(self.context.unknown_log(retriable)),
        }
    }
}

impl KafkaRequest {
    /// The operation that the API declares.
    pub(crate) fn operation(&self) -> Operation {
        match self.api.permission {
            ApiPermission::Log(operation)
            | ApiPermission::Group(operation)
            | ApiPermission::TransactionalId(operation)
            | ApiPermission::Cluster(operation) => operation,
            ApiPermission::Nothing | ApiPermission::Login => {
                unreachable!("the API has no resources")
            }
        }
    }

    pub(crate) fn find_log<'a>(&self, context: &'a KafkaContext, name: &str) -> NamedLog<'a> {
        self.find_log_for(self.operation(), context, name)
    }

    /// For the logs in a request about a group.
    pub(crate) fn find_log_for<'a>(
        &self,
        operation: Operation,
        context: &'a KafkaContext,
        name: &str,
    ) -> NamedLog<'a> {
        let allowed = self.caller.check(operation, ResourceType::Log, name);
        NamedLog { context, found: allowed.map(|()| context.view().log(name)) }
    }

    pub(crate) fn authorize_log(&self, name: &str) -> Result<(), KafkaError> {
        self.caller.check(self.operation(), ResourceType::Log, name).map_err(error_with_message)
    }

    pub(crate) fn records_of<'a>(
        &self,
        context: &'a KafkaContext,
        log: &str,
    ) -> Result<&'a Records, KafkaError> {
        self.authorize_log(log).map(|()| context.guarded.shen.records())
    }

    pub(crate) fn admin_of<'a>(
        &self,
        context: &'a KafkaContext,
        log: &str,
    ) -> Result<&'a Administration, KafkaError> {
        self.authorize_log(log).map(|()| context.guarded.shen.admin())
    }

    pub(crate) fn admin_to_create<'a>(
        &self,
        context: &'a KafkaContext,
        log: &str,
    ) -> Result<&'a Administration, KafkaError> {
        self.caller.check_log_creation(log).map_err(error_with_message)?;
        Ok(context.guarded.shen.admin())
    }

    pub(crate) fn admin_of_cluster<'a>(
        &self,
        context: &'a KafkaContext,
    ) -> Result<&'a Administration, KafkaError> {
        self.authorize_cluster().map(|()| context.guarded.shen.admin())
    }

    pub(crate) fn groups<'a>(
        &self,
        context: &'a KafkaContext,
        group: &str,
    ) -> Result<&'a Groups, GroupError> {
        self.groups_for(self.operation(), context, group)
    }

    /// For the group in a request about a transaction.
    pub(crate) fn groups_for<'a>(
        &self,
        operation: Operation,
        context: &'a KafkaContext,
        group: &str,
    ) -> Result<&'a Groups, GroupError> {
        self.caller
            .check(operation, ResourceType::Group, group)
            .map_err(GroupError::Unavailable)?;
        Ok(&context.guarded.groups)
    }

    /// It checks the rights of each call itself.
    pub(crate) fn shares(&self, context: &KafkaContext) -> ShareSession {
        context.guarded.shares.for_caller(&self.caller)
    }

    /// The partitions for which a transaction has offsets of a group.
    pub(crate) async fn unstable_offsets(
        &self,
        context: &KafkaContext,
        group: &str,
    ) -> Result<BTreeSet<TopicPartition>, GroupError> {
        self.groups(context, group)?;
        let unstable = context.guarded.transactions.unstable_offsets(group).await;
        unstable.map_err(|error| GroupError::Unavailable(error.into()))
    }

    /// The groups of this node that the caller may see.
    pub(crate) async fn list_groups(
        &self,
        context: &KafkaContext,
        states: &[GroupState],
    ) -> Result<Vec<GroupSummary>, GroupError> {
        let mut groups = context.guarded.groups.list_local(states).await?;
        if !self.caller.may_see(ResourceType::Cluster, CLUSTER_NAME) {
            groups.retain(|it| self.caller.may(self.operation(), ResourceType::Group, &it.group));
        }
        Ok(groups)
    }

    pub(crate) fn transactions<'a>(
        &self,
        context: &'a KafkaContext,
        transactional_id: &str,
    ) -> TransactionResult<&'a Transactions> {
        self.caller.check(self.operation(), ResourceType::TransactionalId, transactional_id)?;
        Ok(&context.guarded.transactions)
    }

    /// The transactions of this node that the caller may see.
    pub(crate) async fn list_transactions(
        &self,
        context: &KafkaContext,
    ) -> TransactionResult<Vec<TransactionSummary>> {
        let mut all = context.guarded.transactions.list_local().await?;
        all.retain(|it| self.caller.may(self.operation(), ResourceType::TransactionalId, &it.name));
        Ok(all)
    }

    pub(crate) async fn change_access(
        &self,
        context: &KafkaContext,
        changes: &[AccessChange],
    ) -> Result<(), KafkaError> {
        self.caller.change_access(&context.guarded.shen, changes).await.map_err(cluster_error)
    }

    pub(crate) fn authorize_cluster(&self) -> Result<(), KafkaError> {
        self.caller
            .check(self.operation(), ResourceType::Cluster, CLUSTER_NAME)
            .map_err(cluster_error)
    }

    /// For the requests about users, rules and quotas.
    pub(crate) fn authorize_management(&self) -> Result<(), KafkaError> {
        match self.caller.check_management(self.operation()) {
            Err(error) if self.caller.is_anonymous() => {
                Err((CLUSTER_AUTHORIZATION_FAILED, error.message))
            }
            checked => checked.map_err(cluster_error),
        }
    }
}

pub(crate) fn cluster_error(error: ApiError) -> KafkaError {
    match error.code {
        ErrorCode::Forbidden => (CLUSTER_AUTHORIZATION_FAILED, error.message),
        _ => error_with_message(error),
    }
}
