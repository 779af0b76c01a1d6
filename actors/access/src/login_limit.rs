//! Limits how fast an address can guess passwords.
//!
//! An attempt takes its turn before its password is checked. Otherwise a client could send many guesses at once,
//! and recognise the right one by its quick answer. A right password gives the turn back.

use crate::access::lock;
use pyralog_env::MonotonicTime;
use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Mutex;
use std::time::Duration;

/// The time between two failed logins of an address, and the delay of their answers.
pub(crate) const FAILURE_DELAY: Duration = Duration::from_millis(100);
/// The turns of this time can be taken at once.
const BURST: Duration = Duration::from_secs(1);
const WAIT_MAX: Duration = Duration::from_secs(5);
const ADDRESSES_MAX: usize = 16_384;

/// For each address, the end of the turns that it has taken.
#[derive(Default)]
pub(crate) struct LoginLimit(Mutex<HashMap<IpAddr, MonotonicTime>>);

impl LoginLimit {
    /// Returns the wait for the turn. `None` if too many attempts wait already.
    pub(crate) fn take_turn(&self, address: IpAddr, now: MonotonicTime) -> Option<Duration> {
        let mut ends = lock(&self.0);
        if ends.len() >= ADDRESSES_MAX {
            ends.retain(|_, end| *end > now);
        }
        let end = ends.entry(network(address)).or_insert(now);
        let wait = (end.since(now) + FAILURE_DELAY).saturating_sub(BURST);
        (wait <= WAIT_MAX).then(|| *end = now.max(*end) + FAILURE_DELAY).map(|()| wait)
    }

    pub(crate) fn give_back(&self, address: IpAddr, now: MonotonicTime) {
        if let Some(end) = lock(&self.0).get_mut(&network(address)) {
            *end = now + end.since(now).saturating_sub(FAILURE_DELAY);
        }
    }
}

/// One IPv6 client has a whole /64.
fn network(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_failures_use_the_turns_of_an_address() {
        let (limit, now) = (LoginLimit::default(), MonotonicTime::default());
        let [first, same_network, other] =
            ["fd00::1", "fd00::2", "10.0.0.1"].map(|it| it.parse().unwrap());
        for _ in 0..1_000 {
            assert_eq!(limit.take_turn(first, now), Some(Duration::ZERO));
            limit.give_back(first, now);
        }
        let waits: Vec<_> = (0..100).map_while(|_| limit.take_turn(first, now)).collect();
        assert_eq!((waits.len(), waits[9], waits[10]), (60, Duration::ZERO, FAILURE_DELAY));
        assert_eq!(limit.take_turn(same_network, now), None);
        assert_eq!(limit.take_turn(other, now), Some(Duration::ZERO));
        assert_eq!(limit.take_turn(first, now + Duration::from_secs(6)), Some(Duration::ZERO));
    }
}
