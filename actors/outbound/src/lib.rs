//! Requests of durable actors to outside HTTP services. This crate makes single attempts. `pyralog_durable`
//! stores the requests and repeats them.
//!
//! A node connects only to the hosts in its setting `outbound_hosts`. It uses no proxy and follows no redirect.

mod client;
mod hosts;
mod request;

pub use client::{AttemptError, HttpClient, OutboundClient};
pub use hosts::OutboundHosts;
pub use request::{HttpFailure, HttpRequest, HttpResponse, HttpResult};
