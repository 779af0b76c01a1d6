//! The client's connections to the Obelisks, and the loop that sends a request until it is
//! answered. `CallState` decides what to do next; this module sends, waits, and builds the
//! errors that users read.

use crate::call_counts::{CallCounters, CallCounts};
use crate::call_state::{CallEffect, CallInput, CallState};
use crate::endpoint_health::EndpointHealth;
use crate::endpoint_set::{EndpointSet, EndpointSetEffect, ListedObelisk};
use crate::protocol::{ObeliskRequest, ObeliskResult, ObeliskService};
use crate::retry_policy::{AttemptResult, RetryPolicy, classify, may_leave_doubt};
use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use pyralog_env::{Clock, Entropy, MonotonicTime};
use pyralog_model::{ApiError, ErrorCode, NodeNumber};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::watch;

/// An Obelisk that can be called.
#[derive(Clone)]
pub struct ObeliskEndpoint {
    /// `host:port` as configured or as the directory lists it, or `this node`.
    pub name: String,
    /// Sends requests to the Obelisk.
    pub service: Arc<dyn ObeliskService>,
}

/// Whether an endpoint answers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EndpointStatus {
    /// The name of the endpoint.
    pub name: String,
    /// The endpoint has answered, and has not failed since.
    pub up: bool,
    /// The last failure, until the endpoint answers again.
    pub last_error: Option<String>,
}

pub(crate) struct EndpointPool {
    state: Mutex<PoolState>,
    counts: CallCounters,
    clock: Arc<dyn Clock>,
    entropy: Arc<dyn Entropy>,
    changed: watch::Sender<u64>,
}

struct PoolState {
    health: EndpointHealth,
    set: EndpointSet,
    /// By the ids of `set`.
    entries: BTreeMap<usize, PoolEntry>,
}

struct PoolEntry {
    endpoint: ObeliskEndpoint,
    last_error: Option<String>,
}

impl From<ObeliskEndpoint> for PoolEntry {
    fn from(endpoint: ObeliskEndpoint) -> PoolEntry {
        PoolEntry { endpoint, last_error: None }
    }
}

impl PoolState {
    fn up(&self) -> Vec<usize> {
        self.entries.keys().copied().filter(|id| self.health.is_up(*id)).collect()
    }
}

impl EndpointPool {
    /// `changed` is notified when an endpoint goes up or down, is added or removed.
    pub(crate) fn new(
        endpoints: Vec<ObeliskEndpoint>,
        clock: Arc<dyn Clock>,
        entropy: Arc<dyn Entropy>,
        changed: watch::Sender<u64>,
    ) -> EndpointPool {
        let state = PoolState {
            health: EndpointHealth::new(endpoints.len()),
            set: EndpointSet::new(endpoints.iter().map(|endpoint| endpoint.name.clone())),
            entries: endpoints.into_iter().map(PoolEntry::from).enumerate().collect(),
        };
        let (state, counts) = (Mutex::new(state), CallCounters::default());
        EndpointPool { state, counts, clock, entropy, changed }
    }

    pub(crate) fn statuses(&self) -> Vec<EndpointStatus> {
        let state = self.state();
        let status = |(id, entry): (&usize, &PoolEntry)| EndpointStatus {
            name: entry.endpoint.name.clone(),
            up: state.health.is_up(*id),
            last_error: entry.last_error.clone(),
        };
        state.entries.iter().map(status).collect()
    }

    pub(crate) fn counts(&self) -> CallCounts {
        self.counts.get()
    }

    /// The endpoints that answer, with their ids.
    pub(crate) fn up(&self) -> Vec<(usize, ObeliskEndpoint)> {
        let state = self.state();
        let endpoint = |id| (id, state.entries[&id].endpoint.clone());
        state.up().into_iter().map(endpoint).collect()
    }

