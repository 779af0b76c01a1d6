//! Directed tests of whole clusters. They are one program, so that the product is linked only once.

#![allow(clippy::disallowed_methods, reason = "the scheduler simulates threads and time")]
#![allow(clippy::disallowed_macros, reason = "tests print their figures")]

mod administration;
mod any_node;
mod copies;
mod copy_faults;
mod created_again;
mod dev;
mod disks;
mod elastic;
mod exactly_once;
mod fixtures;
mod full_copies;
mod hand_over;
mod identity;
mod log_names;
mod log_start;
mod obelisk_outage;
mod obelisks;
mod offsets;
mod programs;
mod replica_changes;
mod replicas;
mod stored_bytes;
mod supervision;
mod unclean_recovery;
mod volume;
mod world;
