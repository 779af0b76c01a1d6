//! A token bucket for each user with a quota. Kafka and HTTP share it.

use crate::access::lock;
use pyralog_directory::QuotaKind;
use pyralog_env::MonotonicTime;
use std::collections::HashMap;
use std::sync::Mutex;
use std::time::Duration;

/// A user who was idle may use the bytes of this time at once.
const BURST: Duration = Duration::from_secs(1);
/// With more accounts, the full ones are dropped.
const ACCOUNTS_MAX: usize = 20_000;

#[derive(Default)]
pub(crate) struct QuotaAccounts(Mutex<HashMap<(String, QuotaKind), Account>>);

struct Account {
    /// The bytes that the user may use at `time`. They are negative while the user must wait.
    bytes: f64,
    time: MonotonicTime,
    rate: f64,
}

impl Account {
    fn bytes_at(&self, now: MonotonicTime) -> f64 {
        (self.bytes + now.since(self.time).as_secs_f64() * self.rate)
            .min(BURST.as_secs_f64() * self.rate)
    }
}

impl QuotaAccounts {
    /// Takes `bytes` from the account. Returns the time until it is not negative any more.
    pub(crate) fn charge(
        &self,
        user: &str,
        kind: QuotaKind,
        rate: u64,
        bytes: usize,
        now: MonotonicTime,
    ) -> Duration {
        let (mut accounts, rate) = (lock(&self.0), rate as f64);
        if accounts.len() >= ACCOUNTS_MAX {
            accounts.retain(|_, account| account.bytes_at(now) < 0.0);
        }
        let full = Account { bytes: f64::INFINITY, time: now, rate };
        let account = accounts.entry((user.to_owned(), kind)).or_insert(full);
        *account = Account { bytes: account.bytes_at(now) - bytes as f64, time: now, rate };
        Duration::try_from_secs_f64(-account.bytes / rate).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_waits_for_the_bytes_beyond_one_second() {
        let accounts = QuotaAccounts::default();
        let wait = |user, bytes, seconds| {
            let now = MonotonicTime::default() + Duration::from_secs(seconds);
            accounts.charge(user, QuotaKind::Produce, 1_000, bytes, now).as_millis()
        };
        assert_eq!(
            [wait("a", 1_000, 0), wait("a", 3_000, 0), wait("b", 1, 0), wait("a", 0, 2)],
            [0, 3_000, 0, 1_000]
        );
        assert_eq!(wait("a", 1_500, 60), 500);
    }
}
