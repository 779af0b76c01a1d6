//! Requests of durable actors to outside HTTP services. This crate makes single attempts, and decides
//! whether another one follows. `pyralog_durable` stores the requests and waits between the attempts.
//!
//! A node connects only to the hosts in its setting `outbound_hosts`. It uses no proxy and follows no redirect.

mod client;
mod hosts;
mod request;
mod retries;
mod secrets;

pub use client::{AttemptError, HttpClient, OutboundClient};
pub use hosts::OutboundHosts;
pub use request::{HttpFailure, HttpRequest, HttpResponse, HttpResult};
pub use retries::{AfterAttempt, RETRY_PAUSE_MAX, RequestRetries};
pub use secrets::OutboundSecrets;
