//! Fetch sessions (KIP-227): the node remembers the partitions of a consumer. A request then names only the
//! partitions whose position has changed, and a response only those with news.
//!
//! A session belongs to its connection and ends with it. So no other client can use or evict it. A client
//! whose session is unknown begins a new one. If sessions have no more memory, it goes on without one.

use super::pass::FetchedPartition;
use super::request::{FetchPartition, FetchRequest, FetchTopic, TopicKey, has_topic_ids};
use crate::context::KafkaContext;
use crate::kafka_errors::{FETCH_SESSION_ID_NOT_FOUND, INVALID_FETCH_SESSION_EPOCH};
use crate::request::KafkaRequest;
use pyralog_model::Offset;
use std::collections::BTreeMap;
use tokio::sync::OwnedSemaphorePermit;

/// What a partition takes in a session and in the fetch that runs, without the name of its topic.
const PARTITION_BYTES: usize = 512;

pub(super) struct FetchSession {
    pub(super) id: i32,
    /// The epoch that the next request must have.
    epoch: i32,
    has_topic_ids: bool,
    partitions: BTreeMap<(TopicKey, i32), SessionPartition>,
    last_turn: u64,
    memory: OwnedSemaphorePermit,
}

struct SessionPartition {
    request: FetchPartition,
    /// The log start and the high watermark that the client knows. `None` at first, and after an error.
    known: Option<(Offset, Offset)>,
    /// Partitions are read in this order. One that gets records goes to the end, so that it cannot fill
    /// every response.
    turn: u64,
}

/// Begins, continues or ends the session of a connection. Afterwards `fetch` has all partitions to read.
/// Returns the session of this request, or the error code of the response.
pub(super) fn apply<'a>(
    slot: &'a mut Option<FetchSession>,
    context: &KafkaContext,
    request: &KafkaRequest,
    fetch: &mut FetchRequest,
) -> Result<Option<&'a mut FetchSession>, i16> {
    let named = slot.take_if(|session| session.id == fetch.session_id);
    match fetch.session_epoch {
        ..0 => return Ok(None),
        0 => {
            drop((named, slot.take()));
            fetch.forgotten.clear();
            *slot = FetchSession::new(context, request)
                .and_then(|session| session.updated(context, fetch));
        }
        epoch => {
            let session = named.filter(|session| session.has_topic_ids == has_topic_ids(request));
            let session = session.ok_or(FETCH_SESSION_ID_NOT_FOUND)?;
            if session.epoch != epoch {
                return Err(INVALID_FETCH_SESSION_EPOCH);
            }
            *slot = Some(session.updated(context, fetch).ok_or(FETCH_SESSION_ID_NOT_FOUND)?);
        }
    }
    if let Some(session) = slot {
        fetch.topics = session.topics();
    }
    Ok(slot.as_mut())
}

impl FetchSession {
    fn new(context: &KafkaContext, request: &KafkaRequest) -> Option<FetchSession> {
        Some(FetchSession {
            id: context.next_session_id(),
            epoch: 0,
            has_topic_ids: has_topic_ids(request),
            partitions: BTreeMap::new(),
            last_turn: 0,
            memory: context.try_acquire_session_memory(0)?,
        })
    }

    /// `None` if the new partitions do not fit into the memory of sessions.
    fn updated(mut self, context: &KafkaContext, fetch: &FetchRequest) -> Option<FetchSession> {
        self.epoch = self.epoch.checked_add(1).unwrap_or(1);
        for topic in &fetch.topics {
            let key = topic.key.detached();
            for request in topic.partitions.iter().copied() {
                if let Some(known) = self.partitions.get_mut(&(key.clone(), request.index)) {
                    known.request = request;
                    continue;
                }
                self.memory.merge(context.try_acquire_session_memory(partition_bytes(&key))?);
                self.last_turn += 1;
                let partition = SessionPartition { request, known: None, turn: self.last_turn };
                self.partitions.insert((key.clone(), request.index), partition);
            }
        }
        for topic in &fetch.forgotten {
            for index in &topic.partitions {
                if self.partitions.remove(&(topic.key.clone(), *index)).is_some() {
                    drop(self.memory.split(partition_bytes(&topic.key)));
                }
            }
        }
        Some(self)
    }

    fn topics(&self) -> Vec<FetchTopic> {
        let mut partitions: Vec<_> =
            self.partitions.iter().map(|((key, _), partition)| (key, partition)).collect();
        partitions.sort_unstable_by_key(|(_, partition)| partition.turn);
        let topic = |run: &[(&TopicKey, &SessionPartition)]| FetchTopic {
            key: run[0].0.clone(),
            partitions: run.iter().map(|(_, partition)| partition.request).collect(),
        };
        partitions.chunk_by(|a, b| a.0 == b.0).map(topic).collect()
    }

    /// Returns true if the response must have this partition, and notes that the client gets it.
    pub(super) fn note_response(
        &mut self,
        key: &TopicKey,
        index: i32,
        fetched: &FetchedPartition,
    ) -> bool {
        let Some(partition) = self.partitions.get_mut(&(key.clone(), index)) else { return true };
        if fetched.bytes > 0 {
            self.last_turn += 1;
            partition.turn = self.last_turn;
        }
        let marks = fetched.watermarks.filter(|_| !fetched.is_urgent());
        let known = marks.map(|marks| (marks.log_start, marks.high));
        std::mem::replace(&mut partition.known, known) != known
            || known.is_none()
            || fetched.bytes > 0
    }
}

/// The name counts twice, because a response may repeat it for each partition.
fn partition_bytes(key: &TopicKey) -> usize {
    PARTITION_BYTES + 2 * key.bytes()
}
