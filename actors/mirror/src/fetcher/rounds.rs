//! The three requests of a fetcher's round. An error of one of them ends the connection.

use super::{Fetcher, outcome, unfinished};
use crate::committed::{CommittedBatches, StoredBatch};
use crate::partition::Question;
use crate::source::{
    AskEpochEnds, AskOffsets, AskRecords, AskSettings, BrokerConnection, FetchedPartition,
    OffsetKind, SourcePartition, source_unavailable,
};
use crate::topic_settings::{COPIED_KEYS, TOPICS_PER_REQUEST, tombstone_ms};
use pyralog_directory::{FeatureLevel, MirrorStage};
use pyralog_model::{ApiError, ErrorCode, Offset, PartitionId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, timeout_at};

/// For this time after an answer of the source, the lag counts as known.
pub(super) const CURRENT_TIME: Duration = Duration::from_secs(5);
const FETCH_BYTES_MAX: usize = 8 << 20;
/// How long the source waits for new records.
const FETCH_WAIT: Duration = Duration::from_millis(250);
/// How long fetched records wait for the previous append of their partition. Then they are dropped.
const APPEND_WAIT: Duration = Duration::from_secs(1);
/// Smaller responses are checked on the actor's own thread, and the next round follows after a pause.
const SMALL_BYTES_MAX: usize = 64 << 10;
const ROUND_MIN: Duration = Duration::from_millis(10);
/// A round costs both sides time for each partition, also without records.
const ROUND_MIN_PER_PARTITION: Duration = Duration::from_micros(100);
const THROTTLE_MAX: Duration = Duration::from_secs(30);

/// The records of a partition in a response.
struct Received {
    id: PartitionId,
    from: Offset,
    fetched: FetchedPartition,
}

impl Fetcher {
    /// The partitions whose question `select` accepts.
    fn asking<T>(
        &self,
        select: impl Fn(Question) -> Option<T>,
    ) -> (Vec<PartitionId>, Vec<(SourcePartition, T)>) {
        let copies = self.copies.iter().filter(|(_, copy)| !copy.is_slow);
        copies
            .filter_map(|(id, copy)| Some((*id, (select(copy.machine.question())?, copy))))
            .map(|(id, (it, copy))| (id, (copy.route.source.clone(), it)))
            .unzip()
    }

    pub(super) async fn ask_starts(
        &mut self,
        connection: &mut BrokerConnection,
    ) -> Result<(), ApiError> {
        let (ids, asked) = self.asking(|question| (question == Question::Start).then_some(()));
        let partitions: Vec<_> = asked.into_iter().map(|(partition, ())| partition).collect();
        if ids.is_empty() {
            return Ok(());
        }
        let mut answers = connection
            .call(&AskOffsets { partitions: &partitions, kind: OffsetKind::Start })
            .await?;
        let topics =
            Vec::from_iter(BTreeSet::from_iter(partitions.iter().map(|it| it.topic.as_str())));
        let mut tombstones = BTreeMap::new();
        for topics in topics.chunks(TOPICS_PER_REQUEST) {
            // A source that refuses this has also kept its settings from the directory, which `status` reports.
            let settings = match connection.call(&AskSettings { topics, keys: &COPIED_KEYS }).await
            {
                Err(error) if error.code == ErrorCode::NotSupported => break,
                settings => settings?,
            };
            tombstones.extend(
                settings
                    .into_iter()
                    .filter_map(|(topic, it)| Some((topic, tombstone_ms(&it.ok()?)?))),
            );
        }
        for (id, partition) in ids.into_iter().zip(partitions) {
            match partition.take_answer(&mut answers) {
                Ok(start) => {
                    _ = self.step(id, |machine| {
                        machine.on_start(start, tombstones.get(&partition.topic).copied())
                    })
                }
                Err(error) => self.fail(id, error),
            }
        }
        Ok(())
    }

    pub(super) async fn ask_epoch_ends(
        &mut self,
        connection: &mut BrokerConnection,
    ) -> Result<(), ApiError> {
        let (ids, asked) =
            self.asking(|it| if let Question::EpochEnd(epoch) = it { Some(epoch) } else { None });
        if ids.is_empty() {
            return Ok(());
        }
        let mut answers = match connection.call(&AskEpochEnds(&asked)).await {
            Err(error) if error.code == ErrorCode::NotSupported => {
                asked.iter().map(|(it, _)| (it.id(), Ok(None))).collect()
            }
            answers => answers?,
        };
        for (id, (partition, _)) in ids.into_iter().zip(asked) {
            match partition.take_answer(&mut answers) {
                Ok(found) => _ = self.step(id, |machine| machine.on_epoch_end(found)),
                Err(error) => self.fail(id, error),
            }
        }
        Ok(())
    }

