//! Keyed and durable actors. An actor has a kind and a key, starts with its first message, and runs
//! on the node that leads its *shard*: one of the 16 partitions of the internal log `__actors`.
//!
//! ```text
//!  DurableHandle ─▶ DurableActors::call ─▶ messaging ─▶ shard ─▶ turn: decide
//!   (typed)          (repeats, follows                    │         │ one commit
//!                     the leader)                         │         ▼
//!                                      keyed ractor actor ◀   committer ─▶ __actors
//!                                                                   │ outbox
//!                                                                   ▼
//!                                                              other logs
//! ```
//!
//! A *keyed* actor is a ractor actor with its state in memory. A *durable* actor is a
//! [`DurableKind`], or its typed form [`DurableActor`]: each of its decisions is committed to
//! `__actors` before it is answered. Only the leader of a partition can append to it, so the log
//! fences a node that was deposed.
//!
//! `history`, `reply_cache`, `outbox` and `instances` are state machines without I/O. `shard` runs
//! them. `record` has the format on disk.

mod actors;
mod calls;
mod digest;
mod history;
mod identity;
mod instances;
mod keyed;
mod kind;
mod lanes;
mod metrics;
mod mutation;
mod outbox;
mod output;
mod protocol;
mod record;
mod reply_cache;
mod shard;
#[cfg(test)]
mod tests;
mod typed;

pub use actors::{ACTORS_CAPABILITY, DurableActors, DurableSettings};
pub use calls::CommandOptions;
pub use identity::ActorIdentity;
pub use keyed::{KeyedContext, KeyedHandle};
pub use kind::{
    DurableDecision, DurableKind, DurableTurn, REPLY_BYTES_MAX, STATE_BYTES_MAX, StateChange,
};
pub use metrics::DurableMetrics;
pub use mutation::DurableMutation;
pub use output::{ActorOutput, OUTPUTS_BYTES_MAX, TimedOutput};
pub use pyralog_model::ACTORS_LOG;
pub use shard::durable_child;
pub use typed::{CommandEffects, DurableActor, DurableHandle};
