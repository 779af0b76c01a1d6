//! One decision of a trigger: it reads up to 1 MiB, and processes record after record.

use crate::durable::{decide_in, unreadable, unstorable};
use crate::effects::records::{check_output, record_map};
use crate::execution::{Execution, Halt};
use crate::lock;
use crate::programs::SharedPrograms;
use crate::rights::dead_letter_log;
use crate::running::{ProgramCode, RunningProgram};
use crate::services::run_on;
use futures::future::BoxFuture;
use pyralog_batuta::{TriggerDeclaration, TriggerStart, Value};
use pyralog_durable::{
    DurableDecision, DurableKind, DurableTurn, FEED_STATE_BYTES_MAX, FeedFault, FeedGap,
    FeedOutcome, FeedReader, FeedRecord, FeedSettings, FeedStep, FeedTurn, StartPosition,
};
use pyralog_model::{ApiError, Durability, ErrorCode, Operation, Record, ResourceType};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::Instant;

/// A decision takes no further record after this time.
const DECISION_TIME: Duration = Duration::from_millis(250);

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

fn settings_of(trigger: &TriggerDeclaration) -> FeedSettings {
    FeedSettings {
        start: match trigger.start {
            TriggerStart::Start => StartPosition::Start,
            TriggerStart::End => StartPosition::End,
            TriggerStart::Time(time_ms) => StartPosition::Time(time_ms),
        },
        every: trigger.tick.as_ref().map(|(interval_ms, _)| Duration::from_millis(*interval_ms)),
        upgrade: super::upgrades::upgrade_hash(trigger),
    }
}

async fn advance(
    program: Arc<RunningProgram>,
    code: Arc<ProgramCode>,
    turn: DurableTurn,
) -> Result<DurableDecision, ApiError> {
    let gone = || ApiError::new(ErrorCode::ActorNotFound, "the trigger is gone");
    let (full_name, input, partition) = FeedTurn::parse_key(&turn.actor).ok_or_else(gone)?;
    let (_, name) = full_name.split_once('/').ok_or_else(gone)?;
    let triggers = &code.program.declarations().triggers;
    let trigger = triggers.iter().find(|it| it.name == name && it.log == input).ok_or_else(gone)?;
    let (actors, settings) = (program.services.durable.clone(), settings_of(trigger));
    let begin = async move { actors.begin_feed_turn(turn, settings).await };
    let (turn, reader) = match run_on(&program.services.main, begin).await? {
        FeedStep::Decided(decision) => return Ok(decision),
        FeedStep::Read(read) => *read,
    };
    let mut run = TriggerRun::new(&program, &code, trigger, &turn, partition, false);
    let mut result = run.run(reader).await;
    if let Ok((Err(_), _)) = result {
        // The second pass finds the record whose state cannot be stored.
        let again = turn.clone();
        let reader = run_on(&program.services.main, async move { again.reopen().await }).await?;
        run = TriggerRun::new(&program, &code, trigger, &turn, partition, true);
        result = run.run(reader).await;
    }
    let (state, fault) =
        result.and_then(|(state, fault)| Ok((state?, fault))).unwrap_or_else(|halt| {
            run = TriggerRun::new(&program, &code, trigger, &turn, partition, false);
            (None, Some(halt))
        });
    if program.is_stopping() {
        return Err(ApiError::unavailable("the program"));
    }
    let TriggerRun { mut execution, next, has_begun, skipped, .. } = run;
    if execution.commit().appends_to(&trigger.log)
        && lock(&program.feeding_triggers).insert(trigger.name.clone())
    {
        let text = format!(
            "it appends to its own input '{}', and runs again for each such record",
            trigger.log
        );
        program.output.event(&trigger.name, &text);
    }
    let fault = match fault {
        Some(halt) if halt.is_transient() && next == turn.position() => {
            return Err(ApiError::new(ErrorCode::Unavailable, halt.to_string()));
        }
        fault => fault.filter(|halt| !halt.is_transient()),
    };
    if has_begun {
        report_gap(&program, &trigger.name, &turn, partition);
    }
    let fault = fault.map(|halt| FeedFault { text: halt.to_string(), may_pass: halt.may_pass() });
    let state = state.map(Into::into);
    let decision = turn.finish(FeedOutcome { next, state, has_begun, skipped, fault })?;
    execution.decide(decision.change, decision.reply).await
}

