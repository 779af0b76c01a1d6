//! Warnings about clients that reach a limit. Each is logged once per client address, so that
//! a client that retries all day does not fill the log.

use std::collections::HashSet;
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};

/// Logged warnings that are remembered. When there are more, all are forgotten and may be
/// logged again.
const WARNINGS_MAX: usize = 1_024;

/// A limit that a client can reach.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum ClientLimit {
    /// The size of a request.
    RequestBytes,
    /// The need for TLS and a login.
    Login,
    /// The quota of its user.
    Quota,
    /// A pause for a quota that is longer than its request timeout.
    QuotaPause,
    /// The connections of all clients.
    Connections,
    /// The connections from one address.
    ConnectionsPerAddress,
    /// The need to repeat the end of a transaction on a new connection.
    RepeatedEnd,
    /// The wrong repeats of kafkajs.
    UnsafeRepeats,
    /// The sequence numbers of a stored batch, for other records.
    ReusedSequence,
}

/// The warnings that were logged.
#[derive(Debug, Default)]
pub(crate) struct ClientWarnings(Mutex<HashSet<(IpAddr, ClientLimit)>>);

impl ClientWarnings {
    /// Logs that the client at `address` reached a limit, unless that was logged before.
    /// Returns whether it was logged now.
    pub(crate) fn warn(&self, address: IpAddr, limit: ClientLimit, message: &str) -> bool {
        let client = address.to_canonical();
        let mut logged = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if logged.len() >= WARNINGS_MAX {
            logged.clear();
        }
        let is_new = logged.insert((client, limit));
        if is_new {
            tracing::warn!(%client, "{message}; this is logged once for each client");
        }
        is_new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_limit_is_logged_once_for_each_client() {
        let warnings = ClientWarnings::default();
        let [a, b] = [IpAddr::from([10, 0, 0, 1]), IpAddr::from([10, 0, 0, 2])];
        assert!(warnings.warn(a, ClientLimit::RequestBytes, "too large"));
        assert!(!warnings.warn(a, ClientLimit::RequestBytes, "too large"));
        assert!(!warnings.warn("::ffff:10.0.0.1".parse().unwrap(), ClientLimit::RequestBytes, ""));
        assert!(warnings.warn(a, ClientLimit::Connections, "too many"));
        assert!(warnings.warn(b, ClientLimit::RequestBytes, "too large"));
        for n in 0..10_000_u32 {
            warnings.warn(IpAddr::from(n.to_be_bytes()), ClientLimit::Connections, "too many");
            assert!(warnings.0.lock().unwrap().len() <= WARNINGS_MAX);
        }
    }
}
