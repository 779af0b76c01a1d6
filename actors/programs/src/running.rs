//! One program on one node: its code, its phase, and everything that it has started.

use crate::durable::{self, CommittedSends};
use crate::effects::flocks::FlockView;
use crate::execution::DeferredCaller;
use crate::limits::{
    CONCURRENT_OPERATIONS_MAX, CONCURRENT_QUERIES_MAX, MemoryAccount, MemoryCharge, TASKS_MAX,
};
use crate::other_versions::OtherVersions;
use crate::output::ProgramOutput;
use crate::process::ProcessTable;
use crate::programs::reject_version;
use crate::services::NodeServices;
use crate::supervisors::RootSupervisor;
use crate::{lock, root, triggers};
use pyralog_access::Caller;
use pyralog_batuta::{Program, Value};
use pyralog_behaviour::{ChildSpec, RestartIntensity, SupervisorMessage, SupervisorSpec};
use pyralog_model::{ApiError, ErrorCode};
use ractor::ActorRef;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};

/// How long a call waits while the program starts or moves.
const READY_TIMEOUT: Duration = Duration::from_secs(10);
const REJECTION_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of commits whose messages wait to be sent.
const OUTBOX_COMMITS_MAX: usize = 1_024;

pub struct RunningProgram {
    pub name: String,
    /// Whose rights its code has.
    pub caller: Caller,
    pub services: Arc<NodeServices>,
    /// The threads of low priority.
    pub runtime: Handle,
    pub output: Arc<ProgramOutput>,
    pub memory: MemoryAccount,
    /// The version that the catalog wants to run.
    pub wanted: watch::Sender<WantedVersion>,
    /// The version that runs, and its phase. Only `root` changes it.
    pub state: watch::Sender<RunState>,
    /// The sequence of the code in `state`. Each message checks it.
    sequence: AtomicU64,
    is_stopping: AtomicBool,
    pub supervisor: Mutex<Option<ActorRef<SupervisorMessage>>>,
    pub table: Mutex<ProcessTable>,
    pub root_supervisors: Mutex<BTreeMap<String, RootSupervisor>>,
    /// The name of a root supervisor that has given up.
    pub escalation: watch::Sender<Option<String>>,
    /// True if the last start of a supervised child failed because part of the cluster was
    /// unavailable.
    pub is_start_delayed: AtomicBool,
    pub callers: Mutex<HashMap<u64, DeferredCaller>>,
    pub views: Mutex<HashMap<u64, Arc<FlockView>>>,
    /// The triggers that were already reported for appending to their own input.
    pub feeding_triggers: Mutex<BTreeSet<String>>,
    pub other_versions: tokio::sync::Mutex<OtherVersions>,
    pub outbox: mpsc::Sender<CommittedSends>,
    pub outbox_receiver: tokio::sync::Mutex<mpsc::Receiver<CommittedSends>>,
    pub operations: Semaphore,
    pub queries: Semaphore,
    tasks: Mutex<JoinSet<()>>,
}

#[derive(Clone)]
pub struct WantedVersion {
    /// The offset of its entry in the catalog.
    pub revision: u64,
    pub number: u64,
    /// The compiled program, before its top level has run.
    pub program: Arc<Program>,
    /// True if a fault right after the upgrade causes a rollback.
    pub may_be_rejected: bool,
}

/// A version with the definitions of one run of its top level.
pub struct ProgramCode {
    pub number: u64,
    /// Later code has a higher sequence, also after a rollback.
    pub sequence: u64,
    pub program: Program,
    pub may_be_rejected: bool,
    /// The memory charge for the definitions of this run of the top level.
    pub bindings_charge: Mutex<MemoryCharge>,
    is_rejected: AtomicBool,
}

#[derive(Clone)]
pub struct RunState {
    pub code: Arc<ProgramCode>,
    pub phase: ProgramPhase,
    /// The last revision whose top level has returned, waits in its last form, or has failed.
    pub settled: Option<u64>,
    /// The last revision whose top level failed, and the fault.
    pub failure: Option<(u64, String)>,
    /// Identifies this state. `None` if the top level does not run on this node.
    pub report: Option<u64>,
    /// Identifies one run of the top level with its upgrades. Processes do not outlive it.
    pub run: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProgramPhase {
    Starting,
    Running,
    Failed,
}

impl ProgramPhase {
    pub fn name(self) -> &'static str {
        match self {
            ProgramPhase::Starting => "starting",
            ProgramPhase::Running => "running",
            ProgramPhase::Failed => "failed",
        }
    }
}

