//! Nodes come and go: the planner, racks, listeners and shards.

mod clients;
mod counters;
mod drains;
mod layout;
mod placement;

use layout::{EVENTUALLY, LOG, copies, describe, leads, name, partitions, wait_until_whole};
