//! The addresses that programs see as actors, and the messages that come from outside a program.
//!
//! | address | receiver |
//! |---|---|
//! | `shop/till@1.3fa2c0.17` | a process: program, actor, node, run of the node, number |
//! | `named:NODE:NAME` | a name of the messaging registry, on one node or on any |
//! | `durable:KIND/KEY` | a durable actor |
//! | `caller:…`, `view:…`, `supervisor:…` | these take no messages |
//!
//! Batuta actors exchange values in Batuta's own encoding, which keeps keywords, sets and big
//! numbers. All other senders and receivers use JSON.

use crate::process::{Caller, Mail, ProcessHandle};
use crate::running::RunningProgram;
use crate::services::NodeServices;
use pyralog_batuta::{Program, Value};
use pyralog_durable::ActorIdentity;
use pyralog_messaging::{
    ActorAddress, ActorListing, ActorSlot, BodyFormat, Delivery, Envelope, FlockMember, Inbox,
    MESSAGE_BYTES_MAX, MailboxLimits,
};
use pyralog_model::{ApiError, ErrorCode, NodeNumber};
use std::sync::{Arc, Weak};

/// The kind of the names that programs register.
pub const BATUTA_KIND: &str = "batuta";

/// What an address stands for.
#[derive(Debug, PartialEq, Eq)]
pub enum ParsedAddress {
    /// The name under which a node takes messages for the processes of a program.
    Process(ActorAddress),
    Named(ActorAddress),
    Durable(ActorIdentity),
    Other,
}

pub fn parse(address: &str) -> ParsedAddress {
    let node = |digits: &str| digits.parse().ok().map(NodeNumber);
    let parsed = || match address.split_once(':').filter(|(prefix, _)| !prefix.contains('/')) {
        Some(("named", rest)) => {
            let (number, name) = rest.split_once(':')?;
            let address = ActorAddress { name: name.to_owned(), node: node(number) };
            (!name.starts_with('$')).then_some(ParsedAddress::Named(address))
        }
        Some(("durable", rest)) => {
            let (kind, key) = rest.split_once('/')?;
            let identity = kind.contains('.').then(|| ActorIdentity::new(kind, key).ok())??;
            Some(ParsedAddress::Durable(identity))
        }
        Some(_) => None,
        None => {
            let (program, _) = address.split_once('/')?;
            let (number, _) = address.rsplit_once('@')?.1.split_once('.')?;
            let (name, node) = (slot_name(program), Some(node(number)?));
            Some(ParsedAddress::Process(ActorAddress { name, node }))
        }
    };
    parsed().unwrap_or(ParsedAddress::Other)
}

/// An address suffix that is unique among the processes, callers and views of the cluster.
pub fn unique_suffix(services: &NodeServices, number: u64) -> String {
    format!("{}.{:x}.{number}", services.messaging.node().0, services.run)
}

/// The number in the address `prefix:suffix`. `None` unless this run of the node created it.
pub fn own_number(services: &NodeServices, address: &str, prefix: &str) -> Option<u64> {
    let suffix = address.strip_prefix(prefix)?.strip_prefix(':')?;
    let number = suffix.rsplit_once('.')?.1.parse().ok()?;
    (unique_suffix(services, number) == suffix).then_some(number)
}

pub fn of_member(member: &FlockMember) -> Value {
    Value::actor(&format!("named:{}:{}", member.node.0, member.name))
}

pub fn of_name(name: &str) -> Value {
    Value::actor(&format!("named::{name}"))
}

pub fn of_durable(identity: &ActorIdentity) -> Value {
    Value::actor(&format!("durable:{identity}"))
}

fn slot_name(program: &str) -> String {
    format!("$program/{program}")
}

pub fn encode(value: &Value, format: BodyFormat, program: &Program) -> Result<Envelope, ApiError> {
    let body = match format {
        BodyFormat::Json => value.to_json().map(String::into_bytes),
        BodyFormat::Postcard => value.encode(program),
        BodyFormat::Cbor => return Err(no_cbor()),
    };
    match body.map_err(|error| invalid(format!("the value cannot be sent: {error}")))? {
        body if body.len() <= MESSAGE_BYTES_MAX => Ok(Envelope { format, body }),
        body => Err(invalid(format!(
            "a message or reply may have {MESSAGE_BYTES_MAX} bytes, and this one has {}",
            body.len()
        ))),
    }
}

pub fn decode(envelope: &Envelope, program: &Program) -> Result<Value, ApiError> {
    match envelope.format {
        BodyFormat::Json => {
            let text = str::from_utf8(&envelope.body);
            let text = text.map_err(|_| invalid("the message is not UTF-8".to_owned()))?;
            Value::from_json(text)
        }
        BodyFormat::Postcard => Value::decode(&envelope.body, program),
        BodyFormat::Cbor => return Err(no_cbor()),
    }
    .map_err(|error| invalid(format!("the message cannot be read: {error}")))
}

