//! Describes share groups, from their stored states, the ends of their logs, and their running queues.

use crate::admin::ShareStart;
use crate::continuity::{EVICTED, may_have_gone_back};
use crate::leaders::{LeaderReply, LeaderRequest};
use crate::partition::{LiveQueue, QueueKey};
use crate::settings::ShareSettings;
use crate::shard::requests::{
    GroupReport, GroupRequest, QueueReport, QueueRequest, ShardReply, ShardRequest,
};
use crate::shares::{Shares, unexpected_reply};
use futures::{StreamExt, TryStreamExt, stream};
use pyralog_api::{DiscardedRecords, ShareGroupDetails, SharePartition};
use pyralog_model::{ApiError, NodeNumber, Offset, PartitionId};
use pyralog_shen::{LogMetadata, Watermarks};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};

/// The time for the ends of the logs, and again for the ages. Both are left out afterwards.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);
const WARNINGS_TIMEOUT: Duration = Duration::from_secs(3);
/// The request to each shard takes some KB, also for an empty list.
const SHARD_LISTS_MAX: usize = 4;
const AGE_READS_MAX: usize = 8;
const EPOCH_LOOKUPS_MAX: usize = 64;
/// How long the status mentions dropped and expired records.
const LOSS_WARNING_MS: i64 = 24 * 3_600_000;
const UNCHECKED: &str = "the share groups are not checked, because a partition of __share_group_state cannot be read now";
const PROBLEM_KINDS: usize = 4;
const UNKNOWN_LOSS: &str = "the log is in memory or may have had a gap, and may have lost unfinished records that `expired` omits; \
    keep jobs that must not be lost in a log with pyralog.durability=fsync and a long retention";

/// A partition, with what only this module needs.
struct DescribedQueue {
    shown: SharePartition,
    id: PartitionId,
    first_due: u64,
    has_recent_loss: bool,
    /// One for each kind, the worst first.
    problems: [Option<String>; PROBLEM_KINDS],
}

impl Shares {
    /// Lists the share groups. If `is_local` is true, the list has only the groups in the shards that this node leads.
    pub(crate) async fn list(
        &self,
        is_local: bool,
        with_queues: bool,
    ) -> Result<Vec<GroupReport>, ApiError> {
        let mut reports = self.list_stored(is_local, with_queues).await?;
        reports.retain(|it| it.stored.exists);
        Ok(reports)
    }

    /// Also has the groups that only have settings.
    pub(crate) async fn list_stored(
        &self,
        is_local: bool,
        with_queues: bool,
    ) -> Result<Vec<GroupReport>, ApiError> {
        let is_here = |shard: &u32| {
            self.log.partition(*shard).and_then(|it| it.leader()) == Some(self.shen.view().node())
        };
        let shards = (0..self.shard_count()?).filter(|shard| !is_local || is_here(shard));
        let lists = shards.map(|shard| async move {
            match self.ask_shard(shard, ShardRequest::List { with_queues }).await? {
                ShardReply::Groups(reports) => Ok(reports),
                _ => Err(unexpected_reply()),
            }
        });
        let mut reports =
            stream::iter(lists).buffer_unordered(SHARD_LISTS_MAX).try_concat().await?;
        reports.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(reports)
    }

    /// The groups whose shards this node leads, without ages. For metrics.
    pub async fn describe_own(&self) -> Vec<ShareGroupDetails> {
        let reports =
            timeout(LOOKUP_TIMEOUT, self.list(true, true)).await.ok().and_then(Result::ok);
        self.describe(reports.unwrap_or_default(), false).await
    }

