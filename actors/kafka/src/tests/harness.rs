//! A node with a Kafka listener on a free port.

use super::client::Client;
use super::node;
use super::requests::topic;
use crate::{KafkaArguments, KafkaSettings, ProducerIdSource, kafka_children};
use pyralog_behaviour::{SupervisionTree, TreeNode};
use pyralog_model::{ApiError, PartitionId, ProducerId};
use pyralog_shares::Shares;
use pyralog_shen::Shen;
use pyralog_shen::test_node::TestMachine;
use std::future::ready;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Producer ids from 1,000 on.
#[derive(Default)]
struct CountedProducerIds(AtomicU64);

impl ProducerIdSource for CountedProducerIds {
    fn next(&self) -> Pin<Box<dyn Future<Output = Result<ProducerId, ApiError>> + Send>> {
        let producer_id = 1_000 + self.0.fetch_add(1, Ordering::Relaxed);
        Box::pin(ready(Ok(ProducerId(producer_id))))
    }
}

/// A running node with a Kafka listener.
pub struct Harness {
    pub address: SocketAddr,
    pub tree: SupervisionTree,
    pub shen: Shen,
    pub shares: Shares,
    machine: TestMachine,
}

impl Harness {
    pub async fn start() -> Harness {
        Harness::with(KafkaSettings::default()).await
    }

    pub async fn with(settings: KafkaSettings) -> Harness {
        Harness::with_producer_ids(settings, Arc::new(CountedProducerIds::default())).await
    }

    /// With another source of producer ids.
    pub async fn with_producer_ids(
        settings: KafkaSettings,
        producer_ids: Arc<dyn ProducerIdSource>,
    ) -> Harness {
        Harness::on(node::machine(), settings, producer_ids).await
    }

    /// A second node in the same cluster.
    pub async fn second_node(&self) -> Harness {
        let (settings, producer_ids) =
            (KafkaSettings::default(), Arc::new(CountedProducerIds::default()));
        Harness::on(self.machine.next(), settings, producer_ids).await
    }

    async fn on(
        machine: TestMachine,
        settings: KafkaSettings,
        producer_ids: Arc<dyn ProducerIdSource>,
    ) -> Harness {
        let mut pyramid = machine.start().await;
        let shen = pyramid.shen.clone();
        let (mut children, groups, shares) = node::children(&shen);
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let listeners = Arc::from([listener]);
        let arguments = KafkaArguments {
            listeners,
            access: node::open_access(),
            shen: shen.clone(),
            groups,
            shares: shares.clone(),
            producer_ids,
            settings,
            metrics: Default::default(),
        };
        children.extend(kafka_children(arguments));
        Harness { address, tree: pyramid.supervise(children).await, shen, shares, machine }
    }

    pub async fn connect(&self) -> Client {
        Client::connect(self.address).await
    }

    /// Creates a log, and returns a connected client.
    pub async fn with_log(&self, name: &str, partitions: i32) -> Client {
        let mut client = self.connect().await;
        let created = client.create_topic(topic(name, partitions)).await;
        assert_eq!(created.error_code, 0, "{:?}", created.error_message);
        client
    }

    /// The id of the first partition.
    pub fn partition_id(&self, log: &str) -> PartitionId {
        PartitionId::new(self.shen.view().log(log).unwrap().number.0, 0)
    }

    /// Alters settings of a log.
    pub async fn set(&self, log: &str, settings: &[(&str, &str)]) {
        let change = |(key, value): &(&str, &str)| ((*key).to_owned(), Some((*value).to_owned()));
        let changes = settings.iter().map(change).collect();
        let number = self.shen.view().log(log).unwrap().number;
        self.shen.admin().alter_settings(number, changes, false).await.unwrap();
    }

    /// The children of `kafka-connections`.
    pub async fn connections(&self) -> Vec<TreeNode> {
        let root = self.tree.snapshot(Duration::from_secs(5)).await;
        root.children.into_iter().find(|child| child.id == "kafka-connections").unwrap().children
    }
}

/// Waits until `condition` is true.
pub async fn eventually<F: Future<Output = bool>>(what: &str, mut condition: impl FnMut() -> F) {
    let holds = async {
        while !condition().await {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), holds).await.unwrap_or_else(|_| panic!("{what}"));
}
