//! The drivers of a node, and what they report.

use super::FeedSpec;
use super::driver::DriverMessage;
use super::duplicates::DuplicateSearch;
use crate::{ActorIdentity, DurableActors, lock};
use pyralog_api::TriggerStatus;
use pyralog_model::ApiError;
use ractor::ActorRef;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

/// Names a feed.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct FeedListing {
    kind: String,
    program: String,
    name: String,
    pub(super) log: String,
}

/// The partitions of a trigger or a subscription that this node runs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct FeedMetrics {
    /// The offsets between their positions and their ends. `None` if one of them is unknown.
    pub lag: Option<u64>,
    /// How many of them have stopped at a record.
    pub stopped: u64,
    /// The records that they have skipped since the node started.
    pub skipped: u64,
}

#[derive(Default)]
pub(crate) struct FeedRegistry {
    drivers: Mutex<BTreeMap<ActorIdentity, DriverEntry>>,
    skipped: Mutex<BTreeMap<String, u64>>,
}

struct DriverEntry {
    feed: FeedListing,
    driver: ActorRef<DriverMessage>,
    /// `None` while another node leads its shard.
    status: Option<TriggerStatus>,
    /// Kept between the turns of a replay, with the epoch of the shard.
    search: Option<(u32, DuplicateSearch)>,
}

impl FeedListing {
    pub(super) fn of(spec: &FeedSpec) -> FeedListing {
        let (program, name, log) = (spec.program.clone(), spec.name.clone(), spec.log.clone());
        FeedListing { kind: spec.kind.to_owned(), program, name, log }
    }

    pub(super) fn full_name(&self) -> String {
        TriggerStatus::name_of(&self.program, &self.name)
    }

    pub(super) fn actor(&self, partition: u32) -> Result<ActorIdentity, ApiError> {
        ActorIdentity::new(&self.kind, &format!("{}/{}/{partition}", self.full_name(), self.log))
    }

    pub(super) fn status(&self, partition: u32, node: String, state: &str) -> TriggerStatus {
        let FeedListing { program, name, log, .. } = self.clone();
        let state = state.to_owned();
        TriggerStatus {
            program,
            name,
            log,
            partition,
            node,
            state,
            next_offset: None,
            lag: None,
            error: None,
        }
    }
}

impl FeedRegistry {
    pub(super) fn add(
        &self,
        actor: ActorIdentity,
        feed: FeedListing,
        driver: ActorRef<DriverMessage>,
    ) {
        lock(&self.drivers).insert(actor, DriverEntry { feed, driver, status: None, search: None });
    }

    /// Does nothing if a later driver has taken the place.
    pub(super) fn remove(&self, actor: &ActorIdentity, driver: &ActorRef<DriverMessage>) {
        let mut drivers = lock(&self.drivers);
        if drivers.get(actor).is_some_and(|entry| entry.driver.get_id() == driver.get_id()) {
            drivers.remove(actor);
        }
    }

    pub(super) fn set_status(&self, actor: &ActorIdentity, status: Option<TriggerStatus>) {
        lock(&self.drivers)
            .get_mut(actor)
            .into_iter()
            .for_each(|entry| entry.status = status.clone());
    }

    pub(super) fn take_search(&self, actor: &ActorIdentity, epoch: u32) -> Option<DuplicateSearch> {
        let (kept_in, search) = lock(&self.drivers).get_mut(actor)?.search.take()?;
        (kept_in == epoch).then_some(search)
    }

    pub(super) fn keep_search(&self, actor: &ActorIdentity, epoch: u32, search: DuplicateSearch) {
        if let Some(entry) = lock(&self.drivers).get_mut(actor) {
            entry.search = Some((epoch, search));
        }
    }

    pub(super) fn add_skipped(&self, feed: &FeedListing, count: u64) {
        if count > 0 {
            *lock(&self.skipped).entry(feed.full_name()).or_default() += count;
        }
    }

    /// Makes the driver of this actor advance it, also if it has stopped or is paused.
    pub(super) fn wake(&self, actor: &ActorIdentity) {
        // An error means that the driver has ended. The next one advances at its start.
        lock(&self.drivers)
            .get(actor)
            .into_iter()
            .for_each(|entry| drop(entry.driver.cast(DriverMessage::Wake)));
    }

    /// All feeds, and those of their partitions that this node runs.
    pub(crate) fn describe(&self) -> (Vec<FeedListing>, Vec<TriggerStatus>) {
        let drivers = lock(&self.drivers);
        let feeds: BTreeSet<_> = drivers.values().map(|entry| &entry.feed).collect();
        (
            feeds.into_iter().cloned().collect(),
            drivers.values().filter_map(|entry| entry.status.clone()).collect(),
        )
    }
}

impl DurableActors {
    /// The partitions of triggers and subscriptions that this node runs.
    pub fn own_feed_statuses(&self) -> Vec<TriggerStatus> {
        self.0.feeds.describe().1
    }

    /// The metrics of each trigger and subscription, by name.
    pub fn feed_metrics(&self) -> BTreeMap<String, FeedMetrics> {
        let ((feeds, statuses), skipped) =
            (self.0.feeds.describe(), lock(&self.0.feeds.skipped).clone());
        let new = |name: String| {
            let skipped = skipped.get(&name).copied().unwrap_or(0);
            (name, FeedMetrics { lag: Some(0), stopped: 0, skipped })
        };
        let mut all: BTreeMap<_, _> = feeds.iter().map(FeedListing::full_name).map(new).collect();
        for status in statuses {
            let metrics = all.entry(status.full_name()).or_default();
            metrics.lag = metrics.lag.zip(status.lag).map(|(sum, lag)| sum + lag);
            metrics.stopped += u64::from(status.state == "stopped");
        }
        all
    }
}
