//! Fetch: returns record batches from an offset on, and waits for new ones if necessary.
//!
//! ```text
//!   read all partitions ──▶ enough bytes? ──yes──▶ response
//!        ▲                    │no
//!        └── a record was appended ┴── the max wait is over ──▶ response
//! ```
//!
//! Batches go to the socket as the producer sent them, unless compaction has removed records from
//! them. The first batch may begin before the requested offset, and may be larger than the limits:
//! otherwise a consumer could never get past it. Batches without any requested record are left out.

mod append_watch;
mod cold_reads;
mod pass;
mod quota_turn;
mod racks;
mod read_ahead;
mod read_positions;
mod read_records;
mod request;
mod response;
mod session;

pub(crate) use pass::check_leader_epoch;
pub(crate) use quota_turn::QuotaTurn;
pub(crate) use request::{
    FetchPartition, FetchRequest, FetchTopic, ForgottenTopic, read_isolation,
};

use crate::context::{ConnectionAddresses, KafkaContext};
use crate::handlers::shares::ShareFetchSession;
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use append_watch::AppendWatch;
use cold_reads::ColdReads;
use pass::FetchPass;
use racks::RackRouting;
use read_ahead::ReadAhead;
use read_positions::ReadPositions;
use response::FetchResponse;
use session::FetchSession;
use std::time::Duration;
use tokio::time::Instant;

/// The longest wait, whatever the client requests.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// A waiting request keeps its memory, which all connections share. A request above this size,
/// with some 8,000 partitions, therefore waits for a short time only.
const LARGE_REQUEST_BYTES: usize = 256 << 10;
const LARGE_REQUEST_WAIT_MAX: Duration = Duration::from_millis(100);

/// How long to wait for further records after the first ones that were not enough. Without this
/// delay, a fetch for many bytes would read all partitions after each new record.
const APPEND_BATCHING_DELAY: Duration = Duration::from_millis(5);

/// How often a waiting fetch looks at the rights and the quota of its user.
pub(crate) const RECHECK_INTERVAL: Duration = Duration::from_millis(600);

/// What a connection keeps between its fetches.
#[derive(Default)]
pub(crate) struct FetchState {
    session: Option<FetchSession>,
    ahead: ReadAhead,
    pub(crate) turn: QuotaTurn,
    watch: AppendWatch,
    positions: ReadPositions,
    pub(crate) share_session: Option<ShareFetchSession>,
}

pub(crate) async fn handle(
    context: &KafkaContext,
    addresses: ConnectionAddresses,
    request: &KafkaRequest,
    FetchState { session, ahead, turn, watch, positions, .. }: &mut FetchState,
) -> Result<KafkaResponse, CloseReason> {
    let mut fetch = FetchRequest::read(request)?;
    let mut session = match session::apply(session, context, request, &mut fetch) {
        Ok(session) => session,
        Err(error) => return Ok(response::session_error(request, error)),
    };
    let wait_max = match request.body.len() {
        ..=LARGE_REQUEST_BYTES => WAIT_MAX,
        _ => LARGE_REQUEST_WAIT_MAX,
    };
    let deadline = Instant::now() + Duration::from_millis(fetch.max_wait_ms).min(wait_max);
    let wait = turn.wait_time(&request.caller);
    if !wait.is_zero() {
        // Not all clients wait by themselves.
        tokio::time::sleep(wait.min(RECHECK_INTERVAL)).await;
    }
    if wait > RECHECK_INTERVAL {
        // As at Kafka, the consumer gets no records. Only a response with all partitions can begin a session.
        let session_id = if fetch.session_epoch > 0 { fetch.session_id } else { 0 };
        return Ok(response::throttled(request, session_id, turn.wait_time(&request.caller)));
    }
    let quota_bytes = QuotaTurn::bytes_max(&request.caller);
    if session.is_none() && quota_bytes < fetch.bytes_max {
        turn.rotate(&mut fetch);
    }
    // Whole batches seldom fill the limit exactly.
    (fetch.bytes_min, fetch.bytes_max) =
        (fetch.bytes_min.min(quota_bytes.div_ceil(2)), fetch.bytes_max.min(quota_bytes));
    let routing = RackRouting::new(context, addresses, &fetch);
    let mut cold = ColdReads::default();
    let bytes_min = fetch.bytes_min.min(fetch.bytes_max);
    loop {
        let logs: Vec<_> =
            fetch.topics.iter().map(|topic| topic.key.readable_log(context, request)).collect();
        watch.begin_pass();
        let response =
            FetchResponse::start(context, addresses, request, &fetch, session.as_deref_mut());
        let pass = FetchPass::run(
            context,
            request,
            (&fetch, logs),
            &routing,
            (&mut cold, watch, positions),
            ahead,
            response,
        )
        .await;
        if pass.must_respond || pass.bytes >= bytes_min || Instant::now() >= deadline {
            turn.end(&request.caller, pass.bytes);
            watch.end_fetch(context);
            if pass.bytes >= read_ahead::BYTES_MIN {
                // The reads ahead start before this task is busy with the socket.
                tokio::task::yield_now().await;
            }
            return Ok(pass.into_response(request));
        }
        let has_some = pass.bytes > 0;
        // Release the memory of the records while waiting.
        drop(pass);
        tokio::select! {
            biased;
            () = watch.wait(deadline) => {}
            () = cold.wait() => {}
            () = async { tokio::time::sleep(RECHECK_INTERVAL).await }, if request.caller.can_lose_rights() => {}
        }
        if has_some {
            tokio::time::sleep_until((Instant::now() + APPEND_BATCHING_DELAY).min(deadline)).await;
        }
    }
}
