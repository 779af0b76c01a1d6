//! `/v1/users`, `/v1/rules`, `/v1/quotas`, `/v1/tokens`, `/v1/revocations` and `/v1/login`. Documents with a secret have no `Debug`.

use pyralog_model::AccessRule;
use serde::{Deserialize, Serialize};

/// How long a token is valid unless the request says otherwise.
pub const TOKEN_TTL_MS: u64 = 12 * 60 * 60 * 1_000;
/// The longest time for which a token is valid.
pub const TOKEN_TTL_MS_MAX: u64 = 366 * 24 * 60 * 60 * 1_000;

/// `GET /v1/users`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserList {
    /// The users with a password, by name.
    pub users: Vec<UserSummary>,
}

/// A user with a password.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserSummary {
    /// Its name.
    pub name: String,
    /// The SCRAM mechanisms for which it has a password.
    pub mechanisms: Vec<String>,
}

/// `POST /v1/users/{name}` and `POST /v1/users/{name}/password`.
#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PasswordRequest {
    /// `None` lets the node choose a random one.
    pub password: Option<String>,
}

/// The response to a change of a user.
#[derive(Serialize, Deserialize)]
pub struct ChangedUser {
    /// Its name.
    pub name: String,
    /// The password, if the node has chosen it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<String>,
}

/// `GET /v1/rules`. In the response to a change, it has the rules that were added or deleted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RuleList {
    /// The rules.
    pub rules: Vec<AccessRule>,
}

/// `POST /v1/rules`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ChangeRulesRequest {
    /// The rules to add.
    pub add: Vec<AccessRule>,
    /// The rules to delete.
    pub delete: Vec<AccessRule>,
}

/// `GET /v1/quotas`, and the response to a change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotaList {
    /// The quotas that are set.
    pub quotas: Vec<UserQuota>,
}

/// The bytes per second of a user on each node. In `POST /v1/quotas`, `None` keeps a rate, and 0 removes it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UserQuota {
    /// `None` stands for all users without a quota of their own.
    pub user: Option<String>,
    /// The limit for writes.
    pub producer_byte_rate: Option<u64>,
    /// The limit for reads.
    pub consumer_byte_rate: Option<u64>,
}

/// `POST /v1/tokens`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TokenRequest {
    /// How long the token is valid.
    pub ttl_ms: Option<u64>,
}

/// The response to a [`TokenRequest`].
#[derive(Serialize, Deserialize)]
pub struct TokenResponse {
    /// The user whom it logs in.
    pub user: String,
    /// The token.
    pub token: String,
    /// Its end, in milliseconds since 1970.
    pub expires_ms: i64,
    /// The id under which it can be revoked. `None` while a node runs release 0.1.0.
    pub id: Option<String>,
}

/// `POST /v1/revocations`.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RevocationRequest {
    /// A token, the id of a token, a JWT, or a certificate in PEM.
    pub credential: String,
}

/// A token or a certificate that is revoked.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevokedCredential {
    /// Its id.
    pub id: String,
    /// What it is, such as "token of shop".
    pub description: String,
    /// When it was revoked, in milliseconds since 1970.
    pub revoked_ms: i64,
}

/// `GET /v1/revocations`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevocationList {
    /// The oldest one comes first.
    pub revocations: Vec<RevokedCredential>,
}

/// `GET /v1/login`: who the caller is, and what its Kafka clients need.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoginDescription {
    /// `User:NAME`.
    pub principal: String,
    /// The Kafka addresses of the Pyramids.
    pub kafka: Vec<String>,
    /// The certificate of the cluster's CA. `None` if the node has the operator's certificate.
    pub ca_pem: Option<String>,
}
