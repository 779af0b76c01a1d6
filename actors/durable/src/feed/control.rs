//! What an operator can tell a feed, and the status of the feeds of all nodes.

use super::{FeedCommand, FeedListing, FeedProgress, FeedSpec, FeedTurn, StartPosition};
use crate::dead_letters::dead_log_of;
use crate::{ActorIdentity, CommandOptions, DurableActors, DurableDecision};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use pyralog_api::TriggerStatus;
use pyralog_messaging::{BodyFormat, Envelope};
use pyralog_model::{ApiError, Durability, ErrorCode, LogNumber, PartitionId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// A command waits for the running decision of its partition.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(25);
/// The time in which a partition must answer before an order is given to several.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
const CONCURRENT_COMMANDS: usize = 16;

/// An order for a trigger or a subscription. Each partition commits it between two records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum FeedControl {
    /// Processes no further record until `Resume`.
    Pause,
    /// Ends a pause.
    Resume,
    /// Continues elsewhere, or with the declared state.
    Reset {
        /// `None` keeps the position.
        to: Option<StartPosition>,
        /// Drops the stored state.
        clears_state: bool,
    },
    /// Processes its dead letters again, except those of earlier replays.
    Replay,
}

impl FeedTurn {
    pub(super) async fn control(
        mut self,
        control: FeedControl,
    ) -> Result<DurableDecision, ApiError> {
        match control {
            FeedControl::Pause => self.feed.extras.is_paused = true,
            FeedControl::Resume => self.feed.extras.is_paused = false,
            FeedControl::Reset { to, clears_state } => {
                if let Some(to) = to {
                    self.move_to(to).await?;
                    self.feed.extras.generation += 1;
                    self.feed
                        .extras
                        .replays
                        .iter_mut()
                        .for_each(|offsets| offsets.end = offsets.start);
                }
                if clears_state {
                    self.feed.state = Bytes::new();
                }
            }
            FeedControl::Replay => self.begin_replay().await?,
        }
        let (actors, actor) = (self.actors.clone(), self.actor.clone());
        let mut decision = self.decide_without_records().await?;
        decision.after_commit = Some(Box::new(move || actors.0.feeds.wake(&actor)));
        Ok(decision)
    }

    async fn begin_replay(&mut self) -> Result<(), ApiError> {
        let (shen, name) = (&self.actors.0.shen, dead_log_of(self.log.name.as_str()));
        let log = shen.view().log(&name).ok_or_else(|| {
            ApiError::new(
                ErrorCode::LogNotFound,
                format!("there is no log '{name}', so no record was skipped"),
            )
        })?;
        let ids: Vec<_> =
            (0..log.partitions).map(|number| PartitionId::new(log.number.0, number)).collect();
        let extras = &mut self.feed.extras;
        let (earlier, directory) = (
            LogNumber(std::mem::replace(&mut extras.dead_log, log.number.0)),
            shen.view().directory(),
        );
        directory.check_log_is_restored(log.number)?;
        extras.replays.resize(ids.len(), 0..0);
        for ((replay, id), offsets) in
            extras.replays.iter_mut().zip(&ids).zip(shen.records().offsets(&ids).await)
        {
            let inherited = directory.inherited_end(*id, earlier).unwrap_or_default();
            *replay = replay.start.min(inherited.0)..offsets?.stable.0;
        }
        Ok(())
    }
}

