//! A token bucket for each user with a quota. Kafka and HTTP share it.
//!
//! An append over HTTP pays before it is stored, and can wait for any time. A batch of Kafka is stored first, *on credit*, and its
//! connection pauses afterwards. Waiting appends could make that pause longer than a client's timeout. So half of the rate is always open to credit.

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
    /// When half of the rate has paid for all bytes on credit.
    credit_paid_at: MonotonicTime,
}

impl Account {
    fn charge(&mut self, bytes: usize) -> Duration {
        self.bytes -= bytes as f64;
        Duration::try_from_secs_f64(-self.bytes / self.rate).unwrap_or_default()
    }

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
        self.with_account(user, kind, rate, now, |account| account.charge(bytes))
    }

    /// Calls `act` with the account as of `now`.
    fn with_account<T>(
        &self,
        user: &str,
        kind: QuotaKind,
        rate: u64,
        now: MonotonicTime,
        act: impl FnOnce(&mut Account) -> T,
    ) -> T {
        let (mut accounts, rate) = (lock(&self.0), rate as f64);
        if accounts.len() >= ACCOUNTS_MAX {
            accounts.retain(|_, account| account.bytes_at(now) < 0.0);
        }
        let full = Account { bytes: f64::INFINITY, time: now, rate, credit_paid_at: now };
        let account = accounts.entry((user.to_owned(), kind)).or_insert(full);
        *account = Account { bytes: account.bytes_at(now), time: now, rate, ..*account };
        act(account)
    }

    /// Like `charge`, for produced bytes that are stored already.
    pub(crate) fn charge_on_credit(
        &self,
        user: &str,
        rate: u64,
        bytes: usize,
        now: MonotonicTime,
    ) -> Duration {
        self.with_account(user, QuotaKind::Produce, rate, now, |account| {
            let debt = account.charge(bytes);
            let cost = Duration::try_from_secs_f64(bytes as f64 / account.rate).unwrap_or_default();
            account.credit_paid_at =
                now + (account.credit_paid_at.since(now) + 2 * cost).min(2 * debt);
            debt.min(account.credit_paid_at.since(now))
        })
    }

    /// Returns bytes that were charged and not used.
    pub(crate) fn refund(&self, user: &str, kind: QuotaKind, bytes: usize) {
        if let Some(account) = lock(&self.0).get_mut(&(user.to_owned(), kind)) {
            account.bytes += bytes as f64;
        }
    }

    pub(crate) fn has_credit(
        &self,
        user: &str,
        rate: u64,
        debt_max: Duration,
        now: MonotonicTime,
    ) -> bool {
        self.with_account(user, QuotaKind::Produce, rate, now, |account| {
            account.charge(0) <= debt_max || account.credit_paid_at <= now
        })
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

    #[test]
    fn waiting_appends_and_credit_share_the_rate() {
        for (appenders, expected) in [(0, [0, 10]), (40, [5, 5])] {
            let (accounts, start) = (QuotaAccounts::default(), MonotonicTime::default());
            let (mut due, mut bytes) = (vec![start; appenders], [0, 0]);
            for now in (0..10_000).map(|second| start + Duration::from_secs(second)) {
                for due in due.iter_mut().filter(|due| **due <= now) {
                    *due = now + accounts.charge("a", QuotaKind::Produce, 10, 20, now);
                    bytes[0] += 20;
                }
                if accounts.has_credit("a", 10, Duration::from_secs(10), now) {
                    accounts.charge_on_credit("a", 10, 30, now);
                    bytes[1] += 30;
                }
            }
            assert_eq!(bytes.map(|it| (it + 5_000) / 10_000), expected, "{bytes:?}");
        }
    }
}
