//! The settings of a share group. They have Kafka's names where Kafka has them.

use jiff::{Span, SpanRelativeTo};
use pyralog_model::{ApiError, ErrorCode, Isolation, LogName};
use std::collections::BTreeMap;
use std::time::Duration;

/// The settings that a user has given, as text.
pub(crate) type GivenSettings = BTreeMap<String, String>;

pub(crate) const DEAD_LOG_KEY: &str = "errors.deadletterqueue.topic.name";
pub(crate) const START_KEY: &str = "share.auto.offset.reset";
const HOUR_MS: u64 = 3_600_000;
/// The longest backoff, and the longest delay of a release.
pub(crate) const DELAY_MS_MAX: u64 = 366 * 24 * HOUR_MS;
const VALUE_BYTES_MAX: usize = 256;

/// A setting of share groups.
#[derive(Debug, Clone, Copy)]
pub struct ShareSettingKey {
    /// Its name.
    pub name: &'static str,
    /// Its default.
    pub default: &'static str,
    /// Its values.
    pub kind: ShareSettingKind,
    /// What it does.
    pub meaning: &'static str,
}

/// The values of a setting.
#[derive(Debug, Clone, Copy)]
pub enum ShareSettingKind {
    /// A number between these two, both included.
    Number(u64, u64),
    /// `true` or `false`.
    Flag,
    /// A text.
    Text,
}

/// All settings, sorted by name.
#[rustfmt::skip]
pub const SHARE_SETTINGS: &[ShareSettingKey] = {
    use ShareSettingKind::{Flag, Number, Text};
    const fn key(name: &'static str, default: &'static str, kind: ShareSettingKind, meaning: &'static str) -> ShareSettingKey {
        ShareSettingKey { name, default, kind, meaning }
    }
    &[
        key("errors.deadletterqueue.copy.record.enable", "true", Flag, "Whether a dead letter has the key, the value and the headers of its record."),
        key(DEAD_LOG_KEY, "", Text, "The log for dead letters. Without one, a dead record is only in its own log."),
        key("pyralog.backoff.max.ms", "300000", Number(0, DELAY_MS_MAX), "The longest backoff."),
        key("pyralog.backoff.ms", "1000", Number(0, DELAY_MS_MAX), "The delay after the first failed attempt. It doubles after each further one."),
        key("pyralog.scheduled", "false", Flag, "Whether a record waits for the time in its header pyralog.deliver.at."),
        key("share.assignment.interval.ms", "0", Number(0, HOUR_MS), "It has no effect: each heartbeat gets the current assignment."),
        key("share.assignor.offload.enable", "false", Flag, "It has no effect."),
        key(START_KEY, "latest", Text, "Where the group begins in a log: earliest, latest or by_duration:PT1H."),
        key("share.delivery.count.limit", "5", Number(1, 10_000), "The attempts for a record."),
        key("share.heartbeat.interval.ms", "3000", Number(100, 60_000), "The time between the heartbeats of a member."),
        key("share.isolation.level", "read_committed", Text, "read_uncommitted also offers the records of open transactions."),
        key("share.partition.max.record.locks", "2000", Number(1, 10_000), "The most locked records of a partition."),
        key("share.record.lock.duration.ms", "30000", Number(100, 12 * HOUR_MS), "How long a worker has for a record."),
        key("share.renew.acknowledge.enable", "true", Flag, "Whether a worker may renew a lock."),
        key("share.session.timeout.ms", "45000", Number(1_000, HOUR_MS), "A member is removed after this time without a heartbeat."),
    ]
};

/// Where a group begins in a log that it has not read before.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FirstRecord {
    Earliest,
    Latest,
    NotOlderThan(Duration),
}

/// The settings with their defaults.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ShareSettings {
    pub(crate) first_record: FirstRecord,
    pub(crate) isolation: Isolation,
    pub(crate) lock: Duration,
    pub(crate) locks_max: usize,
    pub(crate) allows_renewal: bool,
    pub(crate) attempts_max: u16,
    backoff: Duration,
    backoff_max: Duration,
    pub(crate) is_scheduled: bool,
    pub(crate) dead_log: Option<LogName>,
    pub(crate) letters_have_records: bool,
    pub(crate) heartbeat_interval: Duration,
    pub(crate) session_timeout: Duration,
}

