//! The failure detector of one link, as a state machine without I/O.
//!
//! ```text
//!   bytes arrived ──▶ Heard ─┐
//!   timer fired ────▶ Tick ──┴─▶ step ──▶ SendHeartbeat | Suspect | Trust | WakeAt
//! ```
//!
//! Any byte shows that the peer is alive, so a busy link needs no heartbeats. On a quiet link
//! the detector sends heartbeats. When the peer stays silent, it is suspected until it is
//! heard again.
//!
//! A late tick means that this process was paused, not the peer. Silence is then counted from
//! the moment when the process continued.

use pyralog_env::MonotonicTime;
use std::time::Duration;

#[cfg(test)]
mod tests;

/// A node with at most this many links does not delay its heartbeats.
const QUICK_LINKS_MAX: usize = 10;
const DELAY_PER_LINK: Duration = Duration::from_millis(75);
/// A link ends after ten seconds of silence.
const DELAY_MAX: Duration = Duration::from_millis(5_000);
/// Delayed heartbeats are sent in groups, this many during one delay.
const TICKS_PER_DELAY: u32 = 5;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DetectorSettings {
    /// The silence before a heartbeat, and between heartbeats.
    heartbeat_after: Duration,
    /// The silence after which the peer is suspected.
    suspect_after: Duration,
    /// Heartbeats are sent early, at multiples of this time.
    tick: Duration,
}

impl DetectorSettings {
    /// For the node that dialled.
    pub(crate) const OUTBOUND: DetectorSettings = DetectorSettings {
        heartbeat_after: Duration::from_millis(500),
        suspect_after: Duration::from_secs(2),
        tick: Duration::ZERO,
    };

    /// For the node that accepted. Normally it hears the heartbeats of the other node and sends
    /// none itself.
    pub(crate) const INBOUND: DetectorSettings =
        DetectorSettings { heartbeat_after: Duration::from_secs(1), ..DetectorSettings::OUTBOUND };

    /// A tick that is later than this shows that the process was paused.
    fn pause_min(&self) -> Duration {
        self.heartbeat_after.min(DetectorSettings::INBOUND.heartbeat_after)
    }

    /// The settings for a link of a node that has this many links.
    pub(crate) fn for_link_count(self, links: usize) -> DetectorSettings {
        let delay = heartbeat_delay(links);
        DetectorSettings {
            heartbeat_after: self.heartbeat_after + delay,
            suspect_after: self.suspect_after + delay,
            tick: delay / TICKS_PER_DELAY,
        }
    }
}

/// How much later than usual a node with this many links sends heartbeats. So their total rate does not
/// grow with the cluster. The nodes of a circle notice a silent node by their Raft heartbeats anyway.
pub(crate) fn heartbeat_delay(links: usize) -> Duration {
    let further = u32::try_from(links.saturating_sub(QUICK_LINKS_MAX)).unwrap_or(u32::MAX);
    DELAY_PER_LINK.saturating_mul(further).min(DELAY_MAX)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DetectorEvent {
    /// The last bytes from the peer arrived at this time.
    Heard(MonotonicTime),
    /// The time of the last `WakeAt` has come.
    Tick,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DetectorAction {
    SendHeartbeat,
    /// The peer is silent.
    Suspect,
    /// The suspected peer was heard again.
    Trust,
    /// Send a `Tick` at this time. Replaces the last `WakeAt`.
    WakeAt(MonotonicTime),
}

#[derive(Debug, Clone)]
pub(crate) struct FailureDetector {
    settings: DetectorSettings,
    last_heard: MonotonicTime,
    last_heartbeat: Option<MonotonicTime>,
    wake: MonotonicTime,
    is_suspected: bool,
}

impl FailureDetector {
    /// The detector of a link that was opened at `now`.
    pub(crate) fn new(
        settings: DetectorSettings,
        now: MonotonicTime,
        actions: &mut Vec<DetectorAction>,
    ) -> FailureDetector {
        let wake = now + settings.heartbeat_after;
        actions.push(DetectorAction::WakeAt(wake));
        FailureDetector {
            settings,
            last_heard: now,
            last_heartbeat: None,
            wake,
            is_suspected: false,
        }
    }

    /// Changes the settings, unless the peer is late already. It would get no time for a heartbeat.
    pub(crate) fn adjust(&mut self, now: MonotonicTime, settings: DetectorSettings) {
        if now.since(self.last_heard) <= settings.heartbeat_after {
            self.settings = settings;
        }
    }

    pub(crate) fn is_suspected(&self) -> bool {
        self.is_suspected
    }

    pub(crate) fn step(
        &mut self,
        now: MonotonicTime,
        event: DetectorEvent,
        actions: &mut Vec<DetectorAction>,
    ) {
        match event {
            DetectorEvent::Heard(at) => self.on_heard(at.min(now), actions),
            DetectorEvent::Tick => self.on_tick(now, actions),
        }
    }

    fn on_heard(&mut self, at: MonotonicTime, actions: &mut Vec<DetectorAction>) {
        if at <= self.last_heard {
            return;
        }
        self.last_heard = at;
        if std::mem::take(&mut self.is_suspected) {
            actions.push(DetectorAction::Trust);
        }
    }

    fn on_tick(&mut self, now: MonotonicTime, actions: &mut Vec<DetectorAction>) {
        if !self.is_suspected && now.since(self.wake) > self.settings.pause_min() {
            // This process was paused: bytes from the peer may still be unread.
            let silent_since = self.last_heard.max(self.wake);
            let paused = now - silent_since;
            self.last_heard = silent_since + paused.saturating_sub(self.settings.heartbeat_after);
        }
        if !self.is_suspected && now.since(self.last_heard) >= self.settings.suspect_after {
            self.is_suspected = true;
            actions.push(DetectorAction::Suspect);
        }
        if now >= self.next_heartbeat() {
            self.last_heartbeat = Some(now);
            actions.push(DetectorAction::SendHeartbeat);
        }
        self.wake = self.next_heartbeat();
        if !self.is_suspected {
            self.wake = self.wake.min(self.last_heard + self.settings.suspect_after);
        }
        actions.push(DetectorAction::WakeAt(self.wake));
    }

    fn next_heartbeat(&self) -> MonotonicTime {
        let last = self.last_heartbeat.map_or(self.last_heard, |last| last.max(self.last_heard));
        (last + self.settings.heartbeat_after).round_down(self.settings.tick)
    }
}
