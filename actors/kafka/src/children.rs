//! The children that the Kafka listener adds to the supervision tree.

use crate::authorization::GuardedParts;
use crate::connection_threads::ConnectionThreads;
use crate::context::KafkaContext;
use crate::listener::{CONNECTIONS_SUPERVISOR, listener_child};
use crate::metrics::KafkaMetrics;
use crate::settings::KafkaSettings;
use futures::future::BoxFuture;
use pyralog_access::Access;
use pyralog_behaviour::{ChildSpec, SupervisorSpec};
use pyralog_groups::Groups;
use pyralog_listener::ConnectionLimits;
use pyralog_model::{ApiError, ProducerId};
use pyralog_shares::Shares;
use pyralog_shen::Shen;
use std::net::TcpListener;
use std::sync::Arc;

/// A source of producer ids for idempotent producers.
pub trait ProducerIdSource: Send + Sync {
    /// Returns a producer id that was never returned before, by any node.
    fn next(&self) -> BoxFuture<'static, Result<ProducerId, ApiError>>;
}

/// The parts of the node that the Kafka listener uses.
pub struct KafkaArguments {
    /// Bound and listening sockets. The listener clones them at every start, so that no
    /// client is refused while it restarts.
    pub listeners: Arc<[TcpListener]>,
    /// The logs.
    pub shen: Shen,
    /// Logins and rights.
    pub access: Access,
    /// The consumer groups.
    pub groups: Groups,
    /// The share groups.
    pub shares: Shares,
    /// The source of producer ids.
    pub producer_ids: Arc<dyn ProducerIdSource>,
    /// The settings of the listener.
    pub settings: KafkaSettings,
    /// Counts the requests.
    pub metrics: KafkaMetrics,
}

/// The children in start order: `kafka-connections`, the dynamic supervisor of connections,
/// and `kafka`, the listener.
pub fn kafka_children(arguments: KafkaArguments) -> Vec<ChildSpec> {
    let KafkaArguments { listeners, shen, access, groups, shares, producer_ids, settings, metrics } =
        arguments;
    let connection_limits = Arc::new(ConnectionLimits::new(
        settings.connections_max,
        settings.connections_per_address_max,
    ));
    let threads = Arc::new(ConnectionThreads::new(settings.threads_max));
    // Restarts of the listener share the context, because connections outlive them.
    let context = Arc::new(KafkaContext::new(
        GuardedParts::new(shen, groups, shares),
        access,
        producer_ids,
        settings,
        metrics,
    ));
    vec![
        ChildSpec::supervisor(CONNECTIONS_SUPERVISOR, |_| SupervisorSpec::dynamic()),
        listener_child(listeners, context, connection_limits, threads),
    ]
}
