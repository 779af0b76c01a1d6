//! What Pyramids ask each other about programs. Each one serves the internal name `$programs` as
//! soon as `__programs` exists. Requests and responses are postcard: append new variants at the end.

use super::SharedPrograms;
use super::changes::StoredChange;
use crate::catalog::ProgramChange;
use crate::root::RootReport;
use crate::services::NodeServices;
use crate::{FunctionCall, ProcessStatus, ProgramLogLine, ProgramStatus};
use pyralog_messaging::{
    ActorAddress, ActorListing, ActorSlot, BodyFormat, Delivery, Envelope, Inbox, MailboxLimits,
};
use pyralog_model::{ApiError, NodeNumber};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::sync::{Arc, Weak};
use std::time::Duration;

const SERVICE_NAME: &str = "$programs";
/// Each other node has one long poll for each program whose top level runs here.
const LIMITS: MailboxLimits = MailboxLimits { messages_max: 10_000, bytes_max: 4 << 20 };

/// A request between Pyramids. The comment of each variant names the type of its response.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum ProgramRequest {
    /// To the leader of `__programs`. [`StoredChange`].
    Change { name: String, change: ProgramChange },
    /// Waits until the change at this offset is in effect. `Option<String>`: its fault.
    Confirm { name: String, revision: u64 },
    /// To the node of the top level. Waits a while for a report with another id. [`RootReport`].
    FollowRoot { name: String, known: Option<u64> },
    /// This node's part of a program. [`ProgramStatus`].
    Status { name: String },
    /// A page of this node's processes, by address. `Vec<ProcessStatus>`.
    Processes { name: String, after: String },
    /// `(Vec<ProgramLogLine>, u64)`: the lines after a sequence number, and the last number.
    Lines { name: String, after: u64 },
    /// To the node of the top level. `String`: the result as JSON.
    Call { name: String, call: FunctionCall },
}

/// Sends a request to a node, which may be this one.
pub async fn ask<T: DeserializeOwned>(
    services: &NodeServices,
    node: NodeNumber,
    request: &ProgramRequest,
    time_max: Duration,
) -> Result<T, ApiError> {
    let address = ActorAddress { name: SERVICE_NAME.to_owned(), node: Some(node) };
    let request = Envelope::encode(BodyFormat::Postcard, request)?;
    services.messaging.call(&address, request, time_max).await?.decode()
}

/// Answers requests until the slot is dropped.
pub fn serve(shared: &Arc<SharedPrograms>) -> Result<ActorSlot, ApiError> {
    let (name, kind) = (SERVICE_NAME.to_owned(), "programs".to_owned());
    let listing = ActorListing { name, kind, signature: None };
    let slot = shared.services.messaging.register(listing, LIMITS)?;
    slot.occupy(Arc::new(ServiceInbox(Arc::downgrade(shared))));
    Ok(slot)
}

struct ServiceInbox(Weak<SharedPrograms>);

impl Inbox for ServiceInbox {
    fn is_running(&self) -> bool {
        true
    }

    /// The task is not cancelled with its caller: a change must hold its lock until its outcome is
    /// known.
    fn deliver(&self, Delivery { envelope, reply }: Delivery) {
        let Some(shared) = self.0.upgrade() else { return };
        let main = shared.services.main.clone();
        main.spawn(async move { reply.send(answer(&shared, &envelope).await) });
    }
}

async fn answer(shared: &SharedPrograms, request: &Envelope) -> Result<Envelope, ApiError> {
    fn encode<T: Serialize>(response: T) -> Result<Envelope, ApiError> {
        Envelope::encode(BodyFormat::Postcard, &response)
    }
    match request.decode()? {
        ProgramRequest::Change { name, change } => {
            encode::<StoredChange>(shared.store_change(&name, change).await?)
        }
        ProgramRequest::Confirm { name, revision } => {
            encode::<Option<String>>(shared.confirm(&name, revision).await?)
        }
        ProgramRequest::FollowRoot { name, known } => {
            encode::<RootReport>(shared.running(&name).await?.next_report(known).await?)
        }
        ProgramRequest::Call { name, call } => {
            encode::<String>(shared.call_here(&name, call).await?)
        }
        ProgramRequest::Status { name } => encode::<ProgramStatus>(shared.local_status(&name)?),
        ProgramRequest::Processes { name, after } => {
            encode::<Vec<ProcessStatus>>(shared.local_processes(&name, &after))
        }
        ProgramRequest::Lines { name, after } => {
            encode::<(Vec<ProgramLogLine>, u64)>(shared.known(&name)?.output.lines_after(after))
        }
    }
}
