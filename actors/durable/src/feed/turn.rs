//! One decision of a feed's actor: where it reads, and what it stores afterwards.

use super::duplicates::{DuplicateSearch, ReplayWindow};
use super::resume::{history_of, resume};
use super::stored::{FeedExtras, StoredFeed};
use super::{
    FeedCommand, FeedFault, FeedProgress, FeedReader, FeedSettings, READ_BYTES, StartPosition,
};
use crate::{ActorIdentity, DurableActors, DurableDecision, DurableTurn, RecordCall, StateChange};
use bytes::Bytes;
use pyralog_directory::{Directory, FeatureLevel};
use pyralog_messaging::{BodyFormat, Envelope};
use pyralog_model::{ApiError, Durability, ErrorCode, LogNumber, Offset, PartitionId};
use pyralog_shen::{LogMetadata, RecordReader};
use std::sync::Arc;
use std::time::Duration;

/// How long a new partition may wait for the state of the first one.
const STATE_TIMEOUT: Duration = Duration::from_secs(5);
/// A feed remembers this many upgrades, so that the deployment of an earlier version does not repeat one.
const UPGRADES_MAX: usize = 64;

/// The beginning of a turn.
pub enum FeedStep {
    /// The turn processes no record.
    Decided(DurableDecision),
    /// The kind must process these records, and then call [`FeedTurn::finish`].
    Read(Box<(FeedTurn, FeedReader)>),
}

/// A turn that reads records.
#[derive(Clone)]
pub struct FeedTurn {
    pub(super) actors: DurableActors,
    pub(super) actor: ActorIdentity,
    /// The log of the feed.
    pub log: Arc<LogMetadata>,
    pub(super) partition: PartitionId,
    directory: Arc<Directory>,
    settings: FeedSettings,
    /// `None` before the first commit for this log, or for one that it was restored from.
    committed: Option<StoredFeed>,
    /// What the turn stores.
    pub(super) feed: StoredFeed,
    /// The partition of the dead-letter log that the turn reads.
    replayed: Option<usize>,
    /// The part of it that the turn may process.
    window: ReplayWindow,
    /// The first position that is not processed.
    from: u64,
    /// Where the reader begins. That differs from the stored position if the log has lost records.
    first: u64,
    /// The end of the feed's partition.
    pub(super) end: u64,
    /// The records from this offset on follow a loss, and get their own generation of calls.
    read_end: Option<Offset>,
    last_attempt_at: Option<u64>,
    now_ms: i64,
    epoch: u32,
}

/// What a kind has done with the records.
pub struct FeedOutcome {
    /// The first position that `state` and the effects do not include.
    pub next: u64,
    /// The new state. `None` keeps the stored one.
    pub state: Option<Bytes>,
    /// True if `state` and the effects include the tick and the upgrade that were due.
    pub has_begun: bool,
    /// The number of records that became dead letters.
    pub skipped: u64,
    /// The fault of the record at `next`.
    pub fault: Option<FeedFault>,
}

/// Offsets between the position of a feed and the first record that it could read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FeedGap {
    /// The partition has lost these records after the feed processed them. New ones have their offsets.
    Lost(std::ops::Range<u64>),
    /// These records were removed before the feed read them.
    Removed(std::ops::Range<u64>),
}

impl FeedGap {
    /// A sentence for the user.
    pub fn describe(&self, partition: u32) -> String {
        match self {
            FeedGap::Lost(offsets) => format!(
                "partition {partition} has lost offsets {} to {} after the trigger processed them; it continues \
                 with the new records at these offsets",
                offsets.start,
                offsets.end - 1
            ),
            FeedGap::Removed(offsets) => format!(
                "offsets {} to {} of partition {partition} were deleted before the trigger read them",
                offsets.start,
                offsets.end - 1
            ),
        }
    }
}

