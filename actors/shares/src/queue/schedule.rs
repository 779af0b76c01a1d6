//! Reads the time before which a record is not offered.

use super::stored::DeathCause;
use pyralog_model::Record;

const DELIVER_AT_HEADER: &str = "pyralog.deliver.at";
/// The years 2001 to 5138. A smaller number probably counts seconds, and a greater one microseconds.
const TIMES_MS: std::ops::Range<i64> = 978_307_200_000..100_000_000_000_000;

/// When a new record is offered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Schedule {
    Now,
    At(i64),
    Never(DeathCause),
}

impl Schedule {
    /// `retention_ms` is the age at which the log removes records. The timestamp of a record does not show its age there.
    pub(crate) fn of(record: &Record, now_ms: i64, retention_ms: Option<u64>) -> Schedule {
        let Some(header) = record.headers.iter().rfind(|it| it.key == DELIVER_AT_HEADER) else {
            return Schedule::Now;
        };
        let due_ms = || str::from_utf8(header.value.as_deref()?).ok()?.trim().parse::<i64>().ok();
        match due_ms().filter(|it| TIMES_MS.contains(it)) {
            None => Schedule::Never(DeathCause::TimeInvalid),
            Some(due_ms) if due_ms <= now_ms => Schedule::Now,
            Some(due_ms)
                if retention_ms.is_some_and(|it| now_ms.saturating_add_unsigned(it) < due_ms) =>
            {
                Schedule::Never(DeathCause::TimeAfterRetention)
            }
            Some(due_ms) => Schedule::At(due_ms),
        }
    }
}
