//! A producer of transfers. It repeats each request until it gets a final answer. Sometimes it aborts,
//! restarts in the middle of a transaction, or outlasts its timeout.

use super::{PARTITIONS, TransferState, group_of};
use crate::cluster::Cluster;
use crate::model::key_name;
use crate::report::{count, fail, require};
use crate::workload::GroupModel;
use crate::workload::kafka::transactions::*;
use crate::workload::kafka::{OUT_OF_ORDER_SEQUENCE_NUMBER, UNKNOWN_PRODUCER_ID};
use crate::world::Node;
use pyralog_env::{Clock, RealClock};
use pyralog_model::{BatchBuilder, NodeNumber, with_transactional_bit};
use std::rc::Rc;

const TIMEOUT_MS: u64 = 3_000;

/// The producer must start again, and its open transaction is aborted.
struct Restart;

struct TransferProducer {
    cluster: Rc<Cluster>,
    number: usize,
    client: TransactionalClient,
    sequence: i32,
}

pub async fn transfer(cluster: Rc<Cluster>, number: usize) {
    let client =
        TransactionalClient::new(format!("teller-{number}"), group_of(number), number == 0);
    let mut producer = TransferProducer { cluster: cluster.clone(), number, client, sequence: 0 };
    while !cluster.is_ending.get() {
        let _ = producer.run_instance().await;
    }
    cluster.transfers.stopped_producers.update(|count| count + 1);
}

impl TransferProducer {
    async fn run_instance(&mut self) -> Result<(), Restart> {
        self.call(TransactionStep::Init { timeout_ms: TIMEOUT_MS as i32 }).await?;
        while !self.cluster.is_ending.get() {
            let transfer = self.cluster.transfers.transfers.borrow().len();
            self.cluster
                .transfers
                .transfers
                .borrow_mut()
                .push((self.number, TransferState::Hidden));
            self.write(transfer).await?;
            self.end(transfer).await?;
            self.cluster.pause_client(0..200).await;
        }
        Ok(())
    }

    async fn write(&mut self, transfer: usize) -> Result<(), Restart> {
        let (mut batch, producer) = (BatchBuilder::new(), self.client.producer);
        let (key, value) = (key_name(self.number), format!(r#"{{"transfer":{transfer}}}"#));
        batch.push(RealClock::new().wall().0, Some(&key), Some(value.as_bytes()), &[]);
        let batch =
            batch.finish_for(producer.id, producer.epoch, self.sequence).expect("it has a record");
        let batch = with_transactional_bit(&batch, true);
        for partition in self.cluster.random.shuffled(PARTITIONS.to_vec()) {
            if !self.client.has_new_protocol {
                self.call(TransactionStep::AddPartition(partition)).await?;
            }
            self.call(TransactionStep::Produce(partition, &batch)).await?;
            self.cluster.random.sleep(0..60).await;
        }
        self.sequence += 1;
        self.call(TransactionStep::AddGroup).await?;
        self.call(TransactionStep::CommitOffset(PARTITIONS[0], transfer as i64)).await
    }

    async fn end(&mut self, transfer: usize) -> Result<(), Restart> {
        let cluster = self.cluster.clone();
        match cluster.random.below(40) {
            0..3 => {
                count("transfers: abandoned");
                return Err(Restart);
            }
            3..12 => {
                count("transfers: aborted");
                return self.call(TransactionStep::End { commits: false }).await;
            }
            12 => cluster.random.sleep(TIMEOUT_MS - 200..TIMEOUT_MS).await,
            _ => {}
        }
        cluster.transfers.replace_state(transfer, TransferState::Committing);
        self.call(TransactionStep::End { commits: true }).await.inspect_err(|_| {
            let state = cluster.transfers.replace_state(transfer, TransferState::Hidden);
            require!(
                state != TransferState::Committed,
                "the visible transfer {transfer} has failed"
            );
        })?;
        cluster.transfers.replace_state(transfer, TransferState::Committed);
        count("transfers: committed");
        Ok(())
    }

    async fn call(&mut self, step: TransactionStep<'_>) -> Result<(), Restart> {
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
            TransactionStep::Produce(to, _) => {
                let partition = PARTITIONS.iter().position(|it| (it.0, it.1) == (to.0, to.1))?;
                cluster.leader(cluster.transfers.id(partition)).await
            }
            TransactionStep::CommitOffset(..) => {
                GroupModel::coordinator_of(cluster, &self.client.group).await
            }
            _ => cluster.pyramid(NodeNumber(
                self.client.find_coordinator(&*cluster.free_process()?).await.ok()?,
            )),
        }
    }
}
