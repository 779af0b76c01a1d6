//! The requests of each API, for `/metrics`.

use crate::kafka_errors::NONE;
use crate::request::CloseReason;
use crate::response::KafkaResponse;
use crate::supported_apis::SUPPORTED_APIS;
use kafka_protocol::messages::ApiKey;
use pyralog_listener::{RequestCounts, RequestMetrics};
use std::sync::Arc;
use std::time::Duration;

/// Counts the requests of all connections. Clones share the counters.
#[derive(Debug, Clone)]
pub struct KafkaMetrics {
    /// The index is the key of the API.
    apis: Arc<[RequestMetrics]>,
}

impl Default for KafkaMetrics {
    fn default() -> KafkaMetrics {
        let key_max = SUPPORTED_APIS.iter().map(|api| api.key as usize).max().unwrap_or(0);
        KafkaMetrics { apis: (0..=key_max).map(|_| RequestMetrics::default()).collect() }
    }
}

impl KafkaMetrics {
    /// Each API that has had a request, by its name. An error is the first error code in a response, or
    /// `closed` if the request has ended its connection.
    pub fn counts(&self) -> Vec<(String, RequestCounts)> {
        let counts = |key: ApiKey| (format!("{key:?}"), self.apis[key as usize].counts());
        SUPPORTED_APIS.iter().map(|api| counts(api.key)).filter(|it| it.1.requests > 0).collect()
    }

    pub(crate) fn record(
        &self,
        api: ApiKey,
        duration: Duration,
        outcome: &Result<Option<KafkaResponse>, CloseReason>,
    ) {
        let Ok(response) = outcome else { return self.record_closed(api, duration) };
        let code = response.as_ref().map(|response| response.first_error);
        self.apis[api as usize].record(duration, code.filter(|code| *code != NONE));
    }

    /// Counts a request that has ended its connection.
    pub(crate) fn record_closed(&self, api: ApiKey, duration: Duration) {
        self.apis[api as usize].record(duration, Some("closed"));
    }
}
