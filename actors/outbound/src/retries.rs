//! Decides whether a request is sent again, and when. This is a state machine without I/O.

use crate::request::REPEATED_HEADER;
use crate::{AttemptError, HttpFailure, HttpResponse, HttpResult};
use reqwest::StatusCode;
use std::time::{Duration, UNIX_EPOCH};

/// The pause between attempts doubles up to this value. A service can ask for a longer one.
pub const RETRY_PAUSE_MAX: Duration = Duration::from_secs(30);
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(100);
/// A service answers this while it executes an earlier attempt with the same `Idempotency-Key`.
const CONFLICT: u16 = 409;
/// A conflict that lasts for this time probably has another cause.
const CONFLICT_TIME_MAX_MS: i64 = 10 * 60 * 1_000;

/// The attempts of one request.
#[derive(Debug)]
pub struct RequestRetries<'a> {
    service: &'a str,
    deadline_ms: i64,
    /// True if the service may have executed an earlier attempt.
    may_be_executed: bool,
    /// The next pause, before its limits and its jitter are applied.
    backoff: Duration,
    /// All attempts since this time have got 409.
    conflicts_since_ms: Option<i64>,
}

/// What follows an attempt.
#[derive(Debug, PartialEq, Eq)]
pub enum AfterAttempt {
    /// The actor gets this result.
    Finish(HttpResult),
    /// The request is sent again.
    Repeat {
        /// The time until then.
        pause: Duration,
        /// Why the attempt has failed.
        cause: String,
    },
}

