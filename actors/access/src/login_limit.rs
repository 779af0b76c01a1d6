//! Limits how fast an address can guess passwords. Many clients can share an address, so each user has its own limit
//! there, and the address has a wider one.
//!
//! An attempt takes its turn before its password is checked. Otherwise a client could send many guesses at once,
//! and recognise the right one by its quick answer. A right password gives the turn back.

use crate::access::lock;
use pyralog_env::MonotonicTime;
use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Mutex;
use std::time::Duration;

/// The time between two failed logins of a user from one address, and the delay of their answers.
pub(crate) const FAILURE_DELAY: Duration = Duration::from_millis(100);
/// The time between two failed logins of any users from one address.
const ADDRESS_DELAY: Duration = Duration::from_millis(20);
/// The turns of this time can be taken at once.
const BURST: Duration = Duration::from_secs(1);
const WAIT_MAX: Duration = Duration::from_secs(5);
const KEYS_MAX: usize = 32_768;

/// An address, alone or with the hash of a user's name. A client chooses the length of that name.
type LimitKey = (IpAddr, Option<u64>);

#[derive(Default)]
pub(crate) struct LoginLimit {
    /// The end of the turns that each key has taken.
    ends: Mutex<HashMap<LimitKey, MonotonicTime>>,
    names: RandomState,
}

impl LoginLimit {
    /// Returns the wait for the turn. `None` if too many attempts wait already.
    pub(crate) fn take_turn(
        &self,
        address: IpAddr,
        user: &str,
        now: MonotonicTime,
    ) -> Option<Duration> {
        let (limits, mut ends) = (self.limits(address, user), lock(&self.ends));
        if ends.len() >= KEYS_MAX {
            ends.retain(|_, end| *end > now);
        }
        let next =
            limits.map(|(key, delay)| (key, now.max(*ends.get(&key).unwrap_or(&now)) + delay));
        let wait = next.iter().map(|(_, end)| end.since(now).saturating_sub(BURST)).max()?;
        (wait <= WAIT_MAX).then(|| ends.extend(next)).map(|()| wait)
    }

    pub(crate) fn give_back(&self, address: IpAddr, user: &str, now: MonotonicTime) {
        for (key, delay) in self.limits(address, user) {
            if let Some(end) = lock(&self.ends).get_mut(&key) {
                *end = now + end.since(now).saturating_sub(delay);
            }
        }
    }

    fn limits(&self, address: IpAddr, user: &str) -> [(LimitKey, Duration); 2] {
        let (network, user) = (network(address), self.names.hash_one(user));
        [((network, Some(user)), FAILURE_DELAY), ((network, None), ADDRESS_DELAY)]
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
            assert_eq!(limit.take_turn(first, "shop", now), Some(Duration::ZERO));
            limit.give_back(first, "shop", now);
        }
        let waits: Vec<_> = (0..100).map_while(|_| limit.take_turn(first, "shop", now)).collect();
        assert_eq!((waits.len(), waits[9], waits[10]), (60, Duration::ZERO, FAILURE_DELAY));
        assert_eq!(limit.take_turn(same_network, "shop", now), None);
        assert_eq!(limit.take_turn(other, "shop", now), Some(Duration::ZERO));
        assert_eq!(
            limit.take_turn(first, "shop", now + Duration::from_secs(6)),
            Some(Duration::ZERO)
        );
    }

    #[test]
    fn an_old_password_locks_no_other_user_out() {
        let (limit, now) = (LoginLimit::default(), MonotonicTime::default());
        let take = |user: &str| limit.take_turn([10, 0, 0, 1].into(), user, now);
        assert_eq!((0..1_000).filter_map(|_| take("worker")).count(), 60);
        assert_eq!(take("shop"), Some(Duration::from_millis(220)));
        let guesses = (0..1_000).filter_map(|user| take(&user.to_string()));
        assert_eq!(guesses.count(), 239, "the address has 300 turns");
    }
}
