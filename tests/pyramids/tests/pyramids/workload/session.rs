//! A transactional producer that repeats each request until it gets a final answer.

use super::GroupModel;
use super::kafka::transactions::*;
use super::kafka::{OUT_OF_ORDER_SEQUENCE_NUMBER, TopicPartition, UNKNOWN_PRODUCER_ID};
use crate::cluster::Cluster;
use crate::report::{count, fail};
use crate::world::Node;
use bytes::Bytes;
use pyralog_model::{BatchBuilder, NodeNumber, with_transactional_bit};
use std::rc::Rc;

pub const TIMEOUT_MS: u64 = 3_000;

/// The producer must start again, and its open transaction is aborted.
pub struct Restart;

pub struct TransactionSession {
    pub cluster: Rc<Cluster>,
    pub client: TransactionalClient,
    /// Each transaction has the same number of records in all its partitions.
    sequence: i32,
}

impl TransactionSession {
    pub fn new(cluster: &Rc<Cluster>, client: TransactionalClient) -> TransactionSession {
        TransactionSession { cluster: cluster.clone(), client, sequence: 0 }
    }

    pub async fn init(&mut self) -> Result<(), Restart> {
        self.call(TransactionStep::Init { timeout_ms: TIMEOUT_MS as i32 }).await
    }

    /// The next batch of the producer.
    pub fn finish(&mut self, batch: &mut BatchBuilder, records: usize) -> Bytes {
        let producer = self.client.producer;
        let batch = batch.finish_for(producer.id, producer.epoch, self.sequence);
        self.sequence += records as i32;
        with_transactional_bit(&batch.expect("it has a record"), true)
    }

    pub async fn produce(&mut self, to: TopicPartition<'_>, batch: &Bytes) -> Result<(), Restart> {
        if !self.client.has_new_protocol {
            self.call(TransactionStep::AddPartition(to)).await?;
        }
        self.call(TransactionStep::Produce(to, batch)).await
    }

    pub async fn send_offset(
        &mut self,
        of: TopicPartition<'_>,
        offset: i64,
    ) -> Result<(), Restart> {
        self.call(TransactionStep::AddGroup).await?;
        self.call(TransactionStep::CommitOffset(of, offset)).await
    }

    pub async fn call(&mut self, step: TransactionStep<'_>) -> Result<(), Restart> {
        let before = self.client.producer;
        loop {
            if let Some(process) = self.node_for(step).await.and_then(|node| node.process()) {
                match self.client.send(&process, step).await {
                    Ok(()) => break,
                    Err(INVALID_PRODUCER_EPOCH | PRODUCER_FENCED) => {
                        count("transfers: timed out");
                        return Err(Restart);
                    }
                    Err(
                        code @ (INVALID_TXN_STATE
                        | INVALID_PRODUCER_ID_MAPPING
                        | OUT_OF_ORDER_SEQUENCE_NUMBER
                        | UNKNOWN_PRODUCER_ID),
                    ) => fail(format_args!("{} gets the error {code}", self.client.name)),
                    Err(_) => {}
                }
            }
            self.cluster.random.sleep(20..200).await;
        }
        if self.client.producer != before {
            self.sequence = 0;
        }
        Ok(())
    }

    async fn node_for(&self, step: TransactionStep<'_>) -> Option<Rc<Node>> {
        let cluster = &self.cluster;
        match step {
            TransactionStep::Produce(to, _) => cluster.leader_of(to).await,
            TransactionStep::CommitOffset(..) => {
                GroupModel::coordinator_of(cluster, &self.client.group).await
            }
            _ => cluster.pyramid(NodeNumber(
                self.client.find_coordinator(&*cluster.free_process()?).await.ok()?,
            )),
        }
    }
}
