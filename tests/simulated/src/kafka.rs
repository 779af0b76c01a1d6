//! Kafka clients of a cluster. Like Kafka's own clients, they look for the leader or the coordinator again after a
//! lost connection or a retriable error. They return every other error.

mod consumer;
mod producer;

pub use consumer::ConsumedRecord;
pub use producer::{Producer, record};

use crate::{Cluster, PATIENCE, SECOND, note};
use anyhow::{Context, Result, ensure};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::FindCoordinatorRequest;
use kafka_protocol::protocol::StrBytes;
use pyralog_tests::kafka::{KafkaClient, code};
use pyralog_tests::wait;
use std::collections::BTreeMap;
use std::net::SocketAddr;

/// One of Kafka's error codes.
pub type ErrorNumber = i16;

/// Kafka's clients repeat a request after this error too, although the protocol does not call it retriable.
const CONCURRENT_TRANSACTIONS: ErrorNumber = 51;

/// What a coordinator is responsible for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CoordinatorKind {
    /// A consumer group or a share group.
    Group = 0,
    /// A transactional id.
    Transaction = 1,
}

/// The open connections of one client. A coordinator recognises a producer's next transaction by its connection.
#[derive(Default)]
struct Connections(BTreeMap<SocketAddr, KafkaClient>);

/// A copy of a client connects by itself.
impl Clone for Connections {
    fn clone(&self) -> Connections {
        Connections::default()
    }
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

fn is_retriable(code: ErrorNumber) -> bool {
    code == CONCURRENT_TRANSACTIONS
        || ResponseError::try_from_code(code).is_some_and(|error| error.is_retriable())
}

impl Cluster {
    /// A new connection to the Kafka listener of a node, for single requests.
    #[track_caller]
    pub fn kafka_at(&self, node: &str) -> KafkaClient {
        self.try_kafka_at(node).expect("the node accepts connections")
    }

    /// Like `kafka_at`, where the connection or its login may fail.
    #[track_caller]
    pub fn try_kafka_at(&self, node: &str) -> Result<KafkaClient> {
        self.connect_kafka(self.node(node).kafka())
    }

    fn connect_kafka(&self, address: SocketAddr) -> Result<KafkaClient> {
        // A request of these clients lets a node wait for 30 s.
        let mut client = KafkaClient::of(self.connect(address, 35 * SECOND)?);
        self.log_in_kafka(&mut client)?;
        Ok(client)
    }

    /// Sends a request to the leader of a partition. `ask` returns the error code and the result. After [`PATIENCE`],
    /// a retriable error is returned, too.
    #[track_caller]
    pub fn ask_leader<T>(
        &self,
        log: &str,
        partition: i32,
        ask: impl FnMut(&mut KafkaClient) -> Result<(ErrorNumber, T)>,
    ) -> Result<T, ErrorNumber> {
        let find = |client: &mut KafkaClient| {
            client
                .leaders(log)?
                .get(partition as usize)
                .copied()
                .flatten()
                .context("the partition has no leader")
        };
        self.ask_found(&mut Connections::default(), &format!("{log}/{partition}"), &find, ask)
    }

    /// Like `ask_leader`, for the coordinator of a group or of a transactional id.
    #[track_caller]
    pub fn ask_coordinator<T>(
        &self,
        kind: CoordinatorKind,
        key: &str,
        ask: impl FnMut(&mut KafkaClient) -> Result<(ErrorNumber, T)>,
    ) -> Result<T, ErrorNumber> {
        self.ask_found(
            &mut Connections::default(),
            key,
            &|client| find_coordinator(client, kind, key),
            ask,
        )
    }

    /// Like `ask_leader`, for any running Pyramid.
    #[track_caller]
    pub fn ask_any<T>(
        &self,
        ask: impl FnMut(&mut KafkaClient) -> Result<(ErrorNumber, T)>,
    ) -> Result<T, ErrorNumber> {
        self.ask_found(
            &mut Connections::default(),
            "any node",
            &|_| Ok(self.node(&self.running()[0]).kafka()),
            ask,
        )
    }

    /// Waits until a running Pyramid is named as the coordinator, and returns its name.
    #[track_caller]
    pub fn coordinator(&self, kind: CoordinatorKind, key: &str) -> String {
        let found = wait::until(PATIENCE, || {
            self.find_running(0, &|client| find_coordinator(client, kind, key)).ok()
        });
        found.expect("a running node must be the coordinator")
    }

    /// Asks one of the running Pyramids for a node, which must run, too. The owner asks, so that a user without
    /// the right gets the error of its own request.
    fn find_running(
        &self,
        attempt: usize,
        find: &dyn Fn(&mut KafkaClient) -> Result<SocketAddr>,
    ) -> Result<String> {
        let running = self.running();
        ensure!(!running.is_empty(), "no Pyramid runs");
        let address = find(&mut self.as_owner().try_kafka_at(&running[attempt % running.len()])?)?;
        let found = running.into_iter().find(|name| self.node(name).kafka() == address);
        found.with_context(|| format!("the node at {address} does not run"))
    }

    #[track_caller]
    fn ask_found<T>(
        &self,
        connections: &mut Connections,
        subject: &str,
        find: &dyn Fn(&mut KafkaClient) -> Result<SocketAddr>,
        mut ask: impl FnMut(&mut KafkaClient) -> Result<(ErrorNumber, T)>,
    ) -> Result<T, ErrorNumber> {
        let (mut attempts, mut last) = (0.., Err(anyhow::anyhow!("no attempt")));
        wait::holds(PATIENCE, || {
            let node = self.find_running(attempts.next().expect("numbers do not end"), find);
            last = node.and_then(|node| {
                let address = self.node(&node).kafka();
                let mut client = connections
                    .0
                    .remove(&address)
                    .map_or_else(|| self.connect_kafka(address), Ok)?;
                ask(&mut client).inspect(|_| _ = connections.0.insert(address, client))
            });
            match &last {
                Ok((code::NONE, _)) => {}
                Ok((code, _)) => note(format_args!("Kafka, {subject}: error {code}")),
                Err(error) => note(format_args!("Kafka, {subject}: {error}")),
            }
            last.as_ref().is_ok_and(|(code, _)| !is_retriable(*code))
        });
        match last {
            Ok((code::NONE, result)) => Ok(result),
            Ok((code, _)) => Err(code),
            Err(error) => panic!("Kafka, {subject}: no response within {PATIENCE:?}: {error}"),
        }
    }
}

fn find_coordinator(
    client: &mut KafkaClient,
    kind: CoordinatorKind,
    key: &str,
) -> Result<SocketAddr> {
    let found = client.call(
        2,
        &FindCoordinatorRequest::default().with_key(text(key)).with_key_type(kind as i8),
    )?;
    ensure!(found.error_code == code::NONE, "FindCoordinator has error {}", found.error_code);
    Ok(format!("{}:{}", &*found.host, found.port).parse()?)
}
