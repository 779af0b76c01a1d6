//! Flocks, and the views that `deploy-map` and `deploy-reduce` compute from their members.
//!
//! A view has one task. In each round it takes the current members, calls the function for those
//! that are new or due, and folds all results again. So a view cannot drift from a fresh
//! computation.

use super::{EffectFailure, EffectResult, not_supported, ok};
use crate::execution::{EffectHost, Execution, Halt};
use crate::limits::{MemoryCharge, VIEWS_MAX};
use crate::process::{Mail, ProcessHandle};
use crate::running::{ProgramCode, RunningProgram};
use crate::{address, lock};
use futures::future::{BoxFuture, select_all};
use futures::{FutureExt, StreamExt, stream};
use pyralog_batuta::Value;
use pyralog_messaging::{Flock, FlockEvents, FlockMember};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

const ORIGIN: &str = "view";
/// The maximum number of members for which a view runs its function concurrently.
const CONCURRENCY: usize = 16;
/// The delay before the function is repeated after a fault.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const INTERVAL_MS_RANGE: (u64, u64) = (10, 365 * 24 * 60 * 60 * 1_000);
/// A watcher with more unread messages than this is ended, because it would miss events.
const WATCHER_BACKLOG_MAX: usize = 20_000;

pub struct ViewWork {
    pub function: Value,
    /// The items to distribute over the members.
    pub items: Option<Value>,
    /// The function and the initial value of `deploy-reduce`.
    pub fold: Option<(Value, Value)>,
    pub every_ms: Option<u64>,
}

pub struct FlockView(Mutex<ViewState>);

struct ViewState {
    value: Value,
    /// The result of each member.
    results: BTreeMap<FlockMember, Value>,
    watchers: Vec<Weak<ProcessHandle>>,
    charge: MemoryCharge,
}

/// The members that a pattern selects.
struct FlockSelection {
    flocks: Vec<Flock>,
    kind: Option<String>,
}

impl FlockSelection {
    /// A name is that of an actor of this program, or of any actor of the cluster.
    fn new(program: &RunningProgram, pattern: &Value) -> Result<FlockSelection, EffectFailure> {
        let text = |value: &Value| value.as_str().or_else(|| value.as_keyword()).map(str::to_owned);
        let is_known = |(key, value): (&Value, &Value)| {
            matches!(key.as_keyword(), Some("name" | "kind" | "log")) && text(value).is_some()
        };
        if text(pattern).is_none() && !pattern.entries().is_some_and(|mut all| all.all(is_known)) {
            let message = "a pattern is a name with `*`, or a map with :name, :kind or :log";
            return Err(message.to_owned().into());
        }
        let field = |name: &str| pattern.field(name).and_then(text);
        let name = text(pattern).or_else(|| field("name")).unwrap_or_else(|| "*".to_owned());
        let (kind, log) = (field("kind"), field("log"));
        let patterns = match log.is_some() || kind.as_deref() == Some("partition") {
            true => vec![format!("partitions/{}/*", log.as_deref().unwrap_or("*"))],
            false if name.starts_with('$') => vec![program.public_name(&name)],
            false => vec![program.public_name(&name), name],
        };
        let flocks = patterns.into_iter().map(|it| program.services.messaging.flock(it)).collect();
        Ok(FlockSelection { flocks, kind })
    }

    /// Returns the current members that the program may see, and subscribes to later changes.
    fn subscribe(&self, program: &RunningProgram) -> (BTreeSet<FlockMember>, Vec<FlockEvents>) {
        let (members, events): (Vec<_>, Vec<_>) = self.flocks.iter().map(Flock::subscribe).unzip();
        let has_kind =
            |member: &FlockMember| self.kind.as_ref().is_none_or(|it| *it == member.kind);
        let members = members.into_iter().flatten().filter(has_kind);
        (members.filter(|member| program.may_see_actor(&member.name)).collect(), events)
    }
}

impl EffectHost {
    pub(super) fn find_actors(&mut self, pattern: &Value) -> EffectResult {
        self.count_operation("find-actors")?;
        let (members, _) = FlockSelection::new(&self.program, pattern)?.subscribe(&self.program);
        Ok(Value::vector(members.iter().map(address::of_member)))
    }