    /// Checks the health of all endpoints. Calls alone do not show it, because most of them
    /// reach only the best endpoint.
    pub(crate) async fn probe(&self, timeout: Duration) {
        let endpoints: Vec<_> = {
            let state = self.state();
            state.entries.iter().map(|(id, entry)| (*id, entry.endpoint.clone())).collect()
        };
        let probes = endpoints.into_iter().map(|(id, endpoint)| async move {
            let status = endpoint.service.call(ObeliskRequest::Status);
            (id, matches!(tokio::time::timeout(timeout, status).await, Ok(Ok(_))))
        });
        let results = join_all(probes).await;
        let mut state = self.state();
        let before = state.up();
        for (id, up) in results {
            state.health.record_probe(id, up);
        }
        let changed = state.up() != before;
        drop(state);
        if changed {
            self.notify_change();
        }
    }

    /// Adds the Obelisks that the directory lists now, and removes the Obelisks that it has
    /// dropped.
    pub(crate) fn set_listed(
        &self,
        listed: &[ListedObelisk],
        connect: &dyn Fn(&str) -> ObeliskEndpoint,
    ) {
        self.update_set(connect, |set| set.set_listed(listed));
    }

    /// Records that the endpoint `id` is the Obelisk `node`, and removes duplicates of it.
    pub(crate) fn identify(&self, id: usize, node: NodeNumber) {
        let connect = |_: &str| unreachable!("identifying an endpoint adds none");
        self.update_set(&connect, |set| set.identify(id, node));
    }

    fn update_set(
        &self,
        connect: &dyn Fn(&str) -> ObeliskEndpoint,
        change: impl FnOnce(&mut EndpointSet) -> Vec<EndpointSetEffect>,
    ) {
        let mut state = self.state();
        let effects = change(&mut state.set);
        for effect in &effects {
            match effect {
                EndpointSetEffect::Add { id, address } => {
                    state.entries.insert(*id, connect(address).into());
                    state.health.add(*id);
                }
                EndpointSetEffect::Remove(id) => {
                    state.entries.remove(id);
                    state.health.remove(*id);
                }
            }
        }
        drop(state);
        if !effects.is_empty() {
            self.notify_change();
        }
    }

    /// The retry loop of a call: sends `request` until it has a final answer or `timeout` has
    /// passed.
    pub(crate) async fn call(
        &self,
        request: ObeliskRequest,
        policy: RetryPolicy,
        timeout: Duration,
    ) -> ObeliskResult {
        let mut now = self.clock.monotonic();
        let mut call = CallState::new(policy, now, timeout, self.entropy.next_u64());
        let mut attempts = FuturesUnordered::new();
        let mut input = CallInput::Start;
        // The result of the attempt that ended last.
        let mut last_result: Option<ObeliskResult> = None;
        let result = 'call: loop {
            for effect in self.step(&mut call, now, input, &last_result) {
                match effect {
                    CallEffect::Send(id) => {
                        if policy.runs_once() {
                            attempts.clear();
                        }
                        if !attempts.is_empty() {
                            self.counts.record_hedge();
                        }
                        attempts.push(attempt(id, self.service(id), request.clone()));
                    }
                    CallEffect::FindLeader(id) => {
                        attempts.push(attempt(id, self.service(id), ObeliskRequest::Status));
                    }
                    CallEffect::Finish(_) => {
                        break 'call last_result.expect("an answer finishes a call");
                    }
                    CallEffect::FailInDoubt if may_leave_doubt(&request) => {
                        break 'call Err(outcome_unknown(last_result));
                    }
                    CallEffect::Fail | CallEffect::FailInDoubt => {
                        break 'call Err(not_executed(last_result, &self.statuses(), timeout));
                    }
                }
            }
            let wake_at = call.wake_at();
            tokio::select! {
                Some((id, outcome)) = attempts.next() => {
                    now = self.clock.monotonic();
                    input = CallInput::AttemptEnded { id, result: classify(policy, &outcome) };
                    last_result = Some(outcome);
                }
                () = tokio::time::sleep(wake_at.since(now)) => {
                    // The deadline must be reached even if the clock stands still.
                    now = self.clock.monotonic().max(wake_at);
                    input = CallInput::Tick;
                }
            }
        };
        self.counts.record_result(&result);
        result
    }

    fn step(
        &self,
        call: &mut CallState,
        now: MonotonicTime,
        input: CallInput,
        last_result: &Option<ObeliskResult>,
    ) -> Vec<CallEffect> {
        let mut effects = Vec::new();
        let mut state = self.state();
        let (up_before, hedge_wins_before) = (state.up(), state.health.hedge_wins());
        call.step(now, input, &mut state.health, &mut effects);
        self.counts.record_hedge_wins(state.health.hedge_wins() - hedge_wins_before);
        if let CallInput::AttemptEnded { id, result } = input
            && let Some(entry) = state.entries.get_mut(&id)
        {
            entry.last_error = match (result, last_result) {
                (AttemptResult::NotExecuted | AttemptResult::Unknown, Some(Err(error))) => {
                    Some(error.message.clone())
                }
                _ => None,
            };
        }
        let changed = state.up() != up_before;
        drop(state);
        if changed {
            self.notify_change();
        }
        effects
    }

    /// `None` if the endpoint was removed meanwhile.
    fn service(&self, id: usize) -> Option<Arc<dyn ObeliskService>> {
        self.state().entries.get(&id).map(|entry| Arc::clone(&entry.endpoint.service))
    }

    fn notify_change(&self) {
        self.changed.send_modify(|changes| *changes += 1);
    }

    fn state(&self) -> MutexGuard<'_, PoolState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

