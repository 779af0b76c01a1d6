//! Triggers. Each partition of a trigger's log has the durable actor
//! `trigger/PROGRAM/TRIGGER/LOG/PARTITION`. The node that leads its shard tells it to advance whenever
//! the partition has new records.
//!
//! Invariant TRIGGER: each record is applied exactly once. The actor takes its input offset from its
//! committed state, and commits the next offset, its new state and its appends as one record.

mod advance;
mod dead_letters;
mod resume;
mod stored;

pub use advance::TriggerKind;

use crate::effects::records::wait_for_record;
use crate::running::{ProgramPhase, RunningProgram};
use crate::services::{TaskGuard, run_on};
use crate::{TriggerStatus, lock};
use advance::{AdvanceRequest, TriggerProgress};
use pyralog_durable::{ActorIdentity, CommandOptions};
use pyralog_messaging::{BodyFormat, Envelope};
use pyralog_model::{ApiError, LeaderEpoch, PartitionId};
use pyralog_shen::Shen;
use ractor::ActorProcessingErr;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

pub const KIND: &str = "trigger";
/// The maximum number of partitions that the triggers of a program process concurrently. Each holds
/// one read in memory.
const CONCURRENCY: usize = 8;
const ADVANCE_TIMEOUT: Duration = Duration::from_secs(70);
/// A record counts as faulty after this many attempts, because a failed effect may be transient.
const ATTEMPTS: u32 = 3;
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// How often a trigger retries after a failed effect has stopped it.
const STOPPED_RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// How often an idle trigger checks whether its partition has a new epoch.
const EPOCH_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// One trigger in one partition.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct TriggerInput {
    name: String,
    log: String,
    partition: u32,
    /// `None` while the log does not exist.
    log_number: Option<u64>,
}

/// The task `_triggers`: keeps a task for each trigger and partition.
pub async fn run_all(program: Arc<RunningProgram>) -> Result<(), ActorProcessingErr> {
    let shen = &program.services.shen;
    let (mut states, mut directory) = (program.state.subscribe(), shen.view().watch_directory());
    let mut tasks: BTreeMap<TriggerInput, TaskGuard> = BTreeMap::new();
    let permits = Arc::new(Semaphore::new(CONCURRENCY));
    loop {
        let state = states.borrow_and_update().clone();
        let triggers = state.code.program.declarations().triggers.iter();
        let mut wanted = BTreeMap::new();
        for trigger in triggers.filter(|_| state.phase == ProgramPhase::Running) {
            let log = shen.view().log(&trigger.log);
            for partition in 0..log.as_ref().map_or(1, |log| log.partitions) {
                let (name, log_number) = (trigger.name.clone(), log.as_ref().map(|it| it.number.0));
                let input = TriggerInput { name, log: trigger.log.clone(), partition, log_number };
                let task = tasks.remove(&input).unwrap_or_else(|| {
                    let run =
                        run_where_led(Arc::clone(&program), input.clone(), Arc::clone(&permits));
                    TaskGuard(tokio::spawn(run).abort_handle())
                });
                wanted.insert(input, task);
            }
        }
        tasks = wanted;
        let has_triggers = !tasks.is_empty();
        tokio::select! {
            changed = states.changed() => changed?,
            changed = directory.changed(), if has_triggers => changed?,
        }
    }
}

async fn run_where_led(program: Arc<RunningProgram>, input: TriggerInput, permits: Arc<Semaphore>) {
    let key = format!("{}/{}/{}/{}", program.name, input.name, input.log, input.partition);
    let actor = match ActorIdentity::new(KIND, &key) {
        Ok(actor) => actor,
        Err(error) => return program.output.fault(&input.name, &error.message),
    };
    let shard = program.services.durable.wait_for_shard_of(&actor).await;
    loop {
        let leadership = program.services.durable.wait_until_led(shard).await;
        let id = program.services.next_number();
        let mut driver = TriggerDriver {
            program: &program,
            input: &input,
            actor: &actor,
            permits: &permits,
            id,
            last: None,
        };
        tokio::select! {
            () = leadership.ended() => {}
            () = driver.run() => {}
        }
    }
}

/// The epoch of a partition, as far as this node knows it without a request.
fn known_epoch(shen: &Shen, partition: PartitionId) -> Option<LeaderEpoch> {
    shen.view().partition_copies(partition)?.epoch
}

