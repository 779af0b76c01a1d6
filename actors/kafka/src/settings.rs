//! The settings of the Kafka listener.

use std::net::SocketAddr;
use std::time::Duration;

/// The settings of the Kafka listener.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KafkaSettings {
    /// Create a missing log when a client requests its metadata.
    pub auto_create_logs: bool,
    /// The largest request in bytes: `kafka_request_size_max`.
    pub request_bytes_max: usize,
    /// The most open connections: `kafka_connections_max`.
    pub connections_max: usize,
    /// The most open connections from one address: `kafka_connections_per_address_max`.
    pub connections_per_address_max: usize,
    /// The most bytes of requests that one connection has in flight. A larger request is read
    /// when no other is in flight.
    pub connection_bytes_max: usize,
    /// The most bytes of requests in flight over all connections, and separately of large
    /// responses. Beyond it connections wait.
    pub global_bytes_max: usize,
    /// The most threads that serve connections.
    pub threads_max: usize,
    /// The most batches that are decompressed at the same time for validation.
    pub decompressions_max: usize,
    /// A connection is closed after this long without a request.
    pub idle_timeout: Duration,
    /// The time for each 16 MiB of a request to arrive, and for a client to receive any part of
    /// its response.
    pub transfer_timeout: Duration,
    /// The host and port that clients are told. `None` for the address that the client has
    /// connected to.
    pub advertised: Option<(String, u16)>,
    /// The sockets whose clients are told other addresses.
    pub named_listeners: Vec<NamedListener>,
}

/// A socket for the clients of one network. They are told the addresses that the nodes advertise under
/// the same name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NamedListener {
    /// The name, which is the same on all nodes.
    pub name: String,
    /// The address to which the socket is bound.
    pub bound: SocketAddr,
    /// The host and port of this node for its clients.
    pub advertised: (String, u16),
}

impl NamedListener {
    /// True if a connection with this local address has come through the listener.
    pub(crate) fn accepts(&self, local: SocketAddr) -> bool {
        let host = self.bound.ip();
        self.bound.port() == local.port() && (host.is_unspecified() || host == local.ip())
    }
}

impl Default for KafkaSettings {
    fn default() -> KafkaSettings {
        KafkaSettings {
            auto_create_logs: true,
            // Kafka's default for `socket.request.max.bytes`.
            request_bytes_max: 100 << 20,
            connections_max: 10_000,
            // High, because all clients behind one gateway have one address.
            connections_per_address_max: 5_000,
            connection_bytes_max: 32 << 20,
            global_bytes_max: 256 << 20,
            threads_max: 1,
            decompressions_max: 2,
            idle_timeout: Duration::from_secs(600),
            transfer_timeout: Duration::from_secs(30),
            advertised: None,
            named_listeners: Vec::new(),
        }
    }
}
