//! Directed tests of whole clusters. They are one program, so that the product is linked only once.

#![allow(clippy::disallowed_methods, reason = "the scheduler simulates threads and time")]
#![allow(clippy::disallowed_macros, reason = "tests print their figures")]

mod administration;
mod analytics;
mod any_node;
mod console;
mod copies;
mod copy_faults;
mod created_again;
mod dev;
mod disks;
mod elastic;
mod exactly_once;
mod expectations;
mod fixtures;
mod full_copies;
mod hand_over;
mod identity;
mod keys;
mod log_names;
mod log_start;
mod mirroring;
mod obelisk_outage;
mod obelisks;
mod offsets;
mod programs;
mod queues;
mod replica_changes;
mod replicas;
mod restarts;
mod schemas;
mod security;
mod stored_bytes;
mod supervision;
mod tiering;
mod transactions;
mod unclean_recovery;
mod volume;
mod world;