impl DurableActors {
    /// Begins the turn of a feed's actor. The key of the actor names the log and the partition.
    ///
    /// # Errors
    /// `actor-not-found` if the log is gone; the errors of a read.
    pub async fn begin_feed_turn(
        &self,
        turn: DurableTurn,
        settings: FeedSettings,
    ) -> Result<FeedStep, ApiError> {
        let gone = || ApiError::new(ErrorCode::ActorNotFound, "the log of the trigger is gone");
        let (_, log, partition) = FeedTurn::parse_key(&turn.actor).ok_or_else(gone)?;
        let (log, command) =
            (self.0.shen.view().log(log).ok_or_else(gone)?, turn.command.decode()?);
        let has_extras = settings.start != StartPosition::Start
            || settings.every.is_some()
            || settings.upgrade.is_some();
        if has_extras || matches!(command, FeedCommand::Control(_)) {
            self.require_messages().await?;
        }
        let stored = turn.state.as_ref().map(decode).transpose()?;
        let is_new = stored.is_none();
        // Another node has seen a later log of this name. This node must not replace its position.
        if stored.as_ref().is_some_and(|it| it.log > log.number.0) {
            self.0.shen.view().wait_for_current_directory(STATE_TIMEOUT).await?;
            self.0.shen.view().directory().log_by_number(log.number).ok_or_else(gone)?;
        }
        let (directory, partition) =
            (self.0.shen.view().directory(), PartitionId::new(log.number.0, partition));
        directory.check_log_is_restored(log.number)?;
        let (committed, feed) = match stored {
            Some(stored) => follow_log(stored, partition, &directory, &turn.actor),
            None => (None, StoredFeed::default().for_other_log(log.number.0)),
        };
        let mut turn = FeedTurn {
            actors: self.clone(),
            actor: turn.actor,
            partition,
            directory,
            feed,
            log,
            settings,
            committed,
            replayed: None,
            window: ReplayWindow::default(),
            from: 0,
            first: 0,
            end: 0,
            read_end: None,
            last_attempt_at: None,
            now_ms: turn.now_ms,
            epoch: turn.epoch.0,
        };
        if is_new {
            turn.choose_start().await?;
        }
        match command {
            FeedCommand::Control(control) => {
                return turn.control(control).await.map(FeedStep::Decided);
            }
            FeedCommand::Begin => {
                return turn.decide_without_records().await.map(FeedStep::Decided);
            }
            // The next deployment may have another upgrade, so a paused feed runs this one.
            _ if turn.feed.extras.is_paused && !turn.is_upgrade_due() => {
                return turn.decide_without_records().await.map(FeedStep::Decided);
            }
            FeedCommand::AdvanceLastAttempt(position) => turn.last_attempt_at = Some(position),
            FeedCommand::Advance => {}
        }
        let (unchanged, reader) = (turn.feed.clone(), turn.open().await?);
        // The offsets of a log in memory also jump at each restart.
        if let Some(gap @ FeedGap::Removed(_)) = turn.gap()
            && turn.log.settings.durability != Durability::Memory
        {
            let text = format!(
                "{}; continue without them with `pyralog trigger reset NAME --partition {1} --to start`",
                gap.describe(partition.partition.0),
                partition.partition.0
            );
            let (fault, position) = (Some(FeedFault { text, may_pass: false }), unchanged.next);
            turn.feed = unchanged;
            let progress = FeedProgress { fault, position, ..FeedProgress::default() };
            return turn.decide(progress).map(FeedStep::Decided);
        }
        Ok(FeedStep::Read(Box::new((turn, reader))))
    }
}

/// Returns the stored state if it counts for the partition, and the state with which the turn begins.
fn follow_log(
    stored: StoredFeed,
    id: PartitionId,
    directory: &Directory,
    actor: &ActorIdentity,
) -> (Option<StoredFeed>, StoredFeed) {
    let (log, earlier) = (id.log.0, LogNumber(stored.log));
    if earlier == id.log {
        return (Some(stored.clone()), stored);
    } else if !directory.log_origins().contains_key(&id.log) {
        return (None, stored.for_other_log(log));
    }
    let (committed, feed) = match directory.inherited_end(id, earlier) {
        Some(end) => (Some(stored.clone()), stored.for_restored_log(log, end)),
        None => (None, stored.for_other_log(log)),
    };
    // Only a turn that reads records also reports this to the program.
    if let Some(lost) = committed.as_ref().map(|it| feed.next..it.next).filter(|it| !it.is_empty())
    {
        tracing::warn!(trigger = actor.key(), "{}", FeedGap::Lost(lost).describe(id.partition.0));
    }
    if directory.earlier_logs(id).any(|(log, _)| log == earlier) {
        return (committed, feed);
    }
    tracing::warn!(
        trigger = actor.key(),
        "a trigger is paused, because it may have processed the next records of its restored log; choose \
         a position with `pyralog trigger reset`, then resume it"
    );
    (committed, feed.with_uncertain_position())
}

