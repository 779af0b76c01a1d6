//! The actor that issues the values of one leased counter on this node. It leases ranges ahead of
//! the demand. It is started by the first request for its counter and stops after an idle time;
//! then the rest of its ranges is never issued.

mod leased_ranges;
mod registry;

pub(crate) use registry::{AllocatorRegistry, AllocatorRegistryMessage};

use self::leased_ranges::LeasedRanges;
use crate::pharaoh::Pharaoh;
use crate::protocol::CLAIM_MAX;
use pyralog_behaviour::{ActorSnapshot, Observe, Vitals};
use pyralog_model::{ApiError, CounterNumber, ErrorCode};
use ractor::{Actor, ActorProcessingErr, ActorRef, RpcReplyPort};
use ractor_cluster_derive::RactorMessage;
use std::collections::VecDeque;
use std::time::Duration;

/// How many requests may wait for a lease.
const WAITING_MAX: usize = 10_000;
/// An allocator stops after this much idle time.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

type TakeReply = RpcReplyPort<Result<u64, ApiError>>;

#[derive(RactorMessage)]
pub(crate) enum AllocatorMessage {
    /// Takes consecutive values and returns the first.
    Take {
        count: u32,
        reply: TakeReply,
    },
    /// The result of a lease of `count` values.
    Leased {
        count: u32,
        result: Result<u64, ApiError>,
    },
    /// Stops the allocator if it was idle since the last check.
    CheckIdle,
    Observe(RpcReplyPort<ActorSnapshot>),
}

impl From<Observe> for AllocatorMessage {
    fn from(Observe(reply): Observe) -> AllocatorMessage {
        AllocatorMessage::Observe(reply)
    }
}

#[derive(Clone)]
pub(crate) struct AllocatorArguments {
    pub(crate) counter: CounterNumber,
    pub(crate) pharaoh: Pharaoh,
    pub(crate) registry: ActorRef<AllocatorRegistryMessage>,
    pub(crate) vitals: Vitals,
}

pub(crate) struct LeasedCounterAllocator;

pub(crate) struct AllocatorState {
    arguments: AllocatorArguments,
    ranges: LeasedRanges,
    waiting: VecDeque<(u32, TakeReply)>,
    /// Whether a request has come since the last `CheckIdle`.
    is_used: bool,
}

impl Actor for LeasedCounterAllocator {
    type Msg = AllocatorMessage;
    type State = AllocatorState;
    type Arguments = AllocatorArguments;

    async fn pre_start(
        &self,
        myself: ActorRef<AllocatorMessage>,
        arguments: AllocatorArguments,
    ) -> Result<AllocatorState, ActorProcessingErr> {
        let ranges = LeasedRanges::new(arguments.pharaoh.shared().clock.monotonic());
        arguments.pharaoh.shared().allocators().insert(arguments.counter, myself.clone());
        myself.send_interval(IDLE_TIMEOUT, || AllocatorMessage::CheckIdle);
        Ok(AllocatorState { arguments, ranges, waiting: VecDeque::new(), is_used: true })
    }

    async fn handle(
        &self,
        myself: ActorRef<AllocatorMessage>,
        message: AllocatorMessage,
        state: &mut AllocatorState,
    ) -> Result<(), ActorProcessingErr> {
        state.arguments.vitals.handled();
        match message {
            AllocatorMessage::Take { count, reply } => state.take(&myself, count, reply),
            AllocatorMessage::Leased { count, result } => state.leased(&myself, count, result),
            AllocatorMessage::CheckIdle => state.check_idle(),
            AllocatorMessage::Observe(reply) => state.observe(reply),
        }
        Ok(())
    }
}

impl AllocatorState {
    fn take(&mut self, myself: &ActorRef<AllocatorMessage>, count: u32, reply: TakeReply) {
        self.is_used = true;
        if self.waiting.len() >= WAITING_MAX {
            let message = format!("{WAITING_MAX} requests wait for values of this counter already");
            let _ = reply.send(Err(ApiError::new(ErrorCode::Overloaded, message)));
            return;
        }
        self.waiting.push_back((count, reply));
        self.serve(myself);
    }

    /// Answers requests in their order, so that small ones do not starve a large one.
    fn serve(&mut self, myself: &ActorRef<AllocatorMessage>) {
        let pharaoh = &self.arguments.pharaoh;
        let now = pharaoh.shared().clock.monotonic();
        if let Some(error) = pharaoh.issuance_error() {
            // A copy of this machine may hold the same ranges.
            self.ranges = LeasedRanges::new(now);
            self.fail_waiting(&error);
            return;
        }
        self.ranges.skip_to(pharaoh.hub().directory().counter_floor(self.arguments.counter));
        while let Some((count, _)) = self.waiting.front() {
            let Some(first) = self.ranges.take(now, *count) else { break };
            pharaoh.shared().issuance.record();
            let (_, reply) = self.waiting.pop_front().expect("there is a front");
            let _ = reply.send(Ok(first));
        }
        let waiting = self.waiting.iter().map(|(count, _)| u64::from(*count)).sum::<u64>();
        let waiting = u32::try_from(waiting).unwrap_or(CLAIM_MAX).min(CLAIM_MAX);
        if let Some(count) = self.ranges.next_lease(waiting) {
            self.lease(myself.clone(), count);
        }
    }

    fn lease(&self, myself: ActorRef<AllocatorMessage>, count: u32) {
        let (pharaoh, counter) = (self.arguments.pharaoh.clone(), self.arguments.counter);
        tokio::spawn(async move {
            let result = pharaoh.claim_values(counter, count).await;
            // If the allocator has stopped meanwhile, these values are never issued.
            let _ = myself.cast(AllocatorMessage::Leased { count, result });
        });
    }

    /// After an error all waiting requests fail. The next request tries again.
    fn leased(
        &mut self,
        myself: &ActorRef<AllocatorMessage>,
        count: u32,
        result: Result<u64, ApiError>,
    ) {
        match result {
            Ok(first) => {
                self.ranges.leased(first, count);
                self.serve(myself);
            }
            Err(error) => {
                self.ranges.lease_failed();
                self.arguments.vitals.set_last_error(&error.message);
                self.fail_waiting(&error);
            }
        }
    }

    fn fail_waiting(&mut self, error: &ApiError) {
        for (_, reply) in self.waiting.drain(..) {
            let _ = reply.send(Err(error.clone()));
        }
    }

    fn check_idle(&mut self) {
        if !std::mem::take(&mut self.is_used) && self.waiting.is_empty() {
            let counter = self.arguments.counter;
            let _ = self.arguments.registry.cast(AllocatorRegistryMessage::Stop(counter));
        }
    }

    fn observe(&self, reply: RpcReplyPort<ActorSnapshot>) {
        let vitals = &self.arguments.vitals;
        vitals.set_detail("values_left", self.ranges.remaining().to_string());
        vitals.set_detail("lease_values", self.ranges.lease_size().to_string());
        vitals.set_detail("waiting", self.waiting.len().to_string());
        let _ = reply.send(vitals.snapshot());
    }
}
