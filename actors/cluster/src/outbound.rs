//! Outbound links: one child per endpoint dials it, monitors the link, and dials again.
//!
//! ```text
//!          ┌── wait 50 ms … 1 s ◀── refused, failed ──┐
//!          ▼                                          │
//!      connect ──▶ preamble ──▶ session ──▶ up ──▶ ended
//!                     │ already linked                ▲
//!                     └────▶ use that link ───────────┘
//! ```

use crate::children::PEERS;
use crate::connect::{self, ConnectError};
use crate::connection::LinkState;
use crate::link::Link;
use crate::links::LinkContext;
use crate::monitor::LinkGuard;
use crate::network::NodeSocket;
use crate::peer::{PeerHandle, PeerState};
use crate::{LinkRefusal, PeerIdentity};
use pyralog_behaviour::{ChildContext, ChildSpec, StartChildError, SupervisorMessage, Vitals};
use pyralog_env::Entropy;
use ractor::{ActorProcessingErr, call_t};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const RECONNECT_DELAY_FIRST: Duration = Duration::from_millis(50);
/// Short, so that a restarted peer is linked before people notice.
const RECONNECT_DELAY_MAX: Duration = Duration::from_secs(1);
/// After a link has been up for this long, the delays start again from the first.
const STABLE_AFTER: Duration = Duration::from_secs(5);

/// How long a child may take to start, in milliseconds.
const START_TIMEOUT_MS: u64 = 5_000;

/// The child that keeps a link to `peer`.
pub(crate) fn outbound_link_child(links: &Arc<LinkContext>, peer: PeerHandle) -> ChildSpec {
    let links = links.clone();
    ChildSpec::task(child_id(&peer), "link-dialler", move |context| {
        let vitals = context.vitals();
        let observed = peer.clone();
        vitals.refresh_with(move |vitals| describe_peer(&observed, vitals));
        let link = OutboundLink::new(links.clone(), peer.clone(), vitals);
        Ok(async move { link.run().await })
    })
}

/// Paths are made of ids, so an id must not contain a slash.
fn child_id(peer: &PeerHandle) -> String {
    format!("to-{}", peer.endpoint().replace('/', "_"))
}

fn describe_peer(peer: &PeerHandle, vitals: &Vitals) {
    if let Some(link) = peer.link() {
        link.describe(vitals);
    }
    vitals.set_state(match peer.state() {
        PeerState::Connecting { attempt, .. } => {
            vitals.set_detail("attempt", attempt.to_string());
            "connecting"
        }
        PeerState::Up { .. } => "up",
        PeerState::Silent { .. } => "silent",
        PeerState::Refused { code, .. } => {
            vitals.set_detail("refusal", code.to_string());
            "refused"
        }
    });
}

struct OutboundLink {
    links: Arc<LinkContext>,
    peer: PeerHandle,
    vitals: Vitals,
    attempt: u32,
    last_error: Option<String>,
    /// The last reason in the log. The same reason is not logged twice in a row.
    logged_reason: Option<String>,
}

impl Drop for OutboundLink {
    fn drop(&mut self) {
        self.peer.set_link(None);
        self.peer.set_state(PeerState::Connecting { attempt: 0, last_error: None });
    }
}

impl OutboundLink {
    fn new(links: Arc<LinkContext>, peer: PeerHandle, vitals: Vitals) -> OutboundLink {
        OutboundLink { links, peer, vitals, attempt: 0, last_error: None, logged_reason: None }
    }

    /// Never returns.
    async fn run(mut self) -> Result<(), ActorProcessingErr> {
        loop {
            self.attempt = self.attempt.saturating_add(1);
            self.vitals.handled();
            if !matches!(self.peer.state(), PeerState::Refused { .. }) {
                self.set_connecting();
            }
            match connect(&self.links, self.peer.endpoint()).await {
                Ok((link, stream)) => self.use_own_link(link, stream).await,
                Err(ConnectError::AlreadyLinked(identity)) => self.use_inbound(*identity).await,
                Err(error) => self.on_connect_error(error),
            }
            let delay = reconnect_delay(self.attempt, &*self.links.entropy);
            tokio::time::sleep(delay).await;
        }
    }

    /// Monitors a link that this node dialled until it ends.
    async fn use_own_link(&mut self, guard: LinkGuard, stream: NodeSocket) {
        let link = guard.link.clone();
        self.links.start_session(&link, stream);
        if !guard.wait_until_open().await {
            return self.retry("the session did not open");
        }
        tokio::select! {
            () = guard.monitor() => (),
            () = self.publish_state(&link) => (),
        }
        self.on_link_ended(&link);
    }

    /// The peer has dialled this node, and its link serves both directions. The child of the
    /// inbound link monitors it.
    async fn use_inbound(&mut self, identity: PeerIdentity) {
        let Some(link) = self.links.table.find(identity.store, identity.boot) else {
            return self.retry("the peer has not noticed yet that the last link ended");
        };
        self.publish_state(&link).await;
        self.on_link_ended(&link);
    }

    /// Copies the state of the link to the peer's handle until the link ends.
    async fn publish_state(&mut self, link: &Arc<Link>) {
        let mut states = link.connection.watch_state();
        loop {
            let identity = link.identity();
            let state = *states.borrow_and_update();
            match state {
                LinkState::Opening => (),
                LinkState::Up => {
                    self.peer.set_link(Some(link.clone()));
                    self.set_up(identity);
                }
                LinkState::Silent => {
                    tracing::warn!(peer = self.peer.endpoint(), "the peer is silent");
                    self.peer.set_state(PeerState::Silent { identity });
                }
                LinkState::Ended => return,
            }
            // The link holds the sender, so this cannot fail.
            let _ = states.changed().await;
        }
    }

