//! The ractor actor that advances a feed in one partition, while this node leads the shard of its position.

use super::{FeedCommand, FeedFault, FeedListing, FeedProgress, FeedSpec};
use crate::{ActorIdentity, DurableActors};
use pyralog_api::TriggerStatus;
use pyralog_behaviour::{ActorSnapshot, Observe, Vitals};
use pyralog_model::{ApiError, LeaderEpoch, Offset, PartitionId};
use pyralog_shen::Shen;
use ractor::{Actor, ActorProcessingErr, ActorRef, RpcReplyPort};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

const ADVANCE_TIMEOUT: Duration = Duration::from_secs(70);
/// A record counts as faulty after this many attempts, because a failed effect may be transient.
const ATTEMPTS: u32 = 3;
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// How often a feed retries after a failed effect has stopped it.
const STOPPED_RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// How often a feed that does not read asks for the epoch or the end of its partition.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
const ERROR_BYTES_MAX: usize = 500;

pub(super) enum DriverMessage {
    Observe(RpcReplyPort<ActorSnapshot>),
    /// This node leads the shard from now on, or no longer.
    Leads(bool),
    /// The wait after the last decision is over.
    Advance,
    /// The program or the stored position has changed.
    Wake,
    Advanced {
        result: Result<FeedProgress, ApiError>,
        lag: Option<u64>,
    },
    /// The lag while the feed has stopped.
    Lag(Option<u64>),
}

impl ractor::Message for DriverMessage {}

impl From<Observe> for DriverMessage {
    fn from(Observe(reply): Observe) -> DriverMessage {
        DriverMessage::Observe(reply)
    }
}

#[derive(Clone)]
pub(super) struct DriverArguments {
    pub(super) actors: DurableActors,
    pub(super) spec: FeedSpec,
    pub(super) actor: ActorIdentity,
    pub(super) number: u32,
    /// `None` while the log does not exist.
    pub(super) partition: Option<PartitionId>,
}

pub(super) struct FeedDriver;

pub(super) struct DriverState {
    arguments: DriverArguments,
    myself: ActorRef<DriverMessage>,
    vitals: Vitals,
    /// Follows the leadership of the shard.
    _watcher: JoinSet<()>,
    /// `None` while another node leads the shard.
    run: Option<DriverRun>,
}

struct DriverRun {
    status: TriggerStatus,
    /// Has one task: the running decision, or the wait for the next one.
    task: JoinSet<()>,
    is_advancing: bool,
    /// Something has changed during the running decision.
    is_woken: bool,
    /// The position of the last fault, and how often it has happened.
    faults: Option<(u64, u32)>,
    /// The epoch of the partition before the last decision.
    epoch: Option<LeaderEpoch>,
}

impl Actor for FeedDriver {
    type Msg = DriverMessage;
    type State = DriverState;
    type Arguments = (DriverArguments, Vitals);

    async fn pre_start(
        &self,
        myself: ActorRef<DriverMessage>,
        (arguments, vitals): Self::Arguments,
    ) -> Result<DriverState, ActorProcessingErr> {
        let DriverArguments { actors, actor, spec, .. } = arguments.clone();
        actors.0.feeds.add(actor.clone(), FeedListing::of(&spec), myself.clone());
        vitals.set_state("idle");
        let (mut watcher, driver) = (JoinSet::new(), myself.clone());
        watcher.spawn(async move {
            loop {
                let shards = actors.0.log.wait_for_shards().await;
                let one_leadership = async {
                    let leadership = actors.wait_until_led(actor.shard(shards)).await;
                    notify(&driver, DriverMessage::Leads(true));
                    leadership.ended().await;
                };
                tokio::select! {
                    () = one_leadership => {}
                    _ = actors.0.log.wait_for_shards_above(shards) => {}
                }
                notify(&driver, DriverMessage::Leads(false));
            }
        });
        Ok(DriverState { arguments, myself, vitals, _watcher: watcher, run: None })
    }

