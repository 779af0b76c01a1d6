//! Read leases: a leader answers a read only if no later leader has acknowledged a write before it.
//!
//! ```text
//!   leader ── asks at time t ──▶ each other member of the chain ── version of its table ──▶ leader
//! ```
//!
//! When the leader has applied these versions and still leads, no member had stopped the epoch at
//! time t. A later epoch needs the report of a member that has stopped. If the leader itself does not
//! report, the controller waits for the time of a lease after the first report, or after the last
//! grant of its own store. So no other leader acknowledges anything before t plus this time.
//!
//! One lease covers all partitions of a circle. It is renewed in the background while there are
//! reads, and costs nothing otherwise.

use super::calls::{LeaseGrant, LeaseRequest};
use super::{Circle, Circles};
use futures::future::try_join_all;
use pyralog_env::MonotonicTime;
use pyralog_model::{LeaderEpoch, PartitionId, StoreId};
use pyralog_ouroboros::ControllerEvent;
use ractor::ActorProcessingErr;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};

/// Leases are renewed for this long after the last read.
const RENEWAL_TIME: Duration = Duration::from_secs(4);
/// How long an answer, and then the own table, may take.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
/// The leader uses this share of a lease, because clocks run at slightly different speeds.
const USED_SHARE: f64 = 0.9;

/// The leases of this store in one circle.
pub(super) struct CircleLeases {
    /// For each other store: reads that begin before this time need no further answer of it.
    valid_until: BTreeMap<StoreId, AtomicU64>,
    /// For each other store: when this one last granted it a lease.
    granted_at: BTreeMap<StoreId, AtomicU64>,
    /// For each other store: when it last granted or refused a lease.
    answered_at: BTreeMap<StoreId, AtomicU64>,
    /// The leases are renewed until this time.
    wanted_until: watch::Sender<MonotonicTime>,
    /// Partitions for which this store acts by the table of a later circle, with the placement
    /// generation of their rows here.
    moved_on: Mutex<BTreeMap<PartitionId, u64>>,
}

impl CircleLeases {
    /// An earlier process of this node may have granted leases until `now`.
    pub(super) fn new(stores: &[StoreId], now: MonotonicTime) -> CircleLeases {
        let times = |time| stores.iter().map(|store| (*store, AtomicU64::new(time))).collect();
        CircleLeases {
            valid_until: times(0),
            granted_at: times(now.0),
            answered_at: times(0),
            wanted_until: watch::Sender::default(),
            moved_on: Mutex::default(),
        }
    }

    /// The partition has entered another circle, and the table of this one does not say so yet.
    pub(super) fn add_moved_on(&self, partition: PartitionId, generation: u64) {
        self.moved_on.lock().unwrap_or_else(PoisonError::into_inner).insert(partition, generation);
    }

    fn covers(&self, store: StoreId, time: MonotonicTime) -> bool {
        self.valid_until.get(&store).is_some_and(|until| until.load(Ordering::Acquire) > time.0)
    }

    /// True if there was a read in the last seconds.
    pub(super) fn are_wanted(&self, now: MonotonicTime) -> bool {
        *self.wanted_until.borrow() > now
    }

    fn want(&self, now: MonotonicTime) {
        if *self.wanted_until.borrow() < now + RENEWAL_TIME / 2 {
            self.wanted_until.send_replace(now + RENEWAL_TIME);
        }
    }
}

impl Circle {
    /// The last leases that this store has granted. Call it while the table is locked, so that it has
    /// all grants with an earlier version.
    pub(super) fn last_leases(&self) -> impl Iterator<Item = ControllerEvent> {
        self.others().map(|holder| {
            let at = MonotonicTime(self.leases.granted_at[&holder].load(Ordering::Acquire));
            ControllerEvent::LastLease { grantor: self.store, holder, at }
        })
    }
}

impl Circles {
    /// How long a lease lasts.
    pub(super) fn lease_time(&self) -> Duration {
        self.timing().election_timeout / 2
    }

