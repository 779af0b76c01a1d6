//! The links of this process: at most one per peer process.
//!
//! A dialler adds its link before it sends its proof, and the acceptor when it has the proof. So two nodes that dial
//! each other at once see the conflict before either connection is in use. The node with the higher store id then gives
//! up its own connection, which the other node refuses.

use crate::connection::{LinkConnection, LinkState};
use crate::detector::heartbeat_delay;
use crate::link::Link;
use crate::{LinkRefusal, PeerIdentity};
use pyralog_env::Clock;
use pyralog_model::{BootNumber, StoreId};
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

const LINKS_MAX: usize = 1_024;

/// When a peer dials again although it has a link, and the link was quiet for this long, the
/// link is dead: heartbeats come twice as often.
const QUIET_MAX: Duration = Duration::from_secs(1);

/// A store and one of its processes.
type PeerKey = (StoreId, BootNumber);

pub(crate) struct LinkTable {
    local: StoreId,
    clock: Arc<dyn Clock>,
    next_number: AtomicU64,
    links: Mutex<HashMap<PeerKey, Arc<Link>>>,
}

impl LinkTable {
    pub(crate) fn new(local: StoreId, clock: Arc<dyn Clock>) -> LinkTable {
        LinkTable { local, clock, next_number: AtomicU64::new(1), links: Mutex::default() }
    }

    /// Adds a link to this peer, unless it has one that must stay.
    pub(crate) fn insert(
        &self,
        peer: PeerIdentity,
        is_outbound: bool,
    ) -> Result<Arc<Link>, LinkRefusal> {
        let mut links = self.links();
        links.retain(|_, link| link.connection.state() != LinkState::Ended);
        if links.len() >= LINKS_MAX {
            return Err(LinkRefusal::TooManyConnections);
        }
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        let connection = LinkConnection::new(self.clock.clone());
        let link = Arc::new(Link::new(number, is_outbound, peer, connection));
        let quiet_max = QUIET_MAX + heartbeat_delay(links.len());
        match links.entry((peer.store, peer.boot)) {
            Entry::Vacant(entry) => drop(entry.insert(link.clone())),
            Entry::Occupied(mut entry) => {
                self.replace(entry.get(), peer, is_outbound, quiet_max)?;
                entry.insert(link.clone());
            }
        }
        Ok(link)
    }

    /// Closes `old` if a new connection may replace it now.
    fn replace(
        &self,
        old: &Link,
        peer: PeerIdentity,
        is_outbound: bool,
        quiet_max: Duration,
    ) -> Result<(), LinkRefusal> {
        let is_opening = match old.connection.state() {
            LinkState::Ended => return Ok(()),
            LinkState::Opening => true,
            LinkState::Up | LinkState::Silent => false,
        };
        if is_outbound {
            // The peer may use the old connection already.
            return Err(LinkRefusal::AlreadyLinked);
        }
        if is_opening && (!old.is_outbound || peer.store < self.local) {
            // The dialler has given up the old connection, or both nodes dialled at once.
            old.close();
            return Ok(());
        }
        let is_quiet = self.clock.monotonic().since(old.connection.last_heard()) > quiet_max;
        if !is_opening && is_quiet {
            // The old session must end before a new one begins. The peer will dial again.
            old.close();
        }
        Err(LinkRefusal::AlreadyLinked)
    }

    pub(crate) fn find(&self, store: StoreId, boot: BootNumber) -> Option<Arc<Link>> {
        self.links().get(&(store, boot)).cloned()
    }

    /// The link whose [`Link::label`] this is.
    pub(crate) fn find_by_label(&self, label: &str) -> Option<Arc<Link>> {
        let number: u64 = label.strip_prefix("link-")?.parse().ok()?;
        self.links().values().find(|link| link.number == number).cloned()
    }