fn decode(state: &Bytes) -> Result<StoredFeed, ApiError> {
    let message = "the position of the trigger has a newer format; upgrade this node";
    StoredFeed::decode(state).ok_or_else(|| ApiError::new(ErrorCode::NotSupported, message))
}

impl FeedTurn {
    /// The name of the feed, its log and its partition, from the key of its actor.
    pub fn parse_key(actor: &ActorIdentity) -> Option<(&str, &str, u32)> {
        let (rest, partition) = actor.key().rsplit_once('/')?;
        let (name, log) = rest.rsplit_once('/')?;
        Some((name, log, partition.parse().ok()?))
    }

    /// A partition that was added after the feed began has only new records, so it begins at its start. It is
    /// paused if the first partition is.
    async fn choose_start(&mut self) -> Result<(), ApiError> {
        let (start, number) = (self.settings.start, self.partition.partition.0);
        let mut is_added = false;
        if number > 0 && self.actors.has_messages() {
            let (prefix, _) = self.actor.key().rsplit_once('/').expect("the key was parsed");
            let first = ActorIdentity::new(self.actor.kind(), &format!("{prefix}/0"))?;
            if let Some(first) = self.actors.state(&first, STATE_TIMEOUT).await? {
                let StoredFeed { log, extras, .. } = decode(&first)?;
                self.feed.extras.is_paused = extras.is_paused;
                is_added = log != self.feed.log || number >= extras.late_partitions;
            }
        }
        if start == StartPosition::Start || is_added {
            return Ok(());
        }
        self.feed.extras.late_partitions = self.log.partitions;
        self.move_to(start).await
    }

    pub(super) async fn move_to(&mut self, start: StartPosition) -> Result<(), ApiError> {
        let records = self.actors.0.shen.records();
        let offsets = records.offsets(&[self.partition]).await.remove(0)?;
        let next = match start {
            StartPosition::Start => offsets.log_start,
            StartPosition::End => offsets.stable,
            StartPosition::Offset(offset)
                if (offsets.log_start.0..=offsets.high.0).contains(&offset) =>
            {
                Offset(offset)
            }
            StartPosition::Offset(offset) => {
                let (number, first, end) =
                    (self.partition.partition.0, offsets.log_start, offsets.high);
                let message = format!(
                    "partition {number} has no offset {offset}; choose one from {first} to {end}"
                );
                return Err(ApiError::new(ErrorCode::RequestInvalid, message));
            }
            StartPosition::Time(time_ms) => records
                .offset_at_time(self.partition, time_ms)
                .await?
                .unwrap_or(offsets.stable)
                .max(offsets.log_start),
        };
        (self.feed.next, self.feed.epoch) = (next.0, Some(offsets.epoch));
        Ok(())
    }

