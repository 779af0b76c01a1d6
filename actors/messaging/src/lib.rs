//! Messages to named actors, on this node or on another one.
//!
//! ```text
//!  NamedActor ──▶ Messaging ── this node ─────────────────────────────▶ ActorSlot ──▶ actor
//!                    │                                                     ▲
//!              ActorRegistry ── other node ──▶ PeerSender ═══ link ═══▶ service
//!                    │
//!                    └──▶ Flock: the members with matching names, and their changes
//! ```
//!
//! Delivery is at most once. Messages from one node to one name arrive in the order of sending
//! while the link is up. A full receiver makes its senders wait.
//!
//! ractor_cluster mirrors every remotable actor on every peer, at about 10 kB each. So the actors
//! of applications are not remotable. Their messages travel in batches through the one router that
//! each node has.
//!
//! `registry` and `send_queue` are state machines without I/O.

mod cbor;
mod envelope;
mod mailbox;
mod nulls;
mod request;
mod slot;

mod pattern;
mod registry;

mod messaging;
mod named_actor;
mod partitions;
mod routing;

mod calls;
mod children;
mod peer;
mod protocol;
mod proxy;
mod send_queue;
mod service;

mod flock;

#[cfg(test)]
mod tests;

pub use children::{MessagingArguments, messaging_child};
pub use envelope::{BodyFormat, CBOR_LEVEL, Envelope, MESSAGE_BYTES_MAX, signature};
pub use flock::{Flock, FlockActor, FlockEvents};
pub use mailbox::MailboxLimits;
pub use messaging::{Messaging, MessagingMetrics};
pub use named_actor::NamedActor;
pub use nulls::{LOST_NULL, ambiguous_nulls, check_round_trip};
pub use partitions::{PartitionActors, PartitionStatus};
pub use proxy::{ProxyTarget, spawn_proxy};
pub use registry::{ActorAddress, ActorListing, FlockEvent, FlockMember, check_public_name};
pub use request::{ActorRequest, Delivery, EncodedReply, ReplySender};
pub use slot::{ActorSlot, Inbox};

/// Locks a mutex. No code of this crate panics between two changes that belong together.
fn lock<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}
