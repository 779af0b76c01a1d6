//! A producer of transfers. Sometimes it aborts, restarts in the middle of a transaction, or outlasts its timeout.

use super::{PARTITIONS, TransferState, group_of};
use crate::cluster::Cluster;
use crate::model::key_name;
use crate::report::{count, require};
use crate::workload::kafka::transactions::{TransactionStep, TransactionalClient};
use crate::workload::session::{Restart, TIMEOUT_MS, TransactionSession};
use pyralog_env::{Clock, RealClock};
use pyralog_model::BatchBuilder;
use std::rc::Rc;

struct TransferProducer {
    cluster: Rc<Cluster>,
    number: usize,
    session: TransactionSession,
}

pub async fn transfer(cluster: Rc<Cluster>, number: usize) {
    let client =
        TransactionalClient::new(format!("teller-{number}"), group_of(number), number == 0);
    let session = TransactionSession::new(&cluster, client);
    let mut producer = TransferProducer { cluster: cluster.clone(), number, session };
    while !cluster.is_ending.get() {
        let _ = producer.run_instance().await;
    }
    cluster.transfers.stopped_producers.update(|count| count + 1);
}

impl TransferProducer {
    async fn run_instance(&mut self) -> Result<(), Restart> {
        self.session.init().await?;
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
        let mut batch = BatchBuilder::new();
        let (key, value) = (key_name(self.number), format!(r#"{{"transfer":{transfer}}}"#));
        batch.push(RealClock::new().wall().0, Some(&key), Some(value.as_bytes()), &[]);
        let batch = self.session.finish(&mut batch, 1);
        for partition in self.cluster.random.shuffled(PARTITIONS.to_vec()) {
            self.session.produce(partition, &batch).await?;
            self.cluster.random.sleep(0..60).await;
        }
        self.session.send_offset(PARTITIONS[0], transfer as i64).await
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
                return self.session.call(TransactionStep::End { commits: false }).await;
            }
            12 => cluster.random.sleep(TIMEOUT_MS - 200..TIMEOUT_MS).await,
            _ => {}
        }
        cluster.transfers.replace_state(transfer, TransferState::Committing);
        self.session.call(TransactionStep::End { commits: true }).await.inspect_err(|_| {
            // A recovered coordinator fences its producers, also after it has decided to commit.
            if cluster.has_recovered.get() {
                return;
            }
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
}
