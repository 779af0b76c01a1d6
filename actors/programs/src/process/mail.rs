//! A message in a mailbox, and the caller that waits for its reply.

use crate::address;
use crate::limits::{MemoryCharge, MemoryExceeded};
use crate::running::RunningProgram;
use pyralog_batuta::{Program, Value};
use pyralog_messaging::{BodyFormat, EncodedReply};
use pyralog_model::{ApiError, ErrorCode};
use tokio::sync::oneshot;

pub struct Mail {
    pub message: Value,
    pub caller: Option<Caller>,
    charge: MemoryCharge,
}

pub enum Caller {
    /// A process of the same program on this node.
    Local(oneshot::Sender<Result<Value, ApiError>>),
    /// Any other sender. The reply counts against the limit of the slot until it is dropped, also
    /// for a `send`.
    Encoded { reply: EncodedReply, format: BodyFormat },
}

impl Mail {
    pub fn new(program: &RunningProgram, message: Value) -> Result<Mail, MemoryExceeded> {
        let charge =
            program.memory.charge(message.size_bytes().saturating_add(size_of::<Mail>()))?;
        Ok(Mail::prepaid(message, charge))
    }

    pub fn prepaid(message: Value, charge: MemoryCharge) -> Mail {
        Mail { message, caller: None, charge }
    }

    pub fn from(self, caller: Option<Caller>) -> Mail {
        Mail { caller, ..self }
    }

    pub fn bytes(&self) -> usize {
        self.charge.bytes()
    }

    pub fn is_json(&self) -> bool {
        matches!(self.caller, Some(Caller::Encoded { format: BodyFormat::Json, .. }))
    }
}

impl Caller {
    pub fn is_waiting(&self) -> bool {
        match self {
            Caller::Local(_) => true,
            Caller::Encoded { reply, .. } => reply.is_awaited(),
        }
    }

    pub fn reply(self, value: Value, program: &Program) {
        match self {
            // The caller may have stopped waiting.
            Caller::Local(caller) => drop(caller.send(Ok(value))),
            Caller::Encoded { reply, format } if reply.is_awaited() => {
                reply.send(address::encode(&value, format, program));
            }
            Caller::Encoded { .. } => {}
        }
    }

    pub fn fail(self, error: ApiError) {
        match self {
            Caller::Local(caller) => drop(caller.send(Err(error))),
            Caller::Encoded { reply, .. } => reply.send(Err(error)),
        }
    }

    /// Ends a call whose clause did not reply. A JSON caller gets `null`, because it has no `send`.
    pub fn unanswered(self, program: &Program) {
        match self {
            Caller::Encoded { format: BodyFormat::Json, .. } => self.reply(Value::Nil, program),
            _ if self.is_waiting() => {
                self.fail(ApiError::new(ErrorCode::Timeout, "the actor did not reply"));
            }
            _ => {}
        }
    }
}
