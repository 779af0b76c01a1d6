//! The loop that all periodic jobs share: rounds, pauses, wake-ups and errors.

use std::future::pending;
use std::time::Duration;

use futures::FutureExt;
use ractor::ActorProcessingErr;
use tokio::time::{sleep, timeout};

use crate::{ChildSpec, Vitals};

/// The time between two rounds of a [`PeriodicJob`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JobPause {
    /// No wake-up ends this pause.
    Exactly(Duration),
    /// A wake-up ends this pause early.
    AtMost(Duration),
    /// Only a wake-up ends this pause.
    UntilWoken,
}

/// The result of a round. The tree shows an error, and the job goes on.
pub type JobResult = Result<(), ActorProcessingErr>;

/// Work that a node repeats. The job owns its state, and a restart creates it again.
pub trait PeriodicJob: Send + 'static {
    /// Runs one round. A stop can cancel it at any `await`.
    fn run(&mut self, vitals: &Vitals) -> impl Future<Output = JobResult> + Send;

    /// The pause after a round.
    fn pause(&self) -> JobPause;

    /// The pause after a failed round. `last` is the pause after the previous round if that has failed too, and
    /// otherwise zero.
    fn pause_after_error(&self, _error: &ActorProcessingErr, _last: Duration) -> JobPause {
        self.pause()
    }

    /// Returns when the job has new work.
    fn woken(&mut self) -> impl Future<Output = ()> + Send {
        pending()
    }
}

impl ChildSpec {
    /// A worker that runs a job. `create` is called for every run, and may wait for what the job needs.
    pub fn job<C, J, Fut>(
        id: impl Into<String>,
        kind: &'static str,
        context: &C,
        create: fn(C) -> Fut,
    ) -> ChildSpec
    where
        C: Clone + Send + Sync + 'static,
        J: PeriodicJob,
        Fut: Future<Output = J> + Send + 'static,
    {
        let context = context.clone();
        ChildSpec::task(id, kind, move |child| {
            Ok(create(context.clone()).then(move |job| run_job(job, child.vitals())))
        })
    }
}

/// Runs a job until the future is dropped. [`ChildSpec::job`] does this on the runtime of the supervisor.
pub async fn run_job(mut job: impl PeriodicJob, vitals: Vitals) -> JobResult {
    let mut error_pause = None;
    loop {
        let result = job.run(&vitals).await;
        vitals.handled();
        let pause = match &result {
            Ok(()) => {
                if error_pause.is_some() {
                    vitals.set_state("running");
                }
                job.pause()
            }
            Err(error) => {
                vitals.set_state("retrying");
                vitals.set_last_error(&error.to_string());
                job.pause_after_error(error, error_pause.unwrap_or_default())
            }
        };
        let time = match pause {
            JobPause::Exactly(time) => sleep(time).map(|()| time).await,
            JobPause::AtMost(time) => timeout(time, job.woken()).map(|_| time).await,
            JobPause::UntilWoken => job.woken().map(|()| Duration::MAX).await,
        };
        error_pause = result.is_err().then_some(time);
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::mpsc;

    use super::*;
    use crate::Backoff;

    /// Fails in the rounds 2 to 4 and 6, and reports what it is asked to do.
    struct Flaky {
        rounds: u32,
        events: mpsc::UnboundedSender<String>,
    }

    impl PeriodicJob for Flaky {
        async fn run(&mut self, vitals: &Vitals) -> JobResult {
            self.rounds += 1;
            self.events.send(vitals.snapshot().state)?;
            match self.rounds {
                2..=4 | 6 => Err(format!("round {}", self.rounds).into()),
                8 => pending().await,
                _ => Ok(()),
            }
        }

        fn pause(&self) -> JobPause {
            JobPause::AtMost(Duration::from_secs(3_600))
        }

        fn pause_after_error(&self, _: &ActorProcessingErr, last: Duration) -> JobPause {
            self.events.send(format!("{last:?}")).unwrap();
            let (first, max) = (Duration::from_millis(1), Duration::from_millis(3));
            JobPause::Exactly(Backoff { first, max }.after(last))
        }

        async fn woken(&mut self) {
            self.events.send("woken".to_owned()).unwrap();
        }
    }

    #[pyralog_scheduler::test]
    async fn errors_cause_a_backoff_that_only_a_success_ends() {
        let ((events, mut received), vitals) = (mpsc::unbounded_channel(), Vitals::default());
        tokio::spawn(run_job(Flaky { rounds: 0, events }, vitals.clone()));
        let expected = "running woken running 0ns retrying 1ms retrying 2ms retrying woken \
                        running 0ns retrying woken running";
        for event in expected.split(' ') {
            let next = timeout(Duration::from_secs(10), received.recv()).await;
            assert_eq!(next.unwrap().unwrap(), event);
        }
        let snapshot = vitals.snapshot();
        assert_eq!((snapshot.handled, snapshot.last_error.as_deref()), (7, Some("round 6")));
    }
}
