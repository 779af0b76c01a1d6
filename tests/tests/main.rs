//! Tests of whole nodes. They are one binary, so that everything is linked only once.

#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_macros,
    reason = "tests of real processes that use real time"
)]

mod administration;
mod any_node;
mod containers;
mod copies;
mod copy_faults;
mod created_again;
mod dev;
mod disk_full;
mod disks;
mod elastic;
mod exactly_once;
mod examples;
mod failover;
mod flights;
mod full_copies;
mod hand_over;
mod house;
mod identity;
mod kill;
mod log_names;
mod log_start;
mod manual;
mod network;
mod obelisk_outage;
mod obelisk_power_cuts;
mod offsets;
mod power_cuts;
mod programs;
mod replica_changes;
mod replicas;
mod resource_use;
mod scenarios;
mod stored_bytes;
mod supervision;
mod three_pyramids;
mod tiers;
mod unclean_recovery;
mod workload;
