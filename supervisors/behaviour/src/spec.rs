//! Child and supervisor specifications, as in OTP.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use ractor::concurrency::JoinHandle;
use ractor::{ActorCell, ActorProcessingErr, ActorRef, Message, SpawnErr};
use tokio::runtime::Handle;

use crate::task::spawn_task;
use crate::{Backoff, ChildContext, Observe, Restart, RestartIntensity, RestartStrategy};

/// Enough for an actor to finish its handler and its `post_stop`.
const WORKER_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);
/// A supervisor needs the sum of its children's timeouts. It kills children that exceed
/// theirs, so it always ends by itself; this limit is for a bug in that.
const SUPERVISOR_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(300);

/// How a child is started, and how its supervisor treats it.
#[derive(Clone)]
pub struct ChildSpec {
    /// Unique among its siblings; the last part of its path.
    pub id: String,
    /// What the child is, for listings: `committer`, `partition`, `supervisor`.
    pub kind: &'static str,
    /// When the child is started again. The default is `Permanent`.
    pub restart: Restart,
    /// How long the child may take to stop before it is killed.
    pub shutdown_timeout: Duration,
    /// The delays between restarts.
    pub backoff: Backoff,
    /// After this many consecutive failures the child is not restarted any more. Its
    /// failures do not count against the supervisor's restart intensity.
    pub quarantine_after: Option<u32>,
    pub(crate) start: StartFn,
    /// None for the runtime of the supervisor.
    pub(crate) runtime: Option<Handle>,
}

/// Sends `Observe` to a child. Returns false when the child has ended.
pub(crate) type ObserveFn = Arc<dyn Fn(Observe) -> bool + Send + Sync>;

type StartWorkerFn =
    dyn Fn(ChildContext) -> BoxFuture<'static, Result<StartedChild, SpawnErr>> + Send + Sync;

#[derive(Clone)]
pub(crate) enum StartFn {
    Worker(Arc<StartWorkerFn>),
    Supervisor(Arc<dyn Fn(ChildContext) -> SupervisorSpec + Send + Sync>),
}

pub(crate) struct StartedChild {
    pub(crate) cell: ActorCell,
    pub(crate) join: JoinHandle<()>,
    pub(crate) observe: ObserveFn,
}

impl StartedChild {
    pub(crate) fn new<M>((child, join): (ActorRef<M>, JoinHandle<()>)) -> StartedChild
    where
        M: Message + From<Observe>,
    {
        let cell = child.get_cell();
        let observe = Arc::new(move |observe| child.send_message(M::from(observe)).is_ok());
        StartedChild { cell, join, observe }
    }
}