    /// Starts a view and returns after its first round. A view ends with its process, unless the
    /// top level created it. The future is boxed, because the task of a view performs effects too.
    pub(super) fn deploy(&mut self, pattern: Value, work: ViewWork) -> BoxFuture<'_, EffectResult> {
        Box::pin(async move {
            let (program, selection) =
                (&self.program, FlockSelection::new(&self.program, &pattern)?);
            let owner = (!self.is_top_level).then_some(self.own_process("deploy-map")?).cloned();
            let state = ViewState {
                value: work
                    .fold
                    .as_ref()
                    .map_or_else(|| Value::map([]), |(_, start)| start.clone()),
                results: BTreeMap::new(),
                watchers: Vec::new(),
                charge: program.memory.empty_charge(),
            };
            let (view, number) =
                (Arc::new(FlockView(Mutex::new(state))), program.services.next_number());
            let task = ViewTask {
                program: Arc::clone(program),
                code: Arc::clone(&self.code),
                view,
                number,
                work,
            };
            {
                let mut views = lock(&program.views);
                if views.len() >= VIEWS_MAX {
                    return Err(format!("a program has at most {VIEWS_MAX} views on a node").into());
                }
                views.insert(number, Arc::clone(&task.view));
            }
            let (computed, first_round) = oneshot::channel();
            program.spawn_task(async move {
                let ended = async {
                    match owner {
                        Some(owner) => drop(owner.exit_requested().await),
                        None => std::future::pending().await,
                    }
                };
                tokio::select! {
                    () = ended => {}
                    () = task.run(selection, computed) => {}
                }
            })?;
            // An error means that the task has ended, and this process with it.
            let _ = first_round.await;
            Ok(Value::actor(&format!("view:{}", address::unique_suffix(&program.services, number))))
        })
    }

    fn view(&self, view: &Value) -> Result<Arc<FlockView>, EffectFailure> {
        let address = view.as_actor().filter(|address| address.starts_with("view:"));
        let address = address.ok_or_else(|| format!("{} is not a view", view.type_name()))?;
        let number = address::own_number(&self.program.services, address, "view");
        let number = number.ok_or_else(|| not_supported("a view of another node"))?;
        let found = lock(&self.program.views).get(&number).cloned();
        Ok(found.ok_or_else(|| "the view has ended with its process".to_owned())?)
    }

    pub(super) fn view_value(&self, view: &Value) -> EffectResult {
        Ok(lock(&self.view(view)?.0).value.clone())
    }

    pub(super) fn watch(&self, view: &Value) -> EffectResult {
        let (view, process) = (self.view(view)?, self.own_process("watch")?);
        let (mut state, watcher) = (lock(&view.0), Arc::downgrade(process));
        for (member, value) in &state.results {
            process
                .push_unbounded(Mail::new(&self.program, event("initial", member, Some(value)))?);
        }
        state.watchers.retain(|other| other.strong_count() > 0 && !other.ptr_eq(&watcher));
        state.watchers.push(watcher);
        Ok(ok())
    }
}

fn event(tag: &str, member: &FlockMember, value: Option<&Value>) -> Value {
    Value::vector(
        [Value::keyword(tag), address::of_member(member)].into_iter().chain(value.cloned()),
    )
}

struct ViewTask {
    program: Arc<RunningProgram>,
    code: Arc<ProgramCode>,
    view: Arc<FlockView>,
    number: u64,
    work: ViewWork,
}

impl Drop for ViewTask {
    fn drop(&mut self) {
        lock(&self.program.views).remove(&self.number);
    }
}

