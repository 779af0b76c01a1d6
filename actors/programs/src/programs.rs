//! The handle on the programs of the cluster, and what a node knows of them.

mod changes;
mod functions;
mod prompts;
mod reports;
pub(crate) mod service;

pub(crate) use changes::reject_version;
pub use functions::FunctionCall;
pub(crate) use functions::parse_arguments;
pub use prompts::PromptGuard;

use crate::catalog::{CatalogLog, ProgramEntry, no_program};
use crate::execution::fault_with_other_cause;
use crate::output::ProgramOutput;
use crate::running::{ProgramCode, RunningProgram};
use crate::services::NodeServices;
use crate::{ProgramQueries, ProgramSqlFunction, follower, lock};
use pyralog_access::Access;
use pyralog_batuta::{MachineLimits, Program, ProgramSource, SourceDiagnostic};
use pyralog_behaviour::{ChildSpec, RestartIntensity, SupervisorMessage, SupervisorSpec};
use pyralog_directory::{DirectoryCommand, FeatureLevel};
use pyralog_disk::{BackgroundRuntime, BackgroundThreads};
use pyralog_durable::DurableActors;
use pyralog_env::{Clock, Entropy};
use pyralog_messaging::Messaging;
use pyralog_model::{ApiError, ErrorCode, ResourceType};
use pyralog_pharaoh::Pharaoh;
use pyralog_shen::Shen;
use ractor::ActorRef;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, watch};
use tokio::time::timeout;

/// The stack size of the threads of programs. Comparing, printing and dropping a value recurse up
/// to 512 levels deep.
const STACK_BYTES: usize = 16 << 20;
/// How long a request waits until a node that has just started has read the catalog.
const LOAD_TIMEOUT: Duration = Duration::from_secs(10);

/// The parts of the node that programs use.
pub struct ProgramsArguments {
    /// The logs.
    pub shen: Shen,
    /// The rights of programs.
    pub access: Access,
    /// The client of the Obelisks.
    pub pharaoh: Pharaoh,
    /// Messages to named actors and other nodes.
    pub messaging: Messaging,
    /// The host of triggers, procedures and durable actors.
    pub durable: DurableActors,
    /// Runs the queries of programs.
    pub queries: Arc<dyn ProgramQueries>,
    /// The number of threads that run programs.
    pub threads: usize,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// The source of randomness.
    pub entropy: Arc<dyn Entropy>,
}

/// Deploys, describes and calls programs, from any Pyramid. Clones are the same handle. It outlives
/// the actors of [`programs_child`].
#[derive(Clone)]
pub struct Programs(Arc<SharedPrograms>);

pub(crate) struct SharedPrograms {
    pub services: Arc<NodeServices>,
    pub known: Mutex<BTreeMap<String, KnownProgram>>,
    /// The offset in `__programs` up to which `known` is current. `None` before the first read.
    pub position: watch::Sender<Option<u64>>,
    /// The supervisor `programs`.
    pub supervisor: Mutex<Option<ActorRef<SupervisorMessage>>>,
    prompts: Mutex<BTreeMap<String, Arc<prompts::OpenPrompt>>>,
    /// Held by the leader of `__programs` until the outcome of a change is known.
    changing: tokio::sync::Mutex<()>,
    /// One compilation at a time, because each may take the memory of a process.
    compiling: Arc<Semaphore>,
    /// Started with the first program.
    runtime: Mutex<Option<BackgroundRuntime>>,
    threads: usize,
}

#[derive(Clone)]
pub(crate) struct KnownProgram {
    pub entry: ProgramEntry,
    /// The offset of the entry in `__programs`.
    pub revision: u64,
    pub output: Arc<ProgramOutput>,
    /// `None` if the program is stopped, or this node cannot compile it.
    pub running: Option<Arc<RunningProgram>>,
}

/// The supervisor `programs`.
pub fn programs_child(programs: &Programs) -> ChildSpec {
    let shared = Arc::clone(&programs.0);
    let catalog = ChildSpec::task("_catalog", "program-catalog", move |context| {
        Ok(follower::follow(Arc::clone(&shared), context))
    });
    ChildSpec::supervisor("programs", move |_| {
        let spec = SupervisorSpec { children: vec![catalog.clone()], ..SupervisorSpec::dynamic() };
        spec.intensity(RestartIntensity::unlimited())
    })
}

impl Programs {
    /// A handle without programs. Call this on the node's main runtime.
    pub fn new(arguments: ProgramsArguments) -> Programs {
        let ProgramsArguments {
            shen,
            access,
            pharaoh,
            messaging,
            durable,
            queries,
            threads,
            clock,
            entropy,
        } = arguments;
        let services = NodeServices {
            shen: shen.for_all_nodes(),
            access,
            pharaoh,
            messaging,
            durable,
            queries,
            clock,
            main: Handle::current(),
            run: entropy.next_u64() as u32 >> 8,
            entropy,
            last_number: AtomicU64::new(0),
        };
        Programs(Arc::new(SharedPrograms {
            services: Arc::new(services),
            known: Mutex::default(),
            position: watch::Sender::new(None),
            supervisor: Mutex::default(),
            prompts: Mutex::default(),
            changing: tokio::sync::Mutex::default(),
            compiling: Arc::new(Semaphore::new(1)),
            runtime: Mutex::default(),
            threads,
        }))
    }

