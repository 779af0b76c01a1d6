//! A caller whose rights are checked long after its request, for work that it has set up.

use super::{Caller, CallerKind};
use crate::proof::LoginProof;
use crate::{Access, ClientInfo};
use serde::{Deserialize, Serialize};
use std::net::IpAddr;

/// What the rules can ask about a caller. It does not end with the caller's login.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredCaller {
    /// `None` for the node itself.
    principal: Option<String>,
    subject: Option<String>,
    address: Option<IpAddr>,
}

impl Caller {
    /// Its form for storage.
    pub fn to_stored(&self) -> StoredCaller {
        let (principal, subject, address) = match &self.0 {
            CallerKind::Node => (None, None, None),
            CallerKind::Nobody => (Some(String::new()), None, None),
            CallerKind::Principal(it) => {
                (Some(it.name.clone()), it.proof.subject.clone(), it.address)
            }
        };
        StoredCaller { principal, subject, address }
    }
}

impl Access {
    /// The caller again, with the current rules. `protocol` names its work in the audit log.
    pub fn stored_caller(&self, stored: &StoredCaller, protocol: &'static str) -> Caller {
        let Some(name) = stored.principal.clone() else { return Caller::node() };
        if name.is_empty() {
            return Caller::default();
        }
        let mut proof = LoginProof::default();
        proof.subject.clone_from(&stored.subject);
        proof.is_stored = true;
        let client = stored.address.map(|address| ClientInfo {
            address,
            protocol,
            has_tls: true,
            certificate: None,
        });
        self.caller(name, proof, client.as_ref())
    }
}
