//! The HTTP server: health checks, metrics and the `/v1` JSON API. Its documents are in `pyralog_api`.
//!
//! - [`HttpServer`]: the actor that owns the socket. [`http_child`] starts it in a supervision tree.
//! - `routes`: all paths. Below it is a module for each subject, such as `logs` or `counters`. They
//!   use the handles of logs and groups, never the actors behind them.
//! - `admission`: logs a request in, and checks the permission of its route. `context`: what handlers get.
//! - `request`, `error`: how requests are decoded, and how errors are encoded.
//! - `limits`, `connections`: what a single client can use.
//! - `console`: the files of the web console.
//! - `web_origin`: keeps web pages of other sites from using the API.

mod admission;
mod connections;
mod context;
mod error;
mod limits;
mod permission;
mod registry;
mod request;
mod routes;
mod server;
mod web_origin;

mod actors;
mod backups;
mod cluster;
mod console;
mod counters;
mod groups;
mod health;
mod ids;
mod leases;
mod logs;
mod metrics;
mod mirrors;
mod nodes;
mod obelisks;
mod programs;
mod records;
mod replicas;
mod revocations;
mod rules;
mod sql;
mod status;
mod triggers;
mod users;

#[cfg(test)]
mod tests;

pub use limits::HttpLimits;
pub use metrics::{AdditionalMetrics, PrometheusPage, RequestSeries};
pub use pyralog_api::Readiness;
pub use server::{HttpArguments, HttpServer, HttpServerMessage, http_child};
pub use status::NodeInfo;