    pub(super) async fn ask_records(
        &mut self,
        connection: &mut BrokerConnection,
    ) -> Result<(), ApiError> {
        let (mut ids, mut asked) =
            self.asking(|it| if let Question::Records(from) = it { Some(from) } else { None });
        let (began, asked_ms) = (Instant::now(), self.mirror.node.now_ms());
        self.next_round_at = began + ROUND_MIN + ROUND_MIN_PER_PARTITION * ids.len() as u32;
        if ids.is_empty() {
            self.next_round_at = began + super::RETRY_PAUSE / 5;
            return Ok(());
        }
        let first = ids.partition_point(|id| Some(*id) <= self.served_last);
        ids.rotate_left(first);
        asked.rotate_left(first);
        let bytes_max = self
            .mirror
            .entry
            .rate
            .map_or(FETCH_BYTES_MAX, |rate| FETCH_BYTES_MAX.min(rate as usize / 4));
        let request = AskRecords { partitions: &asked, bytes_max, wait: FETCH_WAIT };
        let announced = connection.send(&request).await?;
        // The response and the changed batches are in memory together.
        let memory = Arc::new(self.mirror.node.reserve(2 * announced.bytes).await);
        let mut fetched = connection.receive(&request, announced).await?;
        let (mut received, mut throttled) = (Vec::new(), Vec::new());
        for (id, (partition, from)) in ids.into_iter().zip(asked) {
            match fetched.partitions.remove(&partition.id()) {
                Some(Ok(fetched)) => received.push(Received { id, from, fetched }),
                Some(Err(error)) if error.code == ErrorCode::OffsetOutOfRange => {
                    self.step(id, |machine| {
                        machine.on_out_of_range();
                        Ok(())
                    });
                }
                Some(Err(error)) => self.fail(id, error),
                // A quota can leave partitions out.
                None => throttled.push(id),
            }
        }
        let bytes = received.iter().map(|it| it.fetched.batches.len()).sum();
        let earliest = if bytes > SMALL_BYTES_MAX { began } else { self.next_round_at };
        self.next_round_at = earliest
            .max(self.mirror.pay(bytes))
            .max(Instant::now() + fetched.throttle.min(THROTTLE_MAX));
        for id in throttled.into_iter().filter(|_| !fetched.throttle.is_zero()) {
            // The lag of a partition that is behind stays a lower bound.
            match self.copies.get(&id).is_some_and(|copy| copy.machine.is_behind()) {
                true => _ = self.step(id, |_| Ok(())),
                false => self.mirror.set_obstacle(
                    id,
                    source_unavailable("a quota at the source delays the mirror"),
                ),
            }
        }
        let with_records = received
            .iter()
            .filter(|one| !one.fetched.batches.is_empty())
            .map(|one| one.id)
            .collect();
        self.copy_read_rules(connection, with_records).await?;
        self.store(received, bytes, asked_ms, &memory).await
    }

    async fn store(
        &mut self,
        received: Vec<Received>,
        bytes: usize,
        asked_ms: i64,
        memory: &Arc<OwnedSemaphorePermit>,
    ) -> Result<(), ApiError> {
        let read_all = move || {
            Vec::from_iter(
                received.into_iter().map(|it| (CommittedBatches::read(&it.fetched, it.from), it)),
            )
        };
        let all = match bytes <= SMALL_BYTES_MAX {
            true => read_all(),
            false => tokio::task::spawn_blocking(read_all).await.map_err(|_| unfinished())?,
        };
        let deadline = Instant::now() + APPEND_WAIT;
        for (read, Received { id, fetched, .. }) in all {
            if !fetched.batches.is_empty() {
                self.served_last = Some(id);
            }
            if self.finish_append(id, deadline).await
                && let Some(batches) =
                    self.step(id, |machine| machine.on_records(asked_ms, &fetched, read?))
            {
                self.begin_append(id, batches, memory);
            }
        }
        Ok(())
    }

    /// Returns true if all that the machine has returned is committed.
    async fn finish_append(&mut self, id: PartitionId, deadline: Instant) -> bool {
        let Some(copy) = self.copies.get_mut(&id) else { return false };
        let Some(append) = &mut copy.append else { return true };
        let Ok(joined) = timeout_at(deadline, append).await else {
            copy.is_slow = true;
            return false;
        };
        copy.append = None;
        outcome(joined).map_err(|error| self.fail(id, error)).is_ok()
    }

    fn begin_append(
        &mut self,
        id: PartitionId,
        batches: Vec<StoredBatch>,
        memory: &Arc<OwnedSemaphorePermit>,
    ) {
        let copy = self.copies.get_mut(&id).expect("its step has succeeded");
        let Some((first, _)) = batches.first() else {
            if copy.machine.is_checked() {
                self.mirror.change(id, |led| led.obstacle = None);
            }
            return;
        };
        let begins_later = first.base_offset == 0 && first.records() == 0;
        let (mirror, leadership, memory) =
            (Arc::clone(&self.mirror), copy.leadership.clone(), Arc::clone(memory));
        copy.append = Some(tokio::spawn(async move {
            let _memory = memory;
            mirror.admit_schema_ids(id.log, &batches).await?;
            if batches.iter().any(|(header, _)| header.has_mirrored_key()) {
                mirror.node.shen.admin().prefer_level(FeatureLevel::MIRRORED_KEYS).await?;
            }
            mirror
                .node
                .shen
                .records()
                .append_mirrored(&leadership, MirrorStage::Mirroring, batches)
                .await?;
            mirror.change(id, |led| led.obstacle = None);
            if begins_later {
                mirror.starts_changed.notify_one();
            }
            Ok(())
        }));
    }
}