    /// What the status of the cluster must mention.
    pub async fn warnings(&self) -> Vec<String> {
        let Ok(Ok(reports)) = timeout(WARNINGS_TIMEOUT, self.list(false, true)).await else {
            return Vec::from_iter(self.log.shards().map(|_| UNCHECKED.to_owned()));
        };
        let mut warnings = Vec::new();
        for (report, queues) in reports.iter().zip(self.describe_queues(&reports).await) {
            let name = report.name.escape_debug();
            let lost = queues.iter().filter(|it| it.has_recent_loss).map(|it| &it.shown);
            let (dropped, expired) = lost.fold((0, 0), |(dropped, expired), it| {
                (dropped + it.dropped, expired + it.expired)
            });
            if dropped > 0 {
                warnings.push(format!(
                    "share group '{name}' has lost failed records that had no dead letters: {dropped}; keep the next ones with `pyralog group alter NAME --dead-letters LOG`"
                ));
            }
            let dead: u64 = queues.iter().map(|it| it.shown.dead).sum();
            let settings = ShareSettings::parse(&report.stored.settings);
            if dead > 0 && settings.is_ok_and(|it| it.dead_log.is_none()) {
                warnings.push(format!(
                    "share group '{name}' has dead records without dead letters: {dead}; `pyralog group retry NAME` offers them again while their logs have them"
                ));
            }
            if expired > 0 {
                warnings.push(format!(
                    "share group '{name}' had not finished offsets that their logs have removed: {expired}; add workers, or keep the records longer"
                ));
            }
            for kind in 0..PROBLEM_KINDS {
                let mut problems =
                    queues.iter().filter_map(|it| Some((&it.shown, it.problems[kind].as_ref()?)));
                let Some((SharePartition { log, partition, .. }, problem)) = problems.next() else {
                    continue;
                };
                let others = Some(problems.count())
                    .filter(|it| *it > 0)
                    .map_or(String::new(), |it| format!(" and {it} more"));
                warnings.push(format!(
                    "share group '{name}' in partition {log}/{partition}{others}: {problem}"
                ));
            }
        }
        warnings
    }

    pub(crate) async fn describe(
        &self,
        reports: Vec<GroupReport>,
        with_ages: bool,
    ) -> Vec<ShareGroupDetails> {
        let mut all = self.describe_queues(&reports).await;
        let deadline = Instant::now() + LOOKUP_TIMEOUT;
        let with_work = all.iter_mut().flatten().filter(|it| {
            with_ages && it.shown.waiting.is_some_and(|waiting| waiting + it.shown.locked > 0)
        });
        let reads = Vec::from_iter(with_work.map(|queue| async {
            queue.shown.oldest_age_ms = self.age_ms(queue.id, queue.first_due).await
        }));
        let _ = timeout_at(
            deadline,
            stream::iter(reads).buffer_unordered(AGE_READS_MAX).collect::<()>(),
        )
        .await;
        let details = |(report, queues): (GroupReport, Vec<DescribedQueue>)| ShareGroupDetails {
            name: report.name,
            settings: report.stored.settings,
            are_settings_hidden: false,
            members: report.members,
            partitions: queues.into_iter().map(|it| it.shown).collect(),
        };
        reports.into_iter().zip(all).map(details).collect()
    }

    /// The age of the first record from this offset on.
    async fn age_ms(&self, id: PartitionId, offset: u64) -> Option<u64> {
        let mut reader =
            self.all_nodes.records().reader_of_remaining(id, Offset(offset), 4 << 10).await.ok()?;
        let written_ms =
            Some(reader.next_record().ok()??.record.timestamp).filter(|it| *it >= 0)?;
        Some((self.clock.wall().0 - written_ms).max(0) as u64)
    }

    async fn describe_queues(&self, reports: &[GroupReport]) -> Vec<Vec<DescribedQueue>> {
        let partitions_of = |report: &GroupReport| {
            let logs = report.logs.iter().filter_map(|name| self.shen.view().log(name));
            Vec::from_iter(
                logs.flat_map(|log| log.partition_ids().map(move |id| (log.name.to_string(), id))),
            )
        };
        let partitions = Vec::from_iter(reports.iter().map(partitions_of));
        let ids = BTreeSet::from_iter(partitions.iter().flatten().map(|(_, id)| *id));
        let (ends, (mut live, observed)) = match ids.is_empty() {
            true => Default::default(),
            false => tokio::join!(self.ends(ids), self.observe(reports)),
        };
        let stored = |(report, partitions): (&GroupReport, Vec<(String, PartitionId)>)| {
            let mut stored = BTreeMap::<_, Vec<_>>::new();
            report
                .queues
                .iter()
                .for_each(|it| stored.entry((it.log.as_str(), it.partition)).or_default().push(it));
            Vec::from_iter(partitions.into_iter().map(|(log, id)| {
                let queues = stored.get(&(log.as_str(), id.partition.0)).into_iter().flatten();
                let own = self.continued_queue(id, queues.map(|it| (*it, it.log_number)));
                let own = own.cloned().unwrap_or_default();
                (QueueKey { group: report.name.clone(), id }, QueueReport { log, ..own })
            }))
        };
        let mut all = Vec::from_iter(reports.iter().zip(partitions).map(stored));
        let unchecked = self.forget_lost_offsets(&mut all, &ends).await;
        let (deadline, mut groups) = (Instant::now() + LOOKUP_TIMEOUT, Vec::new());
        for queues in all {
            let mut described = Vec::new();
            for (key, stored) in queues {
                let ends =
                    ends.get(&key.id).filter(|_| !stored.is_evicted && !unchecked.contains(&key));
                // Without the locks, the waiting records are unknown too.
                let is_observed = self.leader_of(key.id).is_ok_and(|it| observed.contains(&it));
                let unread = match ends {
                    Some(ends) if is_observed => {
                        let offsets = stored.next.max(ends.log_start.0)..ends.high.0;
                        self.all_nodes.records().count_without_gaps(key.id, offsets, deadline).await
                    }
                    _ => None,
                };
                let live = live.remove(&key).unwrap_or_default();
                described.push(self.describe_queue(key.id, stored, ends, unread, live));
            }
            groups.push(described);
        }
        groups
    }

