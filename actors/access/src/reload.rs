//! Reads the cookie, the certificates and the keys of the OpenID provider again.

use crate::Access;
use pyralog_behaviour::{ChildSpec, JobPause, JobResult, PeriodicJob, Vitals};
use std::future::ready;
use std::time::Duration;

const RELOAD_INTERVAL: Duration = Duration::from_secs(10);

struct ReloadJob {
    access: Access,
    /// The errors of the last round, which are not logged again.
    logged: Vec<String>,
}

pub(crate) fn reload_child(access: &Access) -> ChildSpec {
    let create = |access| ready(ReloadJob { access, logged: Vec::new() });
    ChildSpec::job("access", "access", access, create)
}

impl PeriodicJob for ReloadJob {
    async fn run(&mut self, _: &Vitals) -> JobResult {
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

    fn pause(&self) -> JobPause {
        JobPause::Exactly(RELOAD_INTERVAL)
    }
}