async fn wait_for_other_epoch(shen: &Shen, partition: PartitionId, epoch: Option<LeaderEpoch>) {
    while known_epoch(shen, partition) == epoch {
        sleep(EPOCH_CHECK_INTERVAL).await;
    }
}

/// Advances a trigger while this node leads its shard, and shows its status meanwhile.
struct TriggerDriver<'a> {
    program: &'a Arc<RunningProgram>,
    input: &'a TriggerInput,
    actor: &'a ActorIdentity,
    permits: &'a Semaphore,
    /// The key of its status.
    id: u64,
    /// The next offset and the end of the partition.
    last: Option<(u64, u64)>,
}

impl Drop for TriggerDriver<'_> {
    fn drop(&mut self) {
        lock(&self.program.triggers).remove(&self.id);
    }
}

impl TriggerDriver<'_> {
    async fn run(&mut self) {
        let Some(log) = self.input.log_number else {
            self.show("waiting", Some(format!("there is no log '{}'", self.input.log)));
            return std::future::pending().await;
        };
        let partition = PartitionId::new(log, self.input.partition);
        let mut states = self.program.state.subscribe();
        // The offset of the last fault, and how often it has happened.
        let mut faults: Option<(u64, u32)> = None;
        self.show("running", None);
        loop {
            let sequence = self.program.sequence();
            let epoch = known_epoch(&self.program.services.shen, partition);
            let exhausted =
                faults.filter(|(_, count)| *count + 1 >= ATTEMPTS).map(|(offset, _)| offset);
            let progress = match self.advance(AdvanceRequest { last_attempt_at: exhausted }).await {
                Ok(progress) => progress,
                Err(error) => {
                    self.show("waiting", Some(error.message));
                    sleep(RETRY_INTERVAL).await;
                    continue;
                }
            };
            let TriggerProgress { next, end, fault } = progress;
            self.last = Some((next, end));
            let Some(fault) = fault else {
                faults = None;
                self.show("running", None);
                if next >= end {
                    let shen = &self.program.services.shen;
                    tokio::select! {
                        () = wait_for_record(shen, partition, next) => {}
                        // After a loss of records, new records get offsets below `next`.
                        () = wait_for_other_epoch(shen, partition, epoch) => {}
                    }
                }
                continue;
            };
            let count =
                faults.filter(|(offset, _)| *offset == next).map_or(0, |(_, count)| count) + 1;
            faults = Some((next, count));
            if fault.may_pass && count < ATTEMPTS {
                sleep(RETRY_INTERVAL).await;
                continue;
            }
            if !fault.may_pass || count == ATTEMPTS {
                let (name, partition) = (&self.input.name, self.input.partition);
                let text =
                    format!("stopped at offset {next} of partition {partition}: {}", fault.text);
                self.program.output.fault(name, &text);
            }
            self.show("stopped", Some(fault.text));
            let upgraded =
                async { states.wait_for(|it| it.code.sequence != sequence).await.is_ok() };
            match fault.may_pass {
                true => drop(timeout(STOPPED_RETRY_INTERVAL, upgraded).await),
                false => drop(upgraded.await),
            }
        }
    }

    async fn advance(&self, request: AdvanceRequest) -> Result<TriggerProgress, ApiError> {
        let _permit = self.permits.acquire().await;
        let (services, actor) = (Arc::clone(&self.program.services), self.actor.clone());
        let command = Envelope::encode(BodyFormat::Postcard, &request)?;
        let options = CommandOptions::within(ADVANCE_TIMEOUT);
        let call = async move { services.durable.call(&actor, command, options).await };
        run_on(&self.program.services.main, call).await?.decode()
    }

    fn show(&self, state: &str, error: Option<String>) {
        let status = TriggerStatus {
            program: self.program.name.clone(),
            name: self.input.name.clone(),
            log: self.input.log.clone(),
            partition: self.input.partition,
            node: self.program.services.shen.view().node_name().to_owned(),
            state: state.to_owned(),
            next_offset: self.last.map(|(next, _)| next),
            lag: self.last.map(|(next, end)| end.saturating_sub(next)),
            error: error.map(|error| crate::output::shortened(&error, 500)),
        };
        lock(&self.program.triggers).insert(self.id, status);
    }
}