impl<'a> RequestRetries<'a> {
    /// For a request to `host:port` that was never sent. Its repeats end at `deadline_ms`, since 1970.
    pub fn new(service: &'a str, deadline_ms: i64) -> RequestRetries<'a> {
        RequestRetries {
            service,
            deadline_ms,
            may_be_executed: false,
            backoff: Duration::ZERO,
            conflicts_since_ms: None,
        }
    }

    /// Continues with this backoff after attempts whose outcome is unknown.
    pub fn resume(&mut self, backoff: Duration) {
        (self.may_be_executed, self.backoff) = (true, backoff);
    }

    /// `random` shortens the pause by up to half, so that the requests of an outage do not return together.
    pub fn after(
        &mut self,
        attempt: Result<HttpResponse, AttemptError>,
        now_ms: i64,
        random: u64,
    ) -> AfterAttempt {
        let is_conflict = attempt.as_ref().is_ok_and(|response| response.status == CONFLICT);
        self.conflicts_since_ms = is_conflict.then(|| self.conflicts_since_ms.unwrap_or(now_ms));
        let (cause, asked) = match attempt {
            Ok(response) if self.repeats(response.status) => {
                self.may_be_executed |= response.status >= 500;
                let status = StatusCode::from_u16(response.status);
                let status = status.map_or(response.status.to_string(), |it| it.to_string());
                (format!("the service has answered {status}"), retry_after(&response, now_ms))
            }
            Ok(mut response) => {
                if self.may_be_executed {
                    response.headers.push((REPEATED_HEADER.to_owned(), "true".to_owned()));
                }
                return AfterAttempt::Finish(Ok(response));
            }
            Err(AttemptError::Final(cause)) => {
                return AfterAttempt::Finish(Err(HttpFailure(cause)));
            }
            Err(AttemptError::NotSent(cause)) => (cause, None),
            Err(AttemptError::Transient(cause)) => {
                self.may_be_executed = true;
                (cause, None)
            }
        };
        let end_ms = self.conflicts_since_ms.map_or(i64::MAX, |it| it + CONFLICT_TIME_MAX_MS);
        let (left, asked) =
            (time_between(now_ms, self.deadline_ms.min(end_ms)), asked.unwrap_or_default());
        if left <= asked {
            let end =
                if left.is_zero() { "is over" } else { "ends before the service's Retry-After" };
            return AfterAttempt::Finish(Err(HttpFailure(format!(
                "the time for retries {end}; the last attempt at {} has failed: {cause}",
                self.service
            ))));
        }
        let backoff = self.backoff.clamp(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX);
        let jitter = backoff * (random % 1_000) as u32 / 2_000;
        self.backoff = backoff * 2;
        AfterAttempt::Repeat { pause: (backoff - jitter).max(asked + jitter).min(left), cause }
    }

    fn repeats(&self, status: u16) -> bool {
        is_transient_status(status) || status == CONFLICT && self.may_be_executed
    }
}

/// True for a status that is never the result of a request.
pub(crate) fn is_transient_status(status: u16) -> bool {
    matches!(status, 408 | 425 | 429 | 500..600)
}

/// The header has seconds or a date. A date counts from the response's `Date`, because clocks differ.
fn retry_after(response: &HttpResponse, now_ms: i64) -> Option<Duration> {
    let text = response.header("retry-after")?;
    // Some services send fractions, such as `2.0`.
    if let Ok(seconds) = text.parse::<f64>() {
        return Duration::try_from_secs_f64(seconds).ok();
    }
    let now_ms = response.header("date").and_then(date_ms).unwrap_or(now_ms);
    Some(time_between(now_ms, date_ms(text)?))
}

fn date_ms(text: &str) -> Option<i64> {
    let time = httpdate::parse_http_date(text).ok()?.duration_since(UNIX_EPOCH).ok()?;
    time.as_millis().try_into().ok()
}

fn time_between(from_ms: i64, to_ms: i64) -> Duration {
    Duration::from_millis(to_ms.saturating_sub(from_ms).try_into().unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use AfterAttempt::{Finish, Repeat};

    const DEADLINE_MS: i64 = 600_000;

    fn retries() -> RequestRetries<'static> {
        RequestRetries::new("pay:80", DEADLINE_MS)
    }

    fn response(status: u16, headers: &[(&str, &str)]) -> HttpResponse {
        let headers = headers.iter().map(|(name, value)| ((*name).into(), (*value).into()));
        HttpResponse { status, headers: headers.collect(), body: Vec::new() }
    }

    fn pause_ms(next: AfterAttempt) -> u128 {
        let Repeat { pause, .. } = next else { panic!("{next:?}") };
        pause.as_millis()
    }

    #[test]
    fn a_conflict_is_the_result_if_no_attempt_was_executed() {
        let mut retries = retries();
        assert_eq!(
            pause_ms(retries.after(Err(AttemptError::NotSent("refused".into())), 0, 0)),
            100
        );
        let pauses = [408, 425, 429].map(|it| pause_ms(retries.after(Ok(response(it, &[])), 0, 0)));
        assert_eq!(pauses, [200, 400, 800]);
        assert_eq!(retries.after(Ok(response(409, &[])), 0, 0), Finish(Ok(response(409, &[]))));
    }

    #[test]
    fn an_unknown_outcome_never_looks_like_a_refusal() {
        for first in [Ok(response(504, &[])), Err(AttemptError::Transient("timed out".into()))] {
            let mut retries = retries();
            retries.after(first, 0, 0);
            let mut after = |status, now_ms| retries.after(Ok(response(status, &[])), now_ms, 0);
            assert_eq!([429, 409].map(|status| pause_ms(after(status, 0))), [200, 400]);
            assert!(
                matches!(after(409, DEADLINE_MS), Finish(Err(it)) if it.0.ends_with("409 Conflict"))
            );
            assert!(matches!(after(401, 0), Finish(Ok(it)) if it.is_repeated()));
        }
    }

    #[test]
    fn a_lasting_conflict_ends_as_an_error_before_the_deadline() {
        let mut retries = RequestRetries::new("pay:80", i64::MAX);
        retries.resume(Duration::ZERO);
        let mut after = |now_ms| retries.after(Ok(response(409, &[])), now_ms, 0);
        assert_eq!([5, 600_000].map(|now_ms| pause_ms(after(now_ms))), [100, 5]);
        assert!(matches!(after(600_005), Finish(Err(_))));
    }

    #[test]
    fn no_repeat_comes_before_the_time_that_the_service_names() {
        let after = |value, date, random| {
            let headers = [("retry-after", value), ("date", date)];
            retries().after(Ok(response(429, &headers)), 1_000, random)
        };
        for (value, date, expected_ms) in [
            ("120", "", 120_000),
            (" 2.5 ", "", 2_500),
            ("Thu, 01 Jan 1970 00:00:09 GMT", "", 8_000),
            ("Sun, 03 Jan 2027 10:00:07 GMT", "Sun, 03 Jan 2027 10:00:00 GMT", 7_000),
            ("Thu, 01 Jan 1970 00:00:00 GMT", "", 100),
            ("-1", "", 100),
            ("NaN", "", 100),
            ("soon", "", 100),
        ] {
            assert_eq!(pause_ms(after(value, date, 0)), expected_ms, "{value}");
        }
        assert_eq!(pause_ms(after("8", "", 999)), 8_049);
        assert!(matches!(after("600", "", 0), Finish(Err(it)) if it.0.contains("Retry-After")));
    }
}
