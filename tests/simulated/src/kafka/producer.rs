//! An idempotent producer, with or without transactions. It uses the requests that librdkafka uses.

use super::{Connections, CoordinatorKind, ErrorNumber, find_coordinator, text};
use crate::{Cluster, now_ms};
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest,
    TransactionalId, TxnOffsetCommitRequest,
};
use pyralog_tests::batch::{self, PlainRecord};
use pyralog_tests::kafka::{KafkaClient, code, topic};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A batch is smaller than the smallest segment.
const BATCH_BYTES: usize = 30_000;
/// The low byte of a batch's attributes, and its flag for a transaction.
const ATTRIBUTES_AT: usize = 22;
const TRANSACTIONAL: u8 = 0x10;

/// A record with the current time. An empty key stands for none.
pub fn record(key: &str, value: impl AsRef<[u8]>) -> PlainRecord {
    PlainRecord {
        timestamp: now_ms(),
        key: (!key.is_empty()).then(|| key.into()),
        value: Some(value.as_ref().into()),
    }
}

/// The first record of a transactional producer, or its first offset, begins a transaction.
#[derive(Clone)]
pub struct Producer {
    /// The cluster that gets its requests.
    pub cluster: Cluster,
    /// Its producer id.
    pub id: i64,
    /// Its epoch.
    pub epoch: i16,
    transactional_id: Option<String>,
    sequences: BTreeMap<(String, i32), i32>,
    /// The partitions of the open transaction.
    added: BTreeSet<(String, i32)>,
    connections: Connections,
}

impl Cluster {
    /// A new idempotent producer.
    #[track_caller]
    pub fn producer(&self) -> Producer {
        let session = self
            .ask_any(|client| client.init_producer().map(|(code, id, epoch)| (code, (id, epoch))));
        Producer::new(self, session.expect("the producer must get an id"), None)
    }

    /// A new producer with this transactional id and this `transaction.timeout.ms`. It fences the earlier ones.
    #[track_caller]
    pub fn try_transactional_producer(
        &self,
        name: &str,
        timeout: Duration,
    ) -> Result<Producer, ErrorNumber> {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(text(name).into()))
            .with_transaction_timeout_ms(timeout.as_millis() as i32);
        let session = self.ask_coordinator(CoordinatorKind::Transaction, name, |client| {
            let response = client.call(4, &request)?;
            Ok((response.error_code, (response.producer_id.0, response.producer_epoch)))
        });
        Ok(Producer::new(self, session?, Some(name.to_owned())))
    }

    /// Like `try_transactional_producer`, with a timeout of 15 minutes.
    #[track_caller]
    pub fn transactional_producer(&self, name: &str) -> Producer {
        self.try_transactional_producer(name, Duration::from_mins(15))
            .expect("the producer must get an id")
    }

    /// Appends records without keys to the first partition. Returns the offset of the first one.
    #[track_caller]
    pub fn produce(&self, log: &str, values: impl IntoIterator<Item = impl AsRef<[u8]>>) -> i64 {
        self.producer().send_values(log, 0, values).expect("the records must be acknowledged")
    }
}

impl Producer {
    fn new(
        cluster: &Cluster,
        (id, epoch): (i64, i16),
        transactional_id: Option<String>,
    ) -> Producer {
        let (sequences, added, connections) = Default::default();
        Producer {
            cluster: cluster.clone(),
            id,
            epoch,
            transactional_id,
            sequences,
            added,
            connections,
        }
    }

    /// Appends records with `acks=all`, each once. Returns the offset of the first one.
    #[track_caller]
    pub fn send(
        &mut self,
        log: &str,
        partition: i32,
        mut records: &[PlainRecord],
    ) -> Result<i64, ErrorNumber> {
        if self.transactional_id.is_some() {
            self.add_partition(log, partition)?;
        }
        let mut first = None;
        while !records.is_empty() {
            let mut bytes = 0;
            let fitting = records.iter().take_while(|record| {
                bytes += 16 + record.key.iter().chain(&record.value).map(Vec::len).sum::<usize>();
                bytes <= BATCH_BYTES
            });
            let batch = records.split_off(..fitting.count().max(1)).expect("they are in the slice");
            first.get_or_insert(self.send_batch(
                log,
                partition,
                batch::encode(batch),
                batch.len() as i32,
            )?);
        }
        Ok(first.unwrap_or(-1))
    }

    /// Like `send`, for records without keys.
    #[track_caller]
    pub fn send_values(
        &mut self,
        log: &str,
        partition: i32,
        values: impl IntoIterator<Item = impl AsRef<[u8]>>,
    ) -> Result<i64, ErrorNumber> {
        self.send(
            log,
            partition,
            &Vec::from_iter(values.into_iter().map(|value| record("", value))),
        )
    }