async fn attempt(
    id: usize,
    service: Option<Arc<dyn ObeliskService>>,
    request: ObeliskRequest,
) -> (usize, ObeliskResult) {
    let result = match service {
        Some(service) => service.call(request).await,
        None => {
            let message = "the directory does not list this Obelisk any more";
            Err(ApiError::new(ErrorCode::ObeliskAway, message))
        }
    };
    (id, result)
}

/// The error of a call that no Obelisk has executed.
fn not_executed(
    last_result: Option<ObeliskResult>,
    endpoints: &[EndpointStatus],
    timeout: Duration,
) -> ApiError {
    let seconds = timeout.as_secs_f32();
    let names = |only_up: bool| {
        let named = endpoints.iter().filter(|endpoint| endpoint.up || !only_up);
        named.map(|endpoint| endpoint.name.as_str()).collect::<Vec<_>>().join(", ")
    };
    let cause = endpoints.iter().find_map(|endpoint| endpoint.last_error.as_deref());
    let cause = cause.map(|cause| format!(" ({cause})")).unwrap_or_default();
    let message = match last_result {
        Some(Err(error)) if error.code == ErrorCode::Overloaded => return error,
        _ if endpoints.is_empty() => "this node knows no Obelisk: set pharaoh_endpoints".to_owned(),
        _ if endpoints.iter().any(|endpoint| endpoint.up) => format!(
            "the Obelisks have had no leader for {seconds} s, although {} answers: more than half \
             of all Obelisks must reach each other{cause}",
            names(true)
        ),
        _ => format!(
            "no Obelisk has answered; tried {}{cause}. Existing logs are served; \
             try again when an Obelisk is back",
            names(false)
        ),
    };
    ApiError::new(ErrorCode::ObeliskAway, message)
}

/// The error of a call that an Obelisk may have executed.
fn outcome_unknown(last_result: Option<ObeliskResult>) -> ApiError {
    let cause = match last_result {
        Some(Err(error)) => error.message,
        _ => "the Obelisk did not answer in time".to_owned(),
    };
    let message =
        format!("{cause}; the change may or may not have been made: check before you try again");
    ApiError::new(ErrorCode::Timeout, message)
}

impl fmt::Debug for ObeliskEndpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ObeliskEndpoint").field("name", &self.name).finish_non_exhaustive()
    }
}
