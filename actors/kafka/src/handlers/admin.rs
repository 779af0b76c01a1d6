//! Shared by the handlers of admin requests: timeouts, error messages, and checks.

use crate::context::KafkaContext;
use crate::kafka_errors::{INVALID_REPLICA_ASSIGNMENT, INVALID_REQUEST, REQUEST_TIMED_OUT};
pub(super) use crate::kafka_errors::{KafkaError, error_with_message};
use crate::request::KafkaRequest;
use crate::response::KafkaResponse;
use crate::wire::WireWriter;
use pyralog_model::{ApiError, NodeNumber};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

/// The longest timeout that a client gets.
const TIMEOUT_MAX: Duration = Duration::from_secs(300);

/// The shortest timeout that a client gets. Some clients send 0 and mean "no limit". A change
/// that needs one disk sync takes less than this.
const TIMEOUT_MIN: Duration = Duration::from_secs(5);

/// The most error messages in one response. Without a limit, the response to a request with a
/// million unknown names would be many times larger than the request.
const ERROR_MESSAGES_MAX: usize = 250;

/// Limits the error messages of one response.
pub(super) struct ErrorMessages {
    remaining: usize,
}

impl Default for ErrorMessages {
    fn default() -> ErrorMessages {
        ErrorMessages { remaining: ERROR_MESSAGES_MAX }
    }
}

impl ErrorMessages {
    /// Returns the message, or `None` if the response has enough of them.
    pub(super) fn limit(&mut self, message: String) -> Option<String> {
        self.remaining = self.remaining.checked_sub(1)?;
        Some(message)
    }

    /// Writes the error code and the message of a result.
    pub(super) fn write(&mut self, result: Result<(), KafkaError>, out: &mut WireWriter) {
        let (code, message) = self.code_and_message(result);
        out.error_code(code);
        out.nullable_string(message.as_deref());
    }

    /// The error code and the message of a result.
    pub(super) fn code_and_message(
        &mut self,
        result: Result<(), KafkaError>,
    ) -> (i16, Option<String>) {
        match result {
            // A success has no warning, because older versions of Sarama take any message for an error.
            Ok(()) => (0, None),
            Err((code, message)) => (code, self.limit(message)),
        }
    }
}

/// The response about reassignments for a client that lacks the right on the cluster.
pub(super) fn denied_reassignments(request: &KafkaRequest, error: KafkaError) -> KafkaResponse {
    let mut out = WireWriter::new(request.is_flexible(), 256);
    out.i32(0); // throttle time
    ErrorMessages::default().write(Err(error), &mut out);
    out.count(0);
    out.end_struct();
    KafkaResponse::written(request, &mut out)
}

/// Refuses a request with so many changes of users, rules or quotas that they would take much memory.
pub(super) fn check_change_count(count: usize) -> Result<(), KafkaError> {
    match count <= 10_000 {
        true => Ok(()),
        false => Err((INVALID_REQUEST, "a request has at most 10,000 entries".to_owned())),
    }
}

/// The time at which a client stops waiting.
pub(super) fn deadline(timeout_ms: i32) -> Instant {
    let timeout = Duration::from_millis(timeout_ms.max(0) as u64);
    Instant::now() + timeout.clamp(TIMEOUT_MIN, TIMEOUT_MAX)
}

/// Waits for a change until the client stops waiting. The change may still happen afterwards.
pub(super) async fn wait_until<T>(
    deadline: Instant,
    change: impl Future<Output = Result<T, ApiError>>,
) -> Result<T, KafkaError> {
    match tokio::time::timeout_at(deadline, change).await {
        Ok(changed) => changed.map_err(error_with_message),
        Err(_) => Err((REQUEST_TIMED_OUT, "not done in time; it may still be done".to_owned())),
    }
}

/// The keys that occur more than once.
pub(super) fn duplicates<K: Ord + Clone>(keys: impl Iterator<Item = K>) -> BTreeSet<K> {
    let mut keys: Vec<K> = keys.collect();
    keys.sort_unstable();
    keys.windows(2).filter(|pair| pair[0] == pair[1]).map(|pair| pair[0].clone()).collect()
}

/// The nodes that a client may assign partitions to: the Pyramids that are up.
pub(super) struct AssignableNodes(BTreeSet<NodeNumber>);

impl AssignableNodes {
    pub(super) fn new(context: &KafkaContext) -> AssignableNodes {
        AssignableNodes(context.view().pyramids_up())
    }

    /// Like `check`, for a partition that exists. Its `present` nodes can stay also if they are down.
    pub(super) fn check_with(
        &self,
        present: &[NodeNumber],
        replicas: impl Iterator<Item = i32>,
    ) -> Result<Vec<NodeNumber>, KafkaError> {
        AssignableNodes(self.0.iter().chain(present).copied().collect()).check(replicas)
    }

    /// Returns the nodes of a partition. The first one takes the writes.
    pub(super) fn check(
        &self,
        replicas: impl Iterator<Item = i32>,
    ) -> Result<Vec<NodeNumber>, KafkaError> {
        let replicas: Vec<i32> = replicas.collect();
        let find = |id: &i32| self.0.iter().find(|node| node.0 as i32 == *id).copied();
        let nodes: Option<Vec<NodeNumber>> = replicas.iter().map(find).collect();
        let is_distinct = replicas.iter().collect::<BTreeSet<_>>().len() == replicas.len();
        nodes.filter(|nodes| is_distinct && !nodes.is_empty()).ok_or_else(|| {
            let nodes: Vec<u32> = self.0.iter().map(|node| node.0).collect();
            let message = format!(
                "a partition cannot be placed on {replicas:?}: name different nodes, of which these \
                 are up: {nodes:?}"
            );
            (INVALID_REPLICA_ASSIGNMENT, message)
        })
    }
}
