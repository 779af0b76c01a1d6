//! Who a client is, and what it may do.
//!
//! ```text
//!   connection ─ TLS ─▶ ClientInfo ─ login ─▶ Caller ─ check ─▶ rules in the directory
//!                                               └─▶ quotas, audit log
//! ```
//!
//! Invariant ACCESS: on a secure node, a client learns or changes only what a rule allows. The node that the
//! client has reached checks its request. Other nodes trust that node. Only the tasks of a query name their
//! caller, because the records decide which schemas they need.

mod access;
mod audit;
mod audit_log;
mod caller;
mod client;
mod login;
mod login_limit;
mod oidc;
mod proof;
mod quota;
mod reload;
mod revocation;
mod sasl;
mod scram;

pub use access::{Access, AccessSettings};
pub use caller::{Caller, StoredCaller, grant_command};
pub use client::{ClientInfo, LOGIN_TIMEOUT};
pub use oidc::{OidcKeySource, OidcProvider, OidcSettings};
pub use pyralog_directory::QuotaKind;
pub use pyralog_trust::{LoginToken, is_misspelled_subject};
pub use sasl::{SASL_MECHANISMS, SaslExchange, SaslStep};
pub use scram::verifier_of_salted;