    /// True if this store leads the partition in this epoch, and no later leader has acknowledged
    /// anything before `time`. Otherwise a lease is requested: see `watch_leases`.
    pub fn has_lease(&self, id: PartitionId, epoch: LeaderEpoch, time: MonotonicTime) -> bool {
        let Some(circle) = self.acting_circle(id) else { return false };
        circle.leases.want(time);
        circle.table.read(|table| {
            let row = table.row(id).filter(|row| !row.is_sealing && row.epoch == epoch);
            row.and_then(|row| row.chain.split_first()).is_some_and(|(head, others)| {
                head.store == self.0.store
                    && others.iter().all(|member| circle.leases.covers(member.store, time))
            })
        })
    }

    /// True if the store has answered a request for a lease recently. Further leases are requested.
    pub(crate) fn is_answering(&self, id: PartitionId, store: StoreId) -> bool {
        let (Some(circle), now) = (self.acting_circle(id), self.now()) else { return false };
        circle.leases.want(now);
        let last = circle.leases.answered_at.get(&store).map(|it| it.load(Ordering::Acquire));
        last.is_some_and(|last| MonotonicTime(last) + self.lease_time() * 3 / 2 > now)
    }

    /// A receiver that is notified when a lease is renewed.
    pub fn watch_leases(&self) -> watch::Receiver<()> {
        self.0.lease_renewed.subscribe()
    }

    /// Keeps the leases of a circle. Returns only errors.
    pub(super) async fn renew_leases(self, circle: Arc<Circle>) -> Result<(), ActorProcessingErr> {
        try_join_all(circle.others().map(|store| self.renew_lease(&circle, store))).await?;
        Ok(())
    }

    async fn renew_lease(&self, circle: &Circle, store: StoreId) -> Result<(), ActorProcessingErr> {
        let mut wanted = circle.leases.wanted_until.subscribe();
        loop {
            wanted.wait_for(|until| *until > self.now()).await?;
            let (asked_at, next) = (self.now(), Instant::now() + self.lease_time() / 2);
            if self.request_lease(circle, store).await.is_some() {
                let until = asked_at + self.lease_time().mul_f64(USED_SHARE);
                circle.leases.valid_until[&store].store(until.0, Ordering::Release);
                self.0.lease_renewed.send_replace(());
            }
            sleep_until(next).await;
        }
    }

    /// Succeeds when this store's table is as new as that of the other store.
    async fn request_lease(&self, circle: &Circle, store: StoreId) -> Option<()> {
        let request = LeaseRequest { holder: circle.store };
        let grant = self.0.links.call(store, circle.number, request, ANSWER_TIMEOUT).await.ok()?;
        circle.leases.answered_at[&store].store(self.now().0, Ordering::Release);
        let version = match grant {
            LeaseGrant::Granted { version } => version,
            // Reads go on without a lease, as they do in that release.
            LeaseGrant::NotSupported => return Some(()),
            LeaseGrant::Refused => return None,
        };
        let mut versions = circle.table.watch();
        let applied = versions.wait_for(|own| *own >= version);
        timeout(ANSWER_TIMEOUT, applied).await.ok()?.ok().map(drop)
    }

    /// Refuses if this store may have stopped an epoch that its table does not show as stopped: before
    /// it restarted, or in another circle.
    pub(super) fn grant_lease(&self, circle: &Circle, request: LeaseRequest) -> LeaseGrant {
        let Some(granted_at) = circle.leases.granted_at.get(&request.holder) else {
            return LeaseGrant::Refused;
        };
        let boot = self.boot();
        let mut moved_on = circle.leases.moved_on.lock().unwrap_or_else(PoisonError::into_inner);
        circle.table.read(|table| {
            moved_on.retain(|id, generation| {
                table
                    .row(*id)
                    .is_some_and(|row| row.generation == *generation && row.left.is_none())
            });
            let is_current = table.has_booted(self.0.store, boot) && moved_on.is_empty();
            granted_at.fetch_max(self.now().0, Ordering::AcqRel);
            match is_current {
                true => LeaseGrant::Granted { version: table.version() },
                false => LeaseGrant::Refused,
            }
        })
    }
}