    async fn open(&mut self) -> Result<FeedReader, ApiError> {
        let (view, records) = (self.actors.0.shen.view(), self.actors.0.shen.records());
        let FeedExtras { dead_log, replays, .. } = &mut self.feed.extras;
        if !replays.is_empty() && self.actors.0.is_deleted(PartitionId::new(*dead_log, 0)) {
            // The starts count again if the log is restored.
            replays.iter_mut().for_each(|offsets| offsets.end = offsets.start);
        }
        self.replayed = replays.iter().position(|offsets| !offsets.is_empty());
        let search = self.actors.0.feeds.take_search(&self.actor, self.epoch);
        if let Some(replayed) = self.replayed {
            let (letters, replay) =
                (PartitionId::new(*dead_log, replayed as u32), replays[replayed].clone());
            let mut search = search
                .filter(|it| it.covers(letters, &replay))
                .unwrap_or_else(|| DuplicateSearch::new(letters, &replay));
            self.window = search.advance(records, &self.source_prefix()).await?;
            self.actors.0.feeds.keep_search(&self.actor, self.epoch, search);
            (self.from, self.first) = (replay.start, replay.start);
            self.end = records.offsets(&[self.partition]).await.remove(0)?.stable.0;
            return self.reopen().await;
        }
        let reader =
            resume(records, self.partition, Offset(self.feed.next), self.feed.epoch).await?;
        (self.first, self.end) = (reader.position().0, reader.watermarks().stable.0);
        self.feed.next = self.position_after(self.first);
        self.from = self.feed.next.min(self.first);
        let history = history_of(records, self.partition, &reader, self.feed.epoch).await?;
        self.feed.epoch = history.epoch.filter(|_| view.directory().level() > FeatureLevel::FIRST);
        self.read_end = history.end;
        if (self.from < self.feed.next || history.follows_loss) && self.actors.has_messages() {
            self.feed.extras.generation += 1;
        }
        Ok(self.reader(reader, None))
    }

    /// The position in a partition with this start. Records that were removed before the first commit are no loss.
    fn position_after(&self, start: u64) -> u64 {
        if self.committed.is_none() { self.feed.next.max(start) } else { self.feed.next }
    }

    /// A paused feed gets no record.
    fn reader(&self, reader: RecordReader, source_prefix: Option<String>) -> FeedReader {
        let reader = match self.feed.extras.is_paused.then(|| reader.position()).or(self.read_end) {
            Some(end) => reader.until(end),
            None => reader,
        };
        FeedReader::new(reader, source_prefix)
    }

    /// Another reader for the same records.
    ///
    /// # Errors
    /// The errors of a read.
    pub async fn reopen(&self) -> Result<FeedReader, ApiError> {
        let (records, from) = (self.actors.0.shen.records(), Offset(self.from));
        let Some(replayed) = self.replayed else {
            return Ok(self.reader(resume(records, self.partition, from, None).await?, None));
        };
        let letters = PartitionId::new(self.feed.extras.dead_log, replayed as u32);
        let ReplayWindow { offsets, duplicates } = self.window.clone();
        let reader = records.reader_of_remaining(letters, from, READ_BYTES).await?;
        let reader = reader.until(Offset(offsets.end).max(from));
        Ok(self.reader(reader, Some(self.source_prefix())).without(duplicates))
    }

    /// The first position that is not processed.
    pub fn position(&self) -> u64 {
        self.from
    }

    /// The stored state. It is empty before the first record.
    pub fn state(&self) -> &[u8] {
        &self.feed.state
    }

    /// True if the record at this position has failed so often that it counts as faulty.
    pub fn is_last_attempt(&self, position: u64) -> bool {
        self.last_attempt_at == Some(position)
    }

    /// True if the stored state has not passed the upgrade of the settings.
    pub fn is_upgrade_due(&self) -> bool {
        !self.feed.state.is_empty() && self.new_upgrade().is_some()
    }

    fn new_upgrade(&self) -> Option<u64> {
        self.settings.upgrade.filter(|upgrade| !self.feed.extras.upgrades.contains(upgrade))
    }

    /// True if the interval of the settings has passed.
    pub fn is_tick_due(&self) -> bool {
        let FeedExtras { last_tick_ms, is_paused, .. } = self.feed.extras;
        last_tick_ms != 0 && !is_paused && self.time_until_tick() == Some(Duration::ZERO)
    }

    fn time_until_tick(&self) -> Option<Duration> {
        let passed = Duration::from_millis(self.now_ms.abs_diff(self.feed.extras.last_tick_ms));
        Some(self.settings.every?.saturating_sub(passed))
    }

    /// The first call for the record at this position.
    pub fn call_for(&self, position: u64) -> RecordCall {
        let input = self.replayed.map(|replayed| {
            let letters = PartitionId::new(self.feed.extras.dead_log, replayed as u32);
            (self.first_log(letters, Some(position)), replayed)
        });
        self.call((false, input), self.from, position)
    }

    /// The first call for the tick that is due.
    pub fn call_for_tick(&self) -> RecordCall {
        let last = self.feed.extras.last_tick_ms.unsigned_abs();
        self.call((true, None), last, last)
    }

