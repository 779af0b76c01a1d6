//! One decision of a trigger: it reads up to 1 MiB, and processes record after record.
//!
//! ```text
//!   stored state, version 1:
//!   ├─────────┼──────────────────┼───────────────────┼──────────────────────────────────────┤
//!   │ 1 (1 B) │ log number (8 B) │ next offset (8 B) │ :state in Batuta's encoding, or empty │
//! ```
//!
//! Numbers are big-endian. A log that is created again has another number, and the trigger begins
//! anew.

use crate::durable::{decide_in, unreadable, unstorable};
use crate::effects::records::{RecordMaps, RecordReader};
use crate::execution::{Execution, Halt};
use crate::output::shortened;
use crate::programs::SharedPrograms;
use crate::running::{ProgramCode, RunningProgram};
use crate::services::run_on;
use bytes::Bytes;
use futures::future::BoxFuture;
use pyralog_batuta::{TriggerDeclaration, Value};
use pyralog_durable::{
    ActorOutput, DurableDecision, DurableKind, DurableTurn, OUTPUTS_BYTES_MAX, STATE_BYTES_MAX,
    StateChange,
};
use pyralog_messaging::{BodyFormat, Envelope};
use pyralog_model::{ApiError, ErrorCode, LogName, PartitionId, Record};
use pyralog_partition::CreateLog;
use serde::{Deserialize, Serialize};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::Instant;

const FORMAT_VERSION: u8 = 1;
/// A decision takes no further record after this time.
const DECISION_TIME: Duration = Duration::from_millis(250);
const HEADER_BYTES_MAX: usize = 1_000;

#[derive(Debug, Serialize, Deserialize)]
pub struct AdvanceRequest {
    /// The record at this offset has failed before. One more fault makes it faulty.
    pub last_attempt_at: Option<u64>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct TriggerProgress {
    pub next: u64,
    pub end: u64,
    /// The fault of the record at `next`.
    pub fault: Option<TriggerFault>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct TriggerFault {
    pub text: String,
    pub may_pass: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct StoredTrigger<'a> {
    log: u64,
    next: u64,
    state: &'a [u8],
}

impl StoredTrigger<'_> {
    fn encode(&self) -> Vec<u8> {
        [&[FORMAT_VERSION][..], &self.log.to_be_bytes(), &self.next.to_be_bytes(), self.state]
            .concat()
    }

    fn decode(bytes: &[u8]) -> Option<StoredTrigger<'_>> {
        let (log, rest) = bytes.strip_prefix(&[FORMAT_VERSION])?.split_first_chunk()?;
        let (next, state) = rest.split_first_chunk()?;
        Some(StoredTrigger {
            log: u64::from_be_bytes(*log),
            next: u64::from_be_bytes(*next),
            state,
        })
    }
}

/// The triggers of all programs.
pub struct TriggerKind(pub Weak<SharedPrograms>);

impl DurableKind for TriggerKind {
    fn decide(&self, turn: DurableTurn) -> BoxFuture<'static, Result<DurableDecision, ApiError>> {
        let name = turn.actor.key().split('/').next().unwrap_or_default().to_owned();
        decide_in(&self.0, &name, |program, code| advance(program, code, turn))
    }
}

