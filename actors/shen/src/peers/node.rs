//! Calls to another node. Every error names the node.

use super::message::{Message, MessageBody, MessageReader};
use super::protocol::{
    PeerRequest, PeerResponse, RequestHead, decode, decode_found, encode, split_batches,
};
use super::{PeerSendError, PeerTransport, Peers};
use crate::records::{FindKey, PartitionView, ReadResponse};
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::Request;
use pyralog_model::{
    ApiError, ErrorCode, Isolation, LeaderEpoch, LogNumber, NodeName, Offset, PartitionId,
};
use pyralog_partition::{AppendResponse, FoundRecord};
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::timeout;

/// A node that sends nothing for so long is dead. While it works it sends a byte every second.
const SILENCE_MAX: Duration = Duration::from_secs(5);
/// A long request may take longer than [`SILENCE_MAX`] to reach the node, at this rate.
const BYTES_PER_SECOND_MIN: usize = 4 << 20;

/// Another node that has partitions.
#[derive(Debug, Clone)]
pub(crate) struct PeerNode {
    pub(crate) peers: Peers,
    pub(crate) name: NodeName,
    /// The address for other nodes, if it has one.
    pub(crate) endpoint: Option<String>,
    /// The last command in this node's copy of the directory.
    pub(crate) directory_index: u64,
}

/// A call in its own task. Dropping it cancels the call.
#[derive(Debug)]
pub struct PeerTask<T>(pub(super) JoinHandle<Result<T, ApiError>>);

impl<T> Future for PeerTask<T> {
    type Output = Result<T, ApiError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let ended = Pin::new(&mut self.0).poll(context);
        ended.map(|ended| ended.unwrap_or_else(|_| Err(ApiError::unavailable("this node"))))
    }
}

impl<T> Drop for PeerTask<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Chooses the request that carries an append.
#[derive(Debug, Clone, Copy)]
pub(crate) enum PeerAppendMode {
    Plain,
    Internal,
    Tentative,
}

/// Why there is no response.
enum CallFailure {
    /// The node did not receive the request.
    NotSent(String),
    /// The node may have executed the request.
    Unknown(String),
}

impl PeerNode {
    /// Sends a request that may be executed although it fails here, because it changes nothing.
    pub(super) async fn call(
        &self,
        request: PeerRequest,
        payload: Vec<Bytes>,
    ) -> Result<(PeerResponse, Bytes), ApiError> {
        self.send(request, payload).await.unwrap_or_else(|failure| {
            let (CallFailure::NotSent(cause) | CallFailure::Unknown(cause)) = failure;
            Err(self.unreachable(&cause))
        })
    }

    /// Sends a request that changes something.
    ///
    /// # Errors
    /// `timeout` if the node may have executed the request. It must not be repeated blindly.
    pub(super) async fn call_once(
        &self,
        request: PeerRequest,
        payload: Vec<Bytes>,
    ) -> Result<(PeerResponse, Bytes), ApiError> {
        self.send(request, payload).await.unwrap_or_else(|failure| match failure {
            CallFailure::NotSent(cause) => Err(self.unreachable(&cause)),
            CallFailure::Unknown(cause) => Err(ApiError::new(
                ErrorCode::Timeout,
                format!(
                    "node '{}' stopped responding ({cause}); the change may or may not be made",
                    self.name
                ),
            )),
        })
    }

    fn unreachable(&self, cause: &str) -> ApiError {
        let message = format!(
            "node '{}' does not respond ({cause}); its partitions are available when it is back",
            self.name
        );
        ApiError::new(ErrorCode::Unavailable, message)
    }

    /// The error for a response that does not fit its request.
    pub(super) fn unexpected(&self) -> ApiError {
        let message = format!("node '{}' gave an unexpected response; please report it", self.name);
        ApiError::new(ErrorCode::Internal, message)
    }

    /// Runs on the runtime of the connections, because queries run on another one.
    async fn send(
        &self,
        request: PeerRequest,
        payload: Vec<Bytes>,
    ) -> Result<Result<(PeerResponse, Bytes), ApiError>, CallFailure> {
        let Some(endpoint) = self.endpoint.clone() else {
            return Err(CallFailure::NotSent("it has no address for other nodes".to_owned()));
        };
        let head = encode(&RequestHead { directory_index: self.directory_index, request });
        let transport = Arc::clone(&self.peers.transport);
        let exchange = exchange(transport, endpoint, Message { head, payload }, SILENCE_MAX);
        let exchange = PeerTask(self.peers.runtime.spawn(async move { Ok(exchange.await) }));
        let (head, payload) = match exchange.await {
            Ok(exchanged) => exchanged?,
            Err(stopping) => return Ok(Err(stopping)),
        };
        let response = decode::<Result<PeerResponse, ApiError>>(&head).flatten();
        Ok(response.map(|response| (response, payload)).map_err(|error| self.explain(error)))
    }

