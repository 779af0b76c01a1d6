//! ElectLeaders: waits until partitions have returned to their preferred leaders. They do so by
//! themselves some seconds after the preferred leader has all records again.

use crate::context::KafkaContext;
use crate::handlers::admin::{ErrorMessages, KafkaError, deadline};
use crate::handlers::partition_id;
use crate::kafka_errors::{
    ELECTION_NOT_NEEDED, ELIGIBLE_LEADERS_NOT_AVAILABLE, INVALID_REQUEST, NONE,
    PREFERRED_LEADER_NOT_AVAILABLE, REQUEST_TIMED_OUT,
};
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::wire::{MalformedMessage, TopicPartitions, WireArray, WireWriter};
use pyralog_model::PartitionId;
use pyralog_shen::PartitionCopies;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The election type for leaders that may lack acknowledged records.
const UNCLEAN: i8 = 1;
const PREFERRED: i8 = 0;
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) struct ElectLeadersRequest<'a> {
    election: i8,
    /// `None` for all partitions.
    topics: Option<WireArray<'a, TopicPartitions<'a, i32>>>,
    timeout_ms: i32,
}

pub(crate) fn read(request: &KafkaRequest) -> Result<ElectLeadersRequest<'_>, MalformedMessage> {
    let mut reader = request.reader();
    let election = if request.version >= 1 { reader.i8()? } else { PREFERRED };
    let topics = WireArray::read_nullable(&mut reader, request.version)?;
    Ok(ElectLeadersRequest { election, topics, timeout_ms: reader.i32()? })
}

pub(crate) async fn handle(
    context: &KafkaContext,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let ElectLeadersRequest { election, topics, timeout_ms } = read(request)?;
    let allowed = request.authorize_cluster();
    let error = match allowed {
        Err((code, _)) => code,
        Ok(()) if matches!(election, PREFERRED | UNCLEAN) => NONE,
        Ok(()) => INVALID_REQUEST,
    };
    let mut out = WireWriter::new(request.is_flexible(), 64 + 2 * request.body.len());
    out.i32(0); // throttle time
    if request.version >= 1 {
        out.error_code(error);
    }
    let (deadline, messages) = (deadline(timeout_ms), ErrorMessages::default());
    let mut elections = Elections { context, election, allowed, deadline, messages, out };
    match topics {
        // Version 0 has error codes only for partitions.
        _ if error != NONE && (request.version >= 1 || topics.is_none()) => elections.out.count(0),
        Some(topics) => {
            elections.out.count(topics.len());
            for TopicPartitions { name, partitions } in topics {
                elections.hold(name, partitions).await;
            }
        }
        None => {
            let logs = context.view().logs();
            elections.out.count(logs.len());
            for log in logs {
                elections.hold(log.name.as_str(), 0..log.partitions as i32).await;
            }
        }
    }
    elections.out.end_struct();
    Ok(KafkaResponse::written(request, &mut elections.out))
}

struct Elections<'a> {
    context: &'a KafkaContext,
    election: i8,
    allowed: Result<(), KafkaError>,
    deadline: Instant,
    messages: ErrorMessages,
    out: WireWriter,
}

impl Elections<'_> {
    /// Writes the results of one topic.
    async fn hold(&mut self, topic: &str, partitions: impl ExactSizeIterator<Item = i32>) {
        let log = self.context.view().log(topic);
        self.out.string(topic);
        self.out.count(partitions.len());
        for index in partitions {
            let id = partition_id(log.as_deref(), index);
            let result = match &self.allowed {
                Ok(()) => elect(self.context, id, self.election, self.deadline).await,
                Err(denial) => Err(denial.clone()),
            };
            let (error, message) = self.messages.code_and_message(result);
            self.out.i32(index);
            self.out.error_code(error);
            self.out.nullable_string(message.as_deref());
            self.out.end_struct();
        }
        self.out.end_struct();
    }
}

async fn elect(
    context: &KafkaContext,
    id: Option<PartitionId>,
    election: i8,
    deadline: Instant,
) -> Result<(), KafkaError> {
    let copies = || {
        let copies = context.view().partition_copies(id?)?;
        // A partition without a majority keeps the name of its last leader.
        let leader = copies.leader.filter(|node| !context.view().pyramids_down().contains(node));
        Some(PartitionCopies { leader, ..copies })
    };
    let mut present = copies().ok_or_else(|| {
        let message = "no log has this name and partition".to_owned();
        (context.unknown_log(REQUEST_TIMED_OUT), message)
    })?;
    if election == UNCLEAN && present.leader.is_none() {
        let message = "no node with all acknowledged records is up, and others never lead";
        return Err((ELIGIBLE_LEADERS_NOT_AVAILABLE, message.to_owned()));
    }
    if election == UNCLEAN || is_preferred(&present) {
        return Err((ELECTION_NOT_NEEDED, "the partition has this leader already".to_owned()));
    }
    while !is_preferred(&present) {
        let preferred = present.nodes.first();
        if !preferred.is_some_and(|node| context.view().pyramids_up().contains(node)) {
            let message = "the first node of the partition is down".to_owned();
            return Err((PREFERRED_LEADER_NOT_AVAILABLE, message));
        }
        if Instant::now() >= deadline {
            let message = "the partition returns to its first node when that one has all records";
            return Err((REQUEST_TIMED_OUT, message.to_owned()));
        }
        sleep(CHECK_INTERVAL).await;
        present = copies().unwrap_or(present);
    }
    Ok(())
}

fn is_preferred(copies: &PartitionCopies) -> bool {
    copies.leader.is_some() && copies.leader.as_ref() == copies.nodes.first()
}
