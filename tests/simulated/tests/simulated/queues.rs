//! Share groups, which use a log as a queue.

pub mod group;
mod jobs;

mod commands;
mod defaults;
mod epochs;
mod faults;
mod kinds_of_logs;
mod memory;
mod outages;
mod restores;
mod rights;
mod rollbacks;
mod share_consumers;