impl ShareSettings {
    /// # Errors
    /// `setting-invalid` names the setting and its values.
    pub(crate) fn parse(given: &GivenSettings) -> Result<ShareSettings, ApiError> {
        given.iter().try_for_each(|(name, value)| check(name, value))?;
        let text = |name: &str| {
            let default = find_key(name).expect("the table has this name").default;
            given.get(name).map_or(default, |it| it.trim())
        };
        let number = |name| text(name).parse::<u64>().expect("it was checked");
        let (time, flag) = (
            |name| Duration::from_millis(number(name)),
            |name| text(name).eq_ignore_ascii_case("true"),
        );
        let dead_log = Some(text(DEAD_LOG_KEY)).filter(|it| !it.is_empty()).map(LogName::for_user);
        let settings = ShareSettings {
            first_record: first_record(text(START_KEY))?,
            isolation: match text("share.isolation.level") {
                "read_committed" => Isolation::ReadCommitted,
                "read_uncommitted" => Isolation::ReadUncommitted,
                _ => Err(invalid(
                    "share.isolation.level must be read_committed or read_uncommitted",
                ))?,
            },
            lock: time("share.record.lock.duration.ms"),
            locks_max: number("share.partition.max.record.locks") as usize,
            allows_renewal: flag("share.renew.acknowledge.enable"),
            attempts_max: number("share.delivery.count.limit") as u16,
            backoff: time("pyralog.backoff.ms"),
            // A given value outranks the default of the other one.
            backoff_max: match given.contains_key("pyralog.backoff.max.ms") {
                true => time("pyralog.backoff.max.ms"),
                false => time("pyralog.backoff.max.ms").max(time("pyralog.backoff.ms")),
            },
            is_scheduled: flag("pyralog.scheduled"),
            dead_log: dead_log
                .transpose()
                .map_err(|error| invalid(format!("{DEAD_LOG_KEY}: {error}")))?,
            letters_have_records: flag("errors.deadletterqueue.copy.record.enable"),
            heartbeat_interval: time("share.heartbeat.interval.ms"),
            session_timeout: time("share.session.timeout.ms"),
        };
        if settings.session_timeout <= settings.heartbeat_interval {
            return Err(invalid(
                "share.session.timeout.ms must be greater than share.heartbeat.interval.ms",
            ));
        } else if given.contains_key("pyralog.backoff.ms")
            && settings.backoff_max < settings.backoff
        {
            return Err(invalid("pyralog.backoff.max.ms must not be less than pyralog.backoff.ms"));
        }
        Ok(settings)
    }

    /// The delay after this number of failed attempts.
    pub(crate) fn backoff_after(&self, attempts: u16) -> Duration {
        let factor = 1_u32 << attempts.saturating_sub(1).min(31);
        self.backoff.saturating_mul(factor).min(self.backoff_max)
    }
}

fn find_key(name: &str) -> Option<&'static ShareSettingKey> {
    SHARE_SETTINGS.iter().find(|key| key.name == name)
}

fn check(name: &str, value: &str) -> Result<(), ApiError> {
    let Some(key) = find_key(name) else {
        let name = name[..name.floor_char_boundary(VALUE_BYTES_MAX)].escape_debug();
        return Err(invalid(format!(
            "'{name}' is no setting of a share group; see docs/queues.md"
        )));
    };
    let expected = match (key.kind, value.trim()) {
        _ if value.len() > VALUE_BYTES_MAX => format!("at most {VALUE_BYTES_MAX} bytes long"),
        (ShareSettingKind::Number(min, max), value)
            if !value.parse::<u64>().is_ok_and(|it| (min..=max).contains(&it)) =>
        {
            format!("a number from {min} to {max}")
        }
        (ShareSettingKind::Flag, value) if value.to_ascii_lowercase().parse::<bool>().is_err() => {
            "true or false".to_owned()
        }
        _ => return Ok(()),
    };
    Err(invalid(format!("{name} must be {expected}")))
}

fn first_record(text: &str) -> Result<FirstRecord, ApiError> {
    let age = || {
        let span: Span = text.strip_prefix("by_duration:")?.parse().ok()?;
        span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?.try_into().ok()
    };
    match text {
        "earliest" => Ok(FirstRecord::Earliest),
        "latest" => Ok(FirstRecord::Latest),
        _ => age().map(FirstRecord::NotOlderThan).ok_or_else(|| {
            invalid("share.auto.offset.reset must be earliest, latest, or a time such as by_duration:PT1H")
        }),
    }
}

pub(crate) fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::SettingInvalid, message.into())
}

#[cfg(test)]
pub(crate) fn given(pairs: &[(&str, &str)]) -> GivenSettings {
    pairs.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_backoff_doubles_up_to_its_limit() {
        let settings = ShareSettings::parse(&given(&[("pyralog.backoff.ms", "1000")])).unwrap();
        let seconds = [1, 2, 3, 9, 10, 10_000].map(|it| settings.backoff_after(it).as_secs());
        assert_eq!(seconds, [1, 2, 4, 256, 300, 300]);
    }

    /// Stored groups have such settings, and their shard must load.
    #[test]
    fn a_limit_below_the_default_backoff_is_valid() {
        let settings = ShareSettings::parse(&given(&[("pyralog.backoff.max.ms", "500")])).unwrap();
        assert_eq!(settings.backoff_after(1), Duration::from_millis(500));
    }

    #[test]
    fn a_bad_value_is_refused_with_the_name_of_its_setting() {
        for (name, value) in [
            ("share.delivery.count.limit", "0"),
            ("share.record.lock.duration.ms", "30s"),
            ("share.auto.offset.reset", "by_duration:-PT1H"),
            ("share.isolation.level", "serializable"),
            ("share.session.timeout.ms", "2000"),
            ("pyralog.scheduled", "yes"),
            (DEAD_LOG_KEY, "__groups"),
            ("consumer.session.timeout.ms", "1"),
        ] {
            let error = ShareSettings::parse(&given(&[(name, value)])).unwrap_err();
            assert!(error.message.contains(name), "{error}");
        }
        assert_eq!(
            first_record("by_duration:P1DT1S"),
            Ok(FirstRecord::NotOlderThan(Duration::from_secs(86_401)))
        );
    }
}
