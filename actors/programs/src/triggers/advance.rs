//! One decision of a trigger: it reads up to 1 MiB, and processes record after record.

use super::dead_letters;
use super::resume::resume;
use super::stored::{StoredTrigger, USER_STATE_BYTES_MAX};
use crate::durable::{decide_in, unreadable, unstorable};
use crate::effects::records::{append_now, record_map};
use crate::execution::{Execution, Halt};
use crate::lock;
use crate::programs::SharedPrograms;
use crate::running::{ProgramCode, RunningProgram};
use crate::services::run_on;
use futures::future::BoxFuture;
use pyralog_batuta::{TriggerDeclaration, Value};
use pyralog_directory::FeatureLevel;
use pyralog_durable::{DurableDecision, DurableKind, DurableTurn, OUTPUTS_BYTES_MAX, StateChange};
use pyralog_messaging::{BodyFormat, Envelope};
use pyralog_model::{ApiError, Durability, ErrorCode, Offset, PartitionId, Record};
use pyralog_shen::{LogMetadata, RecordReader};
use serde::{Deserialize, Serialize};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::Instant;

/// A decision takes no further record after this time.
const DECISION_TIME: Duration = Duration::from_millis(250);

#[derive(Debug, Serialize, Deserialize)]
pub struct AdvanceRequest {
    /// The offset of a record that has failed before. If it fails again, it counts as faulty.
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

/// Where the copy of a skipped record is.
enum DeadLetter {
    InCommit,
    /// The copy is too large for a commit, so it was already appended to the dead-letter log.
    Appended,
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
    let metadata = program.services.shen.view().log(&trigger.log).ok_or_else(gone)?;
    let log = metadata.number.0;
    let stored = turn.state.as_deref().map(|bytes| {
        let message = "the position of the trigger has a newer format; upgrade this node";
        StoredTrigger::decode(bytes).ok_or_else(|| ApiError::new(ErrorCode::NotSupported, message))
    });
    let stored = stored.transpose()?.filter(|stored| stored.log == log);
    let position = stored.as_ref().map_or(0, |it| it.next);
    let open = |from, epoch| {
        let (shen, id) = (program.services.shen.clone(), PartitionId::new(log, partition));
        run_on(&program.services.main, async move {
            resume(shen.records(), id, Offset(from), epoch).await
        })
    };
    let reader = open(position, stored.as_ref().and_then(|it| it.epoch)).await?;
    // The reader begins earlier if the partition has lost records.
    let from = position.min(reader.position().0);
    let (first, end) = (reader.position().0, reader.watermarks().high.0);
    let has_epochs = program.services.shen.view().directory().level() > FeatureLevel::FIRST;
    let epoch = has_epochs.then_some(reader.watermarks().epoch);
    let execution = Execution::durable(&program, Arc::clone(&code), name.to_owned());
    let mut run = TriggerRun {
        trigger,
        partition,
        execution,
        state: None,
        next: from,
        checks_states: false,
        has_processed: false,
    };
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
            (run.state, run.next) = (initial, from);
            (run.checks_states, run.has_processed) = (true, false);
            let reader = open(from, None).await.map_err(|error| Halt::fault(error.message))?;
            fault = run.process(reader, &request).await?;
            state = run.state.as_ref().map(|state| encode_state(state, &code)).transpose();
        }
        // A version without `:state` keeps the state of the versions before it. Before the first
        // record, a new version can still change the initial state.
        let kept = || stored.as_ref().map(|it| it.state.to_vec()).unwrap_or_default();
        Ok::<_, Halt>((state?.filter(|_| run.has_processed).unwrap_or_else(kept), fault))
    };
    let (change, next, fault) = match processed.await {
        // The first decision always stores a position, so that later ones notice removed records.
        Ok((_, fault)) if stored.is_some() && run.next == position && first == position => {
            (StateChange::Unchanged, position, fault)
        }
        Ok((state, fault)) => {
            if stored.is_some() {
                report_gap(&program, name, &metadata, partition, (position, first));
            }
            let stored = StoredTrigger { log, next: run.next, epoch, state: &state }.encode();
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
    if run.execution.commit().appends_to(input)
        && lock(&program.feeding_triggers).insert(name.to_owned())
    {
        let text =
            format!("it appends to its own input '{input}', and runs again for each such record");
        program.output.event(name, &text);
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
    /// True if `state` includes a record of this decision.
    has_processed: bool,
}

impl TriggerRun<'_> {
    /// Returns the fault of the record at `next`, if there is one.
    async fn process(
        &mut self,
        mut reader: RecordReader,
        request: &AdvanceRequest,
    ) -> Result<Option<Halt>, Halt> {
        let (deadline, mut is_first) = (Instant::now() + DECISION_TIME, true);
        loop {
            let (offset, record) = match reader.next_record() {
                Ok(Some(next)) => (next.offset.0, next.record),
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
                self.state.iter().cloned().chain([record_map(self.partition, offset, &record)]);
            let result = self.execution.call(self.trigger.function.clone(), arguments.collect());
            let result = result.await.and_then(|state| match self.checks_states {
                true => self.check_state(&state).map(|()| state),
                false => Ok(state),
            });
            match result {
                Ok(state) => {
                    (self.state, self.has_processed) = (self.state.as_ref().map(|_| state), true)
                }
                Err(halt) => {
                    self.execution.commit().truncate(mark);
                    // Retry in a new commit, because earlier outputs may have filled this one.
                    if halt.may_pass() && !is_first {
                        return Ok(None);
                    }
                    let is_faulty = !halt.may_pass() || request.last_attempt_at == Some(offset);
                    if !(self.trigger.skip_faults && is_faulty && halt.is_caused_by_input()) {
                        return Ok(Some(halt));
                    }
                    match self.skip(offset, record, &halt, is_first).await {
                        Ok(DeadLetter::InCommit) => {}
                        // Commit at once, so that a crash rarely duplicates the dead letter.
                        Ok(DeadLetter::Appended) => {
                            self.next = offset + 1;
                            return Ok(None);
                        }
                        Err(error) => {
                            let text = format!("{halt}\n  the record cannot be skipped: {error}");
                            return Ok(is_first.then(|| Halt::fault(text)));
                        }
                    }
                }
            }
            is_first = false;
        }
        self.next = reader.position().0;
        Ok(None)
    }

    /// Copies a faulty record to `LOG.dead`.
    async fn skip(
        &mut self,
        offset: u64,
        record: Record,
        halt: &Halt,
        is_first: bool,
    ) -> Result<DeadLetter, ApiError> {
        let (program, trigger) = (Arc::clone(&self.execution.host.program), self.trigger);
        let source = format!("{}/{}:{}:{offset}", program.name, trigger.name, self.partition);
        let letter =
            dead_letters::prepare(&program.services, &trigger.log, record, &source, halt).await?;
        let fits_commit = self.execution.commit().append(letter.clone()).is_ok();
        if !fits_commit {
            if !is_first {
                return Err(ApiError::new(ErrorCode::Overloaded, "the commit is full"));
            }
            let append = append_now(Arc::clone(&program.services), letter, source);
            run_on(&program.services.main, append).await?;
        }
        let text = format!("skipped offset {offset} of partition {}: {halt}", self.partition);
        program.output.fault(&trigger.name, &text);
        Ok(if fits_commit { DeadLetter::InCommit } else { DeadLetter::Appended })
    }

    /// Fails if the state after a record cannot be stored.
    fn check_state(&self, state: &Value) -> Result<(), Halt> {
        let program = &self.execution.host.code.program;
        let bytes = state.encode(program).map_err(unstorable)?.len();
        let before =
            || self.state.as_ref().and_then(|it| it.encode(program).ok()).map_or(0, |it| it.len());
        match bytes > USER_STATE_BYTES_MAX {
            // This record alone adds more than the limit, so the record is the cause.
            true if bytes.saturating_sub(before()) > USER_STATE_BYTES_MAX => {
                Err(unstorable(too_large(bytes)))
            }
            true => Err(state_is_full(bytes)),
            false => Ok(()),
        }
    }
}

fn encode_state(state: &Value, code: &ProgramCode) -> Result<Vec<u8>, Halt> {
    let encoded = state.encode(&code.program).map_err(unstorable)?;
    if encoded.len() <= USER_STATE_BYTES_MAX {
        Ok(encoded)
    } else {
        Err(state_is_full(encoded.len()))
    }
}

fn state_is_full(bytes: usize) -> Halt {
    Halt::fault(format!("the state cannot be stored: {}", too_large(bytes)))
}

fn too_large(bytes: usize) -> String {
    format!(
        "it has {bytes} bytes, and the limit is {USER_STATE_BYTES_MAX}; use more partitions, or keep it in a log"
    )
}

/// Reports the records between a trigger's position and the place where its reader began.
fn report_gap(
    program: &RunningProgram,
    trigger: &str,
    log: &LogMetadata,
    partition: u32,
    (position, start): (u64, u64),
) {
    if start < position {
        let text = format!(
            "partition {partition} has lost offsets {start} to {} after the trigger processed them; it continues \
             with the new records at these offsets",
            position - 1
        );
        program.output.fault(trigger, &text);
    } else if start > position {
        let offsets = format!("offsets {position} to {} of partition {partition}", start - 1);
        match log.settings.durability {
            // The offsets of a log in memory also jump at each restart.
            Durability::Memory => {
                program.output.event(
                    trigger,
                    &format!("{offsets} are not in memory; the trigger has not read them"),
                );
            }
            _ => program
                .output
                .fault(trigger, &format!("{offsets} were deleted before the trigger read them")),
        }
    }
}