impl DurableActors {
    /// Gives an order to a trigger or a subscription, in one partition or in all. Returns the status
    /// of these partitions right after the order.
    ///
    /// # Errors
    /// `actor-not-found` if no node runs it. No partition gets the order unless all answer. If one fails
    /// after that, the others still follow the order, and the error names it.
    pub async fn control_feed(
        &self,
        name: &str,
        partition: Option<u32>,
        control: FeedControl,
    ) -> Result<Vec<TriggerStatus>, ApiError> {
        let mut feeds = self.reports().await.into_values().flat_map(|report| report.feeds);
        let feed = feeds.find(|feed| feed.full_name() == name).ok_or_else(|| {
            let message = format!(
                "no trigger or subscription '{name}' is running; `pyralog trigger list` shows them"
            );
            ApiError::new(ErrorCode::ActorNotFound, message)
        })?;
        let count = self.partition_count(&feed).ok_or_else(|| {
            ApiError::new(
                ErrorCode::LogNotFound,
                format!("there is no log '{}' for '{name}' to read", feed.log),
            )
        })?;
        if let Some(partition) = partition.filter(|partition| *partition >= count) {
            let message = format!("log '{}' has no partition {partition}", feed.log);
            return Err(ApiError::new(ErrorCode::PartitionNotFound, message));
        }
        let partitions = partition.map_or(0..count, |partition| partition..partition + 1);
        if partitions.len() > 1 {
            self.wait_until_running(&feed).await?;
        }
        let deadline = Instant::now() + COMMAND_TIMEOUT;
        let send = async |partition| {
            let time = deadline.saturating_duration_since(Instant::now());
            let command = FeedCommand::Control(control);
            self.command_partition(&feed, partition, command, time)
                .await
                .map_err(|it| (partition, it))
        };
        let results = stream::iter(partitions).map(send).buffer_unordered(CONCURRENT_COMMANDS);
        all_statuses(results.boxed().collect().await)
    }