impl ProgramCode {
    pub fn new(
        wanted: &WantedVersion,
        services: &NodeServices,
        memory: &MemoryAccount,
    ) -> Arc<ProgramCode> {
        Arc::new(ProgramCode {
            number: wanted.number,
            sequence: services.next_number(),
            program: wanted.program.without_bindings(),
            may_be_rejected: wanted.may_be_rejected,
            bindings_charge: Mutex::new(memory.empty_charge()),
            is_rejected: AtomicBool::new(false),
        })
    }

    /// The code of a prompt after one more input. It keeps the definitions of `old`.
    pub fn extending(old: &ProgramCode, program: Program, of: &RunningProgram) -> Arc<ProgramCode> {
        let charge = std::mem::replace(&mut *lock(&old.bindings_charge), of.memory.empty_charge());
        Arc::new(ProgramCode {
            number: old.number,
            sequence: of.services.next_number(),
            program,
            may_be_rejected: false,
            bindings_charge: Mutex::new(charge),
            is_rejected: AtomicBool::new(false),
        })
    }

    pub fn is_rejected(&self) -> bool {
        self.is_rejected.load(Ordering::Relaxed)
    }

    /// Rebinds the named functions in a value of `old` to this code. A value that contains a
    /// closure is unchanged.
    pub fn adopt(&self, value: Value, old: &ProgramCode) -> Value {
        let encoded =
            (self.number != old.number).then(|| value.encode(&old.program).ok()).flatten();
        encoded.and_then(|bytes| Value::decode(&bytes, &self.program).ok()).unwrap_or(value)
    }
}

/// The supervisor of a program. Its processes are added while it runs.
pub fn program_child(program: &Arc<RunningProgram>) -> ChildSpec {
    let (main, sending) = (program.clone(), program.clone());
    let children = vec![
        ChildSpec::task("_main", "program", move |context| {
            *lock(&main.supervisor) = Some(context.supervisor().into());
            Ok(root::run(Arc::clone(&main)))
        }),
        ChildSpec::task("_outbox", "program-outbox", move |_| {
            Ok(durable::send_committed(Arc::clone(&sending)))
        }),
        triggers::child(program),
    ];
    let child = ChildSpec::supervisor(&program.name, move |_| {
        let spec = SupervisorSpec { children: children.clone(), ..SupervisorSpec::dynamic() };
        spec.intensity(RestartIntensity::unlimited())
    });
    child.on_runtime(program.runtime.clone())
}

impl RunningProgram {
    pub fn new(
        name: &str,
        caller: Caller,
        services: Arc<NodeServices>,
        runtime: Handle,
        output: Arc<ProgramOutput>,
        wanted: WantedVersion,
    ) -> Arc<RunningProgram> {
        let memory = MemoryAccount::default();
        let (code, phase) = (ProgramCode::new(&wanted, &services, &memory), ProgramPhase::Starting);
        let (outbox, outbox_receiver) = mpsc::channel(OUTBOX_COMMITS_MAX);
        let sequence = AtomicU64::new(code.sequence);
        let state = RunState { code, phase, settled: None, failure: None, report: None, run: 0 };
        Arc::new(RunningProgram {
            name: name.to_owned(),
            caller,
            services,
            runtime,
            output,
            memory,
            wanted: watch::Sender::new(wanted),
            state: watch::Sender::new(state),
            sequence,
            is_stopping: AtomicBool::new(false),
            supervisor: Mutex::default(),
            table: Mutex::default(),
            root_supervisors: Mutex::default(),
            escalation: watch::Sender::new(None),
            is_start_delayed: AtomicBool::new(false),
            callers: Mutex::default(),
            views: Mutex::default(),
            feeding_triggers: Mutex::default(),
            other_versions: tokio::sync::Mutex::default(),
            outbox,
            outbox_receiver: tokio::sync::Mutex::new(outbox_receiver),
            operations: Semaphore::new(CONCURRENT_OPERATIONS_MAX),
            queries: Semaphore::new(CONCURRENT_QUERIES_MAX),
            tasks: Mutex::default(),
        })
    }

