//! Requests that every simulated Obelisk answers.

use super::SimObelisk;
use crate::protocol::{CounterView, ObeliskRequest, ObeliskResponse, ObeliskResult, ObeliskStatus};
use pyralog_directory::ClusterState;
use pyralog_model::{
    ApiError, CounterMode, CounterNumber, ErrorCode, Lane, LogicalTime, ProducerId, ScarabId,
};
use std::time::Duration;

/// The size of responses. It is small, so that tests need several of them.
const COMMANDS_MAX: usize = 64;
const CHUNK_BYTES: usize = 100;

impl SimObelisk {
    pub(super) async fn execute(&self, request: ObeliskRequest, is_leader: bool) -> ObeliskResult {
        let request = request.check_directory_version(&self.directory(), is_leader)?;
        match request {
            ObeliskRequest::Echo(bytes) => Ok(ObeliskResponse::Echo(bytes)),
            ObeliskRequest::FetchChanges { after, wait_ms } => self.changes(after, wait_ms).await,
            ObeliskRequest::FetchSnapshot { index, from } => self.snapshot_chunk(index, from),
            ObeliskRequest::NewProducerId => Ok(ObeliskResponse::ProducerId(ProducerId(
                self.allocate(CounterNumber::PRODUCER_IDS, 1),
            ))),
            ObeliskRequest::NewEpochLabels(count) => {
                Ok(ObeliskResponse::EpochLabels(self.allocate(CounterNumber::EPOCHS, count)))
            }
            // One ledger issues all values in order.
            ObeliskRequest::NewProducerIds { count, .. } => Ok(ObeliskResponse::ProducerId(
                ProducerId(self.allocate(CounterNumber::PRODUCER_IDS, count)),
            )),
            ObeliskRequest::NewTransactionIds { count, .. } => Ok(ObeliskResponse::TransactionId(
                self.allocate(CounterNumber::TRANSACTION_IDS, count),
            )),
            ObeliskRequest::NewTransactionId => {
                Ok(ObeliskResponse::TransactionId(self.allocate(CounterNumber::TRANSACTION_IDS, 1)))
            }
            ObeliskRequest::NewIds(count) => Ok(ObeliskResponse::Ids(self.new_ids(count))),
            ObeliskRequest::CausalId { .. } => Ok(ObeliskResponse::Ids(self.new_ids(1))),
            ObeliskRequest::ClaimValues { counter, count } => self.claim(counter, count, is_leader),
            ObeliskRequest::GetCounter(counter) => {
                let value = self.state().cluster.ledger.end(counter);
                Ok(ObeliskResponse::Counter(CounterView { value, durable_bound: value }))
            }
            ObeliskRequest::Status => Ok(self.status(is_leader)),
            _ if !is_leader => Err(elsewhere()),
            request => self.execute_as_leader(request),
        }
    }

    async fn changes(&self, after: u64, wait_ms: u32) -> ObeliskResult {
        let mut index = self.replicated.index.subscribe();
        let timeout = Duration::from_millis(u64::from(wait_ms));
        let rollbacks = self.state().rollbacks;
        let _ = tokio::time::timeout(timeout, index.wait_for(|index| *index > after)).await;
        let last = self.directory().last_index();
        let state = self.state();
        if state.rollbacks != rollbacks {
            return Err(ApiError::new(ErrorCode::Unavailable, "the Obelisk was restarted"));
        }
        if after < state.compacted {
            let bytes = state.snapshot.len() as u64;
            return Ok(ObeliskResponse::SnapshotAvailable { index: state.compacted, bytes });
        }
        if after > last {
            let message = "the directory ends before this index";
            return Err(ApiError::new(ErrorCode::DirectoryDiverged, message));
        }
        let known = usize::try_from(after - state.compacted).expect("a test has few commands");
        let new = usize::try_from(last - after).expect("a test has few commands");
        let commands = state.commands.iter().skip(known).take(new.min(COMMANDS_MAX));
        Ok(ObeliskResponse::Commands(commands.cloned().collect()))
    }

    fn snapshot_chunk(&self, index: u64, from: u64) -> ObeliskResult {
        let state = self.state();
        if index != state.compacted {
            return Ok(ObeliskResponse::SnapshotChunk(Vec::new()));
        }
        let from = usize::try_from(from).unwrap_or(usize::MAX).min(state.snapshot.len());
        let to = (from + CHUNK_BYTES).min(state.snapshot.len());
        Ok(ObeliskResponse::SnapshotChunk(state.snapshot[from..to].to_vec()))
    }

    fn status(&self, is_leader: bool) -> ObeliskResponse {
        let node = self.own().node;
        let ClusterState { directory, ledger } = &self.state().cluster;
        ObeliskResponse::Status(ObeliskStatus {
            node,
            index: directory.last_index(),
            lanes_leased: directory.lanes().count() as u32,
            counters: directory.counter_count() as u64,
            producer_ids: ledger.end(CounterNumber::PRODUCER_IDS),
            epoch_labels: ledger.end(CounterNumber::EPOCHS),
            is_leader,
            term: 1,
        })
    }

    /// Only the leader issues values of exact counters.
    fn claim(&self, counter: CounterNumber, count: u32, is_leader: bool) -> ObeliskResult {
        match self.directory().counter_mode(counter) {
            None => Err(ApiError::new(ErrorCode::CounterNotFound, "no such counter")),
            Some(CounterMode::Exact) if !is_leader => Err(elsewhere()),
            Some(_) => Ok(ObeliskResponse::ValuesClaimed(self.allocate(counter, count))),
        }
    }

    /// Allocates values of a counter and returns the first.
    fn allocate(&self, counter: CounterNumber, count: u32) -> u64 {
        let ledger = &mut self.state().cluster.ledger;
        let last = ledger.end(counter);
        ledger.raise_end(counter, last + u64::from(count));
        last + 1
    }

    /// Issues ids from the last lane, which the directory leases last.
    fn new_ids(&self, count: u32) -> ScarabId {
        let first = self.allocate(CounterNumber::SCARAB_IDS, count);
        let lane = Lane::new(Lane::COUNT - 1).expect("the last lane");
        ScarabId::compose(self.now().plus(first), lane)
    }

    /// The wall clock, made monotonic.
    pub(super) fn now(&self) -> LogicalTime {
        let wall_ms = u64::try_from(self.replicated.clock.wall().0).unwrap_or(0);
        let mut state = self.state();
        state.last_time = LogicalTime::from_unix_ms(wall_ms).max(state.last_time);
        state.last_time
    }
}

fn elsewhere() -> ApiError {
    ApiError::new(ErrorCode::Elsewhere, "another Obelisk leads")
}