    /// `input` says whether the call is for a tick, and which dead letters it is for.
    fn call(
        &self,
        input: (bool, Option<(u64, usize)>),
        committed: u64,
        position: u64,
    ) -> RecordCall {
        let is_record = input == (false, None);
        let log = self.first_log(self.partition, is_record.then_some(position));
        let source = (self.actor.as_str(), log, self.feed.extras.generation, input);
        let source = twox_hash::XxHash3_64::oneshot(
            &postcard::to_vec(&source).expect("numbers can be encoded"),
        );
        RecordCall { source, epoch: self.epoch, committed, position, number: 0 }
    }

    /// The log to which a record was appended. A call names that one, so a restore does not make it a new call.
    /// Without an offset, it is the oldest log from which the partition descends.
    fn first_log(&self, id: PartitionId, offset: Option<u64>) -> u64 {
        let earlier = self
            .directory
            .earlier_logs(id)
            .take_while(|(_, end)| offset.is_none_or(|it| it < end.0));
        earlier.last().map_or(id.log, |(log, _)| log).0
    }

    /// The place of a record, for its dead letter.
    pub fn source_of(&self, offset: u64) -> String {
        format!("{}{offset}", self.source_prefix())
    }

    fn source_prefix(&self) -> String {
        let (name, _, partition) = FeedTurn::parse_key(&self.actor).expect("the key was parsed");
        format!("{name}:{partition}:")
    }

    /// The records that the feed cannot process, or must process again.
    pub fn gap(&self) -> Option<FeedGap> {
        let position = self.committed.as_ref().filter(|_| self.replayed.is_none())?.next;
        match self.first.cmp(&position) {
            std::cmp::Ordering::Less => Some(FeedGap::Lost(self.first..position)),
            std::cmp::Ordering::Equal => None,
            std::cmp::Ordering::Greater => Some(FeedGap::Removed(position..self.first)),
        }
    }

    /// The decision without its effects.
    ///
    /// # Errors
    /// The text of the fault is too long for a reply.
    pub fn finish(mut self, outcome: FeedOutcome) -> Result<DurableDecision, ApiError> {
        let FeedOutcome { next, state, has_begun, skipped, fault } = outcome;
        match self.replayed {
            Some(replayed) => self.feed.extras.replays[replayed].start = next,
            None => self.feed.next = next,
        }
        if has_begun {
            if self.settings.every.is_some()
                && (self.feed.extras.last_tick_ms == 0 || self.is_tick_due())
            {
                self.feed.extras.last_tick_ms = self.now_ms;
            }
            let (upgrade, upgrades) = (self.new_upgrade(), &mut self.feed.extras.upgrades);
            upgrades.extend(upgrade);
            upgrades.drain(..upgrades.len().saturating_sub(UPGRADES_MAX));
        }
        state.into_iter().for_each(|state| self.feed.state = state);
        let due_in = self.replayed.map(|_| Duration::ZERO).or(self.time_until_tick());
        self.decide(FeedProgress {
            fault,
            position: next,
            skipped,
            due_in,
            ..FeedProgress::default()
        })
    }

    pub(super) async fn decide_without_records(mut self) -> Result<DurableDecision, ApiError> {
        let offsets = self.actors.0.shen.records().offsets(&[self.partition]).await.remove(0)?;
        self.end = offsets.stable.0;
        self.feed.next = self.position_after(offsets.log_start.0);
        self.decide(FeedProgress::default())
    }

    fn decide(self, progress: FeedProgress) -> Result<DurableDecision, ApiError> {
        let FeedTurn { feed, committed, end, .. } = self;
        let progress =
            FeedProgress { next: feed.next, end, is_paused: feed.extras.is_paused, ..progress };
        let mut decision =
            DurableDecision::reply(Envelope::encode(BodyFormat::Postcard, &progress)?);
        // A new epoch alone is not worth a commit. The first decision always stores a position, so that later
        // ones notice removed records.
        if committed.is_none_or(|committed| StoredFeed { epoch: feed.epoch, ..committed } != feed) {
            decision.change = StateChange::Replace(feed.encode());
        }
        Ok(decision)
    }
}
