//! Replication of partitions as pure state machines.
//!
//! A partition can have replicas in several stores. Its records travel along a *chain* of stores,
//! from the *head*, which takes the writes, to the *tail*. A record is committed when the tail has
//! it. [`Member`] is the state machine of one replica.
//!
//! Stores that hold the same partitions form a *circle*. They replicate a [`ConfigurationTable`]
//! with Raft. It says for each partition which stores form the chain in the current *epoch*. When a
//! store fails, the [`Controller`] begins a new epoch with the other ones.
//!
//! This crate has no I/O, clock, thread or randomness.

mod codec;
mod configuration;
mod controller;
mod epoch_gap;
mod member;
mod mutation;
mod table;
#[cfg(test)]
mod tests;

pub use codec::ReplicationDecodeError;
pub use configuration::{Assignment, Configuration, MemberIncarnation};
pub use controller::{
    Controller, ControllerEffect, ControllerEvent, EpochObstacle, PartitionPlacement,
};
pub use epoch_gap::{
    epoch_after_crash, epoch_after_gap, is_epoch_gap, last_epoch_before_gap, last_epoch_with_gap_to,
};
pub use member::{
    CatchUp, CaughtUp, Chunk, FollowMode, LogEnd, Member, MemberEffect, MemberEvent, MemberMessage,
    Sealed, Session, Ticket,
};
#[cfg(any(test, debug_assertions))]
pub use mutation::OuroborosMutation;
pub use table::{
    Activation, ActivationGroup, ChainMember, CircleNumber, ConfigurationTable, Destination,
    PartitionRow, TableCommand, TableError,
};