struct TriggerRun<'a> {
    trigger: &'a TriggerDeclaration,
    turn: &'a FeedTurn,
    partition: u32,
    execution: Execution,
    state: Option<Value>,
    /// The first position that `state` and the commit do not include.
    next: u64,
    /// True if the state is encoded after each record, which is slow.
    checks_states: bool,
    /// True if the upgrade and the tick that were due have run.
    has_begun: bool,
    /// True if `state` differs from the stored one.
    has_new_state: bool,
    skipped: u64,
}

/// The encoded state if it is new, and the fault of the record at `next`.
type RunResult = (Result<Option<Vec<u8>>, Halt>, Option<Halt>);

impl<'a> TriggerRun<'a> {
    fn new(
        program: &Arc<RunningProgram>,
        code: &Arc<ProgramCode>,
        trigger: &'a TriggerDeclaration,
        turn: &'a FeedTurn,
        partition: u32,
        checks_states: bool,
    ) -> TriggerRun<'a> {
        let (execution, next) =
            (Execution::durable(program, Arc::clone(code), trigger.name.clone()), turn.position());
        TriggerRun {
            trigger,
            turn,
            partition,
            execution,
            state: None,
            next,
            checks_states,
            has_begun: false,
            has_new_state: false,
            skipped: 0,
        }
    }

    /// After an error, nothing of the run may be committed.
    async fn run(&mut self, reader: FeedReader) -> Result<RunResult, Halt> {
        let allowed = self.execution.host.program.caller.check(
            Operation::Read,
            ResourceType::Log,
            &self.trigger.log,
        );
        allowed.map_err(|denial| Halt::fault(denial.message))?;
        let code = Arc::clone(&self.execution.host.code);
        // A version without `:state` keeps the state of the versions before it. Before the first record, a new
        // version can still change the initial state.
        self.state = match (&self.trigger.state, self.turn.state()) {
            (Some(_), state @ [_, ..]) => {
                Some(Value::decode(state, &code.program).map_err(unreadable)?)
            }
            (initial, _) => initial.clone(),
        };
        if let Some((_, upgrade)) =
            self.trigger.upgrade.as_ref().filter(|_| self.turn.is_upgrade_due())
        {
            self.apply(upgrade, None).await?;
        }
        if let Some((_, on_tick)) = self.trigger.tick.as_ref().filter(|_| self.turn.is_tick_due()) {
            self.tick(on_tick).await?;
        }
        self.has_begun = true;
        let fault = self.process(reader).await;
        let state = self.state.as_ref().filter(|_| self.has_new_state);
        Ok((state.map(|state| encode_state(state, &code)).transpose(), fault))
    }

    /// Calls a function of the state. After a fault, neither the state nor the commit has changed.
    async fn apply(&mut self, function: &Value, record: Option<Value>) -> Result<(), Halt> {
        let (savepoint, arguments) = (
            self.execution.commit().savepoint(),
            self.state.iter().cloned().chain(record).collect(),
        );
        let result = self.execution.call(function.clone(), arguments).await;
        let result = result.and_then(|state| match self.checks_states {
            true => self.check_state(&state).map(|()| state),
            false => Ok(state),
        });
        let state = result.inspect_err(|_| self.execution.commit().truncate(&savepoint))?;
        (self.state, self.has_new_state) = (self.state.as_ref().map(|_| state), true);
        Ok(())
    }

    async fn tick(&mut self, on_tick: &Value) -> Result<(), Halt> {
        self.execution.commit().next_call = Some(self.turn.call_for_tick());
        match self.apply(on_tick, None).await {
            Err(halt) if self.may_skip(&halt, self.next) => {
                let text = format!("skipped a tick of partition {}: {halt}", self.partition);
                self.execution.host.program.output.fault(&self.trigger.name, &text);
                Ok(())
            }
            result => result,
        }
    }

    fn may_skip(&self, halt: &Halt, position: u64) -> bool {
        let is_faulty = !halt.may_pass() || self.turn.is_last_attempt(position);
        self.trigger.skip_faults && is_faulty && halt.is_caused_by_input()
    }

    /// Returns the fault of the record at `next`, if there is one.
    async fn process(&mut self, mut reader: FeedReader) -> Option<Halt> {
        // The effects of a tick may have filled the commit.
        let (deadline, mut is_first) =
            (Instant::now() + DECISION_TIME, self.execution.commit().is_empty());
        loop {
            let FeedRecord { position, offset, record } = match reader.next_record() {
                Ok(Some(next)) => next,
                Ok(None) => break,
                Err(error) => return Some(Halt::fault(error.message)),
            };
            self.next = position;
            if !is_first && (self.execution.commit().is_half_full() || Instant::now() > deadline) {
                return None;
            }
            self.execution.commit().next_call = Some(self.turn.call_for(position));
            let (trigger, map) = (self.trigger, record_map(self.partition, offset, &record));
            if let Err(halt) = self.apply(&trigger.function, Some(map)).await {
                // Retry in a new commit, because earlier outputs may have filled this one.
                if halt.may_pass() && !is_first {
                    return None;
                }
                if !self.may_skip(&halt, position) {
                    return Some(halt);
                }
                match self.skip(offset, record, &halt, is_first).await {
                    Ok(DeadLetter::InCommit) => {}
                    // Commit at once, because the dead-letter log forgets the session of the letter.
                    Ok(DeadLetter::Appended) => {
                        self.next = position + 1;
                        return None;
                    }
                    Err(error) => {
                        let text = format!("{halt}\n  the record cannot be skipped: {error}");
                        return is_first.then(|| Halt::fault(text));
                    }
                }
            }
            (self.next, is_first) = (position + 1, false);
        }
        self.next = reader.position();
        None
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
        program.caller.check(
            Operation::Write,
            ResourceType::Log,
            &dead_letter_log(&trigger.log),
        )?;
        let (actors, log, place, fault) = (
            program.services.durable.clone(),
            trigger.log.clone(),
            self.turn.source_of(offset),
            halt.to_string(),
        );
        let letter = async move { actors.dead_record(&log, record, &place, &fault).await };
        let letter = run_on(&program.services.main, letter).await?;
        check_output(&program.services, &letter)?;
        let fits_commit = self.execution.commit().append(letter.clone()).is_ok();
        if !fits_commit {
            if !is_first {
                return Err(ApiError::new(ErrorCode::Overloaded, "the commit is full"));
            }
            let (actors, call) = (program.services.durable.clone(), self.turn.call_for(self.next));
            let append = async move { actors.append_dead_record(letter, call).await };
            run_on(&program.services.main, append).await?;
        }
        self.skipped += 1;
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
        match bytes > FEED_STATE_BYTES_MAX {
            // This record alone adds more than the limit, so the record is the cause.
            true if bytes.saturating_sub(before()) > FEED_STATE_BYTES_MAX => {
                Err(unstorable(too_large(bytes)))
            }
            true => Err(state_is_full(bytes)),
            false => Ok(()),
        }
    }
}

fn encode_state(state: &Value, code: &ProgramCode) -> Result<Vec<u8>, Halt> {
    let encoded = state.encode(&code.program).map_err(unstorable)?;
    if encoded.len() <= FEED_STATE_BYTES_MAX {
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
        "it has {bytes} bytes, and the limit is {FEED_STATE_BYTES_MAX}; keep the state of each key in a durable actor, or use more partitions"
    )
}

/// Reports the records between a trigger's position and the place where its reader began.
fn report_gap(program: &RunningProgram, trigger: &str, turn: &FeedTurn, partition: u32) {
    match turn.gap() {
        // The offsets of a log in memory also jump at each restart.
        Some(FeedGap::Removed(offsets)) if turn.log.settings.durability == Durability::Memory => {
            let offsets = format!(
                "offsets {} to {} of partition {partition}",
                offsets.start,
                offsets.end - 1
            );
            program.output.event(
                trigger,
                &format!("{offsets} are not in memory; the trigger has not read them"),
            );
        }
        Some(gap) => program.output.fault(trigger, &gap.describe(partition)),
        None => {}
    }
}
