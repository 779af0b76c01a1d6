//! What a program may do. It runs as `Program:NAME`, and a prompt runs as its user. An effect needs the same right as
//! the HTTP request that does the same. A program needs no rule for its own actors.

use crate::address::{self, ParsedAddress};
use crate::running::RunningProgram;
use pyralog_access::grant_command;
use pyralog_batuta::{ActorTarget, ProgramEffect};
use pyralog_messaging::ActorAddress;
use pyralog_model::Operation::{self, Describe, Read, Write};
use pyralog_model::{ApiError, ResourceType};
use std::collections::BTreeSet;

/// The log that takes the records which a trigger of `log` skips.
pub fn dead_letter_log(log: &str) -> String {
    format!("{log}.dead")
}

impl RunningProgram {
    /// Checks an effect before it has any result, and so before the commit of durable code.
    pub fn authorize(&self, effect: &ProgramEffect) -> Result<(), ApiError> {
        use ProgramEffect as Effect;
        match effect {
            Effect::Append { log, .. } => self.caller.check(Write, ResourceType::Log, log),
            Effect::GetRecord { log, .. } | Effect::Read { log, .. } => {
                self.caller.check(Read, ResourceType::Log, log)
            }
            Effect::NextCounter(name) => self.caller.check(Write, ResourceType::Counter, name),
            Effect::CounterValue(name) => self.caller.check(Describe, ResourceType::Counter, name),
            Effect::Send { to, .. } | Effect::SendAfter { to, .. } | Effect::Call { to, .. } => {
                self.check_target(Write, to)
            }
            Effect::Request { request, to, .. } => {
                let url = url::Url::parse(&request.url).ok();
                // The HTTP client refuses a URL without a host, and says why.
                if let Some(host) = url.as_ref().and_then(url::Url::host_str) {
                    self.caller.check(Write, ResourceType::Service, host)?;
                }
                to.iter().try_for_each(|to| self.check_target(Write, to))
            }
            // These fail for an actor of another program, but the failure shows that the actor exists.
            Effect::Register { actor, .. }
            | Effect::Monitor(actor)
            | Effect::Inspect(actor)
            | Effect::Trace { actor, .. } => self.check_target(Describe, actor),
            Effect::Exit { actor, .. } => {
                actor.iter().try_for_each(|actor| self.check_target(Describe, actor))
            }
            Effect::Link(first, second) => second
                .iter()
                .chain([first])
                .try_for_each(|actor| self.check_target(Describe, actor)),
            // These find only what the program may see. The engine checks a query.
            Effect::Whereis { .. }
            | Effect::FindActors { .. }
            | Effect::DeployMap { .. }
            | Effect::DeployReduce { .. }
            | Effect::Query { .. } => Ok(()),
            // Every login gets ids and times.
            Effect::ScarabId | Effect::Timestamp | Effect::Now | Effect::Random => Ok(()),
            // These stay within the program, or answer its caller.
            Effect::StartTimer { .. }
            | Effect::CancelTimer(_)
            | Effect::Reply { .. }
            | Effect::Caller
            | Effect::Receive { .. }
            | Effect::Accept { .. }
            | Effect::BeginProcedure
            | Effect::EndProcedure { .. }
            | Effect::SelfActor
            | Effect::Spawn { .. }
            | Effect::StartSupervisor { .. }
            | Effect::KeyedActor { .. }
            | Effect::Actors
            | Effect::Print(_)
            | Effect::ReadLine
            | Effect::Deref(_)
            | Effect::Watch(_) => Ok(()),
        }
    }

    fn check_target(&self, operation: Operation, target: &ActorTarget) -> Result<(), ApiError> {
        match target {
            ActorTarget::Address(text) if self.is_own_name(text) => Ok(()),
            ActorTarget::Address(text) => match address::parse(text) {
                ParsedAddress::Process(_) => self
                    .check_actor(operation, text.rsplit_once('@').map_or(text, |(name, _)| name)),
                ParsedAddress::Named(address) => self.check_actor(operation, &address.name),
                // The name of a program has no dot.
                ParsedAddress::Durable(actor)
                    if actor.kind().split('.').next() == Some(&self.name) =>
                {
                    Ok(())
                }
                ParsedAddress::Durable(actor) => {
                    self.caller.check_actor(operation, &actor.to_string())
                }
                ParsedAddress::Other => Ok(()),
            },
            ActorTarget::Name(name) if self.named(name).is_none() && self.is_foreign_name(name) => {
                self.check_actor(operation, name)
            }
            ActorTarget::Name(_) | ActorTarget::Definition(_) => Ok(()),
        }
    }

    /// Checks a right on the actor with this name in the cluster.
    pub fn check_actor(&self, operation: Operation, name: &str) -> Result<(), ApiError> {
        if self.is_own_name(name) { Ok(()) } else { self.caller.check_actor(operation, name) }
    }

    pub fn may_see_actor(&self, name: &str) -> bool {
        self.is_own_name(name) || self.caller.may_see_actor(name)
    }

    fn is_own_name(&self, name: &str) -> bool {
        name.strip_prefix(&self.name).is_some_and(|rest| rest.starts_with('/'))
    }

    /// True if a name in the code stands for an actor outside this program.
    pub fn is_foreign_name(&self, name: &str) -> bool {
        let is_served = |name: String| {
            self.services.messaging.find(&ActorAddress { name, node: None }).is_some()
        };
        !name.starts_with('$')
            && !is_served(self.public_name(name))
            && (name.contains('/') || is_served(name.to_owned()))
    }

    /// The commands that add the rights which the triggers lack, as far as the source shows them.
    pub fn missing_grants(&self) -> Vec<String> {
        let program = std::sync::Arc::clone(&self.wanted.borrow().program);
        let triggers = &program.declarations().triggers;
        let mut needed: BTreeSet<_> =
            triggers.iter().map(|trigger| (Read, trigger.log.clone())).collect();
        let directory = self.services.shen.view().directory();
        let sources = triggers.iter().flat_map(|trigger| directory.sources_of(&trigger.log));
        needed.extend(sources.map(|log| (Read, log.to_owned())));
        needed.extend(
            triggers.iter().filter(|it| it.skip_faults).map(|it| (Write, dead_letter_log(&it.log))),
        );
        needed.extend(program.trigger_output_logs().map(|log| (Write, log.to_owned())));
        needed.retain(|(operation, log)| !self.caller.may(*operation, ResourceType::Log, log));
        let command = |(operation, log): &(Operation, String)| {
            grant_command(self.caller.principal(), *operation, ResourceType::Log, log)
        };
        needed.iter().filter_map(command).collect()
    }
}