async fn advance(
    program: Arc<RunningProgram>,
    code: Arc<ProgramCode>,
    turn: DurableTurn,
) -> Result<DurableDecision, ApiError> {
    let request: AdvanceRequest = turn.command.decode()?;
    let gone = || ApiError::new(ErrorCode::ActorNotFound, "the trigger or its log is gone");
    let (name, input, partition) = parse_key(turn.actor.key()).ok_or_else(gone)?;
    let triggers = &code.program.declarations().triggers;
    let trigger = triggers.iter().find(|it| it.name == name && it.log == input).ok_or_else(gone)?;
    let log = program.services.shen.log(&trigger.log).ok_or_else(gone)?.number.0;
    let stored = turn.state.as_deref().map(|bytes| {
        let message = "the position of the trigger has a newer format; upgrade this node";
        StoredTrigger::decode(bytes).ok_or_else(|| ApiError::new(ErrorCode::NotSupported, message))
    });
    let stored = stored.transpose()?.filter(|stored| stored.log == log);
    let position = stored.as_ref().map_or(0, |it| it.next);
    let open = |from| {
        let (shen, id) = (program.services.shen.clone(), PartitionId::new(log, partition));
        run_on(&program.services.main, async move { RecordReader::resume(&shen, id, from).await })
    };
    let reader = open(position).await?;
    // The reader begins earlier if the partition has lost records.
    let from = position.min(reader.position());
    let end = reader.end();
    let execution = Execution::durable(&program, Arc::clone(&code), name.to_owned());
    let mut run =
        TriggerRun { trigger, partition, execution, state: None, next: from, checks_states: false };
    let start = run.execution.commit().mark();
    let processed = async {
        run.state = match (&trigger.state, stored.as_ref().map(|it| it.state)) {
            (Some(_), Some(state @ [_, ..])) => {
                Some(Value::decode(state, &code.program).map_err(unreadable)?)
            }
            (initial, _) => initial.clone(),
        };
        let initial = run.state.clone();
        let mut fault = run.process(reader, &request).await?;
        let mut state = run.state.as_ref().map(|state| encode_state(state, &code)).transpose();
        if state.is_err() {
            // The second pass finds the record whose state cannot be stored.
            run.execution.commit().truncate(start);
            (run.state, run.next, run.checks_states) = (initial, from, true);
            let reader = open(from).await.map_err(|error| Halt::fault(error.message))?;
            fault = run.process(reader, &request).await?;
            state = run.state.as_ref().map(|state| encode_state(state, &code)).transpose();
        }
        // A version without `:state` keeps the state of the versions before it.
        let kept = || stored.as_ref().map(|it| it.state.to_vec()).unwrap_or_default();
        Ok::<_, Halt>((state?.unwrap_or_else(kept), fault))
    };
    let (change, next, fault) = match processed.await {
        Ok((_, fault)) if run.next == position => (StateChange::Unchanged, position, fault),
        Ok((state, fault)) => {
            let stored = StoredTrigger { log, next: run.next, state: &state }.encode();
            (StateChange::Replace(stored.into()), run.next, fault)
        }
        Err(halt) => {
            run.execution.commit().truncate(start);
            (StateChange::Unchanged, from, Some(halt))
        }
    };
    if program.is_stopping() {
        return Err(ApiError::unavailable("the program"));
    }
    let fault = match fault {
        Some(halt) if halt.is_transient() && next == from => {
            return Err(ApiError::new(ErrorCode::Unavailable, halt.to_string()));
        }
        fault => fault.filter(|halt| !halt.is_transient()),
    };
    let fault =
        fault.map(|halt| TriggerFault { text: halt.to_string(), may_pass: halt.may_pass() });
    let reply = Envelope::encode(BodyFormat::Postcard, &TriggerProgress { next, end, fault })?;
    run.execution.decide(change, reply).await
}

/// The trigger, the log and the partition in `PROGRAM/TRIGGER/LOG/PARTITION`.
fn parse_key(key: &str) -> Option<(&str, &str, u32)> {
    let (rest, partition) = key.split_once('/')?.1.rsplit_once('/')?;
    let (name, log) = rest.rsplit_once('/')?;
    Some((name, log, partition.parse().ok()?))
}

struct TriggerRun<'a> {
    trigger: &'a TriggerDeclaration,
    partition: u32,
    execution: Execution,
    state: Option<Value>,
    /// The first offset that `state` and the commit do not include.
    next: u64,
    /// True if the state is encoded after each record, which is slow.
    checks_states: bool,
}