    async fn handle(
        &self,
        _: ActorRef<DriverMessage>,
        message: DriverMessage,
        state: &mut DriverState,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            // The caller may have stopped waiting.
            DriverMessage::Observe(reply) => drop(reply.send(state.vitals.snapshot())),
            DriverMessage::Leads(leads) => state.follow_leadership(leads),
            DriverMessage::Advance => state.advance(),
            DriverMessage::Wake => state.wake(),
            DriverMessage::Advanced { result, lag } => state.finish(result, lag),
            DriverMessage::Lag(lag) => state.set_lag(lag),
        }
        state.publish();
        Ok(())
    }
}

impl DriverState {
    fn follow_leadership(&mut self, leads: bool) {
        let DriverArguments { actors, spec, number, partition, .. } = &self.arguments;
        let node = actors.0.shen.view().node_name().to_owned();
        let mut status = FeedListing::of(spec).status(*number, node, "running");
        if partition.is_none() {
            (status.state, status.error) =
                ("waiting".to_owned(), Some(format!("there is no log '{}'", spec.log)));
        }
        let task = JoinSet::new();
        self.run = leads.then_some(DriverRun {
            status,
            task,
            is_advancing: false,
            is_woken: false,
            faults: None,
            epoch: None,
        });
        self.advance();
    }

    fn wake(&mut self) {
        self.run.iter_mut().for_each(|run| run.is_woken = true);
        self.advance();
    }

    fn advance(&mut self) {
        let (Some(run), Some(partition)) =
            (self.run.as_mut().filter(|run| !run.is_advancing), self.arguments.partition)
        else {
            return;
        };
        let DriverArguments { actors, actor, spec, .. } = self.arguments.clone();
        (run.is_advancing, run.is_woken, run.epoch) =
            (true, false, known_epoch(&actors.0.shen, partition));
        let exhausted = run.faults.filter(|(_, count)| *count + 1 >= ATTEMPTS);
        let command = exhausted.map_or(FeedCommand::Advance, |(position, _)| {
            FeedCommand::AdvanceLastAttempt(position)
        });
        run.begin(&self.myself, async move {
            let _permit = spec.permits.acquire().await;
            let reply = actors.command_feed(&actor, command, ADVANCE_TIMEOUT).await;
            let result: Result<FeedProgress, ApiError> = reply.and_then(|reply| reply.decode());
            let lag = match &result {
                Ok(progress) => actors.lag(partition, progress.next..progress.end).await,
                Err(_) => None,
            };
            DriverMessage::Advanced { result, lag }
        });
    }

    fn finish(&mut self, result: Result<FeedProgress, ApiError>, lag: Option<u64>) {
        let (Some(run), Some(partition)) =
            (self.run.as_mut().filter(|run| run.is_advancing), self.arguments.partition)
        else {
            return;
        };
        let (DriverArguments { actors, spec, .. }, myself) = (&self.arguments, &self.myself);
        run.is_advancing = false;
        self.vitals.handled();
        match result {
            Err(error) => {
                run.show("waiting", Some(&error.message));
                run.advance_after(myself, sleep(RETRY_INTERVAL));
            }
            Ok(FeedProgress { next, end, fault, position, is_paused, skipped, due_in }) => {
                (run.status.next_offset, run.status.lag) = (Some(next), lag);
                actors.0.feeds.add_skipped(&FeedListing::of(spec), skipped);
                let (shen, epoch) = (actors.0.shen.clone(), run.epoch);
                if let Some(fault) = fault {
                    self.finish_with_fault(partition, position, fault);
                } else if is_paused {
                    run.show("paused", None);
                    run.advance_after(myself, sleep(CHECK_INTERVAL));
                } else {
                    run.faults = None;
                    run.show("running", None);
                    let pause =
                        if next < end { Duration::ZERO } else { due_in.unwrap_or(Duration::MAX) };
                    run.advance_after(myself, async move {
                        if !pause.is_zero() {
                            let _ =
                                timeout(pause, wait_for_input(&shen, partition, next, epoch)).await;
                        }
                    });
                }
            }
        }
        if self.run.as_ref().is_some_and(|run| run.is_woken) {
            self.advance();
        }
    }

