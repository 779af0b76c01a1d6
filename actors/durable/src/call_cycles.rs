//! Refuses a call between durable actors that could only end by its timeout.
//!
//! An actor handles one command at a time, so actors that call each other in a cycle all wait. The node of a
//! caller notes its call first, and then follows the calls of the others. So the last call of a cycle sees it.
//! That call is refused, unless another one has a shorter time limit: its timeout ends the cycle.

use crate::protocol::{ShardOperation, ShardRequest, ShardResponse};
use crate::{ActorIdentity, DurableActors, lock};
use pyralog_directory::FeatureLevel;
use pyralog_messaging::{BodyFormat, Envelope};
use pyralog_model::{ApiError, ErrorCode};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::sync::Mutex;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Longer chains of calls are not followed.
const CHAIN_MAX: usize = 16;
/// The time for one search. A call goes on without its result.
const SEARCH_TIMEOUT: Duration = Duration::from_millis(200);
/// A call with a shorter time limit needs all of it for itself.
const TIME_MIN: Duration = Duration::from_secs(1);
/// A cycle must last this long, because one of its calls may only wait for a reply that is on its way.
const CYCLE_TIME_MIN: Duration = Duration::from_millis(250);

/// The calls for which the actors of this node wait, by their callers.
#[derive(Default)]
pub(crate) struct OpenCalls(Mutex<HashMap<ActorIdentity, OpenCall>>);

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OpenCall {
    /// A random number.
    id: u64,
    callee: String,
    time_max: Duration,
    /// False while it can still be refused.
    is_made: bool,
}

impl OpenCall {
    /// Of several calls that see the cycle at once, only that with the highest id is refused.
    fn ends_cycle_instead_of(&self, own: &OpenCall) -> bool {
        self.time_max < own.time_max
            || self.time_max == own.time_max && !self.is_made && self.id > own.id
    }
}

impl OpenCalls {
    pub(crate) fn of(&self, caller: &ActorIdentity) -> Option<OpenCall> {
        lock(&self.0).get(caller).cloned()
    }
}

/// Says that a durable actor waits for another one, until it is dropped.
#[derive(Debug)]
pub struct CallGuard {
    actors: DurableActors,
    caller: ActorIdentity,
    id: u64,
}

impl Drop for CallGuard {
    fn drop(&mut self) {
        let mut calls = lock(&self.actors.0.open_calls.0);
        // A turn of a later run of the shard may have taken the place.
        if calls.get(&self.caller).is_some_and(|it| it.id == self.id) {
            calls.remove(&self.caller);
        }
    }
}

impl DurableActors {
    /// Announces a call that a decision of `caller` is about to make. Keep the guard until the reply.
    ///
    /// # Errors
    /// `timeout` if `callee` waits for `caller`, directly or through other durable actors.
    pub async fn announce_call(
        &self,
        caller: ActorIdentity,
        callee: ActorIdentity,
        time_max: Duration,
    ) -> Result<CallGuard, ApiError> {
        let call = OpenCall {
            id: self.0.entropy.next_u64(),
            callee: callee.to_string(),
            time_max,
            is_made: false,
        };
        lock(&self.0.open_calls.0).insert(caller.clone(), call.clone());
        let guard = CallGuard { actors: self.clone(), caller, id: call.id };
        let is_supported =
            self.0.shen.view().directory().supported_level() >= FeatureLevel::CALL_CYCLES;
        if is_supported
            && time_max >= TIME_MIN
            && let Some(cycle) = self.lasting_cycle(&guard.caller, &call).await
            && !cycle.iter().any(|other| other.ends_cycle_instead_of(&call))
        {
            return Err(refusal(&guard.caller, &cycle));
        }
        if let Some(own) =
            lock(&self.0.open_calls.0).get_mut(&guard.caller).filter(|it| it.id == call.id)
        {
            own.is_made = true;
        }
        Ok(guard)
    }

    async fn lasting_cycle(
        &self,
        caller: &ActorIdentity,
        call: &OpenCall,
    ) -> Option<Vec<OpenCall>> {
        let first = self.calls_until(caller, call.clone()).await?;
        sleep(CYCLE_TIME_MIN).await;
        let second = self.calls_until(caller, call.clone()).await?;
        first.iter().map(|it| it.id).eq(second.iter().map(|it| it.id)).then_some(second)
    }

    /// The chain of calls that begins with `first` and ends at `end`.
    async fn calls_until(&self, end: &ActorIdentity, first: OpenCall) -> Option<Vec<OpenCall>> {
        let (mut chain, deadline) = (vec![first], Instant::now() + SEARCH_TIMEOUT);
        while chain.len() <= CHAIN_MAX {
            let callee = ActorIdentity::parse(&chain.last()?.callee).ok()?;
            if callee == *end {
                return Some(chain);
            }
            let (kind, key) = (callee.kind().to_owned(), callee.key().to_owned());
            let request = ShardRequest { kind, key, operation: ShardOperation::ReadOpenCall };
            match self
                .attempt(&callee, Envelope::encode(BodyFormat::Postcard, &request).ok()?, deadline)
                .await
            {
                Ok(ShardResponse::OpenCall(call)) => chain.push(call?),
                _ => return None,
            }
        }
        None
    }
}

fn refusal(caller: &ActorIdentity, cycle: &[OpenCall]) -> ApiError {
    let callees: Vec<&str> = cycle.iter().map(|it| it.callee.as_str()).collect();
    let message = format!(
        "the call was not made, because these actors would wait for each other: {} → {}; use `send`",
        caller,
        callees.join(" → ")
    );
    ApiError::new(ErrorCode::Timeout, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_call_of_a_cycle_ends_it() {
        let call = |id, seconds, is_made| OpenCall {
            id,
            callee: String::new(),
            time_max: Duration::from_secs(seconds),
            is_made,
        };
        let own = call(5, 10, false);
        for (other, expected) in [
            (own.clone(), false),
            (call(9, 10, true), false),
            (call(1, 10, false), false),
            (call(9, 20, false), false),
            (call(9, 10, false), true),
            (call(1, 1, true), true),
        ] {
            assert_eq!(other.ends_cycle_instead_of(&own), expected, "{other:?}");
        }
    }
}