    fn set_up(&mut self, identity: PeerIdentity) {
        if !matches!(self.peer.state(), PeerState::Up { .. }) {
            let store = identity.store;
            tracing::info!(peer = self.peer.endpoint(), %store, "linked");
        }
        self.peer.set_state(PeerState::Up { identity });
        (self.last_error, self.logged_reason) = (None, None);
    }

    fn set_connecting(&self) {
        let (attempt, last_error) = (self.attempt, self.last_error.clone());
        self.peer.set_state(PeerState::Connecting { attempt, last_error });
    }

    fn on_link_ended(&mut self, link: &Link) {
        self.peer.set_link(None);
        if self.links.clock.monotonic().since(link.opened) >= STABLE_AFTER {
            self.attempt = 0;
        }
        self.retry("the link ended");
    }

    fn on_connect_error(&mut self, error: ConnectError) {
        let reason = error.to_string();
        match error.refusal() {
            Some(code) if code != LinkRefusal::TooManyConnections => {
                self.log(&reason, !code.is_transient());
                self.last_error = Some(reason.clone());
                self.peer.set_state(PeerState::Refused { code, reason });
            }
            _ => self.retry(&reason),
        }
    }

    fn retry(&mut self, reason: &str) {
        self.log(reason, false);
        self.last_error = Some(reason.to_owned());
        self.set_connecting();
    }

    fn log(&mut self, reason: &str, is_warning: bool) {
        self.vitals.set_last_error(reason);
        if self.logged_reason.as_deref() == Some(reason) {
            return;
        }
        self.logged_reason = Some(reason.to_owned());
        let peer = self.peer.endpoint();
        match is_warning {
            true => tracing::warn!(peer, reason, "no link"),
            false => tracing::info!(peer, reason, "no link"),
        }
    }
}

/// Connects to `endpoint` and runs the preamble. The name is looked up each time, because the
/// node may have moved.
async fn connect(
    links: &Arc<LinkContext>,
    endpoint: &str,
) -> Result<(LinkGuard, NodeSocket), ConnectError> {
    let (mut stream, address) = connect::connect_socket(links, endpoint).await?;
    let link = connect::dial_link(links, &mut stream, address).await?;
    Ok((link, stream))
}

/// The delay after attempt `attempt`: doubled each time, then randomly shortened by up to
/// half, so that nodes which lost the same peer do not reconnect at the same moment.
fn reconnect_delay(attempt: u32, entropy: &dyn Entropy) -> Duration {
    let doubled = RECONNECT_DELAY_FIRST.saturating_mul(1 << attempt.saturating_sub(1).min(16));
    let half = doubled.min(RECONNECT_DELAY_MAX) / 2;
    let random = (entropy.next_u64() >> 32) as u32;
    half + half.mul_f64(f64::from(random) / f64::from(u32::MAX))
}

/// The child that starts and stops the outbound links.
pub(crate) fn link_starter_child(links: Arc<LinkContext>) -> ChildSpec {
    ChildSpec::task("dialling", "link-dialling", move |context| {
        let observed = links.clone();
        context.vitals().refresh_with(move |vitals| {
            vitals.set_detail("peers", observed.peers().len().to_string());
        });
        Ok(start_links(links.clone(), context))
    })
}

/// Keeps a child for each peer that is dialled. Returns only errors.
async fn start_links(
    links: Arc<LinkContext>,
    context: ChildContext,
) -> Result<(), ActorProcessingErr> {
    let mut running = BTreeSet::new();
    loop {
        let supervisor = context.sibling::<SupervisorMessage>(PEERS);
        let supervisor = supervisor.ok_or("the supervisor of the links is not running")?;
        let mut dialled = BTreeSet::new();
        for peer in links.peers() {
            let id = child_id(&peer);
            if !running.remove(&id) {
                let spec = outbound_link_child(&links, peer);
                match call_t!(supervisor, SupervisorMessage::StartChild, START_TIMEOUT_MS, spec)? {
                    Ok(_) | Err(StartChildError::AlreadyExists(_)) => {}
                    Err(error) => return Err(error.into()),
                }
            }
            dialled.insert(id);
        }
        for id in std::mem::replace(&mut running, dialled) {
            call_t!(supervisor, SupervisorMessage::StopChild, START_TIMEOUT_MS, id)?;
        }
        context.vitals().handled();
        links.peers_changed.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pyralog_env::sim::SimEntropy;

    #[test]
    fn reconnect_delays_double_and_stay_within_their_bounds() {
        let entropy = SimEntropy::new(7);
        for attempt in 0..200 {
            let doublings = attempt.min(20u32).saturating_sub(1);
            let longest =
                RECONNECT_DELAY_FIRST.saturating_mul(1 << doublings).min(RECONNECT_DELAY_MAX);
            let delay = reconnect_delay(attempt, &entropy);
            assert!(delay >= longest / 2 && delay <= longest, "{attempt}: {delay:?}");
        }
        assert_ne!(reconnect_delay(9, &entropy), reconnect_delay(9, &entropy));
    }
}
