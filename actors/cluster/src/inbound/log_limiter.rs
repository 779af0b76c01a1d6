//! Limits the log lines that unauthenticated clients can cause.

use crate::connect::ConnectError;
use std::collections::HashSet;
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};

/// Reasons that are remembered. When there are more, all are forgotten and can be logged again.
const REASONS_MAX: usize = 1_024;

/// Logs each reason once per address, so that a client that retries all day does not fill the
/// log.
#[derive(Default)]
pub(super) struct LogLimiter(Mutex<HashSet<(IpAddr, String)>>);

impl LogLimiter {
    /// Logs why a connection did not become a link. Returns false if that was logged before.
    pub(super) fn log(&self, address: IpAddr, error: &ConnectError) -> bool {
        let reason = error.to_string();
        let mut logged = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if logged.len() >= REASONS_MAX {
            logged.clear();
        }
        if !logged.insert((address, reason.clone())) {
            return false;
        }
        match error.refusal() {
            Some(refusal) if !refusal.is_transient() => {
                tracing::warn!(%address, reason, "a node was not linked");
            }
            _ => tracing::debug!(%address, reason, "a connection led to no link"),
        }
        true
    }

    /// Forgets what was logged about this address. Called when a link to it is up.
    pub(super) fn reset(&self, address: IpAddr) {
        let mut logged = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        logged.retain(|(logged_address, _)| *logged_address != address);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::LinkRefusal;
    use crate::preamble::HandshakeError;

    fn refused(refusal: LinkRefusal) -> ConnectError {
        HandshakeError::RefusedHere(refusal).into()
    }

    #[test]
    fn each_reason_is_logged_once_per_address() {
        let limiter = LogLimiter::default();
        let [a, b] = [IpAddr::from([10, 0, 0, 1]), IpAddr::from([10, 0, 0, 2])];
        assert!(limiter.log(a, &refused(LinkRefusal::WrongCookie)));
        assert!(!limiter.log(a, &refused(LinkRefusal::WrongCookie)));
        assert!(limiter.log(a, &refused(LinkRefusal::OtherCluster)), "another reason");
        assert!(limiter.log(b, &refused(LinkRefusal::WrongCookie)), "another address");
        limiter.reset(a);
        assert!(limiter.log(a, &refused(LinkRefusal::WrongCookie)), "again after a link was up");
        assert!(!limiter.log(b, &refused(LinkRefusal::WrongCookie)));
    }

    #[test]
    fn the_log_limiter_has_bounded_memory() {
        let limiter = LogLimiter::default();
        for n in 0..10_000u32 {
            limiter.log(IpAddr::from(n.to_be_bytes()), &refused(LinkRefusal::WrongCookie));
            assert!(limiter.0.lock().unwrap().len() <= REASONS_MAX);
        }
    }
}
