//! Effects that start, name, watch and end processes.

use super::messages::Receiver;
use super::{EffectFailure, EffectResult, not_supported, ok};
use crate::execution::EffectHost;
use crate::process::{Mail, NameTenure, ProcessHandle, Watcher};
use crate::{address, durable, lock};
use pyralog_batuta::{ActorTarget, Value};
use pyralog_durable::ActorIdentity;
use pyralog_messaging::ActorAddress;
use pyralog_model::{ApiError, ErrorCode};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The memory that is charged for a monitor or a link, including the message that it may send.
const WATCHER_BYTES: usize = 256 + size_of::<Mail>();
const KEY_BYTES_SHOWN: usize = 60;

impl EffectHost {
    pub(super) fn own_address(&self) -> EffectResult {
        match self.own_actor() {
            Some(actor) => Ok(address::of_durable(actor)),
            None => Ok(self.own_process("self")?.actor.clone()),
        }
    }

    pub(super) fn spawn(&mut self, definition: &str, arguments: Vec<Value>) -> EffectResult {
        let actor = self.program.new_actor(definition, &self.code, arguments)?;
        let address = actor.process().actor.clone();
        match &mut self.unlaunched {
            Some(unlaunched) => unlaunched.push(actor),
            None => drop(actor.launch()),
        }
        Ok(address)
    }

    pub(super) async fn start_supervisor(&mut self, name: &str) -> EffectResult {
        if self.unlaunched.is_some() {
            let message =
                format!("the `:start` of a child supervisor must be `(spawn {name})` alone");
            return Err(message.into());
        }
        if self.program.state.borrow().report.is_none() {
            return Err(not_supported("starting a supervisor away from the node of the top level"));
        }
        self.program.start_supervisor(name, &self.code).await.map_err(|message| {
            match self.program.is_start_delayed.swap(false, Ordering::Relaxed) {
                true => ApiError::new(ErrorCode::Unavailable, message).into(),
                false => message.into(),
            }
        })
    }

    pub(super) fn keyed_actor(&self, definition: &str, key: &Value) -> EffectResult {
        let text = key.as_str().or_else(|| key.as_keyword()).map(str::to_owned);
        let text =
            text.or_else(|| key.as_int().map(|number| number.to_string())).ok_or_else(|| {
                let key = key.brief(KEY_BYTES_SHOWN);
                format!("the key of an actor is a string, a keyword or an integer, not {key}")
            })?;
        let kind = durable::kind_name(&self.program.name, definition);
        Ok(address::of_durable(&ActorIdentity::new(&kind, &text)?))
    }

    /// Resolves the target of an effect that works only within one program on one node. `None` if
    /// the process has ended.
    fn local(
        &self,
        effect: &str,
        target: &ActorTarget,
    ) -> Result<Option<Arc<ProcessHandle>>, EffectFailure> {
        match self.program.resolve(target, &self.code)? {
            Receiver::Local(process) => Ok(Some(process)),
            Receiver::Ended => Ok(None),
            Receiver::Named { address, .. } if self.is_vacant(&address) => Ok(None),
            _ => Err(not_supported(&format!(
                "`{effect}` of a durable actor, or of an actor of another node or program,"
            ))),
        }
    }

    /// True if the name is not registered, or if its supervised child is restarting on this node.
    fn is_vacant(&self, address: &ActorAddress) -> bool {
        let own = address.name.strip_prefix(&self.program.public_name(""));
        own.is_some_and(|name| self.program.named(name).is_some())
            || self.program.services.messaging.find(address).is_none()
    }

    pub(super) fn register(&self, name: &str, target: &ActorTarget) -> EffectResult {
        let Some(process) = self.local("register", target)? else { return Ok(ok()) };
        let Some(holder) = self.program.register(name, &process, NameTenure::Process)? else {
            return Ok(ok());
        };
        if !self.is_upgrade || holder.definition != process.definition {
            return Err(format!("{} has the name {name} already", holder.label()).into());
        }
        // An upgrade ran the form again because its text changed. The running actor keeps the name
        // and its state, so the duplicate ends.
        if process.started_by == self.code.sequence {
            process.request_exit(Value::keyword("shutdown"));
        }
        self.program.output.event(&holder.label(), &format!("it keeps the name {name}"));
        Ok(ok())
    }

