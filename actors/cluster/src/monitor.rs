//! Monitoring one link: this sends heartbeats and sets the link's state as the detector
//! decides.

use crate::LinkCallError;
use crate::connection::LinkState;
use crate::detector::{DetectorAction, DetectorEvent, DetectorSettings, FailureDetector};
use crate::link::Link;
use crate::links::LinkContext;
use pyralog_env::MonotonicTime;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

/// From the end of the preamble until the session is ready.
const OPEN_TIMEOUT: Duration = Duration::from_secs(5);

/// After this many consecutive heartbeats without a router at the peer, the link is closed.
const HEARTBEATS_WITHOUT_ROUTER_MAX: u32 = 10;

/// Closes the link and removes it from the table when dropped.
pub(crate) struct LinkGuard {
    pub link: Arc<Link>,
    links: Arc<LinkContext>,
}

impl Drop for LinkGuard {
    fn drop(&mut self) {
        self.links.table.remove(&self.link);
    }
}

impl LinkGuard {
    pub(crate) fn new(links: Arc<LinkContext>, link: Arc<Link>) -> LinkGuard {
        LinkGuard { link, links }
    }

    /// Waits until the session is ready. Returns false when it takes too long or fails.
    pub(crate) async fn wait_until_open(&self) -> bool {
        let mut states = self.link.connection.watch_state();
        let opened = states.wait_for(|state| *state != LinkState::Opening);
        let opened = timeout(OPEN_TIMEOUT, opened).await;
        matches!(opened, Ok(Ok(state)) if *state != LinkState::Ended)
    }

    /// Monitors the link until it has ended.
    pub(crate) async fn monitor(&self) {
        let connection = &self.link.connection;
        let settings = match self.link.is_outbound {
            true => DetectorSettings::OUTBOUND,
            false => DetectorSettings::INBOUND,
        };
        let mut actions = Vec::new();
        let detector = FailureDetector::new(settings, connection.now(), &mut actions);
        let wake = connection.now();
        let mut monitor =
            LinkMonitor { guard: self, detector, wake, heartbeat: None, without_router: 0 };
        loop {
            monitor.perform(&mut actions).await;
            let wait = monitor.wake.since(connection.now());
            let is_suspected = monitor.detector.is_suspected();
            tokio::select! {
                () = connection.wait_until_ended() => return,
                () = sleep(wait) => (),
                () = connection.wait_for_bytes(), if is_suspected => (),
            }
            let now = connection.now();
            let heard = DetectorEvent::Heard(connection.last_heard());
            monitor.detector.step(now, heard, &mut actions);
            monitor.detector.adjust(now, settings.for_link_count(self.links.table.len()));
            if now >= monitor.wake {
                monitor.detector.step(now, DetectorEvent::Tick, &mut actions);
            }
        }
    }

    fn start_heartbeat(&self) -> HeartbeatTask {
        let (link, local) = (self.link.clone(), self.links.identity.get());
        HeartbeatTask(tokio::spawn(async move {
            link.heartbeat(&local).await != Err(LinkCallError::Down)
        }))
    }
}

struct LinkMonitor<'a> {
    guard: &'a LinkGuard,
    detector: FailureDetector,
    wake: MonotonicTime,
    /// The last heartbeat. The next one is sent only after it has ended.
    heartbeat: Option<HeartbeatTask>,
    /// Consecutive heartbeats that found no router.
    without_router: u32,
}

/// Returns whether the peer had a router. Aborted when dropped.
struct HeartbeatTask(JoinHandle<bool>);

impl Drop for HeartbeatTask {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl LinkMonitor<'_> {
    async fn perform(&mut self, actions: &mut Vec<DetectorAction>) {
        let connection = &self.guard.link.connection;
        for action in actions.drain(..) {
            match action {
                DetectorAction::WakeAt(wake) => self.wake = wake,
                DetectorAction::Suspect => connection.set_state(LinkState::Silent),
                DetectorAction::Trust => connection.set_state(LinkState::Up),
                DetectorAction::SendHeartbeat => {
                    if self.heartbeat.as_ref().is_some_and(|last| !last.0.is_finished()) {
                        continue;
                    }
                    if let Some(mut last) = self.heartbeat.take() {
                        let found_router = (&mut last.0).await.unwrap_or(false);
                        self.without_router =
                            if found_router { 0 } else { self.without_router + 1 };
                    }
                    if self.without_router >= HEARTBEATS_WITHOUT_ROUTER_MAX {
                        connection.close();
                    }
                    self.heartbeat = Some(self.guard.start_heartbeat());
                }
            }
        }
    }
}
