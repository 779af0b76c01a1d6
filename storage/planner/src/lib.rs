//! Decides which nodes have which partitions. This crate has no state, clock or I/O.
//!
//! [`place`] chooses the nodes of new partitions. [`plan`] returns the next changes for existing ones,
//! by these rules in this order:
//!
//! | rule | module |
//! |---|---|
//! | Replace a receiver that is down, a dead node, or a drained node. | `evacuation` |
//! | Put the replicas of a partition into different racks. | `evacuation` |
//! | Spread the shards of internal logs, then the bytes of all logs. | `balance` |
//! | Give each node its share of leaders, and of next leaders. | `leaders` |
//! | Give each pair of replicas a witness. | `witnesses` |
//!
//! A move exchanges one node of a partition. Each different set of nodes is a Raft group, a *circle*,
//! so `circles` bounds their number.

mod observations;
mod placement;
mod plan;

mod balance;
mod evacuation;
mod leaders;
mod notes;
mod witnesses;

mod circles;
mod layout;
mod racks;

#[cfg(test)]
mod tests;

pub use observations::{DiskUse, NodeReport, Observations};
pub use placement::{PlacementRequest, place};
pub use plan::{Plan, PlannedChange, plan};
