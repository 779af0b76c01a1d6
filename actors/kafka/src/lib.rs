//! The Kafka listener: serves any Kafka client on one port.
//!
//! - `listener` accepts connections, `connection` reads requests and writes responses in
//!   order.
//! - `frame`, `request` and `request_validation` turn bytes into a request that is safe to decode.
//! - `supported_apis` has a row for each API. `handlers` has a file for each API. Handlers call `Shen` and `Groups`.
//! - `authorization` checks the permission in the row of an API. `connection::login` runs SASL.
//! - `wire` reads and writes Kafka's primitive types.
//!
//! Everything is bounded: connections, requests in flight, their bytes, and the time that a
//! client may take to send or receive.

mod authorization;
mod children;
mod client_library;
mod client_warnings;
mod connection;
mod connection_threads;
mod context;
mod frame;
mod fuzzing;
mod handlers;
mod kafka_errors;
mod listener;
mod metrics;
mod request;
mod request_timer;
mod request_validation;
mod response;
mod settings;
mod supported_apis;
mod wire;

pub use children::{KafkaArguments, ProducerIdSource, kafka_children};
pub use fuzzing::decode_request;
pub use metrics::KafkaMetrics;
pub use settings::{KafkaSettings, NamedListener};
pub use supported_apis::{SUPPORTED_APIS, SupportedApi, supported_api};

#[cfg(test)]
mod tests;