    fn explain(&self, error: ApiError) -> ApiError {
        match error.code {
            // The copies of the directory differ for a moment, for example while a partition moves.
            ErrorCode::Elsewhere => {
                let message =
                    format!("node '{}' does not serve the partition; try again", self.name);
                ApiError::new(ErrorCode::Unavailable, message)
            }
            ErrorCode::Unavailable | ErrorCode::Overloaded | ErrorCode::NotSupported => {
                ApiError::new(error.code, format!("node '{}': {}", self.name, error.message))
            }
            _ => error,
        }
    }
}

/// Sends a message and receives the response. Fails when the node sends nothing for `silence_max`.
async fn exchange(
    transport: Arc<dyn PeerTransport>,
    endpoint: String,
    message: Message,
    silence_max: Duration,
) -> Result<(Bytes, Bytes), CallFailure> {
    let payload_bytes: usize = message.payload.iter().map(Bytes::len).sum();
    let transfer_time = Duration::from_secs((payload_bytes / BYTES_PER_SECOND_MIN) as u64);
    let request = Request::post("/").body(MessageBody::new(message));
    let sent = transport.send(&endpoint, request.expect("the request is valid"));
    let silent = || CallFailure::Unknown(format!("no byte for {} s", silence_max.as_secs()));
    let response = timeout(silence_max + transfer_time, sent).await.map_err(|_| silent())?;
    let response = response.map_err(|error| match error {
        PeerSendError::NotSent(cause) => CallFailure::NotSent(cause),
        PeerSendError::Unknown(cause) => CallFailure::Unknown(cause),
    })?;
    let mut body = response.into_body();
    let mut reader = MessageReader::default();
    while let Some(frame) = timeout(silence_max, body.frame()).await.map_err(|_| silent())? {
        let frame = frame.map_err(|error| CallFailure::Unknown(error.to_string()))?;
        if let Ok(piece) = frame.into_data() {
            reader.push(piece).map_err(|error| CallFailure::Unknown(error.to_string()))?;
        }
    }
    reader.finish().map_err(|error| CallFailure::Unknown(error.to_string()))
}

/// The operations on partitions.
impl PeerNode {
    /// Appends batches. Returns when they are as durable as the log promises.
    ///
    /// # Errors
    /// `timeout` if the batches may be stored. After `unavailable` they are not.
    pub(crate) async fn append(
        &self,
        partition: PartitionId,
        batches: Vec<Bytes>,
        mode: PeerAppendMode,
    ) -> Result<AppendResponse, ApiError> {
        let request = match mode {
            PeerAppendMode::Plain => PeerRequest::Append(partition),
            PeerAppendMode::Internal => PeerRequest::AppendInternal(partition),
            PeerAppendMode::Tentative => PeerRequest::AppendTentative(partition),
        };
        match self.call_once(request, batches).await? {
            (PeerResponse::Appended { base_offset, log_start, durability, append_time }, _) => {
                Ok(AppendResponse { base_offset, log_start, durability, append_time })
            }
            _ => Err(self.unexpected()),
        }
    }

    pub(crate) async fn read(
        &self,
        partition: PartitionId,
        from: Offset,
        bytes_max: usize,
        isolation: Isolation,
    ) -> Result<ReadResponse, ApiError> {
        let bytes_max = u32::try_from(bytes_max).unwrap_or(u32::MAX);
        let request = match isolation {
            Isolation::ReadCommitted => PeerRequest::Read { partition, from, bytes_max },
            Isolation::ReadUncommitted => {
                PeerRequest::ReadUncommitted { partition, from, bytes_max }
            }
        };
        let (response, payload) = self.call(request, Vec::new()).await?;
        let (scarab_bases, watermarks) = response.into_read().ok_or_else(|| self.unexpected())?;
        let bytes = payload.len();
        let batches = split_batches(payload)?;
        match batches.len() == scarab_bases.len() {
            true => Ok(ReadResponse { batches, scarab_bases, bytes, watermarks }),
            false => Err(self.unexpected()),
        }
    }

    /// Offsets and sizes of partitions, in the order of `partitions`.
    pub(crate) async fn describe(
        &self,
        partitions: Vec<PartitionId>,
    ) -> Result<Vec<Result<PartitionView, ApiError>>, ApiError> {
        let count = partitions.len();
        let (response, inexact) = self.call(PeerRequest::Describe(partitions), Vec::new()).await?;
        let views = response
            .into_views()
            .filter(|views| views.len() == count)
            .ok_or_else(|| self.unexpected())?;
        let complete = |(index, view)| match view {
            Ok(view) => {
                Ok(PartitionView { is_start_exact: inexact.get(index) != Some(&1), ..view })
            }
            Err(error) => Err(self.explain(error)),
        };
        Ok(views.into_iter().enumerate().map(complete).collect())
    }