    /// The warnings of the compiler for the version that should run, and those for its missing logs.
    pub fn source_warnings(&self, name: &str) -> Vec<SourceDiagnostic> {
        let running = self.0.known(name).ok().and_then(|known| known.running);
        let Some(running) = running else { return Vec::new() };
        let program = Arc::clone(&running.wanted.borrow().program);
        let is_hidden = |log: &str| !running.caller.may_see(ResourceType::Log, log);
        let missing = program.missing_log_warnings(|log| {
            is_hidden(log) || self.0.services.shen.view().log(log).is_some()
        });
        program
            .warnings()
            .iter()
            .cloned()
            .chain(missing)
            .chain(self.level_warning(&program))
            .collect()
    }

    /// Below this feature level, the messages and timers for durable actors are only in memory.
    fn level_warning(&self, program: &Program) -> Option<SourceDiagnostic> {
        let (directory, level) =
            (self.0.services.shen.view().directory(), FeatureLevel::DURABLE_MESSAGES);
        let cause = directory.check_level(&DirectoryCommand::RaiseLevel { level }).err()?;
        program.declarations().actors.iter().any(|actor| actor.durable).then(|| SourceDiagnostic {
            message: "a crash can lose the messages and timers for durable actors".to_owned(),
            place: None,
            help: Some(cause.to_string()),
        })
    }

    /// The commands that give the triggers of a program the rights that they lack.
    pub fn missing_grants(&self, name: &str) -> Vec<String> {
        let running = self.0.known(name).ok().and_then(|known| known.running);
        running.map(|running| running.missing_grants()).unwrap_or_default()
    }

    /// Names the durable actors whose stored states the version that should run may not take.
    pub async fn state_warnings(&self, name: &str) -> Vec<String> {
        let Ok(program) = self.0.running(name).await else { return Vec::new() };
        self.0.state_warnings(&program).await.unwrap_or_else(|error| {
            vec![format!("the durable actors of later versions could not be checked: {error}")]
        })
    }

    /// The SQL functions of all programs that are not stopped.
    pub fn sql_functions(&self) -> Vec<ProgramSqlFunction> {
        let running = self.0.running_programs();
        running.iter().flat_map(|program| ProgramSqlFunction::all(program)).collect()
    }
}

impl fmt::Debug for Programs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Programs").finish_non_exhaustive()
    }
}

impl SharedPrograms {
    pub fn known(&self, name: &str) -> Result<KnownProgram, ApiError> {
        lock(&self.known).get(name).cloned().ok_or_else(|| no_program(name))
    }

    pub fn running_programs(&self) -> Vec<Arc<RunningProgram>> {
        lock(&self.known).values().filter_map(|known| known.running.clone()).collect()
    }

    /// The program, if it is meant to run.
    pub async fn running(&self, name: &str) -> Result<Arc<RunningProgram>, ApiError> {
        self.wait_until_loaded().await?;
        let known = self.known(name)?;
        known.running.ok_or_else(|| match known.entry.start {
            None => {
                let message =
                    format!("program '{name}' is stopped; `pyralog batuta deploy` starts it");
                ApiError::new(ErrorCode::ProgramNotFound, message)
            }
            Some(_) => {
                let cause = known.output.faults().1.unwrap_or_default();
                fault_with_other_cause(&format!("program '{name}' failed: {cause}"))
            }
        })
    }

    /// Waits until this node has read the catalog, if there is one.
    pub async fn wait_until_loaded(&self) -> Result<(), ApiError> {
        if self.position.borrow().is_some() || CatalogLog::find(&self.services.shen).is_none() {
            return Ok(());
        }
        self.wait_for_position(0, LOAD_TIMEOUT).await
    }

    pub async fn wait_for_position(&self, end: u64, time_max: Duration) -> Result<(), ApiError> {
        let mut position = self.position.subscribe();
        let reached = async { position.wait_for(|now| *now >= Some(end)).await.is_ok() };
        match timeout(time_max, reached).await {
            Ok(true) => Ok(()),
            _ => Err(ApiError::unavailable("this node's copy of the programs")),
        }
    }

    /// The threads of all programs.
    pub fn runtime(&self) -> Result<Handle, ApiError> {
        let mut runtime = lock(&self.runtime);
        if let Some(runtime) = &*runtime {
            return Ok(runtime.handle().clone());
        }
        let (name, alive) = ("pyralog-program", Arc::default());
        let started = BackgroundRuntime::start(BackgroundThreads {
            name,
            count: self.threads,
            stack_bytes: STACK_BYTES,
            alive,
        });
        let started = started.map_err(|error| {
            ApiError::new(ErrorCode::Overloaded, format!("cannot start threads: {error}"))
        })?;
        Ok(runtime.insert(started).handle().clone())
    }

    /// Compiles sources at low priority, because macros and definitions run during compilation. A
    /// prompt extends `base`.
    pub async fn compile(
        &self,
        base: Option<Arc<ProgramCode>>,
        sources: Vec<ProgramSource>,
    ) -> Result<Result<Arc<Program>, Vec<SourceDiagnostic>>, ApiError> {
        let permit = Arc::clone(&self.compiling).acquire_owned().await;
        let compiled = self.runtime()?.spawn_blocking(move || {
            let _permit = permit;
            let limits = MachineLimits::default();
            match base {
                Some(base) => base.program.extend(&sources, limits).map(Arc::new),
                None => Program::compile(&sources, limits).map(Arc::new),
            }
        });
        compiled.await.map_err(|error| {
            let message = format!("the compiler failed: {error}; please report it");
            ApiError::new(ErrorCode::Internal, message)
        })
    }
}