    fn finish_with_fault(
        &mut self,
        partition: PartitionId,
        position: u64,
        FeedFault { text, may_pass }: FeedFault,
    ) {
        let Some(run) = &mut self.run else { return };
        let count =
            run.faults.filter(|(last, _)| *last == position).map_or(0, |(_, count)| count) + 1;
        run.faults = Some((position, count));
        if may_pass && count < ATTEMPTS {
            return run.advance_after(&self.myself, sleep(RETRY_INTERVAL));
        }
        if !may_pass || count == ATTEMPTS {
            let (next, number) =
                (run.status.next_offset.unwrap_or(position), self.arguments.number);
            (self.arguments.spec.report)(&format!(
                "stopped at offset {next} of partition {number}: {text}"
            ));
        }
        run.show("stopped", Some(&text));
        // The text can quote a record, and the tree needs only the right to describe the cluster.
        self.vitals.set_last_error("stopped at a record; `pyralog trigger list` shows the fault");
        if may_pass {
            return run.advance_after(&self.myself, sleep(STOPPED_RETRY_INTERVAL));
        }
        let (actors, driver) = (self.arguments.actors.clone(), self.myself.clone());
        let next = run.status.next_offset.unwrap_or(position);
        run.begin(&self.myself, async move {
            loop {
                sleep(CHECK_INTERVAL).await;
                if let Ok(offsets) = actors.0.shen.records().offsets(&[partition]).await.remove(0) {
                    let lag = actors.lag(partition, next..offsets.stable.0).await;
                    notify(&driver, DriverMessage::Lag(lag));
                }
            }
        });
    }

    fn set_lag(&mut self, lag: Option<u64>) {
        let Some(DriverRun { status, .. }) = &mut self.run else { return };
        status.lag = lag;
    }

    fn publish(&self) {
        let status = self.run.as_ref().map(|run| run.status.clone());
        self.vitals.set_state(status.as_ref().map_or("idle", |status| &status.state));
        self.arguments.actors.0.feeds.set_status(&self.arguments.actor, status);
    }
}

impl Drop for DriverState {
    fn drop(&mut self) {
        self.arguments.actors.0.feeds.remove(&self.arguments.actor, &self.myself);
    }
}

impl DriverRun {
    /// Replaces the task. Its result returns as a message.
    fn begin(
        &mut self,
        driver: &ActorRef<DriverMessage>,
        task: impl Future<Output = DriverMessage> + Send + 'static,
    ) {
        let driver = driver.clone();
        self.task = JoinSet::new();
        self.task.spawn(async move { notify(&driver, task.await) });
    }

    fn advance_after(
        &mut self,
        driver: &ActorRef<DriverMessage>,
        wait: impl Future<Output = ()> + Send + 'static,
    ) {
        self.begin(driver, async move {
            wait.await;
            DriverMessage::Advance
        });
    }

    fn show(&mut self, state: &str, error: Option<&str>) {
        self.status.state = state.to_owned();
        self.status.error =
            error.map(|error| crate::dead_letters::shortened(error, ERROR_BYTES_MAX));
    }
}

fn notify(driver: &ActorRef<DriverMessage>, message: DriverMessage) {
    // An error means that the driver has ended.
    let _ = driver.cast(message);
}

/// The epoch of a partition, as far as this node knows it without a request.
fn known_epoch(shen: &Shen, partition: PartitionId) -> Option<LeaderEpoch> {
    shen.view().partition_copies(partition)?.epoch
}

async fn wait_for_input(
    shen: &Shen,
    partition: PartitionId,
    next: u64,
    epoch: Option<LeaderEpoch>,
) {
    let other_epoch = async {
        while known_epoch(shen, partition) == epoch {
            sleep(CHECK_INTERVAL).await;
        }
    };
    tokio::select! {
        () = shen.records().wait_for_record(partition, Offset(next)) => {}
        // After a loss of records, new records get offsets below `next`.
        () = other_epoch => {}
    }
}
