//! Whole Pyramids in one process, under seeded faults. This crate's README describes these runs.
//!
//! ```text
//!   seeds ── a child process for each seed ──▶ run
//!                                               ├─ faults     kills, cuts, restores, moves …
//!                                               ├─ workload   clients, which check every answer
//!                                               ├─ bucket     the object store, and its checks
//!                                               ├─ mirror     a simulated Kafka source, and the checks of its copy
//!                                               ├─ restore    the loss of all disks, and a new cluster
//!                                               └─ world      nodes, their disks and their network
//! ```
//!
//! `PYRALOG_SEED` sets the first seed and `PYRALOG_RUNS` the number of runs. `PYRALOG_FULL=1` runs
//! 3,500 seeds.

#![allow(clippy::disallowed_macros, reason = "the runs print their reports")]
#![allow(
    clippy::disallowed_methods,
    reason = "the runs start threads, and read the simulated time"
)]

#[cfg(not(debug_assertions))]
compile_error!(
    "planted bugs need debug assertions: set CARGO_PROFILE_RELEASE_DEBUG_ASSERTIONS=true"
);

mod bucket;
mod cluster;
mod expectations;
mod faults;
mod mirror;
mod model;
mod random;
mod report;
mod restore;
mod run;
mod seeds;
mod series;
mod workload;
mod world;
