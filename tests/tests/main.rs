//! Tests of whole nodes. They are one binary, so that everything is linked only once.

#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_macros,
    reason = "tests of real processes that use real time"
)]

mod bank;
mod containers;
mod dev;
mod disk_full;
mod examples;
mod failover;
mod flights;
mod growth;
mod house;
mod kill;
mod manual;
mod network;
mod obelisk_power_cuts;
mod postgres;
mod power_cuts;
mod racks;
mod resource_use;
mod runaways;
mod scenarios;
mod secure_cluster;
mod three_pyramids;
mod tiers;
mod workload;
