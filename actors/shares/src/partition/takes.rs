//! Gives records to the takes of workers, in the order of their arrival. A lock begins only when its record is in memory.

use super::reads::{AGAIN_BYTES, Lookup, NEW_BYTES, ReadBatches, undecodable};
use super::{Activity, Event, Reply, RunningQueue};
use crate::queue::schedule::Schedule;
use crate::queue::stored::DeathCause;
use crate::queue::{LockOwner, Queue, QueueTime, ReadObstacle};
use crate::worker::{LockedRange, TakeLimits, TakenRecords};
use pyralog_model::{ApiError, BATCH_HEADER_BYTES, CleanupSettings, ErrorCode, IndexedBatch};
use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::Instant;

/// How long a take that has records waits for further reads.
const LINGER: Duration = Duration::from_millis(20);
/// What a range of locked offsets adds to a response.
const RANGE_BYTES: usize = 20;
/// If half of this many offsets return together, they are read in pieces as large as those of new records.
const BACKLOG_OFFSETS: u64 = 32;

pub(crate) struct TakeRequest {
    pub(crate) owner: LockOwner,
    pub(crate) limits: TakeLimits,
    /// Its worker has records of another partition already.
    pub(crate) has_records: bool,
    pub(crate) reply: Reply<TakenRecords>,
}

struct Take {
    request: TakeRequest,
    taken: TakenRecords,
    deadline: Instant,
}

#[derive(Default)]
pub(super) struct Takes {
    waiting: VecDeque<Take>,
    pub(super) reading: Activity,
    /// The last two reads, so that records which return do not displace the new ones.
    reads: VecDeque<ReadBatches>,
}

/// The records of one batch that a take has locked.
#[derive(Default)]
struct Selection<'a> {
    batch: Option<&'a IndexedBatch>,
    positions: Vec<usize>,
    /// Its only record exceeds the limit of the take without compression.
    is_too_large: bool,
}

/// What a take needs before it can get more records.
enum Need {
    Read(u64),
    Write,
}

impl Takes {
    pub(super) fn push(&mut self, request: TakeRequest) {
        let deadline = Instant::now() + request.limits.read_timeout;
        self.waiting.push_back(Take { request, taken: TakenRecords::default(), deadline });
    }

    pub(super) fn finish_read(&mut self, result: Result<ReadBatches, ApiError>) {
        self.reads.extend(self.reading.finish(result));
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.waiting
            .iter()
            .map(|it| it.deadline)
            .chain(self.reads.iter().map(|it| it.expires_at))
            .min()
    }
}

impl RunningQueue {
    /// True if a take would get a record, or would begin a read.
    pub(super) fn may_have_records(&self) -> bool {
        let has_unread = self.queue.read_obstacle().is_none() && self.queue.next() < self.end();
        (has_unread || self.queue.offer().is_some_and(|it| it.offset < self.end()))
            && self.takes.reading.may_start()
            && self.writes.activity.error().is_none()
    }

    fn end(&self) -> u64 {
        self.watermarks.end(self.queue.settings.isolation).0
    }

    pub(super) fn serve_takes(&mut self, now: QueueTime) {
        let (mut is_blocked, mut has_replied) = (false, false);
        for mut take in std::mem::take(&mut self.takes.waiting) {
            let filled = match is_blocked || take.request.reply.is_closed() {
                true => Ok(is_blocked),
                false => self.fill_or_read(now, &mut take),
            };
            is_blocked = filled == Ok(true);
            if is_blocked && Instant::now() < take.deadline && !take.request.reply.is_closed() {
                self.takes.waiting.push_back(take);
                continue;
            }
            (take.taken.lock, has_replied) = (self.queue.settings.lock, true);
            if take.taken.ranges.is_empty() {
                take.taken.obstacle = self.obstacle(now, is_blocked);
            }
            let result =
                filled.err().filter(|_| take.taken.ranges.is_empty()).map_or(Ok(take.taken), Err);
            if let Err(Ok(unsent)) = take.request.reply.send(result) {
                self.unlock(take.request.owner, &unsent.ranges);
            }
        }
        self.takes.reads.retain(|read| Instant::now() < read.expires_at);
        // The next take must not get a record that compaction removes meanwhile.
        if has_replied && self.cleanup().is_some_and(|it| it.policy.compacts()) {
            self.takes.reads.clear();
        }
    }

