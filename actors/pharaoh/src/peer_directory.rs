//! Brings the changes of the directory to a Pyramid that gets none from the Obelisks.
//!
//! Such a node would otherwise keep old rules, omit new partitions from queries, and give them no leader. Each Pyramid
//! keeps a request open to its neighbours, which answer when their copy is later than its own. Usually an Obelisk
//! sends the same changes at that moment. If not, the Pyramid fetches the neighbour's snapshot.

use crate::directory_copy::SNAPSHOT_BYTES_MAX;
use crate::directory_hub::{DirectoryCopyState, DirectoryHub};
use crate::pharaoh::Pharaoh;
use crate::protocol::CHANGES_BYTES_MAX;
use futures::FutureExt;
use futures::stream::{FuturesUnordered, StreamExt};
use pyralog_cluster::{CallServiceId, Links, NodeRequest};
use pyralog_directory::FeatureLevel;
use pyralog_model::{ErrorCode, NodeNumber};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::future::ready;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::sleep;

/// How long a neighbour waits for a change before it answers.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long the answer may take in addition to that wait.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// How much later than a neighbour this node may get a change, before it asks why.
const USUAL_DELAY: Duration = Duration::from_millis(200);
/// How long the Obelisks then have to answer.
const OBELISK_TIMEOUT: Duration = Duration::from_millis(500);
/// How often the neighbours are chosen, and how soon a failed attempt is repeated.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Waits until the node's copy is later than this index. The response is its last index.
#[derive(Debug, Serialize, Deserialize)]
struct AwaitLaterDirectory(u64);

impl NodeRequest for AwaitLaterDirectory {
    const SERVICE: CallServiceId = CallServiceId::LaterDirectory;
    type Response = u64;
}

/// Reads a snapshot of the node's copy from this byte on. The response is `None` if that copy has diverged.
#[derive(Debug, Serialize, Deserialize)]
struct ReadSnapshot(usize);

impl NodeRequest for ReadSnapshot {
    const SERVICE: CallServiceId = CallServiceId::DirectorySnapshot;
    type Response = Option<PeerSnapshot>;
}

/// A snapshot of another Pyramid's copy, or a part of one.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct PeerSnapshot {
    pub(crate) index: u64,
    pub(crate) bytes: Vec<u8>,
    is_complete: bool,
}

/// The index and the bytes of a snapshot whose last part has not been read yet.
type OpenSnapshot = Mutex<Option<(u64, Vec<u8>)>>;

pub(crate) fn offer_directory(links: &Links, hub: &DirectoryHub) {
    let (awaited, read, open) = (hub.clone(), hub.clone(), OpenSnapshot::default());
    links.answer(move |AwaitLaterDirectory(index)| {
        let hub = awaited.clone();
        async move {
            let _ = hub.wait_for_index(index.saturating_add(1), CHANGE_TIMEOUT).await;
            hub.directory().last_index()
        }
    });
    links.answer(move |ReadSnapshot(from)| ready(read_snapshot(&read, &open, from)));
}

fn read_snapshot(hub: &DirectoryHub, open: &OpenSnapshot, from: usize) -> Option<PeerSnapshot> {
    if has_diverged(hub) {
        return None;
    }
    let mut open = open.lock().unwrap_or_else(PoisonError::into_inner);
    let (index, snapshot) = open.take().filter(|_| from > 0).unwrap_or_else(|| {
        let directory = hub.directory();
        (directory.last_index(), directory.snapshot())
    });
    let rest = snapshot.get(from..)?;
    let bytes = rest[..rest.len().min(CHANGES_BYTES_MAX)].to_vec();
    let is_complete = bytes.len() == rest.len();
    *open = (!is_complete).then_some((index, snapshot));
    Some(PeerSnapshot { index, bytes, is_complete })
}

fn has_diverged(hub: &DirectoryHub) -> bool {
    matches!(hub.state(), DirectoryCopyState::Diverged(_))
}

impl Pharaoh {
    /// Sends the snapshots of neighbours whose changes no Obelisk has brought to this node.
    pub(crate) async fn follow_neighbours(
        self,
        snapshots: mpsc::Sender<PeerSnapshot>,
    ) -> Infallible {
        // A request occupies its neighbour until it is answered, so there is only one for each.
        let (mut asked, mut answers) = (BTreeSet::new(), FuturesUnordered::new());
        loop {
            if self.hub().directory().supported_level() >= FeatureLevel::PEER_DIRECTORY {
                for node in self.neighbours().into_iter().filter(|node| asked.insert(*node)) {
                    answers.push(self.await_later_directory(node).map(move |index| (node, index)));
                }
            }
            let (node, index) = tokio::select! {
                Some(answer) = answers.next() => answer,
                () = sleep(CHECK_INTERVAL) => continue,
            };
            asked.remove(&node);
            if self.hub().wait_for_index(index, USUAL_DELAY).await.is_ok() {
                continue;
            }
            // If the Obelisks confirm this node's copy, the neighbour's one is of another history.
            let current = self.wait_for_current_directory(OBELISK_TIMEOUT).await;
            if current.is_err_and(|error| error.code != ErrorCode::DirectoryDiverged)
                && !has_diverged(self.hub())
                && let Some(snapshot) = self.fetch_peer_snapshot(node).await
            {
                // The receiver lives as long as this future.
                let _ = snapshots.send(snapshot).await;
            }
            let _ = self.hub().wait_for_index(index, CHECK_INTERVAL).await;
        }
    }

    /// Returns the last index of a neighbour when it exceeds that of this node, or after a while. 0 if it does not answer.
    async fn await_later_directory(&self, node: NodeNumber) -> u64 {
        if let Some(link) = self.pyramid_link(node) {
            let request = AwaitLaterDirectory(self.hub().directory().last_index());
            tokio::select! {
                answer = link.request(request, CHANGE_TIMEOUT + ANSWER_TIMEOUT) => if let Ok(index) = answer {
                    return index;
                },
                () = link.wait_until_down() => {}
            }
        }
        sleep(CHECK_INTERVAL).await;
        0
    }

    /// `None` if the node does not answer, or its copy changes meanwhile.
    async fn fetch_peer_snapshot(&self, node: NodeNumber) -> Option<PeerSnapshot> {
        let link = self.pyramid_link(node)?;
        let read = async |from| link.request(ReadSnapshot(from), ANSWER_TIMEOUT).await.ok()?;
        let mut snapshot = read(0).await?;
        while !snapshot.is_complete {
            let part = read(snapshot.bytes.len()).await?;
            let length = (snapshot.bytes.len() + part.bytes.len()) as u64;
            if part.index != snapshot.index || part.bytes.is_empty() || length > SNAPSHOT_BYTES_MAX
            {
                return None;
            }
            snapshot.bytes.extend(part.bytes);
            snapshot.is_complete = part.is_complete;
        }
        Some(snapshot)
    }
}
