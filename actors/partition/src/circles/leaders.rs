//! The leaders of partitions, also of circles that this node is not part of.
//!
//! A node keeps one request open to each Pyramid whose circles it was asked about. That Pyramid answers
//! as soon as one of its tables has changed. All stores of a circle answer, so one that is frozen
//! delays nothing. This needs no Obelisk.

use super::calls::{LeadersRequest, LeadersResponse};
use super::{Circle, Circles, circles_of};
use futures::future::join_all;
use pyralog_cluster::{CallServiceId, LinkCallError, NodeRequest};
use pyralog_model::{LeaderEpoch, PartitionId, StoreId};
use pyralog_ouroboros::{CircleNumber, ConfigurationTable, PartitionRow};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// How long a request for all circles waits for a change. The link shows whether the node is alive.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(120);
/// How long the answer may take in addition to that wait.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause after a call that failed.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// The pause after an answer is this multiple of the time that reading it took. The tables of a
/// failover with thousands of partitions change faster than they can be sent.
const PAUSE_FACTOR: u32 = 10;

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

/// Asks a Pyramid for the leaders in all of its circles.
#[derive(Serialize, Deserialize)]
pub(super) struct AllLeadersRequest {
    /// The versions of the tables that were current in its last answer.
    known: BTreeMap<CircleNumber, u64>,
}

impl NodeRequest for AllLeadersRequest {
    const SERVICE: CallServiceId = CallServiceId::Leaders;
    type Response = Vec<(CircleNumber, CircleUpdate)>;
}

/// What a store says about one of its circles.
#[derive(Serialize, Deserialize)]
pub(super) enum CircleUpdate {
    Changed(CircleLeaders),
    Unchanged,
    /// The store has just started, or has lost the other ones. They may know more.
    NotCurrent,
}

/// The last table of a circle that one store has sent.
struct KnownLeaders {
    /// The store has not failed or withdrawn it since.
    is_current: bool,
    version: u64,
    leaders: LeaderMap,
}

type PeerCircles = HashMap<CircleNumber, KnownLeaders>;

/// The circles that this node follows from outside, by the store that reports them.
#[derive(Default)]
pub(super) struct OtherCircles(Mutex<HashMap<StoreId, PeerCircles>>);

impl OtherCircles {
    fn lock(&self) -> MutexGuard<'_, HashMap<StoreId, PeerCircles>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn current_versions(&self, store: StoreId) -> BTreeMap<CircleNumber, u64> {
        let peers = self.lock();
        let current = peers.get(&store).into_iter().flatten().filter(|(_, known)| known.is_current);
        current.map(|(circle, known)| (*circle, known.version)).collect()
    }

    /// Forgets the circles that the answer does not list. Returns true if leaders have changed.
    fn apply(&self, store: StoreId, answer: Vec<(CircleNumber, CircleUpdate)>) -> bool {
        let mut peers = self.lock();
        let circles = peers.entry(store).or_default();
        let (mut previous, mut has_changed) = (std::mem::take(circles), false);
        for (circle, news) in answer {
            let known = match news {
                CircleUpdate::Changed(changed) => {
                    has_changed = true;
                    Some(KnownLeaders {
                        is_current: true,
                        version: changed.version,
                        leaders: changed.into_map(),
                    })
                }
                CircleUpdate::Unchanged => previous.remove(&circle),
                CircleUpdate::NotCurrent => previous
                    .remove(&circle)
                    .map(|known| KnownLeaders { is_current: false, ..known }),
            };
            circles.extend(known.map(|known| (circle, known)));
        }
        has_changed
    }

    fn set_not_current(&self, store: StoreId) {
        let mut peers = self.lock();
        let circles = peers.get_mut(&store).into_iter().flat_map(HashMap::values_mut);
        circles.for_each(|known| known.is_current = false);
    }
}

impl Circles {
    /// The leader of a partition, as the other stores of its circle report it. The first question
    /// starts to follow these stores.
    pub(super) fn leadership_elsewhere(
        &self,
        partition: PartitionId,
        stores: &[StoreId],
    ) -> Option<PartitionLeader> {
        let (circle, mut peers) = (CircleNumber::of(stores), self.others().lock());
        for store in stores.iter().copied().filter(|store| *store != self.0.store) {
            peers.entry(store).or_insert_with(|| {
                self.0.links.start(self.clone().follow_store(store));
                PeerCircles::new()
            });
        }
        // A table begins again when all stores have lost it. So only current versions compare.
        let tables = stores.iter().filter_map(|store| peers.get(store)?.get(&circle));
        tables
            .max_by_key(|known| (known.is_current, known.version))?
            .leaders
            .get(&partition)
            .cloned()
    }