    /// Closes the link and removes it, if it has ended. Otherwise its session is still ending:
    /// the link stays in the table, so that no new session with this peer begins before.
    pub(crate) fn remove(&self, link: &Link) {
        if !link.close() {
            return;
        }
        let PeerIdentity { store, boot, .. } = link.identity();
        let mut links = self.links();
        if links.get(&(store, boot)).is_some_and(|current| current.number == link.number) {
            links.remove(&(store, boot));
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.links().len()
    }

    pub(crate) fn all(&self) -> Vec<Arc<Link>> {
        self.links().values().cloned().collect()
    }

    fn links(&self) -> MutexGuard<'_, HashMap<PeerKey, Arc<Link>>> {
        self.links.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pyralog_directory::Roles;
    use pyralog_env::WallMillis;
    use pyralog_env::sim::SimClock;

    fn peer(store: u128) -> PeerIdentity {
        PeerIdentity {
            cluster: None,
            node: None,
            store: StoreId(store),
            boot: BootNumber(1),
            roles: Roles { obelisk: true, pyramid: false },
            address: "127.0.0.1:1".parse().unwrap(),
        }
    }

    fn table(local: u128) -> (LinkTable, Arc<SimClock>) {
        let clock = Arc::new(SimClock::new(WallMillis(0)));
        (LinkTable::new(StoreId(local), clock.clone()), clock)
    }

    #[test]
    fn nodes_that_dial_each_other_at_once_accept_one_connection_and_keep_it() {
        // Each entry is a step of the connection that this node dials: its own insert, then that of its peer.
        let orders = [[0, 0, 1, 1], [0, 1, 0, 1], [0, 1, 1, 0]];
        for order in orders.into_iter().flat_map(|order| [order, order.map(|node| 1 - node)]) {
            let tables = [table(0).0, table(1).0];
            let (mut dialled, mut accepted) = ([None, None], Vec::new());
            for node in order {
                let other = 1 - node;
                match dialled[node].take() {
                    None => dialled[node] = Some(tables[node].insert(peer(other as u128), true)),
                    Some(Ok(outbound)) => {
                        if let Ok(inbound) = tables[other].insert(peer(node as u128), false) {
                            accepted.push([outbound, inbound]);
                        }
                    }
                    // The peer gets no proof.
                    Some(Err(_)) => (),
                }
            }
            assert_eq!(accepted.len(), 1, "{order:?}");
            assert!(accepted[0].iter().all(|link| !link.connection.is_closed()), "{order:?}");
        }
    }

    #[test]
    fn a_link_that_is_up_is_replaced_only_when_it_is_quiet() {
        let (table, clock) = table(1);
        let first = table.insert(peer(2), false).unwrap();
        first.on_session_ready(1);
        assert_eq!(table.insert(peer(2), false).err(), Some(LinkRefusal::AlreadyLinked));
        assert!(!first.connection.is_closed());
        clock.advance(Duration::from_millis(1_500));
        assert_eq!(table.insert(peer(2), false).err(), Some(LinkRefusal::AlreadyLinked));
        assert!(first.connection.is_closed(), "the next attempt can succeed");
        first.connection.set_state(LinkState::Ended);
        assert!(table.insert(peer(2), false).is_ok());
    }

    #[test]
    fn the_number_of_links_is_bounded() {
        let (table, _) = table(1);
        let links: Vec<_> =
            (0..LINKS_MAX as u128).map(|n| table.insert(peer(n + 2), false).unwrap()).collect();
        assert_eq!(table.insert(peer(9_999), false).err(), Some(LinkRefusal::TooManyConnections));
        table.remove(&links[0]);
        assert!(table.insert(peer(9_999), false).is_ok());
        links[1].connection.set_state(LinkState::Ended);
        assert!(table.insert(peer(10_000), false).is_ok(), "an ended link does not count");
    }

    #[test]
    fn links_are_found_by_their_label() {
        let (table, _) = table(1);
        let link = table.insert(peer(2), true).unwrap();
        assert_eq!(table.find_by_label(&link.label()).unwrap().number, link.number);
        for label in ["link-", "link-99", "127.0.0.1:5", "link-1x", ""] {
            assert!(table.find_by_label(label).is_none(), "{label}");
        }
    }
}
