//! Repeats a step of work that counts only as a whole. With thousands of steps, a small share of failed requests would
//! never let such work end.

use pyralog_model::{ApiError, ErrorCode};
use std::time::Duration;
use tokio::time::Instant;

/// So often such a step is tried.
pub const STEP_ATTEMPTS: usize = 4;
/// No attempt begins after this time, so the error of a bucket that hangs is not delayed.
const RETRY_PERIOD: Duration = Duration::from_secs(1);

/// Repeats a step while the bucket fails it.
pub async fn with_retries<T, F>(step: impl Fn() -> F) -> Result<T, ApiError>
where
    F: Future<Output = Result<T, ApiError>>,
{
    let deadline = Instant::now() + RETRY_PERIOD;
    for _ in 1..STEP_ATTEMPTS {
        match step().await {
            Err(error) if error.code == ErrorCode::TierUnavailable && Instant::now() < deadline => {
            }
            result => return result,
        }
    }
    step().await
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;
    use std::future::ready;

    #[pyralog_scheduler::test]
    async fn only_failures_of_the_bucket_are_repeated() {
        for (code, failures, expected) in [
            (ErrorCode::TierUnavailable, 3, (true, 4)),
            (ErrorCode::TierUnavailable, 9, (false, 4)),
            (ErrorCode::StorageCorrupt, 1, (false, 1)),
        ] {
            let calls = Cell::new(0);
            let step = || {
                calls.set(calls.get() + 1);
                ready((calls.get() > failures).then_some(()).ok_or(ApiError::new(code, "failed")))
            };
            assert_eq!((with_retries(step).await.is_ok(), calls.get()), expected);
        }
    }
}