impl ViewTask {
    async fn run(&self, selection: FlockSelection, computed: oneshot::Sender<()>) {
        let (low, high) = INTERVAL_MS_RANGE;
        let interval = self.work.every_ms.map(|ms| Duration::from_millis(ms.clamp(low, high)));
        // For each member, the share of the items with which the function last succeeded.
        let mut done: BTreeMap<FlockMember, Option<Value>> = BTreeMap::new();
        let (mut computed, mut next_repeat) = (Some(computed), None);
        loop {
            let (members, mut events) = selection.subscribe(&self.program);
            if next_repeat.is_none_or(|time| time <= Instant::now()) && interval.is_some() {
                next_repeat = interval.map(|interval| Instant::now() + interval);
                done.clear();
            }
            done.retain(|member, _| members.contains(member));
            let mut calls = Vec::new();
            for (member, share) in members.iter().zip(self.shares(members.len())) {
                if done.get(member) != Some(&share) {
                    calls.push(self.compute(member.clone(), share).boxed());
                }
            }
            let mut results = lock(&self.view.0).results.clone();
            results.retain(|member, _| members.contains(member));
            let (mut calls, mut has_failed) =
                (stream::iter(calls).buffer_unordered(CONCURRENCY), false);
            while let Some((member, share, result)) = calls.next().await {
                has_failed |= result.is_none();
                if let Some(result) = result {
                    results.insert(member.clone(), result);
                    done.insert(member, share);
                }
            }
            if let Err(halt) = self.publish(results).await {
                halt.report(&self.program, ORIGIN);
                has_failed = true;
                done.clear();
            }
            // The process that deployed the view may have ended.
            let _ = computed.take().map(|computed| computed.send(()));
            let retry = has_failed.then(|| Instant::now() + RETRY_INTERVAL);
            let changed = select_all(events.iter_mut().map(|events| events.next().boxed()));
            match retry.into_iter().chain(next_repeat).min() {
                Some(time) => drop(timeout_at(time, changed).await),
                None => drop(changed.await),
            }
        }
    }

    /// Distributes the items round-robin over the members.
    fn shares(&self, members: usize) -> Vec<Option<Value>> {
        let Some(items) = &self.work.items else { return vec![None; members] };
        let mut shares = vec![Vec::new(); members];
        for (item, member) in items.items().into_iter().flatten().zip((0..members).cycle()) {
            shares[member].push(item.clone());
        }
        shares.into_iter().map(|share| Some(Value::vector(share))).collect()
    }

    /// Calls the function for one member. After a fault the member keeps its last result.
    async fn compute(
        &self,
        member: FlockMember,
        share: Option<Value>,
    ) -> (FlockMember, Option<Value>, Option<Value>) {
        let arguments = std::iter::once(address::of_member(&member)).chain(share.clone()).collect();
        let result = self.call(self.work.function.clone(), arguments).await;
        let result = result.inspect_err(|halt| drop(halt.report(&self.program, ORIGIN))).ok();
        (member, share, result)
    }

    async fn call(&self, function: Value, arguments: Vec<Value>) -> Result<Value, Halt> {
        let script = self.program.start_script(ORIGIN, &self.code);
        let script = script.map_err(|error| Halt::fault(error.message))?;
        Execution::of_process(&script, Arc::clone(&self.code)).call(function, arguments).await
    }

    async fn publish(&self, results: BTreeMap<FlockMember, Value>) -> Result<(), Halt> {
        let value = match &self.work.fold {
            None => Value::map(
                results.iter().map(|(it, value)| (address::of_member(it), value.clone())),
            ),
            Some((operator, start)) => {
                let mut folded = start.clone();
                for result in results.values() {
                    folded = self.call(operator.clone(), vec![folded, result.clone()]).await?;
                }
                folded
            }
        };
        let mut state = lock(&self.view.0);
        let bytes = results
            .values()
            .fold(value.size_bytes(), |sum, it| sum.saturating_add(it.size_bytes()));
        state.charge.resize(bytes)?;
        let removed = state.results.keys().filter(|member| !results.contains_key(member));
        let mut events: Vec<Value> = removed.map(|member| event("removed", member, None)).collect();
        events.extend(results.iter().filter_map(|(member, new)| match state.results.get(member) {
            None => Some(event("added", member, Some(new))),
            Some(old) => (old != new).then(|| event("changed", member, Some(new))),
        }));
        (state.value, state.results) = (value, results);
        state.watchers.retain(|watcher| {
            let Some(watcher) = watcher.upgrade() else { return false };
            let mails = events.iter().map(|event| Mail::new(&self.program, event.clone()));
            let mails = mails.collect::<Result<Vec<_>, _>>().ok();
            match mails.filter(|_| watcher.waiting() <= WATCHER_BACKLOG_MAX) {
                Some(mails) => mails.into_iter().for_each(|mail| watcher.push_unbounded(mail)),
                None => watcher.request_exit(Value::keyword("overloaded")),
            }
            true
        });
        Ok(())
    }
}
