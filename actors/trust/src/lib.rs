//! The root of trust of a cluster. Certificates and tokens come from its cookie, so nothing is enrolled, and no
//! other node is needed to check them.
//!
//! ```text
//!   cookie ─┬─ proofs in the preamble of links
//!           ├─ key of the CA ─┬─ certificate for links, without an end
//!           │                 └─ certificate for clients, renewed daily
//!           └─ key of tokens
//! ```
//!
//! All cryptography is that of rustls and aws-lc-rs.

mod authority;
mod certificate;
mod configs;
mod cookie;
mod token;
mod trust;

pub use certificate::{CertificateFacts, is_misspelled_subject, subjects_meant_by};
pub use configs::{
    TrustError, certificate_refusal, config_for_client, config_for_client_with_certificate,
};
pub use cookie::{Cookie, CookieError, RotationStep};
pub use token::{LoginToken, credential_id};
pub use trust::{LinkConfigs, Trust, TrustSettings};
