//! Batuta programs in whole nodes.

mod actors;
mod cluster;
mod deployment;
mod durable;
mod kills;
mod large_results;
mod messages;
mod payments;
mod refusals;
mod requests;
mod sql;
mod trigger_control;
mod triggers;
mod upgrades;

use pyralog_tests::dev_node::DevNode;
