//! Reads the cookie, the certificates and the keys of the OpenID provider again, and corrects the subjects of denials.

use crate::Access;
use pyralog_behaviour::{ChildSpec, JobPause, JobResult, PeriodicJob, Vitals};
use pyralog_shen::Shen;
use std::future::ready;
use std::time::Duration;

const RELOAD_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Clone)]
struct ReloadJob {
    access: Access,
    shen: Option<Shen>,
    /// The errors of the last round, which are not logged again.
    logged: Vec<String>,
}

pub(crate) fn reload_child(access: &Access, shen: Option<Shen>) -> ChildSpec {
    let job = ReloadJob { access: access.clone(), shen, logged: Vec::new() };
    ChildSpec::job("access", "access", &job, ready)
}

impl PeriodicJob for ReloadJob {
    async fn run(&mut self, _: &Vitals) -> JobResult {
        let reloaded = self.reload().await;
        if let Some(shen) = &self.shen {
            self.access.correct_denials(shen).await?;
        }
        reloaded
    }

    fn pause(&self) -> JobPause {
        JobPause::Exactly(RELOAD_INTERVAL)
    }
}

impl ReloadJob {
    async fn reload(&mut self) -> JobResult {
        let Some(trust) = self.access.trust().cloned() else { return Ok(()) };
        let now_ms = self.access.now_ms();
        let errors = tokio::task::spawn_blocking(move || trust.reload(now_ms)).await?;
        let mut errors: Vec<_> = errors.iter().map(ToString::to_string).collect();
        if let Some(oidc) = &self.access.0.settings.oidc {
            errors.extend(oidc.refresh().await.err());
        }
        for error in errors.iter().filter(|error| !self.logged.contains(*error)) {
            tracing::error!("{error}; the node keeps what it has read before");
        }
        self.logged = errors;
        if self.logged.is_empty() { Ok(()) } else { Err(self.logged.join("; ").into()) }
    }
}
