//! Recognises the libraries of clients whose habits need other answers.

use crate::request::KafkaRequest;
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest};

/// What the ApiVersions requests of a connection have shown.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum ClientLibrary {
    /// No ApiVersions, or only version 2: kafkajs, or an old release of Sarama or of Java's client.
    #[default]
    Unnamed,
    Librdkafka,
    KafkaPython,
    Other,
}

impl ClientLibrary {
    pub(crate) fn after(self, request: &KafkaRequest) -> ClientLibrary {
        let is_open = matches!(self, Self::Unnamed | Self::Other);
        if !is_open || request.api.key != ApiKey::ApiVersions || request.version == 2 {
            return self;
        }
        request.decode().map_or(Self::Other, |body| Self::named_in(&body))
    }

    /// Bindings of librdkafka send their own names, such as `rust-rdkafka` and `confluent-kafka-python`.
    fn named_in(body: &ApiVersionsRequest) -> ClientLibrary {
        match body.client_software_name.as_str() {
            "kafka-python" => Self::KafkaPython,
            name if name.contains("rdkafka") || name.starts_with("confluent-kafka") => {
                Self::Librdkafka
            }
            _ if body.client_software_version.contains("rdkafka") => Self::Librdkafka,
            _ => Self::Other,
        }
    }
}

impl KafkaRequest {
    /// True if kafkajs 2 could have sent this request of a producer.
    pub(crate) fn may_be_from_kafkajs(&self) -> bool {
        let version = match self.api.key {
            ApiKey::Produce => 7,
            ApiKey::AddOffsetsToTxn | ApiKey::TxnOffsetCommit | ApiKey::EndTxn => 1,
            _ => return false,
        };
        self.library == ClientLibrary::Unnamed && self.version == version
    }

    /// True for the requests that kafkajs never repeats. They need no fence against late copies, and would
    /// fail at it. Only the client id tells kafkajs from the clients that need the fence.
    pub(crate) fn is_sent_once(&self) -> bool {
        matches!(self.api.key, ApiKey::AddOffsetsToTxn | ApiKey::EndTxn)
            && self.may_be_from_kafkajs()
            && self.client_id().contains("kafkajs")
    }
}
