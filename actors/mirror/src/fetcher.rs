//! The actor that copies the partitions which this node leads from one broker of the source.
//!
//! A round asks the questions of all machines, in at most three requests, and then for the read rules of the fetched topics.
//! The append of a partition runs during its next fetch. A partition whose append is slow is left out, so it delays no other one.

mod read_rules;
mod rounds;

use crate::local_tail::read_tail;
use crate::mirror::Mirror;
use crate::partition::{PartitionMirror, RemovalRules};
use crate::source::{BrokerConnection, SourcePartition};
use futures::{FutureExt, StreamExt, stream};
use pyralog_behaviour::{JobPause, JobResult, PeriodicJob, Vitals};
use pyralog_model::{ApiError, ErrorCode, PartitionId};
use pyralog_shen::Leadership;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;

const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// A refusal, such as a wrong password, fills the source's own log if it is repeated quickly.
const REFUSED_PAUSE: Duration = Duration::from_secs(2);
const CONCURRENT_TAILS: usize = 8;

/// Where a partition is copied from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Route {
    pub(crate) source: SourcePartition,
    pub(crate) rules: RemovalRules,
}

pub(crate) type Routes = BTreeMap<PartitionId, Route>;

pub(crate) struct Fetcher {
    mirror: Arc<Mirror>,
    address: String,
    routes: watch::Receiver<Arc<Routes>>,
    connection: Option<BrokerConnection>,
    /// False once the broker of this connection has shown that it is of another kind.
    may_be_pyralog: bool,
    copies: BTreeMap<PartitionId, RunningCopy>,
    /// Partitions whose last attempt has failed, with the time of the next one.
    retries: BTreeMap<PartitionId, Instant>,
    /// The last partition that got records. A fetch begins after it, because the source serves partitions in order.
    served_last: Option<PartitionId>,
    next_round_at: Instant,
}

struct RunningCopy {
    route: Route,
    leadership: Leadership,
    machine: PartitionMirror,
    append: Option<JoinHandle<Result<(), ApiError>>>,
    /// The append has outlasted a fetch.
    is_slow: bool,
    answered_at: Instant,
}

impl PeriodicJob for Fetcher {
    async fn run(&mut self, vitals: &Vitals) -> JobResult {
        let routes = Arc::clone(&self.routes.borrow());
        vitals.set_detail("partitions", routes.len().to_string());
        let result = self.round(&routes).await;
        if let Err(error) = &result {
            routes.keys().for_each(|id| self.fail(*id, error.clone()));
            self.next_round_at = Instant::now() + pause_after(error);
        }
        Ok(result?)
    }

    fn pause(&self) -> JobPause {
        JobPause::Exactly(self.next_round_at.saturating_duration_since(Instant::now()))
    }
}

impl Fetcher {
    pub(crate) fn new(
        mirror: Arc<Mirror>,
        address: String,
        routes: watch::Receiver<Arc<Routes>>,
    ) -> Fetcher {
        let (copies, retries, next_round_at) = (BTreeMap::new(), BTreeMap::new(), Instant::now());
        Fetcher {
            mirror,
            address,
            routes,
            connection: None,
            may_be_pyralog: true,
            copies,
            retries,
            served_last: None,
            next_round_at,
        }
    }

    async fn round(&mut self, routes: &Routes) -> Result<(), ApiError> {
        let mut connection = match self.connection.take().filter(|it| !it.is_login_ending()) {
            Some(connection) => connection,
            None => {
                // The broker may have restarted, and lost records.
                self.copies.clear();
                self.may_be_pyralog = true;
                self.mirror.source.connect(&self.address).await?
            }
        };
        self.end_outdated_copies(routes);
        self.begin_copies(routes).await;
        self.ask_starts(&mut connection).await?;
        self.ask_epoch_ends(&mut connection).await?;
        self.ask_records(&mut connection).await?;
        self.connection = Some(connection);
        Ok(())
    }

    fn end_outdated_copies(&mut self, routes: &Routes) {
        let (now, mut failed) = (Instant::now(), Vec::new());
        self.retries.retain(|_, at| now < *at);
        self.copies.retain(|id, copy| {
            if let Some(append) = copy.append.take_if(|append| append.is_finished()) {
                copy.is_slow = false;
                failed.extend(
                    tokio::task::unconstrained(append)
                        .now_or_never()
                        .map_or(Err(unfinished()), outcome)
                        .err()
                        .map(|error| (*id, error)),
                );
            }
            // Without topic ids, only a comparison shows that a topic was created again meanwhile.
            let is_unwatched = copy.route.source.topic_id == [0; 16]
                && now - copy.answered_at > rounds::CURRENT_TIME;
            routes.get(id) == Some(&copy.route) && copy.leadership.is_current() && !is_unwatched
        });
        failed.into_iter().for_each(|(id, error)| self.fail(id, error));
    }

