//! The invariant MESSAGE. Each deposit sends its number to an auditor, which then starts a timer and sends a
//! request. A subscription sends the offsets of the log `events` to a further auditor.

use super::parking::Blocked;
use super::reads::answered;
use crate::report::{count, require};
use crate::world::NodeProcess;
use pyralog_durable::{
    CommandEffects, DurableActor, DurableActors, HttpRequest, HttpResult, StartPosition,
};
use pyralog_model::ApiError;
use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(2);
/// The log of the subscription. Its first partition has the auditor with this key.
pub const SUBSCRIBED_LOG: &str = "events";

pub struct Auditor;

/// The numbers count from 1.
#[derive(Serialize, Deserialize)]
pub enum Arrival {
    Deposit(u64),
    Record(u64),
    Timer { number: u64, due_ms: i64 },
    Response(u64),
}

/// What has arrived, in its order.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Audit {
    deposits: Vec<u64>,
    timers: Vec<u64>,
    responses: Vec<u64>,
    records: u64,
    violation: Option<String>,
}

impl DurableActor for Auditor {
    const KIND: &'static str = "auditor";
    type State = Audit;
    type Command = Arrival;
    /// With the time of its command.
    type Event = (Arrival, i64);
    type Reply = ();

    fn decide(_: &Audit, arrival: Arrival, effects: &mut CommandEffects<(Arrival, i64)>) {
        if let Arrival::Deposit(number) = arrival {
            let (name, delay_ms) = (number.to_string(), number * 617 % 2_500);
            let timer = Arrival::Timer { number, due_ms: effects.now() + delay_ms as i64 };
            effects.send_after(&name, Duration::from_millis(delay_ms), timer);
            effects.request(&name, HttpRequest::post("http://echo", name.clone()));
        }
        effects.event((arrival, effects.now()));
    }

    fn on_response(
        _: &Audit,
        name: &str,
        result: HttpResult,
        effects: &mut CommandEffects<(Arrival, i64)>,
    ) {
        let number = result.ok().and_then(|response| response.json().ok());
        let number = number.filter(|number: &u64| number.to_string() == name);
        effects.event((Arrival::Response(number.unwrap_or(0)), effects.now()));
    }

    fn apply(audit: &mut Audit, (arrival, now_ms): &(Arrival, i64)) {
        match *arrival {
            Arrival::Deposit(number) => audit.deposits.push(number),
            Arrival::Response(number) => audit.responses.push(number),
            Arrival::Timer { number, due_ms } if due_ms <= *now_ms => audit.timers.push(number),
            Arrival::Timer { number, .. } => {
                audit.violation = Some(format!("timer {number} is early"))
            }
            Arrival::Record(number) if number == audit.records + 1 => audit.records = number,
            Arrival::Record(number) => {
                audit.violation.get_or_insert(format!("record {number} follows {}", audit.records));
            }
        }
    }
}

/// Hosts the auditors and the blocked actor, and starts the subscription.
pub async fn host_auditors(actors: &DurableActors) -> Result<(), ApiError> {
    actors.host::<Auditor>().await?;
    actors.host::<Blocked>().await?;
    let route = |partition, offset, _| {
        (partition == 0).then(|| (SUBSCRIBED_LOG.to_owned(), Arrival::Record(offset + 1)))
    };
    actors.subscribe::<Auditor>("audit", SUBSCRIBED_LOG, StartPosition::Start, route).await
}

impl Audit {
    /// Reads an auditor, and checks what must hold at any time.
    pub async fn read(process: &NodeProcess, key: &str) -> Result<Audit, String> {
        let owned = key.to_owned();
        let state = process.call(|tree| async move {
            tree.durable.expect("a Pyramid").durable::<Auditor>(&owned).state(TIMEOUT).await
        });
        let audit = answered(state.await)?;
        let sent = 1..=audit.deposits.len() as u64;
        let has_each_once = |numbers: &[u64]| {
            let is_new = |(at, number)| sent.contains(number) && !numbers[..at].contains(number);
            numbers.iter().enumerate().all(is_new)
        };
        require!(
            audit.violation.is_none()
                && audit.deposits.iter().copied().eq(sent.clone())
                && has_each_once(&audit.timers)
                && has_each_once(&audit.responses),
            "MESSAGE: auditor {key} has {audit:?}"
        );
        count("checked auditors");
        Ok(audit)
    }

    /// Fails while a message, a timer or a result of these deposits is missing.
    pub fn has_deposits(&self, possible: RangeInclusive<u64>) -> Result<(), String> {
        let count = self.deposits.len();
        require!(count as u64 <= *possible.end(), "MESSAGE: {self:?} has more than {possible:?}");
        let is_whole = possible.contains(&(count as u64))
            && [self.timers.len(), self.responses.len()] == [count; 2];
        is_whole
            .then_some(())
            .ok_or_else(|| format!("MESSAGE: {self:?} lacks some of {possible:?}"))
    }

    /// Fails while a record is missing.
    pub fn has_records(&self, count: u64) -> Result<(), String> {
        (self.records == count)
            .then_some(())
            .ok_or_else(|| format!("MESSAGE: {} of {count} records", self.records))
    }
}
