//! Follows `__programs`, and starts, upgrades and stops the programs of this node accordingly.

use crate::catalog::{CatalogLog, ProgramEntry};
use crate::output::ProgramOutput;
use crate::programs::{KnownProgram, SharedPrograms, service};
use crate::running::{RunningProgram, WantedVersion, program_child};
use crate::services::is_transient;
use crate::{durable, lock, triggers};
use pyralog_batuta::Program;
use pyralog_behaviour::{ChildContext, SupervisorMessage};
use pyralog_model::{ApiError, ErrorCode, Offset};
use ractor::{ActorProcessingErr, ActorRef};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// With `RETRY_INTERVAL`, a lasting failure is reported about every ten seconds.
const ATTEMPTS_PER_REPORT: u64 = 100;

struct CatalogFollower {
    shared: Arc<SharedPrograms>,
    supervisor: ActorRef<SupervisorMessage>,
    log: CatalogLog,
}

/// Runs until the node stops. Before the log exists, it only waits for changes of the directory.
pub async fn follow(
    shared: Arc<SharedPrograms>,
    context: ChildContext,
) -> Result<(), ActorProcessingErr> {
    let (shen, vitals) = (shared.services.shen.clone(), context.vitals());
    vitals.set_state("idle");
    *lock(&shared.supervisor) = Some(context.supervisor().into());
    shared.services.durable.set_loading_kinds(true);
    shen.view().wait_until_joined().await;
    let mut directory = shen.view().watch_directory();
    let log = loop {
        match CatalogLog::find(&shen) {
            Some(log) => break log,
            None => {
                shared.services.durable.set_loading_kinds(false);
                directory.changed().await?;
            }
        }
    };
    let follower = CatalogFollower { shared, supervisor: context.supervisor().into(), log };
    follower.forget_all().await;
    let _slot = service::serve(&follower.shared)?;
    let (mut position, mut failures) = (0, 0);
    loop {
        match follower.apply_from(position).await {
            Ok(end) => {
                (position, failures) = (end, 0);
                follower.shared.services.durable.set_loading_kinds(false);
                vitals.set_state("running");
                vitals.handled();
                follower.shared.position.send_replace(Some(end));
                shen.records().wait_for_record(follower.log.partition.id(), Offset(end)).await;
            }
            // An unclean recovery has removed records that this node has applied.
            Err(error) if error.code == ErrorCode::OffsetOutOfRange && position > 0 => {
                follower.forget_all().await;
                position = 0;
            }
            Err(error) => {
                failures += 1;
                if failures % ATTEMPTS_PER_REPORT == 0 {
                    tracing::warn!(%error, "cannot read the programs of the cluster");
                    vitals.set_last_error(&error.message);
                }
                vitals.set_state("waiting");
                sleep(RETRY_INTERVAL).await;
            }
        }
    }
}

impl CatalogFollower {
    /// Stops what an earlier run of the follower has started.
    async fn forget_all(&self) {
        self.shared.position.send_replace(None);
        self.shared.services.durable.set_loading_kinds(true);
        let names: Vec<String> = lock(&self.shared.known).keys().cloned().collect();
        for name in names {
            self.stop(&name).await;
            lock(&self.shared.known).remove(&name);
        }
    }

    async fn apply_from(&self, position: u64) -> Result<u64, ApiError> {
        let (changed, end) = self.log.changes(position).await?;
        for (name, (revision, entry)) in changed {
            match entry {
                Some(entry) => self.apply(&name, revision, entry).await?,
                None => {
                    self.stop(&name).await;
                    lock(&self.shared.known).remove(&name);
                }
            }
        }
        Ok(end)
    }