    pub(super) fn whereis(&self, name: &str) -> Value {
        if let Some((holder, _)) = self.program.named(name) {
            return holder.map_or(Value::Nil, |process| process.actor.clone());
        }
        let is_served = |name: &String| {
            let address = ActorAddress { name: name.clone(), node: None };
            !name.starts_with('$')
                && self.program.may_see_actor(name)
                && self.program.services.messaging.find(&address).is_some()
        };
        let found = [self.program.public_name(name), name.to_owned()].into_iter().find(is_served);
        found.map_or(Value::Nil, |name| address::of_name(&name))
    }

    pub(super) fn monitor(&self, target: &ActorTarget) -> EffectResult {
        let watcher = self.own_process("monitor")?;
        self.add_watcher(watcher, self.local("monitor", target)?.as_ref(), target, false)
    }

    pub(super) fn link(&self, first: &ActorTarget, second: Option<&ActorTarget>) -> EffectResult {
        let one = self.local("link", first)?;
        let other = match second {
            Some(second) => self.local("link", second)?,
            None => Some(Arc::clone(self.own_process("link")?)),
        };
        for (watcher, watched) in [(&one, &other), (&other, &one)] {
            if let Some(watcher) = watcher {
                self.add_watcher(watcher, watched.as_ref(), first, true)?;
            }
        }
        Ok(ok())
    }

    /// If the watched process has ended already, the watcher is told at once.
    fn add_watcher(
        &self,
        watcher: &Arc<ProcessHandle>,
        watched: Option<&Arc<ProcessHandle>>,
        target: &ActorTarget,
        is_link: bool,
    ) -> EffectResult {
        let charge = self.program.memory.charge(WATCHER_BYTES)?;
        let watcher = Watcher { process: Arc::downgrade(watcher), is_link, charge };
        let late = match watched {
            Some(watched) => watched.add_watcher(watcher),
            None => Some(watcher),
        };
        if let Some(watcher) = late {
            let actor = match target {
                ActorTarget::Address(address) => Value::actor(address),
                ActorTarget::Definition(name) | ActorTarget::Name(name) => Value::keyword(name),
            };
            watcher.tell(&actor, &Value::keyword("no-actor"));
        }
        Ok(ok())
    }

    pub(super) async fn exit(
        &mut self,
        target: Option<ActorTarget>,
        reason: Value,
    ) -> EffectResult {
        let Some(target) = target else {
            self.own_process("exit")?;
            return Err(EffectFailure::Exit(reason));
        };
        let supervisor = match &target {
            ActorTarget::Address(address) => {
                address.strip_prefix(&format!("supervisor:{}", self.program.public_name("")))
            }
            ActorTarget::Definition(name) | ActorTarget::Name(name) => Some(name.as_str()),
        };
        if let Some(name) = supervisor
            && self.program.stop_supervisor(name).await
        {
            return Ok(ok());
        }
        match self.local("exit", &target)? {
            Some(process) if self.process().is_some_and(|own| Arc::ptr_eq(own, &process)) => {
                return Err(EffectFailure::Exit(reason));
            }
            Some(process) => process.request_exit(reason),
            None => {}
        }
        Ok(ok())
    }

    pub(super) fn actors(&mut self) -> EffectResult {
        self.count_operation("actors")?;
        let mut all = self.program.processes();
        all.retain(|process| self.code.program.declarations().actor(&process.definition).is_some());
        all.sort_by(|a, b| a.address().cmp(b.address()));
        Ok(Value::vector(all.iter().map(|process| description(process))))
    }

    pub(super) fn inspect(&self, target: &ActorTarget) -> EffectResult {
        Ok(self.local("inspect", target)?.map_or(Value::Nil, |process| description(&process)))
    }

    pub(super) fn set_traced(&self, target: &ActorTarget, is_on: bool) -> EffectResult {
        if let Some(process) = self.local("trace", target)? {
            process.is_traced.store(is_on, Ordering::Relaxed);
        }
        Ok(ok())
    }
}

fn description(process: &ProcessHandle) -> Value {
    let state = lock(&process.state).clone();
    Value::record([
        ("actor", process.actor.clone()),
        ("definition", Value::string(&process.definition)),
        ("state", Value::vector(state)),
        ("mailbox", Value::integer(process.waiting() as i128)),
        ("handled", Value::integer(process.handled.load(Ordering::Relaxed).into())),
        ("dropped", Value::integer(process.unmatched.load(Ordering::Relaxed).into())),
    ])
}
