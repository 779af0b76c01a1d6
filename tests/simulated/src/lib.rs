//! A simulated cluster for directed tests.
//!
//! ```text
//! fn records_outlast_their_leader() {
//!     simulate(|| {
//!         let cluster = Cluster::plan().pyramids(3).start();
//!         let jobs = cluster.log("jobs").create(&[]);
//!         cluster.produce("jobs", ["a", "b"]);
//!         cluster.kill(&jobs.leader());
//!         advance(42 * SECOND);
//!         assert_eq!(cluster.sql("SELECT count(*) FROM jobs"), ["2"]);
//!     });
//! }
//! ```
//!
//! Each node and each command is the `pyralog` program from its command line on, and runs as threads of the test's
//! process. `pyralog_scheduler` simulates time, processes and TCP below them. So a test is ordinary blocking code: it
//! uses `std::thread`, `std::net` and `std::fs`, and the clients of `pyralog_tests`. Waiting costs nothing, but
//! computing does. Use one Pyramid unless the test is about several, and tens of records.
//!
//! | part | simulation |
//! |---|---|
//! | [`Cluster`], [`Log`], [`KnownLog`] | nodes, commands and HTTP requests; no call is repeated unless its name says so |
//! | [`Producer`], [`Cluster::consume`] | Kafka clients, which repeat a request where Kafka's own clients do |
//! | [`ClusterPlan::secure`], [`Cluster::as_user`] | TLS and logins of commands and all clients |
//! | [`disks`] | real files in a temporary folder; a test can hold or fail single requests, and limit the space |
//! | [`Bucket`] | a server of S3 in memory; a test can hold or fail single requests |
//! | [`network`] | the links between the nodes, with cuts and delays; they have neither TLS nor ractor_cluster |
//!
//! A test must pass with every seed, because each build changes the order of threads. A failure prints the last lines
//! of all processes. `PYRALOG_SEED` sets the seed, `PYRALOG_LOG=info` prints all lines, and `PYRALOG_KEEP=1` keeps the files.

#![allow(clippy::disallowed_methods, reason = "the scheduler simulates threads and time")]

mod world;

mod disk;
mod hold;
mod network;
mod process;

mod bucket;
mod http_server;

mod cluster;
mod files;
mod kafka;
mod known_log;
mod log;
mod requests;
mod security;

pub use bucket::{Bucket, BucketCall, BucketFault, StoredObject};
pub use cluster::{Cluster, ClusterPlan, OBELISK};
pub use disk::{DiskCall, DiskVerb, Disks};
pub use files::{copy_folder, files_below, new_folder};
pub use hold::Hold;
pub use http_server::{ServerRequest, ServerResponse, serve_http};
pub use kafka::{ConsumedRecord, CoordinatorKind, ErrorNumber, Producer, record};
pub use known_log::KnownLog;
pub use log::{BACKED_UP, Log, SEGMENT_BYTES, Settings, TIERED};
pub use network::Network;
pub use process::{NodeAdjustment, adjust_nodes};
pub use pyralog_scheduler::{elapsed, step_wall_clock};
pub use requests::{ApiResponse, JsonValue};
pub use security::{ClientCertificate, PASSWORD, PasswordMechanism};
pub use world::{
    MILLISECOND, MINUTE, PATIENCE, SECOND, advance, disks, eventually, network, note, now_ms,
    simulate, wait_until,
};
