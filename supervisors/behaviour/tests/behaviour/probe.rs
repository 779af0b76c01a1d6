//! An actor that fails in the way that a test asks for, and logs its starts and stops.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use pyralog_behaviour::{ActorSnapshot, ChildContext, ChildSpec, Observe, Vitals};
use ractor::{Actor, ActorProcessingErr, ActorRef, RpcReplyPort};
use ractor_cluster_derive::RactorMessage;
use tokio::sync::{Semaphore, watch};

#[derive(RactorMessage)]
pub enum ProbeMessage {
    Observe(RpcReplyPort<ActorSnapshot>),
    /// Return an error.
    Fail,
    /// Panic.
    Panic,
    /// Stop in order.
    Finish,
    /// Never return from the handler.
    Hang,
    /// Log the message.
    Count,
}

impl From<Observe> for ProbeMessage {
    fn from(observe: Observe) -> ProbeMessage {
        ProbeMessage::Observe(observe.0)
    }
}

/// The events of all probes of one test, and switches that control the probes.
#[derive(Clone)]
pub struct EventLog {
    lines: Arc<watch::Sender<Vec<String>>>,
    /// Each permit lets one `post_stop` finish, of probes with `waits_to_stop`.
    pub gate: Arc<Semaphore>,
    /// How many of the next starts fail, of probes with `may_fail`.
    pub failures: Arc<AtomicU32>,
    overlapped: Arc<AtomicBool>,
    actors: Arc<Mutex<HashMap<&'static str, ActorRef<ProbeMessage>>>>,
}

impl EventLog {
    pub fn new() -> EventLog {
        EventLog {
            lines: Arc::new(watch::Sender::new(Vec::new())),
            gate: Arc::new(Semaphore::new(0)),
            failures: Arc::default(),
            overlapped: Arc::default(),
            actors: Arc::default(),
        }
    }

    pub fn write(&self, line: impl Into<String>) {
        self.lines.send_modify(|lines| lines.push(line.into()));
    }

    pub fn lines(&self) -> Vec<String> {
        self.lines.borrow().clone()
    }

    /// The lines that begin with `word`, without that word.
    pub fn of(&self, word: &str) -> Vec<String> {
        let lines = self.lines();
        let chosen = lines.iter().filter_map(|line| line.strip_prefix(word)?.strip_prefix(' '));
        chosen.map(str::to_owned).collect()
    }

    pub fn clear(&self) {
        self.lines.send_modify(Vec::clear);
    }

    /// Waits until `line` has been written `count` times.
    pub async fn until(&self, line: &str, count: usize) {
        let mut lines = self.lines.subscribe();
        let seen = |lines: &Vec<String>| lines.iter().filter(|seen| *seen == line).count() >= count;
        let waited = tokio::time::timeout(Duration::from_secs(20), lines.wait_for(seen)).await;
        let _ = waited.unwrap_or_else(|_| panic!("no {count} × {line:?} in {:?}", self.lines()));
    }

    /// The latest run of the probe with this id.
    pub fn actors(&self, id: &str) -> ActorRef<ProbeMessage> {
        self.actors.lock().unwrap().get(id).expect("it has started").clone()
    }

    pub fn send(&self, id: &str, message: ProbeMessage) {
        self.actors(id).send_message(message).expect("the probe is up");
    }

    /// Whether two runs of one probe ever existed at the same time.
    pub fn has_overlapped(&self) -> bool {
        self.overlapped.load(Ordering::SeqCst)
    }
}

/// How a probe behaves. [`ProbeSpec::spec`] makes the child specification.
#[derive(Clone)]
pub struct ProbeSpec {
    id: &'static str,
    log: EventLog,
    /// Whether `post_stop` waits for a permit of [`EventLog::gate`].
    waits_to_stop: bool,
    /// Whether its starts fail while [`EventLog::failures`] is not 0.
    may_fail: bool,
    /// How long dropping its state takes.
    drop_time: Duration,
    name: Option<&'static str>,
    runs: Arc<AtomicU32>,
}

