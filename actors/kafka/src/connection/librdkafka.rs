//! Ends the hang of librdkafka in `send_offsets_to_transaction`.
//!
//! After AddOffsetsToTxn the client needs the coordinator of the group. It may wait for a broker that it has dropped,
//! or its search may fail. It has no timer for either case (`rd_kafka_coord_req_fsm`), and searches again only when
//! one of its connections opens or closes.
//!
//! So the node closes the client's separate connection to the coordinator of the transaction, if that falls silent.
//! The client opens it again at once, reports no error, and keeps its transaction. Its other connections must stay,
//! because the search needs one.

use crate::client_library::ClientLibrary;
use crate::context::KafkaContext;
use crate::request::KafkaRequest;
use kafka_protocol::messages::ApiKey;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::Instant;

/// The client searches at most once a second.
const SILENCE_MAX: Duration = Duration::from_secs(5);
/// The connections of a node ask the coordinators at most this often.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(1);

/// What the requests of a connection have shown.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Librdkafka {
    /// The client has not named this library.
    Absent,
    /// The connection replaced another one at this time, and has not shown its purpose. AddOffsetsToTxn may have
    /// been sent on the other one.
    Reconnected(Instant),
    /// A transaction with offsets is open.
    InOffsets,
    Ordinary,
}

impl Librdkafka {
    pub(super) fn after(self, request: &KafkaRequest) -> Librdkafka {
        match (self, request.api.key) {
            // The client counts its requests to a broker from 1, over all connections.
            (Self::Absent, ApiKey::ApiVersions) if request.library == ClientLibrary::Librdkafka => {
                match request.correlation_id > 1 {
                    true => Self::Reconnected(Instant::now()),
                    false => Self::Ordinary,
                }
            }
            (Self::Absent, _) => self,
            (_, ApiKey::AddOffsetsToTxn) => Self::InOffsets,
            // A client that hangs still sends these.
            (_, ApiKey::SaslHandshake | ApiKey::SaslAuthenticate) => self,
            (_, ApiKey::Metadata | ApiKey::AddPartitionsToTxn) => self,
            _ => Self::Ordinary,
        }
    }

    pub(super) fn idle_timeout(self, usual: Duration) -> Duration {
        match self {
            Self::Reconnected(_) | Self::InOffsets => usual.min(SILENCE_MAX),
            Self::Absent | Self::Ordinary => usual,
        }
    }

    /// True if the client of a silent connection may hang.
    pub(super) async fn may_hang(&mut self, context: &KafkaContext) -> bool {
        let Self::Reconnected(opened) = *self else { return *self == Self::InOffsets };
        let (at, age) = context.oldest_offsets.look_up(context).await;
        let is_older = age.map(|age| age > at.saturating_duration_since(opened));
        if is_older == Some(false) {
            *self = Self::Ordinary;
        }
        is_older == Some(true)
    }
}

/// The last lookup of the cluster's oldest unfinished transaction with offsets.
#[derive(Default)]
pub(crate) struct OldestOffsets(Mutex<Option<(Instant, Option<Duration>)>>);

impl OldestOffsets {
    /// A recent time, and the age of that transaction then. The age is unknown while a coordinator is missing.
    async fn look_up(&self, context: &KafkaContext) -> (Instant, Option<Duration>) {
        let mut last = self.0.lock().await;
        if let Some(recent) = last.filter(|(at, _)| at.elapsed() < LOOKUP_INTERVAL) {
            return recent;
        }
        let age = context.age_of_oldest_offsets().await;
        *last.insert((Instant::now(), age))
    }
}