    /// Lowers the states that are older than a loss of records, and starts their queues. Returns those that it could not check.
    async fn forget_lost_offsets(
        &self,
        all: &mut [Vec<(QueueKey, QueueReport)>],
        ends: &BTreeMap<PartitionId, Watermarks>,
    ) -> BTreeSet<QueueKey> {
        let deadline = Instant::now() + LOOKUP_TIMEOUT;
        let older = all.iter_mut().flatten().filter(|(key, it)| {
            let may_have_lost = |ends: &Watermarks| {
                key.id.log != it.log_number || may_have_gone_back(it.epoch, ends.epoch)
            };
            it.next > 0 && ends.get(&key.id).is_some_and(may_have_lost)
        });
        let checks = Vec::from_iter(older.map(|(key, stored)| async move {
            let lowered = timeout_at(deadline, self.lower_to_unchanged_end(key, stored)).await;
            (key.clone(), matches!(lowered, Ok(Ok(()))), stored.log_number)
        }));
        let results: Vec<_> =
            stream::iter(checks).buffer_unordered(EPOCH_LOOKUPS_MAX).collect().await;
        let (mut unchecked, mut starts) = (BTreeSet::new(), Vec::new());
        for (key, is_checked, log) in results {
            if !is_checked {
                unchecked.insert(key);
            } else if log == key.id.log {
                // The queue stores the loss. The state of another log must stay, because that log may be restored further.
                starts.push(self.ask_leader(key.id, LeaderRequest::Start(key)));
            }
        }
        let started = stream::iter(starts).buffer_unordered(EPOCH_LOOKUPS_MAX).count();
        let _ = timeout(LOOKUP_TIMEOUT, started).await;
        unchecked
    }

    async fn lower_to_unchanged_end(
        &self,
        key: &QueueKey,
        stored: &mut QueueReport,
    ) -> Result<(), ApiError> {
        let end = self.unchanged_end(key.id, stored.log_number, stored.epoch, &stored.gaps).await?;
        self.omit_from(&key.group, stored, end).await
    }

    /// Removes the offsets from `end` on from a report.
    async fn omit_from(
        &self,
        group: &str,
        stored: &mut QueueReport,
        end: u64,
    ) -> Result<(), ApiError> {
        if end < stored.next {
            let request = QueueRequest::Report { generation: stored.generation, end };
            let request = GroupRequest::Queue {
                log: stored.log.clone(),
                partition: stored.partition,
                request,
            };
            let ShardReply::Report(lowered) = self.ask_group(group, request).await? else {
                return Err(unexpected_reply());
            };
            *stored = lowered;
        }
        Ok(())
    }