impl ProbeSpec {
    pub fn new(id: &'static str, log: &EventLog) -> ProbeSpec {
        ProbeSpec {
            id,
            log: log.clone(),
            waits_to_stop: false,
            may_fail: false,
            drop_time: Duration::ZERO,
            name: None,
            runs: Arc::default(),
        }
    }

    pub fn waits_to_stop(self) -> ProbeSpec {
        ProbeSpec { waits_to_stop: true, ..self }
    }

    pub fn may_fail(self) -> ProbeSpec {
        ProbeSpec { may_fail: true, ..self }
    }

    pub fn drop_time(self, drop_time: Duration) -> ProbeSpec {
        ProbeSpec { drop_time, ..self }
    }

    pub fn named(self, name: &'static str) -> ProbeSpec {
        ProbeSpec { name: Some(name), ..self }
    }

    pub fn spec(self) -> ChildSpec {
        ChildSpec::new(self.id, "probe", move |context: ChildContext| {
            let probe_spec = self.clone();
            async move {
                let name = probe_spec.name.map(str::to_owned);
                let supervisor = context.supervisor();
                supervisor.spawn_linked(name, Probe, (probe_spec, context.vitals())).await
            }
        })
    }
}

pub fn probe(id: &'static str, log: &EventLog) -> ChildSpec {
    ProbeSpec::new(id, log).spec()
}

pub struct Probe;

/// Must be dropped before the next run starts.
pub struct ProbeState {
    probe_spec: ProbeSpec,
    vitals: Vitals,
}

impl Drop for ProbeState {
    fn drop(&mut self) {
        std::thread::sleep(self.probe_spec.drop_time);
        self.probe_spec.runs.fetch_sub(1, Ordering::SeqCst);
        self.probe_spec.log.write(format!("gone {}", self.probe_spec.id));
    }
}

impl Actor for Probe {
    type Msg = ProbeMessage;
    type State = ProbeState;
    type Arguments = (ProbeSpec, Vitals);

    async fn pre_start(
        &self,
        myself: ActorRef<ProbeMessage>,
        (probe_spec, vitals): (ProbeSpec, Vitals),
    ) -> Result<ProbeState, ActorProcessingErr> {
        let failures = &probe_spec.log.failures;
        if probe_spec.may_fail
            && failures
                .try_update(Ordering::SeqCst, Ordering::SeqCst, |left| left.checked_sub(1))
                .is_ok()
        {
            probe_spec.log.write(format!("refuse {}", probe_spec.id));
            return Err("not today".into());
        }
        if probe_spec.runs.fetch_add(1, Ordering::SeqCst) != 0 {
            probe_spec.log.overlapped.store(true, Ordering::SeqCst);
        }
        probe_spec.log.actors.lock().unwrap().insert(probe_spec.id, myself);
        probe_spec.log.write(format!("start {}", probe_spec.id));
        Ok(ProbeState { probe_spec, vitals })
    }

    async fn handle(
        &self,
        myself: ActorRef<ProbeMessage>,
        message: ProbeMessage,
        state: &mut ProbeState,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            ProbeMessage::Observe(reply) => drop(reply.send(state.vitals.snapshot())),
            ProbeMessage::Fail => return Err("told to fail".into()),
            ProbeMessage::Panic => panic!("told to panic"),
            ProbeMessage::Finish => myself.stop(None),
            ProbeMessage::Hang => {
                state.vitals.set_state("hanging");
                state.probe_spec.log.write(format!("hang {}", state.probe_spec.id));
                std::future::pending().await
            }
            ProbeMessage::Count => {
                state.vitals.handled();
                state.probe_spec.log.write(format!("count {}", state.probe_spec.id));
            }
        }
        Ok(())
    }

    async fn post_stop(
        &self,
        _myself: ActorRef<ProbeMessage>,
        state: &mut ProbeState,
    ) -> Result<(), ActorProcessingErr> {
        let (log, id) = (&state.probe_spec.log, state.probe_spec.id);
        if state.probe_spec.waits_to_stop {
            log.write(format!("stopping {id}"));
            log.gate.acquire().await?.forget();
        }
        log.write(format!("stop {id}"));
        Ok(())
    }
}
