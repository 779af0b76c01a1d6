//! Changes of programs. The node that is asked sends the change to the leader of `__programs`, which
//! checks and stores it. Then the first node waits until all Pyramids that are up have applied it.

use super::service::{ProgramRequest, ask};
use super::{Programs, SharedPrograms};
use crate::catalog::{
    CatalogLog, CatalogRecord, PROGRAMS_LOG, ProgramChange, ProgramEntry, check_name, no_program,
};
use crate::limits::{PROGRAMS_MAX, SOURCES_BYTES_MAX};
use crate::services::NodeServices;
use crate::sql::sql_name;
use crate::triggers::check_upgrades;
use crate::{DeployOutcome, ProgramSources, ProgramStatus, durable, lock};
use futures::future::join_all;
use pyralog_batuta::{Declarations, Program, ProgramSource, SourceDiagnostic, TriggerDeclaration};
use pyralog_durable::ActorIdentity;
use pyralog_model::{ApiError, ErrorCode, LogName, NodeNumber};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The timeout for storing a change, and again for confirming it.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(25);
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// A deletion removes the sources of this many recent versions. Their tombstones fit into one
/// batch.
const DELETED_VERSIONS_MAX: u64 = 50_000;

/// The response of the leader.
#[derive(Debug, Serialize, Deserialize)]
pub enum StoredChange {
    Stored { revision: u64, is_new_version: bool },
    Invalid(Vec<SourceDiagnostic>),
}

impl Programs {
    /// Stores a version and runs it. A running program is upgraded. `sources[0]` is the main file.
    ///
    /// # Errors
    /// `program-invalid` if it cannot replace the running version; `program-fault` if its top level
    /// fails; `timeout` if a Pyramid has not confirmed it.
    pub async fn deploy(
        &self,
        name: &str,
        sources: Vec<ProgramSource>,
    ) -> Result<DeployOutcome, ApiError> {
        check_name(name)?;
        check_sources(&sources)?;
        let services = &self.0.services;
        if CatalogLog::find(&services.shen).is_none() {
            // A program that does not compile must not create the logs.
            if let Err(diagnostics) = self.0.compile_new_version(&sources).await? {
                return Ok(DeployOutcome::Invalid(diagnostics));
            }
            services.durable.create_log().await?;
            CatalogLog::create(&services.shen).await?;
        }
        Ok(match self.change(name, ProgramChange::Deploy(sources)).await? {
            StoredChange::Invalid(diagnostics) => DeployOutcome::Invalid(diagnostics),
            StoredChange::Stored { is_new_version, .. } => {
                if let Ok(program) = self.0.running(name).await {
                    crate::triggers::begin_at_end(&program).await?;
                }
                let status = Box::new(self.describe(name).await?);
                DeployOutcome::Deployed { status, is_new_version }
            }
        })
    }

    /// Ends all processes of a program. Its versions and its durable states stay.
    pub async fn stop(&self, name: &str) -> Result<ProgramStatus, ApiError> {
        self.change(name, ProgramChange::Stop).await?;
        self.describe(name).await
    }

    /// Runs a stored version. Without a number, that is the version which ran before this one.
    pub async fn rollback(
        &self,
        name: &str,
        version: Option<u64>,
    ) -> Result<ProgramStatus, ApiError> {
        self.change(name, ProgramChange::Rollback(version)).await?;
        self.describe(name).await
    }

    /// Stops a program and removes its versions. Its durable states stay.
    pub async fn delete(&self, name: &str) -> Result<(), ApiError> {
        self.change(name, ProgramChange::Delete).await.map(drop)
    }

    /// The files of a version. The default is the current version.
    pub async fn sources(
        &self,
        name: &str,
        version: Option<u64>,
    ) -> Result<ProgramSources, ApiError> {
        self.0.wait_until_loaded().await?;
        let version = version.unwrap_or(self.0.known(name)?.entry.version);
        let log = CatalogLog::find(&self.0.services.shen).ok_or_else(|| no_program(name))?;
        Ok(ProgramSources { version, sources: log.sources(name, version).await? })
    }

    async fn change(&self, name: &str, change: ProgramChange) -> Result<StoredChange, ApiError> {
        check_name(name).map_err(|_| no_program(name))?;
        let services = &self.0.services;
        let stored = send_to_leader(services, name, change).await?;
        let StoredChange::Stored { revision, .. } = stored else { return Ok(stored) };
        let nodes = services.shen.view().pyramids_up().into_iter();
        let confirmations = join_all(nodes.map(|node| confirm_on(services, node, name, revision)));
        let faults = confirmations.await.into_iter().collect::<Result<Vec<_>, _>>()?;
        match faults.into_iter().flatten().next() {
            Some(fault) => Err(ApiError::new(ErrorCode::ProgramFault, fault)),
            None => Ok(stored),
        }
    }
}

/// Makes the cluster return from a faulty version to the one that it replaced.
pub async fn reject_version(
    services: Arc<NodeServices>,
    name: String,
    version: u64,
    reason: String,
) -> Result<(), ApiError> {
    tracing::warn!(program = name, version, reason, "rolling a program back");
    let change = ProgramChange::Reject { version, reason };
    send_to_leader(&services, &name, change).await.map(drop)
}