impl ChildSpec {
    /// A worker. `start` is called for every run. It must spawn the actor linked to
    /// `context.supervisor()` and return what ractor returns.
    pub fn new<M, F, Fut>(id: impl Into<String>, kind: &'static str, start: F) -> ChildSpec
    where
        M: Message + From<Observe>,
        F: Fn(ChildContext) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<(ActorRef<M>, JoinHandle<()>), SpawnErr>> + Send + 'static,
    {
        let start = move |context| start(context).map(|pair| pair.map(StartedChild::new)).boxed();
        let start = StartFn::Worker(Arc::new(start));
        ChildSpec::with_defaults(id.into(), kind, WORKER_SHUTDOWN_TIMEOUT, start)
    }

    /// Like [`new`](ChildSpec::new), for an actor whose messages do not include [`Observe`].
    /// Listings show `context.vitals()`.
    pub fn unobserved<M, F, Fut>(id: impl Into<String>, kind: &'static str, start: F) -> ChildSpec
    where
        M: Message,
        F: Fn(ChildContext) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<(ActorRef<M>, JoinHandle<()>), SpawnErr>> + Send + 'static,
    {
        let start = move |context: ChildContext| {
            let vitals = context.vitals();
            let observe: ObserveFn =
                Arc::new(move |Observe(reply)| reply.send(vitals.snapshot()).is_ok());
            let started = |(child, join): (ActorRef<M>, _)| StartedChild {
                cell: child.get_cell(),
                join,
                observe,
            };
            start(context).map(|pair| pair.map(started)).boxed()
        };
        let start = StartFn::Worker(Arc::new(start));
        ChildSpec::with_defaults(id.into(), kind, WORKER_SHUTDOWN_TIMEOUT, start)
    }

    /// A worker that runs one future and takes no messages of its own.
    ///
    /// `task` is called for every run; when it returns an error, the child does not start.
    /// The child ends normally when the future returns Ok, and fails when it returns an error
    /// or panics. Stopping the child drops the future. Listings show `context.vitals()`.
    pub fn task<F, Fut>(id: impl Into<String>, kind: &'static str, task: F) -> ChildSpec
    where
        F: Fn(ChildContext) -> Result<Fut, ActorProcessingErr> + Send + Sync + 'static,
        Fut: Future<Output = Result<(), ActorProcessingErr>> + Send + 'static,
    {
        let task = Arc::new(task);
        ChildSpec::new(id, kind, move |context| {
            let task = Arc::clone(&task);
            async move {
                let future = task(context.clone()).map_err(SpawnErr::StartupFailed)?.boxed();
                spawn_task(future, &context).await
            }
        })
    }

    /// Like [`task`](ChildSpec::task), for a worker that owns something unique, such as a socket. It runs only once.
    pub fn temporary<F, Fut>(id: impl Into<String>, kind: &'static str, task: F) -> ChildSpec
    where
        F: FnOnce(ChildContext) -> Fut + Send + 'static,
        Fut: Future<Output = ()> + Send + 'static,
    {
        let task = Mutex::new(Some(task));
        let start = move |context| {
            let task = task.lock().unwrap_or_else(PoisonError::into_inner).take();
            Ok(task.ok_or("this child runs only once")?(context).map(Ok))
        };
        ChildSpec::task(id, kind, start).restart(Restart::Temporary)
    }

    /// A child that is itself a supervisor. `spec` is called for every run.
    pub fn supervisor(
        id: impl Into<String>,
        spec: impl Fn(ChildContext) -> SupervisorSpec + Send + Sync + 'static,
    ) -> ChildSpec {
        let start = StartFn::Supervisor(Arc::new(spec));
        ChildSpec::with_defaults(id.into(), "supervisor", SUPERVISOR_SHUTDOWN_TIMEOUT, start)
    }

    fn with_defaults(
        id: String,
        kind: &'static str,
        shutdown_timeout: Duration,
        start: StartFn,
    ) -> ChildSpec {
        ChildSpec {
            id,
            kind,
            restart: Restart::Permanent,
            shutdown_timeout,
            backoff: Backoff::default(),
            quarantine_after: None,
            start,
            runtime: None,
        }
    }

    /// Sets when the child is started again.
    pub fn restart(self, restart: Restart) -> ChildSpec {
        ChildSpec { restart, ..self }
    }

    /// Sets how long the child may take to stop before it is killed.
    pub fn shutdown_timeout(self, shutdown_timeout: Duration) -> ChildSpec {
        ChildSpec { shutdown_timeout, ..self }
    }

    /// Sets the delays between restarts.
    pub fn backoff(self, backoff: Backoff) -> ChildSpec {
        ChildSpec { backoff, ..self }
    }

    /// Stops restarting the child after this many consecutive failures (at least one).
    pub fn quarantine_after(self, failures: u32) -> ChildSpec {
        ChildSpec { quarantine_after: Some(failures.max(1)), ..self }
    }

    /// Runs the child, and everything that it starts, on this runtime. The runtime must outlive
    /// the child.
    pub fn on_runtime(self, runtime: Handle) -> ChildSpec {
        ChildSpec { runtime: Some(runtime), ..self }
    }

    pub(crate) fn is_supervisor(&self) -> bool {
        matches!(self.start, StartFn::Supervisor(_))
    }
}

impl fmt::Debug for ChildSpec {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("ChildSpec")
            .field("id", &self.id)
            .field("kind", &self.kind)
            .field("restart", &self.restart)
            .finish_non_exhaustive()
    }
}

/// What a supervisor starts, and how it reacts to failures.
#[derive(Debug, Clone)]
pub struct SupervisorSpec {
    /// Which children are restarted together.
    pub strategy: RestartStrategy,
    /// How many restarts are allowed before the supervisor gives up.
    pub intensity: RestartIntensity,
    /// In start order: a child may depend on earlier ones only.
    pub children: Vec<ChildSpec>,
    /// Whether children may be added while the supervisor runs.
    pub dynamic: bool,
}

impl SupervisorSpec {
    /// Children that do not depend on each other.
    pub fn one_for_one(children: Vec<ChildSpec>) -> SupervisorSpec {
        SupervisorSpec::new(RestartStrategy::OneForOne, children)
    }

    /// Children that are useless without each other.
    pub fn one_for_all(children: Vec<ChildSpec>) -> SupervisorSpec {
        SupervisorSpec::new(RestartStrategy::OneForAll, children)
    }

    /// Children that hold references to earlier ones.
    pub fn rest_for_one(children: Vec<ChildSpec>) -> SupervisorSpec {
        SupervisorSpec::new(RestartStrategy::RestForOne, children)
    }

    /// Independent children that are added while the supervisor runs.
    pub fn dynamic() -> SupervisorSpec {
        SupervisorSpec { dynamic: true, ..SupervisorSpec::one_for_one(Vec::new()) }
    }

    /// Sets how many restarts are allowed.
    pub fn intensity(self, intensity: RestartIntensity) -> SupervisorSpec {
        SupervisorSpec { intensity, ..self }
    }

    fn new(strategy: RestartStrategy, children: Vec<ChildSpec>) -> SupervisorSpec {
        let intensity = RestartIntensity::default();
        SupervisorSpec { strategy, intensity, children, dynamic: false }
    }
}