    /// Runs until the directory no longer lists the store.
    async fn follow_store(self, store: StoreId) {
        let (mut directories, mut connection) = (self.hub().watch(), self.connection(store));
        while directories.borrow_and_update().node_of_store(store).is_some() {
            let request = AllLeadersRequest { known: self.others().current_versions(store) };
            let answer =
                match self.links().poll(store, request, CHANGE_TIMEOUT + ANSWER_TIMEOUT).await {
                    Err(LinkCallError::NoSuchService) => Ok(self.ask_each_circle(store).await),
                    answer => answer,
                };
            let began = Instant::now();
            match answer {
                Ok(answer) => {
                    if self.others().apply(store, answer) {
                        self.registry().notify();
                        sleep(began.elapsed() * PAUSE_FACTOR).await;
                    }
                }
                Err(_) => {
                    self.others().set_not_current(store);
                    sleep(RETRY_INTERVAL).await;
                    tokio::select! {
                        _ = connection.wait_for(|is_connected| *is_connected) => {}
                        _ = directories.changed() => {}
                    }
                }
            }
        }
        self.others().lock().remove(&store);
    }

    /// An earlier release answers only for one circle at a time, and waits one election timeout.
    async fn ask_each_circle(&self, store: StoreId) -> Vec<(CircleNumber, CircleUpdate)> {
        let (known, timeout) =
            (self.others().current_versions(store), self.timing().election_timeout);
        let ask = async |circle| {
            let known_version = known.get(&circle).copied().unwrap_or(NO_VERSION);
            let request = LeadersRequest { known_version };
            let news =
                match self.links().call(store, circle, request, timeout + ANSWER_TIMEOUT).await {
                    Ok(LeadersResponse::Changed(leaders)) => CircleUpdate::Changed(leaders),
                    Ok(LeadersResponse::Unchanged) => CircleUpdate::Unchanged,
                    Err(_) => CircleUpdate::NotCurrent,
                };
            (circle, news)
        };
        let answers = join_all(circles_of(&self.hub().directory(), store).into_keys().map(ask));
        tokio::join!(answers, sleep(RETRY_INTERVAL)).0
    }

    /// The version of the table. `None` if another store may know more.
    fn current_version(&self, circle: &Circle) -> Option<u64> {
        let boot = self.boot();
        let version = |table: &ConfigurationTable| {
            table.has_booted(circle.store, boot).then(|| table.version())
        };
        circle.table.read(version).filter(|_| !circle.is_isolated())
    }

    pub(super) fn circles_with_replicas(&self) -> Vec<Arc<Circle>> {
        let circles = self.0.circles.read().unwrap_or_else(PoisonError::into_inner);
        circles.values().filter(|circle| !circle.is_witness()).cloned().collect()
    }

    /// Answers another node when a table differs from the version that it knows, or after some time.
    pub(super) async fn answer_all_leaders(
        self,
        AllLeadersRequest { known }: AllLeadersRequest,
    ) -> Vec<(CircleNumber, CircleUpdate)> {
        let has_changed = || {
            let circles = self.circles_with_replicas();
            let version =
                |circle: &Arc<Circle>| Some((circle.number, self.current_version(circle)?));
            !circles
                .iter()
                .filter_map(version)
                .eq(known.iter().map(|(it, version)| (*it, *version)))
        };
        let mut changes = self.0.leaders_changed.subscribe();
        let changed = async { while !has_changed() && changes.changed().await.is_ok() {} };
        let _ = timeout(CHANGE_TIMEOUT, changed).await;
        let news = |circle: &Circle| match self.current_version(circle) {
            None => CircleUpdate::NotCurrent,
            Some(version) if known.get(&circle.number) == Some(&version) => CircleUpdate::Unchanged,
            Some(_) => CircleUpdate::Changed(
                circle.table.read(|table| CircleLeaders::of(table, &circle.stores)),
            ),
        };
        self.circles_with_replicas().iter().map(|circle| (circle.number, news(circle))).collect()
    }

    /// Like `answer_all_leaders`, for one circle. Earlier releases ask in this way.
    pub(super) async fn answer_leaders(
        &self,
        circle: &Circle,
        request: LeadersRequest,
    ) -> Option<LeadersResponse> {
        let mut versions = circle.table.watch();
        let changed = versions.wait_for(|version| *version != request.known_version);
        let is_unchanged = timeout(self.timing().election_timeout, changed).await.is_err();
        self.current_version(circle)?;
        if is_unchanged {
            return Some(LeadersResponse::Unchanged);
        }
        let answer = circle.table.read(|table| CircleLeaders::of(table, &circle.stores));
        Some(LeadersResponse::Changed(answer))
    }
}
