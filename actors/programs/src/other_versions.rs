//! Finds a version for a durable actor whose stored state the current version cannot take.
//!
//! After a rollback, instances may have the variables of the later version. They keep running that
//! version, as actors in memory do.

use crate::catalog::{CatalogLog, no_program};
use crate::execution::Execution;
use crate::programs::SharedPrograms;
use crate::running::{ProgramCode, RunningProgram, WantedVersion};
use crate::services::run_on;
use pyralog_batuta::{Program, Value};
use pyralog_model::{ApiError, ErrorCode};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The number of most recent versions that are searched.
const VERSIONS_MAX: usize = 20;

/// Caches the stored versions that were compiled since the running version started.
#[derive(Default)]
pub struct OtherVersions {
    /// The sequence of the running code. The cached versions use the definitions of its top level.
    sequence: u64,
    /// `None` for a version that is gone or does not compile.
    codes: BTreeMap<u64, Option<Arc<ProgramCode>>>,
    /// The pairs of version and actor that were already reported in the program's log.
    reported: BTreeSet<(u64, String)>,
}

/// The variables of a stored state, if this code has the durable actor and can take them.
pub fn variables_for(
    code: &ProgramCode,
    definition: &str,
    stored: &[u8],
    may_convert: bool,
) -> Option<Vec<Value>> {
    let actor = code.program.declarations().actor(definition).filter(|actor| actor.durable)?;
    let variables: Vec<Value> =
        Value::decode(stored, &code.program).ok()?.items()?.cloned().collect();
    let converts = actor.upgrade.as_ref().is_some_and(|(count, _)| *count == variables.len());
    (variables.len() == actor.state.len() || may_convert && converts).then_some(variables)
}

impl SharedPrograms {
    /// The newest version other than `present` that can take a stored state. A later version must not
    /// convert it, because that version was rolled back.
    pub async fn version_for_state(
        &self,
        program: &Arc<RunningProgram>,
        present: &ProgramCode,
        definition: &str,
        stored: &[u8],
    ) -> Result<Option<(Arc<ProgramCode>, Vec<Value>)>, ApiError> {
        let mut others = program.other_versions.lock().await;
        if others.sequence != present.sequence {
            *others = OtherVersions { sequence: present.sequence, ..OtherVersions::default() };
        }
        for number in self.latest_versions(program)?.filter(|number| *number != present.number) {
            let code = match others.codes.get(&number) {
                Some(code) => code.clone(),
                None => self.other_code(program, present, number).await?,
            };
            others.codes.insert(number, code.clone());
            let Some(code) = code else { continue };
            if let Some(state) = variables_for(&code, definition, stored, number < present.number) {
                if others.reported.insert((number, definition.to_owned())) {
                    let text = format!(
                        "some instances run version {number}, because version {} cannot take their state",
                        present.number
                    );
                    program.output.event(definition, &text);
                }
                return Ok(Some((code, state)));
            }
        }
        Ok(None)
    }

    /// One warning for each durable actor that has other variables in a later version.
    pub async fn state_warnings(&self, program: &RunningProgram) -> Result<Vec<String>, ApiError> {
        let wanted = program.wanted.borrow().clone();
        let mut warnings = BTreeMap::new();
        for number in self.latest_versions(program)?.take_while(|number| *number > wanted.number) {
            let Some(later) = self.stored_version(program, number).await? else { continue };
            for actor in later.declarations().actors.iter().filter(|actor| actor.durable) {
                let (name, count) = (&actor.name, actor.state.len());
                let warning = match wanted
                    .program
                    .declarations()
                    .actor(name)
                    .filter(|it| it.durable)
                {
                    None => format!(
                        "this version has no durable actor `{name}`; its instances keep their states, \
                         but cannot be called"
                    ),
                    Some(present)
                        if present.state.len() == count
                            || present.upgrade.as_ref().is_some_and(|(from, _)| *from == count) =>
                    {
                        continue;
                    }
                    Some(_) => format!(
                        "instances of `{name}` with the variables [{}] keep running version {number}; \
                         to bring them back, deploy a version with `(upgrade [{0}] …)`",
                        actor.state.join(" ")
                    ),
                };
                warnings.entry((name.clone(), count)).or_insert(warning);
            }
        }
        Ok(warnings.into_values().collect())
    }

    /// The numbers of the versions that are searched, the latest first.
    fn latest_versions(
        &self,
        program: &RunningProgram,
    ) -> Result<impl Iterator<Item = u64> + use<>, ApiError> {
        Ok((1..=self.known(&program.name)?.entry.latest_version).rev().take(VERSIONS_MAX))
    }

    /// Compiles a stored version, and gives it the definitions of the current top level. Only the
    /// missing definitions of its own top level run, and their appends and sends are dropped.
    async fn other_code(
        &self,
        program: &Arc<RunningProgram>,
        present: &ProgramCode,
        number: u64,
    ) -> Result<Option<Arc<ProgramCode>>, ApiError> {
        let Some(compiled) = self.stored_version(program, number).await? else { return Ok(None) };
        let version =
            WantedVersion { revision: 0, number, program: compiled, may_be_rejected: false };
        let code = ProgramCode::new(&version, &program.services, &program.memory);
        for (name, value) in present.program.bindings() {
            code.program.bind(&name, code.adopt(value, present));
        }
        for step in code.program.top_level() {
            let missing = step.binds.as_ref().filter(|name| code.program.global(name).is_none());
            let Some(name) = missing else { continue };
            let mut execution = Execution::durable(program, Arc::clone(&code), name.to_string());
            let value = execution.call(step.function.clone(), Vec::new()).await;
            match value.and_then(|value| execution.keep(&value).map(|()| value)) {
                Ok(value) => drop(code.program.bind(name, value)),
                Err(halt) if halt.is_transient() => return Err(ApiError::unavailable("the actor")),
                // Only the code that uses the definition fails.
                Err(halt) => drop(halt.report(program, name)),
            }
        }
        Ok(Some(code))
    }

    async fn stored_version(
        &self,
        program: &RunningProgram,
        number: u64,
    ) -> Result<Option<Arc<Program>>, ApiError> {
        let name = program.name.clone();
        let log = CatalogLog::find(&self.services.shen).ok_or_else(|| no_program(&name))?;
        match run_on(&self.services.main, async move { log.sources(&name, number).await }).await {
            Ok(sources) => Ok(self.compile(None, sources).await?.ok()),
            Err(error) if error.code == ErrorCode::ProgramNotFound => Ok(None),
            Err(error) => Err(error),
        }
    }
}