    /// Counts the records that are not accepted before each start.
    pub(crate) async fn records_before(
        &self,
        group: &str,
        log: &LogMetadata,
        starts: &[ShareStart],
    ) -> Result<Vec<Option<DiscardedRecords>>, ApiError> {
        let mut queues = BTreeMap::<_, Vec<_>>::new();
        let report = self.existing(group, true).await?;
        for queue in report.queues.into_iter().filter(|it| it.log == log.name.as_str()) {
            let number = queue.log_number;
            queues.entry(queue.partition).or_default().push((queue, number));
        }
        let ids =
            Vec::from_iter(starts.iter().map(|it| PartitionId::new(log.number.0, it.partition)));
        let (ends, mut counts) = (self.all_nodes.records().offsets(&ids).await, Vec::new());
        for ((start, id), ends) in starts.iter().zip(ids).zip(ends) {
            let own = self.continued_queue(id, queues.remove(&start.partition).unwrap_or_default());
            let mut stored = own.unwrap_or_default();
            self.omit_from(group, &mut stored, start.offset).await?;
            let offsets = stored.next.max(ends?.log_start.0)..start.offset;
            let deadline = Instant::now() + LOOKUP_TIMEOUT;
            // A warning of discarded records must not be too low.
            let all = offsets.end.saturating_sub(offsets.start);
            let unread = self.all_nodes.records().count_without_gaps(id, offsets, deadline).await;
            counts.push((!stored.is_evicted).then_some(DiscardedRecords {
                waiting: stored.due + unread.unwrap_or(all),
                delayed: stored.delayed,
                dead: stored.dead + stored.dying,
                is_upper_bound: unread.is_none(),
            }));
        }
        Ok(counts)
    }

    /// One node that is down must not hide the partitions of the others.
    async fn ends(&self, ids: BTreeSet<PartitionId>) -> BTreeMap<PartitionId, Watermarks> {
        let mut by_leader = BTreeMap::<_, Vec<_>>::new();
        ids.into_iter()
            .for_each(|id| by_leader.entry(self.leader_of(id).ok()).or_default().push(id));
        let lookups = by_leader.into_values().map(|ids| async move {
            let ends = timeout(LOOKUP_TIMEOUT, self.all_nodes.records().offsets(&ids))
                .await
                .unwrap_or_default();
            Vec::from_iter(ids.into_iter().zip(ends).filter_map(|(id, end)| Some((id, end.ok()?))))
        });
        futures::future::join_all(lookups).await.into_iter().flatten().collect()
    }

    /// The running queues, and the nodes that have reported all of theirs.
    async fn observe(
        &self,
        reports: &[GroupReport],
    ) -> (BTreeMap<QueueKey, LiveQueue>, BTreeSet<NodeNumber>) {
        let replies = self
            .ask_all(LeaderRequest::Observe(reports.iter().map(|it| it.name.clone()).collect()))
            .await;
        let nodes = replies.keys().copied().collect();
        let queues = replies.into_values().flat_map(|it| {
            if let LeaderReply::Observed(queues) = it { queues } else { Vec::new() }
        });
        (queues.collect(), nodes)
    }

    fn describe_queue(
        &self,
        id: PartitionId,
        stored: QueueReport,
        ends: Option<&Watermarks>,
        unread: Option<u64>,
        live: LiveQueue,
    ) -> DescribedQueue {
        let (QueueReport { counts, next, .. }, log_start) =
            (stored.clone(), ends.map_or(0, |it| it.log_start.0));
        let position = (stored.log_number, stored.epoch, next);
        let has_unknown_loss = ends.is_some_and(|it| self.has_unknown_loss(id, position, it));
        let removed = if has_unknown_loss { 0 } else { log_start.saturating_sub(next) };
        let is_recent = |time_ms: i64| self.clock.wall().0 - time_ms < LOSS_WARNING_MS;
        let has_recent_loss = removed > 0 || is_recent(counts.last_loss_ms);
        let forgotten = is_recent(counts.last_forgotten_ms).then(|| {
            format!(
                "a retry omits {} dead records in total, because the partition or share_memory had no room for them; only their dead letters remain",
                counts.forgotten
            )
        });
        let unknown = has_unknown_loss || is_recent(counts.last_unknown_loss_ms);
        let problems = [
            stored.is_evicted.then(|| EVICTED.to_owned()),
            live.problem.filter(|_| !stored.is_evicted),
            forgotten,
            unknown.then(|| UNKNOWN_LOSS.to_owned()),
        ];
        let shown = SharePartition {
            log: stored.log,
            partition: id.partition.0,
            start: stored.start.max(log_start),
            needs_reset: stored.is_evicted,
            waiting: unread.map(|unread| (unread + stored.due).saturating_sub(live.locked)),
            locked: live.locked,
            delayed: stored.delayed,
            dying: stored.dying,
            dead: stored.dead,
            dead_letters: counts.dead_letters,
            dropped: counts.dropped,
            expired: counts.expired + removed,
            oldest_age_ms: None,
            problem: problems.iter().flatten().next().cloned(),
        };
        DescribedQueue { shown, id, first_due: stored.first_due, has_recent_loss, problems }
    }
}
