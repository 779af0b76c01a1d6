//! Pyralog as a library: a node inside your program, with your own actors beside the data.
//!
//! [`Pyralog`] starts the node. `docs/actors.md` is the guide, and `examples/src/bin` has programs
//! that run. The feature `cli`, which is on by default, adds the command line. Set
//! `default-features = false` to build without it.

// The modules of the node:
// - `config`: settings and their origins.
// - `cookie`: the secret of the cluster.
// - `simulation`: what tests replace.
// - `listeners`, `node`, `embedding`: a node from startup to shutdown, and its API.
//
// The modules of the command line:
// - `cli`: the command line. Most commands are in `pyralog_client` and `pyralog_inspect`.
// - `run`: a node as the whole process. `local_cluster`: several nodes on this machine.
// - `demo`: example tables and a stream. `greeting`, `build_info`: what a start prints.
// - `bench`: measures throughput and latency. `kafka_client` serves it and the demo.
// - `telemetry`: logging. `systemd`: the states of a service.

#![cfg_attr(
    not(feature = "cli"),
    allow(dead_code, unused_imports, reason = "the node's modules also serve the command line")
)]

mod config;
mod credentials;
mod data_directory;
mod dev_mirror;
mod embedding;
mod listeners;
mod node;
mod simulation;

#[cfg(feature = "cli")]
mod bench;
#[cfg(feature = "cli")]
mod build_info;
#[cfg(feature = "cli")]
mod cli;
#[cfg(feature = "cli")]
mod command;
#[cfg(feature = "cli")]
mod demo;
#[cfg(feature = "cli")]
mod greeting;
#[cfg(feature = "cli")]
mod kafka_client;
#[cfg(feature = "cli")]
mod local_cluster;
#[cfg(feature = "cli")]
mod node_flags;
#[cfg(feature = "cli")]
mod reserved_ports;
#[cfg(feature = "cli")]
mod run;
#[cfg(feature = "cli")]
mod signals;
#[cfg(feature = "cli")]
mod systemd;
#[cfg(feature = "cli")]
mod telemetry;

pub use embedding::{
    LogHandle, LogReader, LogRecord, NamedCounter, NodeError, NodeRole, Pyralog, PyralogBuilder,
    ReadFrom, RecordPosition,
};
pub use pyralog_behaviour::{
    Backoff, ChildContext, ChildSpec, Restart, RestartIntensity, RestartStrategy, SupervisionTree,
    SupervisorSpec, TreeNode, Vitals,
};
pub use pyralog_durable::{
    ActorOutput, CommandEffects, DurableActor, DurableHandle, DurableMetrics, HttpFailure,
    HttpRequest, HttpResponse, HttpResult, KeyedContext, KeyedHandle, StartPosition,
};
pub use pyralog_messaging::{
    ActorRequest, Flock, FlockActor, FlockEvent, FlockEvents, FlockMember, NamedActor,
    PartitionStatus, ReplySender,
};
pub use pyralog_model::{ApiError, ErrorCode, NodeNumber, RecordHeader, Remedy, ScarabId};
/// The version of ractor that the node runs. Use it instead of a dependency of your own.
pub use ractor;

#[cfg(feature = "cli")]
pub use cli::main;
// The simulated cluster runs the program with these.
#[cfg(feature = "cli")]
#[doc(hidden)]
pub use cli::main_in;
#[doc(hidden)]
pub use simulation::Simulation;
// The seeded runs of whole Pyramids start and stop their nodes with these.
#[doc(hidden)]
pub use node::{NodeExit, RunningNode};
// The tests compare these tables with the documentation and with a running node.
#[doc(hidden)]
pub use config::{ConfigSection, KEYS};
#[cfg(feature = "cli")]
#[doc(hidden)]
pub use demo::DEMO_TABLES;