    /// Waits until one of the partitions has a record at its offset, or a while has passed. Returns
    /// the last stable offsets, in the order of `ends`.
    pub(crate) async fn wait_for_records(
        &self,
        ends: Vec<(PartitionId, Offset)>,
    ) -> Result<Vec<Offset>, ApiError> {
        let count = ends.len();
        match self.call(PeerRequest::WaitForRecords(ends), Vec::new()).await? {
            (PeerResponse::StableEnds(offsets), _) if offsets.len() == count => Ok(offsets),
            _ => Err(self.unexpected()),
        }
    }

    pub(crate) async fn find_key(
        &self,
        log: LogNumber,
        partitions: Vec<u32>,
        find: &FindKey,
    ) -> Result<Vec<FoundRecord>, ApiError> {
        let request = PeerRequest::FindKey {
            log,
            partitions,
            key: find.key.to_vec(),
            before: find.before,
            records_max: u32::try_from(find.records_max).unwrap_or(u32::MAX),
            timeout_ms: u64::try_from(find.timeout.as_millis()).unwrap_or(u64::MAX),
        };
        match self.call(request, Vec::new()).await? {
            (PeerResponse::Found(records), payload) => {
                decode_found((log, &find.key), records, payload)
            }
            _ => Err(self.unexpected()),
        }
    }

    pub(crate) async fn batch_at_time(
        &self,
        partition: PartitionId,
        timestamp_ms: i64,
        from: Offset,
    ) -> Result<Option<Bytes>, ApiError> {
        self.one_batch(PeerRequest::BatchAtTime { partition, timestamp_ms, from }).await
    }

    pub(crate) async fn newest_batch(
        &self,
        partition: PartitionId,
    ) -> Result<Option<Bytes>, ApiError> {
        self.one_batch(PeerRequest::NewestBatch(partition)).await
    }

    async fn one_batch(&self, request: PeerRequest) -> Result<Option<Bytes>, ApiError> {
        match self.call(request, Vec::new()).await? {
            (PeerResponse::Batch, payload) => Ok(split_batches(payload)?.into_iter().next()),
            _ => Err(self.unexpected()),
        }
    }

    pub(crate) async fn epoch_end(
        &self,
        partition: PartitionId,
        epoch: LeaderEpoch,
    ) -> Result<Option<(LeaderEpoch, Offset)>, ApiError> {
        match self.call(PeerRequest::EpochEnd(partition, epoch), Vec::new()).await? {
            (PeerResponse::EpochEnd(end), _) => Ok(end),
            _ => Err(self.unexpected()),
        }
    }

    pub(crate) async fn delete_records(
        &self,
        partition: PartitionId,
        before: Offset,
    ) -> Result<Offset, ApiError> {
        let request = PeerRequest::DeleteRecords { partition, before };
        match self.call_once(request, Vec::new()).await? {
            (PeerResponse::Deleted { log_start }, _) => Ok(log_start),
            _ => Err(self.unexpected()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peers::PeerResponseBody;
    use futures::future::BoxFuture;
    use http_body_util::BodyExt;
    use hyper::Response;
    use tokio::time::sleep;

    const SILENCE_MAX: Duration = Duration::from_millis(300);

    /// Responds after three times [`SILENCE_MAX`]. Sends zeros until then if `is_alive`.
    #[derive(Debug)]
    struct SlowNode {
        is_alive: bool,
    }

    impl PeerTransport for SlowNode {
        fn send(
            &self,
            _: &str,
            _: Request<MessageBody>,
        ) -> BoxFuture<'static, Result<Response<PeerResponseBody>, PeerSendError>> {
            let interval = if self.is_alive { SILENCE_MAX / 10 } else { Duration::from_secs(60) };
            let work = async {
                sleep(3 * SILENCE_MAX).await;
                Message { head: vec![1], payload: Vec::new() }
            };
            let body = MessageBody::later(work, interval).map_err(|never| match never {});
            Box::pin(async { Ok(Response::new(body.boxed_unsync())) })
        }
    }

    #[pyralog_scheduler::test]
    async fn a_silent_node_is_dead_and_a_busy_one_is_not() {
        let call = |is_alive| {
            let node = Arc::new(SlowNode { is_alive });
            exchange(node, "node".to_owned(), Message::default(), SILENCE_MAX)
        };
        assert!(matches!(call(false).await, Err(CallFailure::Unknown(_))));
        let (head, _) = call(true).await.ok().unwrap();
        assert_eq!(&head[..], [1]);
    }
}
