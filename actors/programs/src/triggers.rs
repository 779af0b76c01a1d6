//! Triggers. Each one is a feed of `pyralog_durable`: a partition of its log has the durable actor
//! `trigger/PROGRAM/TRIGGER/LOG/PARTITION`, and a driver below `_triggers` tells that actor to advance.

mod advance;
mod upgrades;

pub use advance::TriggerKind;
pub use upgrades::check_upgrades;

use crate::running::{ProgramPhase, RunState, RunningProgram};
use futures::{StreamExt, stream};
use pyralog_batuta::{TriggerDeclaration, TriggerStart};
use pyralog_behaviour::ChildSpec;
use pyralog_durable::{FeedSpec, feeds_child};
use pyralog_model::ApiError;
use std::sync::Arc;
use tokio::sync::{Semaphore, watch};

pub const KIND: &str = "trigger";
/// The maximum number of partitions that the triggers of a program process concurrently.
const CONCURRENCY: usize = 8;

/// The supervisor `_triggers`.
pub fn child(program: &Arc<RunningProgram>) -> ChildSpec {
    let (owner, permits) = (Arc::clone(program), Arc::new(Semaphore::new(CONCURRENCY)));
    let specs = move || {
        let (program, permits, mut states) =
            (Arc::clone(&owner), Arc::clone(&permits), owner.state.subscribe());
        states.mark_changed();
        let next = |mut states: watch::Receiver<RunState>| async move {
            states.changed().await.ok()?;
            let state = states.borrow_and_update().clone();
            Some((state, states))
        };
        let specs = move |state: RunState| {
            let triggers = state.code.program.declarations().triggers.iter();
            let running = triggers.filter(|_| state.phase == ProgramPhase::Running);
            running.map(|trigger| spec(&program, trigger, state.code.sequence, &permits)).collect()
        };
        stream::unfold(states, next).map(specs).boxed()
    };
    feeds_child("_triggers", &program.services.durable, specs)
        .on_runtime(program.services.main.clone())
}

/// Stores the positions of the triggers that begin at the end, so that they miss no later record.
pub async fn begin_at_end(program: &RunningProgram) -> Result<(), ApiError> {
    let (code, permits) = (program.code(), Arc::new(Semaphore::new(0)));
    for trigger in
        code.program.declarations().triggers.iter().filter(|it| it.start == TriggerStart::End)
    {
        program
            .services
            .durable
            .begin_feed(&spec(program, trigger, code.sequence, &permits))
            .await?;
    }
    Ok(())
}

fn spec(
    program: &RunningProgram,
    trigger: &TriggerDeclaration,
    version: u64,
    permits: &Arc<Semaphore>,
) -> FeedSpec {
    let (output, origin) = (Arc::clone(&program.output), trigger.name.clone());
    FeedSpec {
        kind: KIND,
        program: program.name.clone(),
        name: trigger.name.clone(),
        log: trigger.log.clone(),
        version,
        permits: Arc::clone(permits),
        report: Arc::new(move |text| output.fault(&origin, text)),
    }
}