    /// Applies a catalog entry. After an error, the caller may retry with the same entry.
    async fn apply(&self, name: &str, revision: u64, entry: ProgramEntry) -> Result<(), ApiError> {
        let services = &self.shared.services;
        let old = self.shared.known(name).ok();
        if old.as_ref().is_some_and(|old| old.revision == revision) {
            return Ok(());
        }
        if old.as_ref().is_some_and(|old| old.entry.start != entry.start) {
            self.stop(name).await;
        }
        let new_output = || {
            Arc::new(ProgramOutput::new(
                services.shen.view().node_name(),
                Arc::clone(&services.clock),
            ))
        };
        let output = old.map_or_else(new_output, |old| old.output);
        let running = match self.run(name, revision, &entry, &output).await {
            Ok(running) => running,
            Err(error) if is_transient(&error) => return Err(error),
            Err(error) => {
                output.fault("node", &format!("version {} cannot start: {error}", entry.version));
                self.stop(name).await;
                None
            }
        };
        let known = KnownProgram { entry, revision, output, running };
        lock(&self.shared.known).insert(name.to_owned(), known);
        Ok(())
    }

    /// Starts the program, or gives the running one its new version.
    async fn run(
        &self,
        name: &str,
        revision: u64,
        entry: &ProgramEntry,
        output: &Arc<ProgramOutput>,
    ) -> Result<Option<Arc<RunningProgram>>, ApiError> {
        if entry.start.is_none() {
            return Ok(None);
        }
        let running = self.shared.known(name).ok().and_then(|known| known.running);
        let present = running.as_ref().map(|running| running.wanted.borrow().clone());
        let program = match present.filter(|present| present.number == entry.version) {
            Some(present) => present.program,
            None => self.compile(name, entry.version).await?,
        };
        self.host_kinds(name, &program).await?;
        let may_be_rejected = entry.replaced.is_some();
        let wanted = WantedVersion { revision, number: entry.version, program, may_be_rejected };
        if let Some(running) = running {
            running.wanted.send_replace(wanted);
            return Ok(Some(running));
        }
        let (services, runtime) = (Arc::clone(&self.shared.services), self.shared.runtime()?);
        let running = RunningProgram::new(
            name,
            services.access.program(name),
            services,
            runtime,
            Arc::clone(output),
            wanted,
        );
        let child = program_child(&running);
        // An earlier run of the follower may have been killed before it recorded this child.
        self.stop_child(name).await;
        let started = ractor::call!(self.supervisor, SupervisorMessage::StartChild, child);
        let started = started.ok().and_then(Result::ok);
        started.map(|_| Some(running)).ok_or_else(|| ApiError::unavailable("the program"))
    }

    async fn compile(&self, name: &str, version: u64) -> Result<Arc<Program>, ApiError> {
        let sources = self.log.sources(name, version).await?;
        self.shared.compile(None, sources).await?.map_err(|diagnostics| {
            let texts: Vec<String> = diagnostics.iter().map(ToString::to_string).collect();
            ApiError::new(ErrorCode::ProgramInvalid, texts.join("\n"))
        })
    }

    /// Hosts the durable kinds of a program. They stay hosted when the program stops, so that
    /// callers learn why it does not answer.
    async fn host_kinds(&self, name: &str, program: &Program) -> Result<(), ApiError> {
        let (actors, shared) = (&self.shared.services.durable, Arc::downgrade(&self.shared));
        let declarations = program.declarations();
        if !declarations.triggers.is_empty() {
            actors
                .host_kind(triggers::KIND, Arc::new(triggers::TriggerKind(shared.clone())))
                .await?;
        }
        if !declarations.procedures.is_empty() {
            let kind = Arc::new(durable::ProcedureKind(shared.clone()));
            actors.host_kind(durable::PROCEDURE_KIND, kind).await?;
        }
        for actor in declarations.actors.iter().filter(|actor| actor.durable) {
            let (program, definition) = (name.to_owned(), actor.name.clone());
            let kind = durable::BatutaKind { shared: shared.clone(), program, definition };
            actors.host_kind(&durable::kind_name(name, &actor.name), Arc::new(kind)).await?;
        }
        Ok(())
    }

    async fn stop(&self, name: &str) {
        let running = lock(&self.shared.known).get_mut(name).and_then(|known| known.running.take());
        if let Some(running) = running {
            running.begin_stop();
            self.stop_child(name).await;
            running.clear();
            running.output.event("node", "stopped");
        }
    }

    async fn stop_child(&self, name: &str) {
        // An error means that the supervisor has ended, and the child with it.
        let _ = ractor::call!(self.supervisor, SupervisorMessage::StopChild, name.to_owned());
    }
}