impl TriggerRun<'_> {
    /// Returns the fault of the record at `next`, if there is one.
    async fn process(
        &mut self,
        mut reader: RecordReader,
        request: &AdvanceRequest,
    ) -> Result<Option<Halt>, Halt> {
        let (maps, deadline, first) =
            (RecordMaps::new(), Instant::now() + DECISION_TIME, self.next);
        if first > 0 && reader.position() > first && reader.position() < reader.end() {
            let (from, to) = (first, reader.position());
            let text = format!("offsets {from} to {to} were deleted before the trigger read them");
            self.execution.host.program.output.event(&self.trigger.name, &text);
        }
        let mut is_first = true;
        loop {
            let (offset, record) = match reader.next() {
                Ok(Some(next)) => next,
                Ok(None) => break,
                Err(error) => return Ok(Some(Halt::fault(error.message))),
            };
            self.next = offset;
            let mark = self.execution.commit().mark();
            if !is_first && (mark.output_bytes > OUTPUTS_BYTES_MAX / 2 || Instant::now() > deadline)
            {
                return Ok(None);
            }
            let arguments =
                self.state.iter().cloned().chain([maps.of(self.partition, offset, &record)]);
            let result = self.execution.call(self.trigger.function.clone(), arguments.collect());
            let result = result.await.and_then(|state| match self.checks_states {
                true => encode_state(&state, &self.execution.host.code).map(|_| state),
                false => Ok(state),
            });
            match result {
                Ok(state) => self.state = self.state.as_ref().map(|_| state),
                Err(halt) => {
                    self.execution.commit().truncate(mark);
                    // The outputs of the earlier records may have left no room for those of this one.
                    if halt.may_pass() && !is_first {
                        return Ok(None);
                    }
                    let is_faulty = !halt.may_pass() || request.last_attempt_at == Some(offset);
                    let is_fault = matches!(halt, Halt::Fault { .. }) && !halt.is_transient();
                    if !(self.trigger.skip_faults && is_faulty && is_fault) {
                        return Ok(Some(halt));
                    }
                    if let Err(refusal) = self.skip(offset, record, &halt).await {
                        return Ok(is_first.then(|| Halt::fault(format!("{halt}\n  {refusal}"))));
                    }
                }
            }
            is_first = false;
        }
        self.next = reader.position();
        Ok(None)
    }

    /// Copies a faulty record to `LOG.dead`, with its fault and its place as headers.
    async fn skip(&mut self, offset: u64, record: Record, halt: &Halt) -> Result<(), String> {
        let (program, trigger) = (Arc::clone(&self.execution.host.program), self.trigger);
        let log = format!("{}.dead", trigger.log);
        let refusal =
            |cause: &dyn std::fmt::Display| format!("the record cannot be skipped: {cause}");
        if program.services.shen.log(&log).is_none() {
            let create = CreateLog {
                name: LogName::for_user(&log).map_err(|error| refusal(&error))?,
                partitions: Some(1),
                replication_factor: None,
                settings: Vec::new(),
                schema: None,
                validate_only: false,
            };
            let shen = program.services.shen.clone();
            // Another partition may create it meanwhile. If nobody has, the check below fails.
            let _ =
                run_on(&program.services.main, async move { shen.create_log(create).await }).await;
        }
        let source = format!("{}/{}:{}:{offset}", program.name, trigger.name, self.partition);
        let fault = shortened(&halt.to_string(), HEADER_BYTES_MAX);
        let added = [("pyralog.source", source), ("pyralog.fault", fault)];
        let added = added.map(|(name, value)| (name.to_owned(), Some(Bytes::from(value))));
        let headers =
            record.headers.into_iter().map(|it| (it.key, it.value)).chain(added).collect();
        let output =
            ActorOutput { log, partition: None, key: record.key, value: record.value, headers };
        program.services.durable.check_output(&output).map_err(|error| refusal(&error))?;
        self.execution
            .commit()
            .append(output)
            .map_err(|_| refusal(&"it is larger than a commit"))?;
        let text = format!("skipped offset {offset} of partition {}: {halt}", self.partition);
        program.output.fault(&trigger.name, &text);
        Ok(())
    }
}

fn encode_state(state: &Value, code: &ProgramCode) -> Result<Vec<u8>, Halt> {
    let encoded = state.encode(&code.program).map_err(unstorable)?;
    let bytes_max = STATE_BYTES_MAX - StoredTrigger { log: 0, next: 0, state: &[] }.encode().len();
    if encoded.len() <= bytes_max {
        return Ok(encoded);
    }
    Err(unstorable(format!(
        "it has {} bytes, and the limit is {bytes_max}; use more partitions, or keep it in a log",
        encoded.len()
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fixture_of_version_1_is_read_and_written() {
        let bytes = include_bytes!("../../fixtures/trigger-v1.bin");
        let stored = StoredTrigger { log: 5, next: 258, state: &[] };
        assert_eq!(stored.encode(), bytes);
        assert_eq!(StoredTrigger::decode(bytes), Some(stored));
        assert_eq!(StoredTrigger::decode(&bytes[..16]), None);
        assert_eq!(StoredTrigger::decode(&[2; 17]), None);
    }
}
