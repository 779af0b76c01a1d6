//! The documents of `/v1/leases`.

use super::Decimal;
use serde::{Deserialize, Serialize};

/// The default duration of a lease: 30 s.
pub const LEASE_TTL_MS: u32 = 30_000;

/// `POST /v1/leases/{name}/acquire`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AcquireLeaseRequest {
    /// The duration of the lease in milliseconds. The default is [`LEASE_TTL_MS`].
    #[serde(default = "ttl_ms")]
    pub ttl_ms: u32,
    /// The id of the holder: 32 hexadecimal digits. Two requests with the same id come from the same
    /// holder. The default is a new random id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub holder: Option<String>,
}

/// `POST /v1/leases/{name}/renew`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RenewLeaseRequest {
    /// The holder's fencing token.
    pub fence: Decimal,
    /// The duration in milliseconds, from now on. The default is [`LEASE_TTL_MS`].
    #[serde(default = "ttl_ms")]
    pub ttl_ms: u32,
}

/// `POST /v1/leases/{name}/release`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReleaseLeaseRequest {
    /// The holder's fencing token.
    pub fence: Decimal,
}

/// The response to `GET /v1/leases`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseList {
    /// Leases that are held, by name.
    pub leases: Vec<LeaseResponse>,
    /// The value of `?after=` for the next page, if there may be one.
    pub next: Option<String>,
}

/// The response to all requests of `/v1/leases/{name}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseResponse {
    /// The name of the lease.
    pub name: String,
    /// True if a client holds the lease.
    pub held: bool,
    /// The fencing token of the holder. It is greater than the tokens of all earlier holders.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fence: Option<Decimal>,
    /// The time until the lease expires, in milliseconds.
    pub remaining_ms: u64,
    /// The id of the holder. Only the response to `acquire` has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub holder: Option<String>,
}

impl Default for AcquireLeaseRequest {
    fn default() -> AcquireLeaseRequest {
        AcquireLeaseRequest { ttl_ms: LEASE_TTL_MS, holder: None }
    }
}

fn ttl_ms() -> u32 {
    LEASE_TTL_MS
}
