//! The harness for tests of whole nodes.
//!
//! It shares no code with the product: it runs the `pyralog` program, communicates over sockets, and
//! decodes all responses itself. Its processes are real, unless `tests/simulated` replaces them.
//!
//! - [`binary`], [`launcher`], [`node`], [`ports`], [`wait`]: start and stop processes.
//! - [`kafka`], [`batch`], [`http`], [`postgres`], [`kcat`]: clients.
//! - [`load`], [`idempotent`], [`checker`], [`rng`]: producers that run during faults, and the
//!   check of their records. [`broker_search`]: how clients find their broker in a cluster.
//! - [`tiers`], [`issued`], [`counters`]: an Obelisk and a Pyramid, and clients of ids and
//!   counters.
//! - [`pyramids`], [`replicated_log`]: an Obelisk and three Pyramids, and a log with three copies.
//! - [`network`]: three Obelisks and two Pyramids, their clients, and the check of all issued
//!   values.
//! - [`failover`]: three Pyramids with copies of a log, faults of their machines, and the check of
//!   all writes and reads.
//! - [`workload`]: writers, readers and key lookups at the same time, and their check.
//! - [`journal`]: a writer and a reader that record latencies.
//! - [`timing`]: time limits that a busy machine can miss.
//! - [`process`]: processor time and memory of a process.
//! - [`commands`]: commands and the status of a cluster.
//! - [`actors`]: the supervision tree.
//! - [`programs`]: a client for Batuta programs. [`dev_node`]: a node for them.
//!   [`service`]: an HTTP service for their requests.
//! - [`volume`]: file systems that can lose their power or fill up.
//! - [`flights`]: the example data.
//! - [`recordings`], [`mutation`]: recorded requests of Kafka clients, and mutations of them.
//! - [`sql`]: queries, their results, and comparisons of results.

#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_macros,
    reason = "tests of real processes need real time, threads and output"
)]

pub mod actors;
pub mod batch;
pub mod binary;
pub mod broker_search;
pub mod checker;
pub mod commands;
pub mod counters;
pub mod crc32c;
pub mod dev_node;
pub mod failover;
pub mod flights;
pub mod http;
pub mod idempotent;
pub mod issued;
pub mod journal;
pub mod kafka;
pub mod kcat;
pub mod kept_logs;
pub mod launcher;
pub mod load;
pub mod mutation;
pub mod network;
pub mod node;
pub mod ports;
pub mod postgres;
pub mod process;
pub mod programs;
pub mod pyramids;
pub mod recordings;
pub mod replicated_log;
pub mod rng;
pub mod service;
pub mod sql;
pub mod tiers;
pub mod timing;
pub mod volume;
pub mod wait;
pub mod workload;

pub use pyralog_effort::is_full as is_full_run;