fn no_cbor() -> ApiError {
    invalid("an actor of a program takes no CBOR; send JSON".to_owned())
}

/// Converts the tag of a JSON message to a keyword: `"value"` to `:value`, and `["add", 5]` to
/// `[:add 5]`. JSON has no keywords, so an actor tries this form if the original matches no clause.
pub fn with_keyword_tag(message: &Value) -> Option<Value> {
    if let Some(tag) = message.as_str() {
        return Some(Value::keyword(tag));
    }
    let mut items = message.items()?;
    let tag = Value::keyword(items.next()?.as_str()?);
    Some(Value::vector(std::iter::once(tag).chain(items.cloned())))
}

fn invalid(message: String) -> ApiError {
    ApiError::new(ErrorCode::MessageInvalid, message)
}

pub fn listing(name: String) -> ActorListing {
    ActorListing { name, kind: BATUTA_KIND.to_owned(), signature: None }
}

/// Takes the messages that other nodes and programs send to the addresses of this program's
/// processes, until the slot is dropped.
pub fn serve(program: &Arc<RunningProgram>) -> Result<ActorSlot, ApiError> {
    let messaging = &program.services.messaging;
    let slot = messaging.register(listing(slot_name(&program.name)), MailboxLimits::default())?;
    slot.occupy(ProgramInbox::new(program, InboxReceiver::ByAddress));
    Ok(slot)
}

/// Passes the messages of a slot to a process.
pub struct ProgramInbox {
    program: Weak<RunningProgram>,
    receiver: InboxReceiver,
}

pub enum InboxReceiver {
    Process(Arc<ProcessHandle>),
    /// The receiver is the only instance of this stateless actor. The first message starts it.
    Single(String),
    /// Each message is `[address message]`.
    ByAddress,
}

impl ProgramInbox {
    pub fn new(program: &Arc<RunningProgram>, receiver: InboxReceiver) -> Arc<ProgramInbox> {
        Arc::new(ProgramInbox { program: Arc::downgrade(program), receiver })
    }

    fn open(&self, envelope: &Envelope) -> Result<(Arc<ProcessHandle>, Mail), ApiError> {
        let program = self.program.upgrade().ok_or_else(|| ApiError::unavailable("the program"))?;
        let code = program.code();
        let message = decode(envelope, &code.program)?;
        let (process, message) = match &self.receiver {
            InboxReceiver::Process(process) => (Arc::clone(process), message),
            InboxReceiver::Single(definition) => (program.single(definition, &code)?, message),
            InboxReceiver::ByAddress => {
                let mut parts = message.items().into_iter().flatten();
                let process = parts.next().and_then(|address| program.process(address.as_actor()?));
                let ended = || ApiError::new(ErrorCode::ActorNotFound, "the actor has ended");
                (process.ok_or_else(ended)?, parts.next().cloned().unwrap_or_default())
            }
        };
        let mail = Mail::new(&program, message);
        let mail = mail.map_err(|error| ApiError::new(ErrorCode::Overloaded, error.message()))?;
        Ok((process, mail))
    }
}

impl Inbox for ProgramInbox {
    fn is_running(&self) -> bool {
        match &self.receiver {
            InboxReceiver::Process(process) => process.exit_reason().is_none(),
            InboxReceiver::Single(_) | InboxReceiver::ByAddress => true,
        }
    }

    /// Queues a message without the limit of the mailbox, because the slot already has a limit.
    fn deliver(&self, Delivery { envelope, reply }: Delivery) {
        match self.open(&envelope) {
            Ok((process, mail)) => {
                let caller = Some(Caller::Encoded { reply, format: envelope.format });
                process.push_unbounded(mail.from(caller));
            }
            Err(error) => reply.send(Err(error)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_parsed_and_cannot_name_internal_actors() {
        let at = |name: &str, node: Option<_>| ActorAddress {
            name: name.to_owned(),
            node: node.map(NodeNumber),
        };
        let account = ActorIdentity::new("shop.account", "a/b:c").unwrap();
        for (address, expect) in [
            ("shop/a:b@c@2.3fa.17", ParsedAddress::Process(at("$program/shop", Some(2)))),
            ("named:3:worker/1:2", ParsedAddress::Named(at("worker/1:2", Some(3)))),
            ("named::visits", ParsedAddress::Named(at("visits", None))),
            ("durable:shop.account/a/b:c", ParsedAddress::Durable(account)),
            ("named::$programs", ParsedAddress::Other),
            ("durable:trigger/shop/count/0", ParsedAddress::Other),
            ("view:1.3fa.2", ParsedAddress::Other),
            ("", ParsedAddress::Other),
        ] {
            assert_eq!(parse(address), expect, "{address}");
        }
    }
}