    pub fn code(&self) -> Arc<ProgramCode> {
        Arc::clone(&self.state.borrow().code)
    }

    pub fn sequence(&self) -> u64 {
        self.sequence.load(Ordering::Acquire)
    }

    /// Makes each process use this code from its next message on.
    pub fn install(&self, code: &Arc<ProgramCode>) {
        self.state.send_modify(|state| state.code = Arc::clone(code));
        self.sequence.store(code.sequence, Ordering::Release);
        self.processes().iter().for_each(|process| process.wake());
    }

    pub fn has_failed(&self) -> bool {
        self.state.borrow().phase == ProgramPhase::Failed
    }

    /// The code, as soon as the top level has run.
    pub async fn ready_code(&self) -> Result<Arc<ProgramCode>, ApiError> {
        let mut states = self.state.subscribe();
        let started = async {
            let state = states.wait_for(|state| state.phase != ProgramPhase::Starting).await;
            state.ok().map(|state| state.clone())
        };
        match timeout(READY_TIMEOUT, started).await.ok().flatten() {
            Some(RunState { phase: ProgramPhase::Running, code, .. }) => Ok(code),
            Some(RunState { failure: Some((_, fault)), .. }) => {
                Err(ApiError::new(ErrorCode::ProgramFault, fault))
            }
            _ => Err(ApiError::unavailable(&format!("program '{}'", self.name))),
        }
    }

    /// Waits until the top level of a revision has run. Returns its fault.
    pub async fn wait_until_settled(
        &self,
        revision: u64,
        time_max: Duration,
    ) -> Result<Option<String>, ApiError> {
        let mut states = self.state.subscribe();
        let settled = async {
            let is_over = |state: &RunState| state.settled >= Some(revision) || self.is_stopping();
            states.wait_for(is_over).await.ok().map(|state| state.failure.clone())
        };
        let failure = timeout(time_max, settled).await.ok().flatten();
        let failure = failure.ok_or_else(|| ApiError::unavailable("the program"))?;
        Ok(failure.filter(|(failed, _)| *failed == revision).map(|(_, fault)| fault))
    }

    /// Makes the cluster return to the version before `code`.
    pub fn reject(&self, code: &ProgramCode, reason: &str) {
        if code.is_rejected.swap(true, Ordering::Relaxed) {
            return;
        }
        let (name, version, reason) = (self.name.clone(), code.number, reason.to_owned());
        self.output.event("node", &format!("version {version} is faulty; rolling back"));
        let (services, mut wanted) = (Arc::clone(&self.services), self.wanted.subscribe());
        self.services.main.spawn(async move {
            let request =
                || reject_version(services.clone(), name.clone(), version, reason.clone());
            let repeated = async {
                while request().await.is_err() {
                    sleep(REJECTION_INTERVAL).await;
                }
            };
            let replaced =
                async { wanted.wait_for(|wanted| wanted.number != version).await.is_ok() };
            tokio::select! {
                biased;
                _ = replaced => {}
                () = repeated => {}
            }
        });
    }

    /// Starts a task that ends with the processes of the program.
    pub fn spawn_task(
        &self,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> Result<AbortHandle, String> {
        let mut tasks = lock(&self.tasks);
        while tasks.try_join_next().is_some() {}
        if tasks.len() >= TASKS_MAX {
            return Err(format!("a program has at most {TASKS_MAX} timers and waiting callers"));
        }
        Ok(tasks.spawn_on(task, &self.runtime))
    }

    /// Makes all running code end at its next slice. The program is not started again.
    pub fn begin_stop(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
        self.state.send_modify(|state| state.phase = ProgramPhase::Starting);
    }

    pub fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::Relaxed)
    }

    /// Removes all names, timers and views, and tells the remaining processes to end.
    pub fn clear(&self) {
        self.close_table();
        // These are dropped after their locks are released.
        let _tasks = std::mem::take(&mut *lock(&self.tasks));
        let _callers = std::mem::take(&mut *lock(&self.callers));
        let _views = std::mem::take(&mut *lock(&self.views));
    }
}
