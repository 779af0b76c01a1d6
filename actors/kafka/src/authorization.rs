//! Checks a request against the permission that its API declares. Handlers check before they look a name up, so
//! that a denial does not show whether it exists.

use crate::context::KafkaContext;
use crate::kafka_errors::{CLUSTER_AUTHORIZATION_FAILED, KafkaError, kafka_error};
use crate::request::KafkaRequest;
use pyralog_groups::{GroupError, TransactionResult};
use pyralog_model::{ApiError, CLUSTER_NAME, ErrorCode, Operation, ResourceType};
use pyralog_shen::LogMetadata;
use std::sync::Arc;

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

/// A log that a request names.
pub(crate) struct NamedLog(Result<Option<Arc<LogMetadata>>, ApiError>);

impl NamedLog {
    /// `None` if the log is missing, or the caller may not use it.
    pub(crate) fn get(&self) -> Option<&LogMetadata> {
        self.0.as_ref().ok()?.as_deref()
    }

    /// Why the caller may not use the log.
    pub(crate) fn denial(&self) -> Option<&ApiError> {
        self.0.as_ref().err()
    }

    /// The error code for a partition that was not found. See `KafkaContext::unknown_log` for `retriable`.
    pub(crate) fn error(&self, context: &KafkaContext, retriable: i16) -> i16 {
        self.denial()
            .map_or_else(|| context.unknown_log(retriable), |error| kafka_error(error.code))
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

    pub(crate) fn find_log(&self, context: &KafkaContext, name: &str) -> NamedLog {
        self.find_log_for(self.operation(), context, name)
    }

    /// For the logs in a request about a group.
    pub(crate) fn find_log_for(
        &self,
        operation: Operation,
        context: &KafkaContext,
        name: &str,
    ) -> NamedLog {
        let allowed = self.caller.check(operation, ResourceType::Log, name);
        NamedLog(allowed.map(|()| context.shen.view().log(name)))
    }

    pub(crate) fn authorize_log(&self, name: &str) -> Result<(), KafkaError> {
        self.caller
            .check(self.operation(), ResourceType::Log, name)
            .map_err(|it| (kafka_error(it.code), it.message))
    }

    pub(crate) fn authorize_group(&self, name: &str) -> Result<(), GroupError> {
        self.caller
            .check(self.operation(), ResourceType::Group, name)
            .map_err(GroupError::Unavailable)
    }

    pub(crate) fn authorize_transactional_id(&self, name: &str) -> TransactionResult<()> {
        Ok(self.caller.check(self.operation(), ResourceType::TransactionalId, name)?)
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
        code => (kafka_error(code), error.message),
    }
}
