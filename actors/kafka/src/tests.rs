//! Tests of the listener over real sockets, with requests encoded by the `kafka_protocol` codec.

mod admin;
mod admin_tools;
mod client;
mod configs;
mod connections;
mod fetch_sessions;
mod fetching;
mod groups;
mod harness;
mod idempotence;
mod large_clusters;
mod logs;
mod node;
mod offsets;
mod producing;
mod requests;
mod retention;
mod transactions;
mod versions;
