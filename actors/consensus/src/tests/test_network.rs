//! The network between simulated nodes. It can lose messages in each direction.

use crate::{PeerUnreachable, RaftGroup, RaftMember, RaftTransport};
use futures::FutureExt;
use futures::future::BoxFuture;
use pyralog_env::Entropy;
use pyralog_env::sim::SimEntropy;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::watch;

/// The runtime and the group of a node.
type Endpoint = (Handle, RaftGroup);

/// Clones are the same network.
#[derive(Clone)]
pub struct TestNetwork(Arc<Mutex<State>>);

struct State {
    endpoints: BTreeMap<String, Endpoint>,
    /// Whether there are connections to a node.
    up: BTreeMap<String, watch::Sender<bool>>,
    /// The percentage of lost messages from one node to another.
    loss: BTreeMap<(String, String), u64>,
    /// The nodes that allow slow heartbeats.
    idle: BTreeSet<String>,
    /// The number of calls that each node has made.
    calls: BTreeMap<String, u64>,
    entropy: SimEntropy,
}

impl TestNetwork {
    pub fn new(seed: u64) -> TestNetwork {
        TestNetwork(Arc::new(Mutex::new(State {
            endpoints: BTreeMap::new(),
            up: BTreeMap::new(),
            loss: BTreeMap::new(),
            idle: BTreeSet::new(),
            calls: BTreeMap::new(),
            entropy: SimEntropy::new(seed),
        })))
    }

    pub fn connect(&self, member: &RaftMember, node: Endpoint) {
        let mut state = self.0.lock().unwrap();
        state.endpoints.insert(member.endpoint.clone(), node);
        state.up.entry(member.endpoint.clone()).or_default().send_replace(true);
    }

    /// Resets the connections of a node whose process has ended.
    pub fn reset(&self, member: &RaftMember) {
        let mut state = self.0.lock().unwrap();
        state.endpoints.remove(&member.endpoint);
        state.up.entry(member.endpoint.clone()).or_default().send_replace(false);
    }

    /// Loses a percentage of the messages in one direction.
    pub fn lose(&self, from: &RaftMember, to: &RaftMember, percent: u64) {
        let link = (from.endpoint.clone(), to.endpoint.clone());
        self.0.lock().unwrap().loss.insert(link, percent);
    }

    /// Loses all messages between a node and others.
    pub fn cut_off(&self, member: &RaftMember, others: &[RaftMember]) {
        self.drop_messages_to(member, others);
        others.iter().filter(|other| *other != member).for_each(|other| {
            self.lose(member, other, 100);
        });
    }

    /// Loses all messages to a node.
    pub fn drop_messages_to(&self, member: &RaftMember, others: &[RaftMember]) {
        others.iter().filter(|other| *other != member).for_each(|other| {
            self.lose(other, member, 100);
        });
    }

    pub fn repair(&self) {
        self.0.lock().unwrap().loss.clear();
    }

    /// Lets exactly these nodes allow slow heartbeats.
    pub fn set_idle(&self, members: &[RaftMember]) {
        self.0.lock().unwrap().idle =
            members.iter().map(|member| member.endpoint.clone()).collect();
    }

    /// The number of calls that these nodes have made so far.
    pub fn calls(&self, from: &[RaftMember]) -> u64 {
        let state = self.0.lock().unwrap();
        from.iter().filter_map(|member| state.calls.get(&member.endpoint)).sum()
    }

    fn loses(&self, from: &str, to: &str) -> bool {
        let state = self.0.lock().unwrap();
        let percent = state.loss.get(&(from.to_owned(), to.to_owned())).copied().unwrap_or(0);
        percent > 0 && state.entropy.next_u64() % 100 < percent
    }

    fn endpoint(&self, endpoint: &str) -> Option<Endpoint> {
        self.0.lock().unwrap().endpoints.get(endpoint).cloned()
    }
}

/// The network as one node uses it.
pub struct TestTransport {
    pub network: TestNetwork,
    pub from: RaftMember,
}

impl RaftTransport for TestTransport {
    fn call(
        &self,
        to: &RaftMember,
        body: Vec<u8>,
        patience: Duration,
    ) -> BoxFuture<'static, Result<Vec<u8>, PeerUnreachable>> {
        assert!(body.len() <= crate::MESSAGE_BYTES_MAX, "{} bytes at once", body.len());
        *self.network.0.lock().unwrap().calls.entry(self.from.endpoint.clone()).or_default() += 1;
        let (network, from, to) =
            (self.network.clone(), self.from.endpoint.clone(), to.endpoint.clone());
        let delivered = async move {
            let (handle, group) = network.endpoint(&to).ok_or(PeerUnreachable)?;
            if network.loses(&from, &to) {
                return std::future::pending().await;
            }
            let answer = handle.spawn(async move { group.receive(body).await });
            let answer = answer.await.map_err(|_| PeerUnreachable)?;
            if network.loses(&to, &from) {
                return std::future::pending().await;
            }
            Ok(answer)
        };
        async move { tokio::time::timeout(patience, delivered).await.unwrap_or(Err(PeerUnreachable)) }
            .boxed()
    }

    fn watch_connection(&self, to: &RaftMember) -> watch::Receiver<bool> {
        self.network.0.lock().unwrap().up.entry(to.endpoint.clone()).or_default().subscribe()
    }

    fn allows_slow_heartbeats(&self) -> bool {
        self.network.0.lock().unwrap().idle.contains(&self.from.endpoint)
    }
}