/// Sends a change to the leader. Retries only while it is certain that nothing was stored.
async fn send_to_leader(
    services: &NodeServices,
    name: &str,
    change: ProgramChange,
) -> Result<StoredChange, ApiError> {
    let log = CatalogLog::find(&services.shen).ok_or_else(|| no_program(name))?;
    let request = ProgramRequest::Change { name: name.to_owned(), change };
    let deadline = Instant::now() + CHANGE_TIMEOUT;
    while Instant::now() < deadline {
        if let Some(leader) = log.partition.leader() {
            match ask(services, leader, &request, deadline - Instant::now()).await {
                Err(ApiError {
                    code: ErrorCode::ActorNotFound | ErrorCode::Elsewhere | ErrorCode::Unavailable,
                    ..
                }) => {}
                response => return response,
            }
        }
        sleep(RETRY_INTERVAL).await;
    }
    Err(ApiError::unavailable(&format!("the leader of the log {PROGRAMS_LOG}")))
}

/// Waits until a node has applied a change, or is down. Returns the fault of the top level.
async fn confirm_on(
    services: &NodeServices,
    node: NodeNumber,
    name: &str,
    revision: u64,
) -> Result<Option<String>, ApiError> {
    let request = ProgramRequest::Confirm { name: name.to_owned(), revision };
    let deadline = Instant::now() + CHANGE_TIMEOUT;
    while Instant::now() < deadline {
        match ask(services, node, &request, deadline - Instant::now()).await {
            Ok(fault) => return Ok(fault),
            Err(_) if services.shen.view().pyramids_down().contains(&node) => return Ok(None),
            Err(_) => sleep(RETRY_INTERVAL).await,
        }
    }
    let message = format!(
        "the change is stored, but node {} has not applied it yet; see `pyralog batuta list`",
        node.0
    );
    Err(ApiError::new(ErrorCode::Timeout, message))
}

impl SharedPrograms {
    /// Checks and stores a change, if this node leads `__programs`.
    pub(super) async fn store_change(
        &self,
        name: &str,
        change: ProgramChange,
    ) -> Result<StoredChange, ApiError> {
        let shen = &self.services.shen;
        let log = CatalogLog::find(shen).ok_or_else(|| no_program(name))?;
        let compiled = match &change {
            ProgramChange::Deploy(sources) => match self.compile_new_version(sources).await? {
                Ok(program) => Some(program),
                Err(diagnostics) => return Ok(StoredChange::Invalid(diagnostics)),
            },
            _ => None,
        };
        let _changing = self.changing.lock().await;
        let led = log.partition.led()?;
        let end = shen.records().watermarks(log.partition.id())?.high.0;
        self.wait_for_position(end, CHANGE_TIMEOUT).await?;
        if let Some(program) = compiled {
            self.check_deployment(name, program.declarations())?;
            self.check_trigger_upgrades(&log, name, &program.declarations().triggers).await?;
        } else if matches!(change, ProgramChange::Delete) {
            // The states of triggers outlast their program.
            self.check_trigger_upgrades(&log, name, &[]).await?;
        }
        let (known, mut records) = (self.known(name), Vec::new());
        let entry = match change {
            ProgramChange::Deploy(sources) => {
                let old = known.ok().map(|known| known.entry);
                let is_new = match &old {
                    Some(old) => log.sources(name, old.version).await? != sources,
                    None => true,
                };
                let entry = ProgramEntry::deployed(old.as_ref(), is_new, end);
                if is_new {
                    records.push(CatalogRecord::sources(name, entry.version, Some(&sources)));
                }
                Some(entry)
            }
            ProgramChange::Stop => Some(known?.entry.stopped()),
            ProgramChange::Rollback(version) => Some(known?.entry.returned_to(version, end)?),
            ProgramChange::Reject { version, reason } => {
                let known = known?;
                let Some(entry) = known.entry.rejected(version, &reason) else {
                    let revision = known.revision;
                    return Ok(StoredChange::Stored { revision, is_new_version: false });
                };
                Some(entry)
            }
            ProgramChange::Delete => {
                let versions = (1..=known?.entry.latest_version).rev();
                let versions = versions.take(DELETED_VERSIONS_MAX as usize);
                records.extend(versions.map(|version| CatalogRecord::sources(name, version, None)));
                None
            }
        };
        let is_new_version = entry.is_some() && !records.is_empty();
        records.push(CatalogRecord::entry(name, entry.as_ref()));
        let revision = CatalogLog::append(&led, &records, self.services.clock.wall().0).await?;
        Ok(StoredChange::Stored { revision, is_new_version })
    }

    /// Waits until a change is in effect on this node. Returns the fault of its top level.
    pub(super) async fn confirm(
        &self,
        name: &str,
        revision: u64,
    ) -> Result<Option<String>, ApiError> {
        self.wait_for_position(revision + 1, CHANGE_TIMEOUT).await?;
        match self.running(name).await {
            Ok(running) => running.wait_until_settled(revision, CHANGE_TIMEOUT).await,
            Err(error) => Ok((error.code == ErrorCode::ProgramFault).then_some(error.message)),
        }
    }

