//! The leaders of partitions, also of circles that this node is not part of.
//!
//! A node asks a store of the other circle. The store answers as soon as something has changed, or after a
//! moment. This needs no Obelisk.

use super::calls::{LeadersRequest, LeadersResponse};
use super::{Circle, Circles};
use pyralog_model::{LeaderEpoch, PartitionId, StoreId};
use pyralog_ouroboros::{CircleNumber, ConfigurationTable, PartitionRow};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// How long the answer may take in addition to the wait for a change.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(200);
/// The pause after a call that failed.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// No table has this version, so a store answers at once.
const NO_VERSION: u64 = u64::MAX;

/// The leader of a partition and the other copies in sync.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionLeader {
    /// The store that takes the writes. `None` while another one is being chosen.
    pub leader: Option<StoreId>,
    /// The last epoch that began.
    pub epoch: LeaderEpoch,
    /// The stores that have all committed records.
    pub in_sync: Vec<StoreId>,
}

impl PartitionLeader {
    pub(super) fn of(row: &PartitionRow) -> PartitionLeader {
        let in_sync: Vec<StoreId> = row.chain.iter().map(|member| member.store).collect();
        let leader = in_sync.first().copied().filter(|_| !row.is_sealing && row.left.is_none());
        PartitionLeader { leader, epoch: row.epoch, in_sync }
    }
}

type LeaderMap = HashMap<PartitionId, PartitionLeader>;

/// An answer with the leaders of all partitions of a circle. A partition takes about 10 bytes.
#[derive(Serialize, Deserialize)]
pub(super) struct CircleLeaders {
    /// The version of the table.
    version: u64,
    stores: Vec<StoreId>,
    /// Each partition with its epoch, and the places of its leader and of the stores in sync in `stores`.
    partitions: Vec<(PartitionId, LeaderEpoch, Option<u8>, Vec<u8>)>,
}

impl CircleLeaders {
    fn of(table: &ConfigurationTable, stores: &[StoreId]) -> CircleLeaders {
        let place = |store: &StoreId| {
            stores.iter().position(|known| known == store).map(|place| place as u8)
        };
        let partition = |(id, row): (PartitionId, &PartitionRow)| {
            let PartitionLeader { leader, epoch, in_sync } = PartitionLeader::of(row);
            let leader = leader.as_ref().and_then(place);
            (id, epoch, leader, in_sync.iter().filter_map(place).collect())
        };
        CircleLeaders {
            version: table.version(),
            stores: stores.to_vec(),
            partitions: table.rows().filter(|(_, row)| row.left.is_none()).map(partition).collect(),
        }
    }

    fn into_map(self) -> LeaderMap {
        let CircleLeaders { stores, partitions, .. } = self;
        let store = |place: &u8| stores.get(usize::from(*place)).copied();
        let leadership = |(id, epoch, leader, in_sync): (_, _, Option<u8>, Vec<u8>)| {
            let leader = leader.as_ref().and_then(store);
            (
                id,
                PartitionLeader {
                    leader,
                    epoch,
                    in_sync: in_sync.iter().filter_map(store).collect(),
                },
            )
        };
        partitions.into_iter().map(leadership).collect()
    }
}

/// The circles that this node follows from outside.
#[derive(Default)]
pub(super) struct OtherCircles(Mutex<HashMap<CircleNumber, Arc<LeaderMap>>>);

impl Circles {
    /// The leader of a partition of another circle. The first question about a circle starts to
    /// follow it.
    pub(super) fn leadership_elsewhere(
        &self,
        partition: PartitionId,
        stores: &[StoreId],
    ) -> Option<PartitionLeader> {
        let circle = CircleNumber::of(stores);
        let mut circles = self.others().0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(leaders) = circles.get(&circle) {
            return leaders.get(&partition).cloned();
        }
        circles.insert(circle, Arc::default());
        self.0.links.start(self.clone().follow_circle(circle, stores.to_vec()));
        None
    }

    /// Runs as long as the node. A store of the circle follows it only while its own disk hangs.
    async fn follow_circle(self, circle: CircleNumber, stores: Vec<StoreId>) {
        let is_needed = || !stores.contains(&self.0.store) || self.disk_hang().is_some();
        let others = stores.iter().copied().filter(|store| *store != self.0.store);
        for store in others.cycle().take_while(|_| is_needed()) {
            // A table begins again when all stores have lost it. So an earlier version says nothing.
            let mut version = NO_VERSION;
            while is_needed()
                && let Some(answer) = self.ask_leaders(store, circle, version).await
            {
                let LeadersResponse::Changed(answer) = answer else { continue };
                version = answer.version;
                let leaders = Arc::new(answer.into_map());
                let mut circles = self.others().0.lock().unwrap_or_else(PoisonError::into_inner);
                circles.insert(circle, leaders);
                drop(circles);
                self.registry().notify();
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        self.others().0.lock().unwrap_or_else(PoisonError::into_inner).remove(&circle);
    }

    /// `None` if the store does not answer.
    async fn ask_leaders(
        &self,
        store: StoreId,
        circle: CircleNumber,
        known_version: u64,
    ) -> Option<LeadersResponse> {
        let timeout = self.timing().election_timeout + ANSWER_TIMEOUT;
        self.links().call(store, circle, LeadersRequest { known_version }, timeout).await.ok()
    }

    /// Answers another node when the table differs from the version that it knows, or after some time.
    pub(super) async fn answer_leaders(
        &self,
        circle: &Circle,
        request: LeadersRequest,
    ) -> Option<LeadersResponse> {
        let mut versions = circle.table.watch();
        let changed = versions.wait_for(|version| *version != request.known_version);
        let changed = tokio::time::timeout(self.timing().election_timeout, changed).await;
        // Another store may know more. A store that has just started has an old table.
        let boot = self.boot();
        if circle.is_isolated() || !circle.table.read(|table| table.has_booted(circle.store, boot))
        {
            return None;
        }
        if changed.is_err() {
            return Some(LeadersResponse::Unchanged);
        }
        let answer = circle.table.read(|table| CircleLeaders::of(table, &circle.stores));
        Some(LeadersResponse::Changed(answer))
    }
}
