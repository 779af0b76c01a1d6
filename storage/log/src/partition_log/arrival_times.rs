//! The age of records whose timestamps lie in the future.
//!
//! Such a record would never get old, and would keep all later records. So it counts as old as its
//! arrival. The log stores no times of arrival, but it knows two upper limits: when the file of a
//! segment was last changed, and when the record was first seen by the cleanup.

use super::{PartitionLog, SegmentFacts};
use pyralog_env::WallMillis;
use pyralog_model::{CleanupSettings, Offset};

/// The most marks of a partition. They are spread evenly over the time that the log covers.
const MARKS_MAX: usize = 64;

/// What the cleanup has observed since the store was opened.
#[derive(Debug, Clone, Default)]
pub(super) struct ArrivalTimes {
    /// The latest time that the present may be.
    now: Option<WallMillis>,
    /// All records before the offset had arrived at the time. The offsets ascend.
    marks: Vec<(Offset, WallMillis)>,
}

impl ArrivalTimes {
    fn is_future(&self, timestamp: i64) -> bool {
        self.now.is_some_and(|now| timestamp > now.0)
    }

    /// The time that gives the age of the records before `end` with this newest timestamp.
    pub(super) fn effective_time(&self, timestamp: i64, end: Offset) -> i64 {
        let mark = || self.marks.iter().find(|(marked, _)| *marked >= end);
        self.is_future(timestamp).then(mark).flatten().map_or(timestamp, |(_, time)| time.0)
    }

    fn add_mark(&mut self, (start, end): (Offset, Offset), now: WallMillis) {
        self.marks.retain(|(marked, _)| start < *marked && *marked <= end);
        if self.marks.last().is_none_or(|(marked, _)| *marked < end) {
            self.marks.push((end, now));
        }
        if self.marks.len() > MARKS_MAX {
            // Without a mark, its records count as younger. This keeps the difference smallest.
            let gap = |index: &usize| self.marks[index + 1].1.0.abs_diff(self.marks[index - 1].1.0);
            let least_useful = (1..MARKS_MAX).min_by_key(gap).expect("the range is not empty");
            self.marks.remove(least_useful);
        }
    }
}

impl PartitionLog {
    /// Tells the log the latest time that the present may be. Call this regularly, so that records
    /// with later timestamps can get old.
    pub fn observe_time(&self, now: WallMillis) {
        let uses_age = |settings: CleanupSettings| {
            settings.retention_ms.is_some() || settings.policy.compacts()
        };
        let has_future = self.cleanup_settings().is_some_and(uses_age)
            && self.segment_facts().iter().any(|segment| segment.max_timestamp > now.0);
        let bounds = self.bounds();
        let arrivals = &mut self.cleanup().arrivals;
        arrivals.now = Some(now);
        match has_future {
            true => arrivals.add_mark(bounds, now),
            false => arrivals.marks = Vec::new(),
        }
    }

    pub(super) fn arrival_times(&self) -> ArrivalTimes {
        self.cleanup().arrivals.clone()
    }

    /// Like `segment_facts`, with times of arrival in place of timestamps in the future.
    pub(crate) fn segment_ages(&self) -> Vec<SegmentFacts> {
        let (arrivals, mut facts) = (self.arrival_times(), self.segment_facts());
        for fact in facts.iter_mut().filter(|fact| arrivals.is_future(fact.max_timestamp)) {
            let marked = arrivals.effective_time(fact.max_timestamp, fact.end);
            let modified = self.modified_time(fact).map_or(i64::MAX, |time| time.0);
            fact.max_timestamp = marked.min(modified);
            fact.first_timestamp = fact.first_timestamp.map(|first| first.min(fact.max_timestamp));
        }
        facts
    }

    /// When the file of a segment was last changed, if it has all records of the segment.
    fn modified_time(&self, fact: &SegmentFacts) -> Option<WallMillis> {
        let segment = self.view(|view| {
            view.segments.iter().find(|segment| segment.base() == fact.base).cloned()
        })?;
        let is_complete = segment.extent(|extent| extent.end) == fact.end;
        // Tools that copy files may set their time to 0.
        is_complete.then(|| segment.file.modified()).flatten().filter(|time| time.0 > 1_000)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_marks_give_the_arrival_of_every_record_closely_and_never_too_early() {
        let mut arrivals = ArrivalTimes { now: Some(WallMillis(10_000)), marks: Vec::new() };
        for time in 1..=10_000 {
            arrivals.add_mark((Offset(0), Offset(time as u64)), WallMillis(time));
        }
        assert_eq!(arrivals.marks.len(), MARKS_MAX);
        for arrived in 1..=10_000 {
            let time = arrivals.effective_time(i64::MAX, Offset(arrived as u64));
            assert!((arrived..arrived + 400).contains(&time), "{arrived}: {time}");
        }
        assert_eq!(arrivals.effective_time(7, Offset(9_000)), 7, "it is not in the future");
        assert_eq!(arrivals.effective_time(20_000, Offset(10_001)), 20_000, "it was not seen yet");
    }
}