    /// Why a take has got no record, although records may be due.
    fn obstacle(&self, now: QueueTime, is_reading: bool) -> Option<ApiError> {
        if is_reading {
            let message =
                "the queue is still reading records from the disk or the bucket; try again";
            return Some(ApiError::new(ErrorCode::Unavailable, message));
        }
        let has_unread = self.queue.next() < self.end();
        let message = match self.queue.read_obstacle()? {
            ReadObstacle::LockLimit if has_unread || self.queue.has_due(now) => {
                let cause = self.dying_problem().unwrap_or_else(|| {
                    "finish some, or raise share.partition.max.record.locks".to_owned()
                });
                let (locked, dying) = (self.queue.locked(), self.queue.dying());
                format!("records wait, because {locked} are locked and {dying} are dying; {cause}")
            }
            ReadObstacle::Paused if has_unread => self.pause_problem()?,
            _ => return None,
        };
        Some(ApiError::new(ErrorCode::Overloaded, message))
    }

    /// Undoes locks whose records were never sent.
    pub(super) fn unlock(&mut self, owner: LockOwner, ranges: &[LockedRange]) {
        let offsets = ranges.iter().flat_map(|range| range.first..=range.last);
        offsets.for_each(|offset| self.queue.unlock(offset, owner));
    }

    pub(super) fn cleanup(&self) -> Option<CleanupSettings> {
        Some(self.shares.shen.view().log_by_number(self.key.id.log).ok()?.settings.cleanup)
    }

    /// Returns true if the take waits for a read or a write.
    fn fill_or_read(&mut self, now: QueueTime, take: &mut Take) -> Result<bool, ApiError> {
        let (end, mut selection) = (self.end(), Selection::default());
        let need = fill(&mut self.queue, &self.takes.reads, (now, end), take, &mut selection);
        selection.move_to(&mut take.taken);
        if !take.taken.ranges.is_empty() {
            take.deadline = take.deadline.min(Instant::now() + LINGER);
        }
        let (next, takes) = (self.queue.next(), &mut self.takes);
        let from = match need? {
            Some(Need::Read(offset)) => offset,
            other => {
                takes.reading.failure = None;
                return Ok(other.is_some());
            }
        };
        if takes.reading.may_start() {
            takes.reads.retain(|read| read.offsets.contains(&next));
            takes.reads.truncate(1);
            let returning = self.queue.available_in(from..from + BACKLOG_OFFSETS) as u64;
            let is_dense = from == next || returning >= BACKLOG_OFFSETS / 2;
            let bytes_max = if is_dense { NEW_BYTES } else { AGAIN_BYTES };
            let read = ReadBatches::read(
                self.shares.clone(),
                self.key.id,
                from,
                bytes_max,
                self.queue.settings.isolation,
            );
            self.events.push(Box::pin(async { Event::Read(read.await) }));
            takes.reading.is_running = true;
        }
        takes
            .reading
            .error()
            .filter(|_| !takes.reading.is_running)
            .map_or(Ok(true), |error| Err(error.clone()))
    }
}

