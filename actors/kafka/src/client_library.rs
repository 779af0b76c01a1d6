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
            ApiKey::AddPartitionsToTxn
            | ApiKey::AddOffsetsToTxn
            | ApiKey::TxnOffsetCommit
            | ApiKey::EndTxn => 1,
            _ => return false,
        };
        self.library == ClientLibrary::Unnamed && self.version == version
    }

    /// True if the client id names kafkajs too. Only such a request is spared a check that protects records.
    pub(crate) fn is_from_kafkajs(&self) -> bool {
        self.may_be_from_kafkajs() && self.client_id().contains("kafkajs")
    }

    /// True if the node repeats this request when the coordinator refuses a new connection. kafkajs would give
    /// up, or send records again with new sequence numbers.
    ///
    /// A late `Add` can only begin a transaction that times out. A late EndTxn of another client could end the
    /// wrong transaction.
    pub(crate) fn is_repeated_by_node(&self) -> bool {
        match self.api.key {
            ApiKey::EndTxn => self.is_from_kafkajs(),
            _ => self.may_be_from_kafkajs(),
        }
    }
}
