//! Writes dead letters. A record is stored as dying before its letter, and as dead after it. So a crash can repeat a
//! letter, but cannot lose one.

use super::reads::{Lookup, NEW_BYTES, ReadBatches, undecodable};
use super::{Event, QueueKey, RunningQueue};
use crate::queue::{DyingRecord, QueueTime};
use crate::shares::Shares;
use pyralog_access::Caller;
use pyralog_model::{
    ApiError, BatchBuilder, Isolation, LogName, Operation, PartitionId, Record, ResourceType,
    split_produced_batches,
};
use std::time::Duration;
use tokio::time::timeout;

/// The limits of one round.
const LETTERS_MAX: usize = 1_000;
const READS_MAX: usize = 32;
const BATCH_BYTES: usize = 512 << 10;
const ROUND_TIMEOUT: Duration = Duration::from_secs(60);
/// The letter of a larger record has only its place.
const COPIED_BYTES_MAX: usize = 32 << 20;

pub(super) enum LetterResult {
    Written(u64),
    /// The log has removed the record.
    Expired(u64),
}

struct LetterRound {
    shares: Shares,
    key: QueueKey,
    source: String,
    target: LogName,
    author: Caller,
    copies_records: bool,
}

impl RunningQueue {
    pub(super) fn start_letters(&mut self, now: QueueTime) {
        if !self.letters.may_start() {
            return;
        }
        let Some((target, author)) =
            self.queue.settings.dead_log.as_ref().zip(self.group.letter_author.as_ref())
        else {
            self.letters.failure = None;
            return self.queue.mark_dead_without_letters();
        };
        let (target, dying) = (target.clone(), self.queue.letters_due(now, LETTERS_MAX));
        if dying.is_empty() {
            return;
        }
        let round = LetterRound {
            shares: self.shares.clone(),
            key: self.key.clone(),
            source: self.log_name.clone(),
            target,
            author: self.shares.access.stored_caller(author, "dead-letters"),
            copies_records: self.queue.settings.letters_have_records,
        };
        self.events.push(Box::pin(async move {
            let written = timeout(ROUND_TIMEOUT, round.write(&dying)).await;
            Event::Letters(
                written.unwrap_or_else(|_| Err(ApiError::unavailable("the log for dead letters"))),
            )
        }));
        self.letters.is_running = true;
    }

    pub(super) fn letters_written(&mut self, result: Result<Vec<LetterResult>, ApiError>) {
        for letter in self.letters.finish(result).into_iter().flatten() {
            match letter {
                LetterResult::Written(offset) => self.queue.mark_dead(self.shares.now(), offset),
                LetterResult::Expired(offset) => self.queue.expire_dying(self.shares.now(), offset),
            }
        }
    }
}

impl LetterRound {
    /// Writes the letters of the first records.
    async fn write(&self, mut dying: &[DyingRecord]) -> Result<Vec<LetterResult>, ApiError> {
        self.author.check(Operation::Read, ResourceType::Log, &self.source)?;
        let target = self.shares.prepare_dead_log(&self.author, &self.target).await?;
        self.shares.shen.admin().add_source(self.target.as_str(), &self.source).await?;
        let (mut batch, mut results) = (BatchBuilder::new(), Vec::new());
        for _ in 0..READS_MAX {
            let Some(first) = dying.first().filter(|_| batch.bytes() < BATCH_BYTES) else { break };
            let read = ReadBatches::read(
                self.shares.clone(),
                self.key.id,
                first.offset,
                NEW_BYTES,
                Isolation::ReadUncommitted,
            )
            .await?;
            while let [record, rest @ ..] = dying
                && let Some(found) =
                    read.look_up(record.offset).filter(|_| batch.bytes() < BATCH_BYTES)
            {
                dying = rest;
                let Lookup::Record(of, position) = found else {
                    results.push(LetterResult::Expired(record.offset));
                    continue;
                };
                let content = (self.copies_records
                    && of.record_bytes(position) <= COPIED_BYTES_MAX)
                    .then(|| of.record(position));
                self.push(
                    &mut batch,
                    record,
                    content.transpose().map_err(|error| undecodable(record.offset, error))?,
                );
                results.push(LetterResult::Written(record.offset));
            }
        }
        if let Some(batch) = batch.finish() {
            let id = PartitionId::new(target.number.0, self.key.id.partition.0 % target.partitions);
            let batches = split_produced_batches(batch).expect("the builder makes valid batches");
            self.shares.all_nodes.records().append(id, batches).await?.await?;
        }
        Ok(results)
    }

    fn push(&self, batch: &mut BatchBuilder, dying: &DyingRecord, content: Option<Record>) {
        let added = [
            ("__dlq.errors.topic", self.source.clone()),
            ("__dlq.errors.partition", self.key.id.partition.0.to_string()),
            ("__dlq.errors.offset", dying.offset.to_string()),
            ("__dlq.errors.group", self.key.group.clone()),
            ("__dlq.errors.delivery.count", dying.attempts.to_string()),
            ("__dlq.errors.message", dying.cause.message().to_owned()),
        ];
        let own = content
            .iter()
            .flat_map(|it| &it.headers)
            .filter(|it| added.iter().all(|(name, _)| *name != it.key));
        let own = own.map(|it| (it.key.as_str(), it.value.as_deref()));
        let headers = Vec::from_iter(
            own.chain(added.iter().map(|(name, value)| (*name, Some(value.as_bytes())))),
        );
        let (key, value) =
            content.as_ref().map_or((None, None), |it| (it.key.as_deref(), it.value.as_deref()));
        batch.push(self.shares.clock.wall().0, key, value, &headers);
    }
}