/// Locks records for a take. The group may read the log up to `log_end`.
fn fill<'a>(
    queue: &mut Queue,
    reads: &'a VecDeque<ReadBatches>,
    (now, log_end): (QueueTime, u64),
    Take { request, taken, .. }: &mut Take,
    selection: &mut Selection<'a>,
) -> Result<Option<Need>, ApiError> {
    let look_up = |offset| reads.iter().find_map(|read| read.look_up(offset));
    let retention_ms = queue.retention_ms;
    let schedule_of = |batch: &IndexedBatch, position, offset| {
        let record = batch.record(position).map_err(|error| undecodable(offset, error))?;
        Ok::<_, ApiError>(Schedule::of(&record, now.wall.earliest.0, retention_ms))
    };
    while taken.records < request.limits.records_max && !taken.is_alone {
        let has_records = request.has_records || taken.records > 0;
        let Some(offer) = queue.offer() else {
            let next = queue.next();
            taken.is_at_end = next >= log_end;
            match queue.read_obstacle() {
                _ if taken.is_at_end => break,
                Some(ReadObstacle::LockLimit | ReadObstacle::Paused) => break,
                Some(ReadObstacle::UnsavedChanges) => return Ok(Some(Need::Write)),
                None => {}
            }
            match look_up(next) {
                None => return Ok(Some(Need::Read(next))),
                Some(Lookup::AbsentUntil(end)) => queue.skip_to(end),
                Some(Lookup::Record(..)) if !queue.settings.is_scheduled => {
                    queue.add(next, Schedule::Now)
                }
                Some(Lookup::Record(batch, position)) => {
                    queue.add(next, schedule_of(batch, position, next)?)
                }
            }
            continue;
        };
        // Clients expect ascending offsets. An offer can follow the end after a change of the isolation.
        if offer.is_alone && has_records
            || offer.offset >= log_end
            || taken.ranges.last().is_some_and(|it| offer.offset <= it.last)
        {
            break;
        }
        match look_up(offer.offset) {
            None => return Ok(Some(Need::Read(offer.offset))),
            Some(Lookup::AbsentUntil(end)) => queue.remove_absent(now, offer.offset..end),
            Some(Lookup::Record(batch, position)) => {
                // A retry offers a record with an invalid time at once.
                if offer.may_be_early
                    && let schedule @ (Schedule::At(_)
                    | Schedule::Never(DeathCause::TimeAfterRetention)) =
                        schedule_of(batch, position, offer.offset)?
                {
                    queue.reschedule(offer.offset, schedule);
                    continue;
                }
                let follows = taken
                    .ranges
                    .last()
                    .is_some_and(|it| (it.last + 1, it.attempt) == (offer.offset, offer.attempt));
                let bytes = taken.bytes
                    + batch.record_bytes(position)
                    + if selection.is_of(batch) { 0 } else { BATCH_HEADER_BYTES }
                    + if follows { 0 } else { RANGE_BYTES };
                if has_records && bytes > request.limits.bytes_max {
                    break;
                }
                let attempt = queue.lock(now, offer.offset, request.owner);
                match taken.ranges.last_mut() {
                    Some(range) if follows => range.last += 1,
                    _ => taken.ranges.push(LockedRange {
                        first: offer.offset,
                        last: offer.offset,
                        attempt,
                    }),
                }
                (taken.records, taken.bytes, taken.is_alone) =
                    (taken.records + 1, bytes, offer.is_alone);
                selection.add(batch, position, taken);
                selection.is_too_large = bytes > request.limits.bytes_max;
            }
        }
    }
    // The marker after the last record must not count as waiting.
    while let Some(Lookup::AbsentUntil(end)) = look_up(queue.next()) {
        queue.skip_to(end);
    }
    Ok(None)
}

impl<'a> Selection<'a> {
    fn is_of(&self, batch: &IndexedBatch) -> bool {
        self.batch.is_some_and(|it| std::ptr::eq(it, batch))
    }

    fn add(&mut self, batch: &'a IndexedBatch, position: usize, taken: &mut TakenRecords) {
        if !self.is_of(batch) {
            self.move_to(taken);
            self.batch = Some(batch);
        }
        self.positions.push(position);
    }

    fn move_to(&mut self, taken: &mut TakenRecords) {
        let Some(batch) = self.batch.take() else { return };
        let cut = batch.cut(&std::mem::take(&mut self.positions));
        let whole = self.is_too_large.then(|| {
            let records =
                std::iter::successors(batch.find(0), |(_, offset)| batch.find(offset + 1));
            batch.cut(&Vec::from_iter(records.map(|(position, _)| position)))
        });
        taken.batches.push(whole.filter(|it| it.len() < cut.len()).unwrap_or(cut));
    }
}
