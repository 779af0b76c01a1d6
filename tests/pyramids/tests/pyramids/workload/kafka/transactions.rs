//! The requests of a transactional producer, in the old protocol and in the new one (KIP-890).

use super::{
    KafkaResult, NO_RESPONSE, Request, TIMEOUT_MS, TopicPartition, check_error, connection,
    skip_text, skip_to_partition,
};
use crate::world::NodeProcess;
use bytes::{Buf, Bytes};
use pyralog_model::ProducerEpoch;
use std::sync::Arc;
use tokio::net::TcpStream;

pub const INVALID_PRODUCER_EPOCH: i16 = 47;
pub const INVALID_TXN_STATE: i16 = 48;
pub const INVALID_PRODUCER_ID_MAPPING: i16 = 49;
pub const PRODUCER_FENCED: i16 = 90;

#[derive(Clone, Copy)]
pub enum TransactionStep<'a> {
    Init { timeout_ms: i32 },
    AddPartition(TopicPartition<'a>),
    Produce(TopicPartition<'a>, &'a Bytes),
    AddGroup,
    CommitOffset(TopicPartition<'a>, i64),
    End { commits: bool },
}

/// It has its own connections, because the coordinator recognises late requests by them.
pub struct TransactionalClient {
    pub name: String,
    pub group: String,
    pub has_new_protocol: bool,
    pub producer: ProducerEpoch,
    connections: Vec<(Arc<NodeProcess>, TcpStream)>,
}

impl TransactionalClient {
    pub fn new(name: String, group: String, has_new_protocol: bool) -> TransactionalClient {
        let (producer, connections) = (ProducerEpoch { id: -1, epoch: -1 }, Vec::new());
        TransactionalClient { name, group, has_new_protocol, producer, connections }
    }

    pub async fn send(
        &mut self,
        process: &Arc<NodeProcess>,
        step: TransactionStep<'_>,
    ) -> KafkaResult<()> {
        let mut stream = match self.connections.iter().position(|(it, _)| Arc::ptr_eq(it, process))
        {
            Some(index) => self.connections.swap_remove(index).1,
            None => process
                .while_running(connection(process))
                .await
                .and_then(Result::ok)
                .ok_or(NO_RESPONSE)?,
        };
        let response = self.request(step).send_on(process, &mut stream).await.ok_or(NO_RESPONSE)?;
        self.connections.push((process.clone(), stream));
        self.read_response(step, response)
    }

    /// In the compact encoding, each zero is the end of a structure.
    fn request(&self, step: TransactionStep<'_>) -> Request {
        let ProducerEpoch { id, epoch } = self.producer;
        let old = |api, version| Request::new(api, version).text(&self.name);
        let new = |api, version| Request::new(api, version).bytes(&[0]).compact_text(&self.name);
        match step {
            TransactionStep::Init { timeout_ms } => old(22, 0).int(timeout_ms),
            TransactionStep::AddPartition(partition) => {
                old(24, 0).long(id).short(epoch).only(partition)
            }
            TransactionStep::Produce(TopicPartition(log, partition), batch)
                if self.has_new_protocol =>
            {
                let request =
                    new(0, 12).short(-1).int(TIMEOUT_MS).compact_length(1).compact_text(log);
                request
                    .compact_length(1)
                    .int(partition as i32)
                    .compact_length(batch.len())
                    .bytes(batch)
                    .bytes(&[0; 3])
            }
            TransactionStep::Produce(to, batch) => {
                old(0, 3).short(-1).int(TIMEOUT_MS).only(to).int(batch.len() as i32).bytes(batch)
            }
            TransactionStep::AddGroup => old(25, 0).long(id).short(epoch).text(&self.group),
            TransactionStep::CommitOffset(of, offset) => {
                old(28, 0).text(&self.group).long(id).short(epoch).only(of).long(offset).text("")
            }
            TransactionStep::End { commits } if self.has_new_protocol => {
                new(26, 5).long(id).short(epoch).bytes(&[commits.into(), 0])
            }
            TransactionStep::End { commits } => {
                old(26, 0).long(id).short(epoch).bytes(&[commits.into()])
            }
        }
    }

    fn read_response(&mut self, step: TransactionStep<'_>, mut response: Bytes) -> KafkaResult<()> {
        let is_new_end = self.has_new_protocol && matches!(step, TransactionStep::End { .. });
        match step {
            TransactionStep::Produce(to, _) if self.has_new_protocol => {
                response.advance(8 + to.0.len())
            }
            TransactionStep::Produce(..) => skip_to_partition(&mut response),
            TransactionStep::AddPartition(_) | TransactionStep::CommitOffset(..) => {
                response.advance(4);
                skip_to_partition(&mut response);
            }
            _ => response.advance(4 + usize::from(is_new_end)),
        }
        check_error(&mut response)?;
        if is_new_end || matches!(step, TransactionStep::Init { .. }) {
            self.producer = ProducerEpoch { id: response.get_i64(), epoch: response.get_i16() };
        }
        Ok(())
    }

    /// The number of the node.
    pub async fn find_coordinator(&self, process: &NodeProcess) -> KafkaResult<u32> {
        let mut response =
            Request::new(10, 1).text(&self.name).bytes(&[1]).send(process).await?.slice(4..);
        check_error(&mut response)?;
        skip_text(&mut response);
        Ok(response.get_u32())
    }
}
