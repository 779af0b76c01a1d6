//! Consumer groups: members, offsets and tools.

mod admin;
mod consumer_protocol;
mod coordinators;
mod group_requests;
mod members;
mod offsets;
mod rebalances;
mod shares;
mod static_members;

pub use group_requests::start;