    async fn compile_new_version(
        &self,
        sources: &[ProgramSource],
    ) -> Result<Result<Arc<Program>, Vec<SourceDiagnostic>>, ApiError> {
        let compiled = self.compile(None, sources.to_vec()).await?;
        Ok(compiled.and_then(|program| program.check_deployable().map(|()| program)))
    }

    /// The program may be stopped, so this compiles its stored version.
    async fn check_trigger_upgrades(
        &self,
        log: &CatalogLog,
        name: &str,
        new: &[TriggerDeclaration],
    ) -> Result<(), ApiError> {
        let Ok(version) = self.known(name).map(|known| known.entry.version) else { return Ok(()) };
        match self.compile(None, log.sources(name, version).await?).await? {
            Ok(current) => {
                check_upgrades(&self.services.durable, name, current.declarations(), new).await
            }
            // Such a version cannot run its upgrades.
            Err(_) => Ok(()),
        }
    }

    fn check_deployment(&self, name: &str, new: &Declarations) -> Result<(), ApiError> {
        let names: Vec<String> = lock(&self.known).keys().cloned().collect();
        let others: Vec<&String> = names.iter().filter(|other| *other != name).collect();
        if others.len() >= PROGRAMS_MAX {
            return Err(invalid(format!(
                "a cluster has at most {PROGRAMS_MAX} programs; delete one"
            )));
        }
        if let Some(other) = others.iter().find(|other| sql_name(other, "") == sql_name(name, "")) {
            return Err(invalid(format!("SQL cannot tell '{name}' from the program '{other}'")));
        }
        check_declarations(name, new)?;
        let running = self.known(name).ok().and_then(|known| known.running);
        match running.filter(|running| !running.has_failed()) {
            Some(running) => check_upgrade(running.code().program.declarations(), new),
            None => Ok(()),
        }
    }
}

fn check_sources(sources: &[ProgramSource]) -> Result<(), ApiError> {
    let bytes: usize = sources.iter().map(|file| file.name.len() + file.text.len()).sum();
    let message = match sources.len() {
        0 => "a program needs at least one file".to_owned(),
        _ if bytes > SOURCES_BYTES_MAX => {
            format!("the files have {bytes} bytes, and the limit is {SOURCES_BYTES_MAX}")
        }
        _ => return Ok(()),
    };
    Err(ApiError::new(ErrorCode::RequestInvalid, message))
}

/// Refuses what compiles, but cannot run in a node.
fn check_declarations(program: &str, declarations: &Declarations) -> Result<(), ApiError> {
    let mut sql_names = BTreeSet::new();
    for function in &declarations.sql_functions {
        let name = sql_name(program, &function.name);
        if !sql_names.insert(name.clone()) {
            return Err(invalid(format!("two functions are called {name} in SQL; rename one")));
        }
    }
    for TriggerDeclaration { name, log, .. } in &declarations.triggers {
        // The commits of a trigger on `__actors` would be its own input.
        match log.parse::<LogName>() {
            Ok(log) if !log.is_internal() => {}
            Ok(_) => {
                return Err(invalid(format!(
                    "the trigger `{name}` cannot read the internal log '{log}'"
                )));
            }
            Err(error) => return Err(invalid(format!("the log of the trigger `{name}`: {error}"))),
        }
    }
    for actor in declarations.actors.iter().filter(|actor| actor.durable) {
        let name = &actor.name;
        if actor.after.is_some() {
            return Err(invalid(format!(
                "`:after` of the durable actor `{name}` is not supported"
            )));
        }
        if actor.upgrade.as_ref().is_some_and(|(count, _)| *count == actor.state.len()) {
            return Err(invalid(format!(
                "`upgrade` of the durable actor `{name}` would never run: a stored state is \
                 converted only if its number of variables differs"
            )));
        }
        ActorIdentity::new(&durable::kind_name(program, name), "key")
            .map_err(|error| invalid(format!("the durable actor `{name}`: {error}")))?;
    }
    Ok(())
}

/// Refuses an upgrade that changes the number of state variables of an actor without a conversion.
fn check_upgrade(old: &Declarations, new: &Declarations) -> Result<(), ApiError> {
    for before in &old.actors {
        let Some(after) = new.actor(&before.name) else { continue };
        let count = before.state.len();
        let converts = after.upgrade.as_ref().is_some_and(|(from, _)| *from == count);
        if count != after.state.len() && !converts {
            let (name, old, new) = (&before.name, before.state.join(" "), after.state.join(" "));
            return Err(invalid(format!(
                "the state of `{name}` changes from [{old}] to [{new}]; add \
                 `(upgrade [{old}] …)` to the actor, which returns the new state"
            )));
        }
    }
    Ok(())
}

fn invalid(message: String) -> ApiError {
    ApiError::new(ErrorCode::ProgramInvalid, message)
}