    async fn begin_copies(&mut self, routes: &Routes) {
        let mut loads = Vec::new();
        for (&id, route) in routes {
            let is_due = !self.copies.contains_key(&id) && !self.retries.contains_key(&id);
            if is_due && self.mirror.change(id, |led| led.stop.is_none()) {
                loads.push(
                    load(Arc::clone(&self.mirror), id, route.clone())
                        .map(move |loaded| (id, loaded)),
                );
            }
        }
        let mut loads = stream::iter(loads).buffer_unordered(CONCURRENT_TAILS);
        while let Some((id, loaded)) = loads.next().await {
            match loaded {
                Ok(Some(copy)) => _ = self.copies.insert(id, copy),
                Ok(None) => {}
                Err(error) => self.fail(id, error),
            }
        }
    }

    /// The partition begins again after a pause, unless its values need an operator.
    fn fail(&mut self, id: PartitionId, error: ApiError) {
        self.copies.remove(&id);
        if error.code == ErrorCode::SchemasDiffer {
            return self.mirror.stop(id, error);
        }
        self.retries.insert(id, Instant::now() + pause_after(&error));
        if matches!(error.code, ErrorCode::SourceUnavailable | ErrorCode::SourceInvalid) {
            self.mirror.leaders_changed.notify_one();
        }
        self.mirror.set_obstacle(id, error);
    }

    /// Runs a step of a machine. Its error stops the partition.
    fn step<T>(
        &mut self,
        id: PartitionId,
        step: impl FnOnce(&mut PartitionMirror) -> Result<T, ApiError>,
    ) -> Option<T> {
        let copy = self.copies.get_mut(&id)?;
        if self.mirror.change(id, |led| std::mem::take(&mut led.has_consent)) {
            let progress = &mut copy.machine.progress;
            (progress.accepts_missed_tombstones, progress.accepts_gap) = (true, true);
        }
        let result = step(&mut copy.machine);
        // On a full disk, the partition begins again right after this step, and only retention can make room.
        if result.is_ok()
            && copy.machine.is_checked()
            && let Some(start) = copy.machine.progress.source_start
        {
            self.mirror.node.shen.records().set_source_start(id, start);
        }
        copy.answered_at = Instant::now();
        let current_until = copy
            .machine
            .is_checked()
            .then(|| self.next_round_at.max(copy.answered_at) + rounds::CURRENT_TIME);
        self.mirror.change(id, |led| {
            (led.progress, led.current_until) = (copy.machine.progress.clone(), current_until)
        });
        result
            .map_err(|cause| {
                self.copies.remove(&id);
                self.mirror.stop(id, cause);
            })
            .ok()
    }
}

/// `None` while an earlier append is not decided.
async fn load(
    mirror: Arc<Mirror>,
    id: PartitionId,
    route: Route,
) -> Result<Option<RunningCopy>, ApiError> {
    let records = mirror.node.shen.records();
    let leadership = records.leadership(id)?;
    mirror.change(id, |led| led.current_until = None);
    let Some(end) = records.settled_end(&leadership)? else { return Ok(None) };
    let tail = read_tail(records, id, end).await?;
    let mut progress = mirror.change(id, |led| led.progress.clone());
    // A recovery may have taken the partition back behind the time in the directory.
    if !leadership.is_just_recovered() {
        let stored_ms =
            mirror.node.directory().mirrored_log(id.log).map_or(0, |log| log.complete_ms);
        progress.complete_ms = progress.complete_ms.max(stored_ms);
    }
    let machine = PartitionMirror::new(tail, route.rules, progress);
    Ok(Some(RunningCopy {
        route,
        leadership,
        machine,
        append: None,
        is_slow: false,
        answered_at: Instant::now(),
    }))
}

fn pause_after(error: &ApiError) -> Duration {
    match error.code {
        ErrorCode::SourceInvalid | ErrorCode::DiskFull | ErrorCode::MirrorDiverged => REFUSED_PAUSE,
        _ => RETRY_PAUSE,
    }
}

fn outcome(joined: Result<Result<(), ApiError>, tokio::task::JoinError>) -> Result<(), ApiError> {
    joined.unwrap_or_else(|_| Err(unfinished()))
}

fn unfinished() -> ApiError {
    ApiError::unavailable("the partition")
}