    /// Waits until the nodes report all partitions. Unlike a command, that does not wait for their decisions.
    async fn wait_until_running(&self, feed: &FeedListing) -> Result<(), ApiError> {
        let (deadline, name) = (Instant::now() + CHECK_TIMEOUT, feed.full_name());
        loop {
            let reported = self.reports().await.into_values().flat_map(|report| report.partitions);
            let running: BTreeSet<u32> =
                reported.filter(|it| it.full_name() == name).map(|it| it.partition).collect();
            let mut all = 0..self.partition_count(feed).unwrap_or(0);
            let Some(missing) = all.find(|it| !running.contains(it)) else { return Ok(()) };
            if Instant::now() >= deadline {
                let message = format!(
                    "no partition has got the order, because partition {missing} does not answer; see \
                     `pyralog trigger list`, or name a partition with --partition"
                );
                return Err(ApiError::new(ErrorCode::Unavailable, message));
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Stores the first position of a feed, so that it gets all records that are appended from now on.
    ///
    /// # Errors
    /// A partition cannot be reached.
    pub async fn begin_feed(&self, spec: &FeedSpec) -> Result<(), ApiError> {
        let feed = &FeedListing::of(spec);
        let begin = |at| self.command_partition(feed, at, FeedCommand::Begin, COMMAND_TIMEOUT);
        let partitions = stream::iter(0..self.partition_count(feed).unwrap_or(0));
        partitions.map(begin).buffered(CONCURRENT_COMMANDS).map_ok(drop).boxed().try_collect().await
    }

    /// The partitions of all triggers and subscriptions, by name and number.
    pub async fn feed_statuses(&self) -> Vec<TriggerStatus> {
        let (reports, mut statuses) = (self.reports().await, BTreeMap::new());
        for feed in reports.values().flat_map(|report| &report.feeds) {
            for partition in 0..self.partition_count(feed).unwrap_or(1) {
                statuses.insert(
                    (feed.full_name(), partition),
                    self.status_without_driver(feed, partition),
                );
            }
        }
        let reported = reports.into_values().flat_map(|report| report.partitions);
        statuses.extend(reported.map(|status| ((status.full_name(), status.partition), status)));
        statuses.into_values().collect()
    }

    /// For each status, the offsets that its log has removed before they were processed. `None` if that is unknown.
    pub async fn expired_offsets(&self, statuses: &[TriggerStatus]) -> Vec<Option<u64>> {
        let logs =
            Vec::from_iter(statuses.iter().map(|status| self.0.shen.view().log(&status.log)));
        let ids = Vec::from_iter(statuses.iter().zip(&logs).filter_map(|(status, log)| {
            Some(PartitionId::new(log.as_ref()?.number.0, status.partition))
        }));
        let found = timeout(LOOKUP_TIMEOUT, self.0.shen.records().offsets(&ids)).await;
        let mut found = found.unwrap_or_default().into_iter();
        let expired = statuses.iter().zip(logs).map(|(status, log)| {
            let (durability, start) = (log?.settings.durability, found.next()?.ok()?.log_start);
            let count = start.0.saturating_sub(status.next_offset?);
            (count == 0 || durability != Durability::Memory).then_some(count)
        });
        expired.collect()
    }

    fn leader_name(&self, feed: &FeedListing, partition: u32) -> Option<String> {
        let leader = self.leader(self.shard_of(&feed.actor(partition).ok()?)?)?;
        Some(self.0.shen.view().directory().node(leader)?.name.0.clone())
    }

    fn status_without_driver(&self, feed: &FeedListing, partition: u32) -> TriggerStatus {
        let node = self.leader_name(feed, partition);
        let error = match &node {
            Some(node) => {
                format!("node '{node}' leads its shard, and does not run it or does not answer")
            }
            None => "its shard has no leader".to_owned(),
        };
        TriggerStatus {
            error: Some(error),
            ..feed.status(partition, node.unwrap_or_default(), "waiting")
        }
    }

    fn partition_count(&self, feed: &FeedListing) -> Option<u32> {
        self.0.shen.view().log(&feed.log).map(|log| log.partitions)
    }

    async fn command_partition(
        &self,
        feed: &FeedListing,
        partition: u32,
        command: FeedCommand,
        time: Duration,
    ) -> Result<TriggerStatus, ApiError> {
        let reply = self.command_feed(&feed.actor(partition)?, command, time).await?;
        let FeedProgress { next, end, is_paused, .. } = reply.decode()?;
        let node = self.leader_name(feed, partition).unwrap_or_default();
        let status = feed.status(partition, node, if is_paused { "paused" } else { "running" });
        let lag = match self.0.shen.view().log(&feed.log) {
            Some(log) => self.lag(PartitionId::new(log.number.0, partition), next..end).await,
            None => None,
        };
        Ok(TriggerStatus { next_offset: Some(next), lag, ..status })
    }

    /// The number of unread offsets, without the gaps of forced promotions. `None` if a gap cannot be read.
    pub(super) async fn lag(&self, partition: PartitionId, unread: Range<u64>) -> Option<u64> {
        let deadline = Instant::now() + LOOKUP_TIMEOUT;
        self.0.shen.records().count_without_gaps(partition, unread, deadline).await
    }

    pub(super) async fn command_feed(
        &self,
        actor: &ActorIdentity,
        command: FeedCommand,
        timeout: Duration,
    ) -> Result<Envelope, ApiError> {
        self.call(
            actor,
            Envelope::encode(BodyFormat::Postcard, &command)?,
            CommandOptions::within(timeout),
        )
        .await
    }
}

/// The error names the partitions that have failed, unless all have.
fn all_statuses(
    mut results: Vec<Result<TriggerStatus, (u32, ApiError)>>,
) -> Result<Vec<TriggerStatus>, ApiError> {
    results
        .sort_by_key(|it| it.as_ref().map_or_else(|(partition, _)| *partition, |it| it.partition));
    let failed: Vec<_> = results.iter().filter_map(|it| Some(it.as_ref().err()?.0)).collect();
    let has_success = failed.len() < results.len();
    results.into_iter().collect::<Result<_, _>>().map_err(|(_, error)| match has_success {
        true => {
            let message = format!(
                "partitions {failed:?} have not confirmed the order, and all others have followed it; \
                 repeat it for each with --partition: {}",
                error.message
            );
            ApiError::new(error.code, message)
        }
        false => error,
    })
}