    /// Sends an encoded batch with this many records, after it has set the producer's fields in it.
    #[track_caller]
    pub fn send_batch(
        &mut self,
        log: &str,
        partition: i32,
        mut batch: Vec<u8>,
        records: i32,
    ) -> Result<i64, ErrorNumber> {
        if self.transactional_id.is_some() {
            batch[ATTRIBUTES_AT] |= TRANSACTIONAL;
        }
        let sequence = self.sequences.entry((log.to_owned(), partition)).or_default();
        let batch = batch::with_session(batch, self.id, self.epoch, *sequence);
        let offset = self.cluster.ask_leader(log, partition, |client| {
            let produced = client.produce_in(
                self.transactional_id.as_deref(),
                log,
                partition,
                batch.clone(),
            )?;
            let is_stored = produced.code == code::DUPLICATE_SEQUENCE_NUMBER;
            Ok((if is_stored { code::NONE } else { produced.code }, produced.base_offset))
        })?;
        *sequence += records;
        Ok(offset)
    }

    #[track_caller]
    fn name(&self) -> &str {
        self.transactional_id.as_deref().expect("the producer has a transactional id")
    }

    #[track_caller]
    fn transactional_id(&self) -> TransactionalId {
        text(self.name()).into()
    }

    /// Like [`Cluster::ask_coordinator`], for its transactional id and on its own connection.
    #[track_caller]
    pub fn ask_coordinator<T>(
        &mut self,
        ask: impl FnMut(&mut KafkaClient) -> anyhow::Result<(ErrorNumber, T)>,
    ) -> Result<T, ErrorNumber> {
        let name = self.name().to_owned();
        let find = |client: &mut KafkaClient| {
            find_coordinator(client, CoordinatorKind::Transaction, &name)
        };
        self.cluster.ask_found(&mut self.connections, &name, &find, ask)
    }

    /// Adds a partition to the transaction, unless it is in it. `send` does this by itself.
    #[track_caller]
    pub fn add_partition(&mut self, log: &str, partition: i32) -> Result<(), ErrorNumber> {
        if self.added.contains(&(log.to_owned(), partition)) {
            return Ok(());
        }
        let topics = vec![
            AddPartitionsToTxnTopic::default()
                .with_name(topic(log))
                .with_partitions(vec![partition]),
        ];
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.transactional_id())
            .with_v3_and_below_producer_id(self.id.into())
            .with_v3_and_below_producer_epoch(self.epoch)
            .with_v3_and_below_topics(topics);
        self.ask_coordinator(|client| {
            let results = client.call(3, &request)?.results_by_topic_v3_and_below;
            Ok((results[0].results_by_partition[0].partition_error_code, ()))
        })?;
        self.added.insert((log.to_owned(), partition));
        Ok(())
    }

    /// Adds the offset of a group without members to the transaction.
    #[track_caller]
    pub fn send_offset(
        &mut self,
        group: &str,
        log: &str,
        partition: i32,
        offset: i64,
    ) -> Result<(), ErrorNumber> {
        self.send_offset_of(("", -1), group, log, partition, offset)
    }

    /// Adds the offset of a member with this id and generation.
    #[track_caller]
    pub fn send_offset_of(
        &mut self,
        (member, generation): (&str, i32),
        group: &str,
        log: &str,
        partition: i32,
        offset: i64,
    ) -> Result<(), ErrorNumber> {
        let add = AddOffsetsToTxnRequest::default()
            .with_transactional_id(self.transactional_id())
            .with_producer_id(self.id.into())
            .with_producer_epoch(self.epoch)
            .with_group_id(text(group).into());
        self.ask_coordinator(|client| Ok((client.call(3, &add)?.error_code, ())))?;
        let position = TxnOffsetCommitRequestPartition::default()
            .with_partition_index(partition)
            .with_committed_offset(offset);
        let commit = TxnOffsetCommitRequest::default()
            .with_transactional_id(self.transactional_id())
            .with_producer_id(self.id.into())
            .with_producer_epoch(self.epoch)
            .with_group_id(text(group).into())
            .with_member_id(text(member))
            .with_generation_id_or_member_epoch(generation)
            .with_topics(vec![
                TxnOffsetCommitRequestTopic::default()
                    .with_name(topic(log))
                    .with_partitions(vec![position]),
            ]);
        self.cluster.ask_coordinator(CoordinatorKind::Group, group, |client| {
            Ok((client.call(3, &commit)?.topics[0].partitions[0].error_code, ()))
        })
    }

    /// Commits the transaction. Its markers may still be on their way afterwards.
    #[track_caller]
    pub fn commit(&mut self) -> Result<(), ErrorNumber> {
        self.end(true)
    }

    /// Aborts the transaction.
    #[track_caller]
    pub fn abort(&mut self) -> Result<(), ErrorNumber> {
        self.end(false)
    }

    #[track_caller]
    fn end(&mut self, commits: bool) -> Result<(), ErrorNumber> {
        self.added.clear();
        let request = EndTxnRequest::default()
            .with_transactional_id(self.transactional_id())
            .with_producer_id(self.id.into())
            .with_producer_epoch(self.epoch)
            .with_committed(commits);
        self.ask_coordinator(|client| Ok((client.call(3, &request)?.error_code, ())))
    }
}
