//! Asks the coordinator before a batch opens a transaction in a partition. One call serves all partitions
//! of a request, and further batches of the transaction need none for [`CONSENT_LIFETIME`].
//!
//! kafkajs stores a batch twice if it waits here while another part of its `send` fails. So its consent does
//! not expire, and it never waits for a failover. It needs no later check, because it adds each partition first.

use super::ProduceError;
use crate::context::KafkaContext;
use crate::handlers::transactions::participant;
use crate::kafka_errors::{NOT_ENOUGH_REPLICAS, participant_error};
use crate::request::KafkaRequest;
use crate::wire::{MalformedMessage, TopicPartitions, WireArray, WireElement, WireReader};
use pyralog_groups::{
    CONSENT_LIFETIME, Participant, ProducerAction, ProducerRequest, TransactionError,
    TransactionResult,
};
use pyralog_model::{BatchHeader, PartitionId, ProducerEpoch, TransactionId};
use std::collections::BTreeSet;
use tokio::time::Instant;

/// From this version on, the request adds its partitions to the transaction (KIP-890).
const ADDS_PARTITIONS_SINCE: i16 = 12;

/// The coordinator's answer for the partitions of a request.
pub(super) enum RequestConsent {
    /// The caller may not use the transactional id.
    Denied(TransactionError),
    NotNeeded,
    Asked {
        producer: ProducerEpoch,
        partitions: BTreeSet<Participant>,
        answer: TransactionResult<TransactionId>,
    },
}

/// The producer of a connection's last consent, and the time at which that was requested.
#[derive(Default)]
pub(crate) struct LastConsent(Option<(ProducerEpoch, Instant)>);

impl LastConsent {
    fn is_valid_for(&self, sender: ProducerEpoch, now: Instant) -> bool {
        self.0.is_some_and(|(producer, asked)| producer == sender && now < asked + CONSENT_LIFETIME)
    }
}

/// A partition of the request, and the producer of its batch if that is part of a transaction.
struct SentPartition(i32, Option<ProducerEpoch>);

impl WireElement<'_> for SentPartition {
    fn read(reader: &mut WireReader<'_>, _: i16) -> Result<SentPartition, MalformedMessage> {
        let (index, records) = (reader.i32()?, reader.nullable_bytes()?.unwrap_or_default());
        reader.skip_tagged_fields()?;
        let header = BatchHeader::parse(records).ok().filter(BatchHeader::is_transactional);
        Ok(SentPartition(index, header.map(|header| header.producer())))
    }
}

impl RequestConsent {
    /// `topics` reads the topics of the request.
    pub(super) async fn ask(
        context: &KafkaContext,
        request: &KafkaRequest,
        name: &str,
        mut topics: WireReader<'_>,
        last: &mut LastConsent,
    ) -> Result<RequestConsent, MalformedMessage> {
        let transactions = match request.transactions(context, name) {
            Ok(transactions) => transactions,
            Err(denial) => return Ok(RequestConsent::Denied(denial)),
        };
        let (mut first, mut partitions, now) = (None, BTreeSet::new(), Instant::now());
        let (mut adds, may_wait) = (false, !request.is_from_kafkajs());
        for topic in
            WireArray::<TopicPartitions<'_, SentPartition>>::read(&mut topics, request.version)?
        {
            let log = request.find_log(context, topic.name);
            for SentPartition(index, producer) in topic.partitions {
                if let (Some(producer), Ok((id, records))) = (producer, participant(&log, index)) {
                    let opens = records.needs_consent(id, producer);
                    if (opens || may_wait && !last.is_valid_for(producer, now))
                        && *first.get_or_insert(producer) == producer
                    {
                        partitions.insert(Participant::Partition(id));
                        adds |= opens && request.version >= ADDS_PARTITIONS_SINCE;
                    }
                }
            }
        }
        let Some(producer) = first else { return Ok(RequestConsent::NotNeeded) };
        let action = match adds {
            true => ProducerAction::Add(producer, partitions.clone()),
            false => ProducerAction::Verify(producer, partitions.clone()),
        };
        let asked = ProducerRequest { name: name.to_owned(), connection: None, action };
        let answer = match may_wait && !adds {
            true => transactions.consent_through_failover(asked).await,
            false => transactions.consent(asked).await,
        };
        last.0 = answer.is_ok().then_some((producer, now));
        Ok(RequestConsent::Asked { producer, partitions, answer })
    }

    /// Fails if the caller may not use the transactional id.
    pub(super) fn check_allowed(&self) -> Result<(), ProduceError> {
        match self {
            RequestConsent::Denied(denial) => Err(refusal(denial)),
            _ => Ok(()),
        }
    }

    /// The transaction that a batch may open. `None` if the coordinator was not asked for it.
    pub(super) fn of_batch(
        &self,
        id: PartitionId,
        sender: ProducerEpoch,
    ) -> Result<Option<TransactionId>, ProduceError> {
        match self {
            RequestConsent::Asked { producer, partitions, answer }
                if *producer == sender && partitions.contains(&Participant::Partition(id)) =>
            {
                answer.as_ref().map(|id| Some(*id)).map_err(refusal)
            }
            // The client sends this batch again, and then gets its own answer.
            RequestConsent::Asked { producer, .. } if *producer != sender => {
                Err(refusal(&TransactionError::Concurrent))
            }
            _ => Ok(None),
        }
    }
}

fn refusal(error: &TransactionError) -> ProduceError {
    let cause = super::ProduceErrorCause::Api(Box::new(error.clone().into()));
    ProduceError::new(participant_error(error, NOT_ENOUGH_REPLICAS), cause)
}
