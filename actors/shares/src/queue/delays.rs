//! The delayed records of a queue, by their due times. Each takes 16 bytes.

use super::failures::Suspicion;
use super::stored::Parked;
use super::{ActiveRecord, QueueTime};
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Duration;

/// The attempts fit into this many bits. In memory, the bits above them have the suspicion.
const ATTEMPT_BITS: u16 = 14;

type DueHeap = BinaryHeap<Reverse<(Parked, u64)>>;

#[derive(Debug, Default)]
pub(super) struct Delays {
    by_wall: DueHeap,
    /// The delays that began under this leader. A step of the wall clock does not change them.
    by_monotonic: DueHeap,
}

impl Delays {
    pub(super) fn add_until(&mut self, offset: u64, parked: Parked) {
        push(&mut self.by_wall, parked, offset);
    }

    /// Returns the value to store.
    pub(super) fn add_for(
        &mut self,
        now: QueueTime,
        offset: u64,
        ActiveRecord { attempts, suspicion, .. }: ActiveRecord,
        delay: Duration,
    ) -> Parked {
        // The current millisecond has partly passed.
        let delay_ms = delay.as_millis() as i64 + 1;
        assert!(attempts < 1 << ATTEMPT_BITS, "the settings limit the attempts");
        let marked = (suspicion as u16) << ATTEMPT_BITS | attempts;
        push(&mut self.by_monotonic, Parked::delayed(now.monotonic_ms + delay_ms, marked), offset);
        Parked::delayed(now.wall.latest.0.saturating_add(delay_ms), attempts)
    }

    /// Removes the record that has been due for longest. Returns it with its offset.
    pub(super) fn pop_due(&mut self, now: QueueTime) -> Option<(u64, ActiveRecord)> {
        let [wall, monotonic] = self.waits_ms(now);
        let heap = if wall <= monotonic { &mut self.by_wall } else { &mut self.by_monotonic };
        if wall.min(monotonic) > 0 {
            return None;
        }
        let Reverse((parked, offset)) = heap.pop()?;
        if heap.len() < heap.capacity() / 2 {
            heap.shrink_to(heap.len() + heap.len() / 8);
        }
        let suspicion = match parked.attempts() >> ATTEMPT_BITS {
            0 => Suspicion::None,
            1 => Suspicion::Abandoned,
            _ => Suspicion::FailedOnTrial,
        };
        let attempts = parked.attempts() % (1 << ATTEMPT_BITS);
        Some((offset, ActiveRecord { attempts, suspicion, has_key: true, ..Default::default() }))
    }

    pub(super) fn time_to_next(&self, now: QueueTime) -> Option<Duration> {
        let wait_ms = self.waits_ms(now).into_iter().min().filter(|it| *it < i64::MAX)?;
        Some(Duration::from_millis(wait_ms.max(0) as u64))
    }

    fn waits_ms(&self, now: QueueTime) -> [i64; 2] {
        [(&self.by_wall, now.wall.earliest.0), (&self.by_monotonic, now.monotonic_ms)].map(
            |(heap, now_ms)| {
                heap.peek()
                    .map_or(i64::MAX, |Reverse((parked, _))| parked.due_ms().saturating_sub(now_ms))
            },
        )
    }

    pub(super) fn retain(&mut self, mut keeps: impl FnMut(u64) -> bool) {
        self.by_wall.retain(|Reverse((_, offset))| keeps(*offset));
        self.by_monotonic.retain(|Reverse((_, offset))| keeps(*offset));
    }

    pub(super) fn len(&self) -> usize {
        self.by_wall.len() + self.by_monotonic.len()
    }

    pub(super) fn bytes(&self) -> usize {
        (self.by_wall.capacity() + self.by_monotonic.capacity()) * size_of::<(Parked, u64)>()
    }
}

/// A heap that doubled could take all the memory that is kept for other queues.
fn push(heap: &mut DueHeap, parked: Parked, offset: u64) {
    if heap.len() == heap.capacity() {
        heap.reserve_exact(heap.len() / 8 + 4);
    }
    heap.push(Reverse((parked, offset)));
}
