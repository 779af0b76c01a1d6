//! Removes cancelled timers long before they are due.
//!
//! Only the record of an actor says that its timer is cancelled. So a sweep looks up the actors of some timers of a
//! bucket, and if half of these are cancelled, those of all. One commit then replaces the bucket.

use super::log::ShardLog;
use super::mail::LoadedMail;
use crate::history::{DELTAS_MAX, RecentRecords};
use crate::message::{MessageContent, StoredMessage};
use crate::record::Blob;
use crate::timers::{TimerIndex, TimerKey};
use pyralog_model::ApiError;
use std::collections::{BTreeMap, BTreeSet};
use tokio::time::{Instant, sleep};

/// After a sweep in vain, the next one waits this many times as long as that has taken.
const PAUSE_FACTOR: u32 = 100;
/// Smaller buckets, and those that begin sooner, are not worth the lookups.
const TIMERS_MIN: u64 = 256;
const AHEAD_MS_MIN: i64 = 60_000;
const SAMPLES: usize = 16;
/// The remaining timers must fit into one commit.
const KEPT_BYTES_MAX: usize = 4 << 20;
/// An upper limit for the key and the length of a stored timer.
const TIMER_OVERHEAD_BYTES: usize = 24;

/// The sweep of one bucket.
pub(super) struct TimerSweep {
    pub(super) slot: u32,
    /// The timers that are not cancelled, and those that were added since the sweep began.
    kept: KeptTimers,
    pub(super) step: SweepStep,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SweepStep {
    Reading,
    /// The next commit replaces the bucket.
    Read,
    Committing,
}

#[derive(Default)]
pub(super) struct KeptTimers {
    timers: BTreeMap<TimerKey, Blob>,
    bytes: usize,
}

impl KeptTimers {
    /// Returns false if the timers no longer fit into a commit.
    fn add(&mut self, timers: impl IntoIterator<Item = (TimerKey, Blob)>) -> bool {
        for (key, message) in timers {
            self.bytes += TIMER_OVERHEAD_BYTES + message.len();
            self.timers.insert(key, message);
        }
        self.bytes <= KEPT_BYTES_MAX
    }
}

impl TimerSweep {
    /// Chooses the next bucket after a slot, or else the first one.
    pub(super) fn begin(index: &TimerIndex, after: Option<u32>, now_ms: i64) -> Option<TimerSweep> {
        let find = |after| index.large_bucket(after, TIMERS_MIN, now_ms + AHEAD_MS_MIN);
        let slot = find(after).or_else(|| find(None))?;
        Some(TimerSweep { slot, kept: KeptTimers::default(), step: SweepStep::Reading })
    }

    /// Adds timers that were committed meanwhile. `None` ends the sweep.
    pub(super) fn with_added(
        mut self,
        timers: Option<&Vec<(TimerKey, Blob)>>,
    ) -> Option<TimerSweep> {
        self.kept.add(timers.into_iter().flatten().cloned()).then_some(self)
    }

    /// Adds the result of `read_bucket`. `None` ends the sweep.
    pub(super) fn with_read(mut self, read: KeptTimers) -> Option<TimerSweep> {
        self.step = SweepStep::Read;
        self.kept.add(read.timers).then_some(self)
    }

    pub(super) fn kept(&self) -> Vec<(TimerKey, Blob)> {
        self.kept.timers.iter().map(|(key, message)| (*key, message.clone())).collect()
    }
}

/// Reads the timers of a bucket that wait and are not cancelled, if a commit is worth it.
pub(super) async fn read_bucket(
    log: ShardLog,
    index: TimerIndex,
    slot: u32,
) -> Result<LoadedMail, ApiError> {
    let began = Instant::now();
    let read = async {
        let (mut kept, mut before, mut cancelled) = (KeptTimers::default(), None, 0);
        loop {
            let (mut page, next) = log.bucket_page(slot, before).await?;
            page.retain(|(key, _)| index.is_waiting(*key, slot));
            if before.is_none() {
                let step = page.len().div_ceil(SAMPLES).max(1);
                let samples: Vec<_> = page.iter().step_by(step).cloned().collect();
                if 2 * without_cancelled(&log, &samples).await?.len() > samples.len() {
                    return Ok(None);
                }
            }
            let rest = without_cancelled(&log, &page).await?;
            cancelled += page.len() - rest.len();
            if !kept.add(rest) {
                return Ok(None);
            } else if next.is_none() {
                return Ok::<_, ApiError>((2 * cancelled >= kept.timers.len()).then_some(kept));
            }
            before = next;
        }
    };
    // The shard works without its sweep, and the next one tries again.
    let kept = read.await.inspect_err(|error| tracing::debug!(%error, "timers were not swept"));
    let kept = kept.ok().flatten();
    if kept.is_none() {
        sleep(began.elapsed() * PAUSE_FACTOR).await;
    }
    Ok(LoadedMail::Swept(kept))
}

/// A timer is stored after the record that names it. So without that name, it is cancelled for good.
async fn without_cancelled(
    log: &ShardLog,
    timers: &[(TimerKey, Blob)],
) -> Result<Vec<(TimerKey, Blob)>, ApiError> {
    let (mut kept, mut by_actor) = (Vec::new(), BTreeMap::<String, Vec<_>>::new());
    for timer in timers {
        match StoredMessage::decode(&timer.1)? {
            StoredMessage { to, content: MessageContent::Timer { id, .. }, .. } => {
                by_actor.entry(to).or_default().push((id, timer));
            }
            _ => kept.push(timer.clone()),
        }
    }
    for (actor, own) in by_actor {
        let records = RecentRecords::decode(&log.find(&actor, DELTAS_MAX + 1).await?)?;
        let named: BTreeSet<u64> = records.timers().iter().map(|timer| timer.id).collect();
        let own = own.into_iter().filter(|(id, _)| records.lacks_snapshot() || named.contains(id));
        kept.extend(own.map(|(_, timer)| timer.clone()));
    }
    Ok(kept)
}
