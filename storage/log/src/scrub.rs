//! Scrubbing: reads sealed segments again, to detect damaged disks while a backup still exists.
//!
//! ```text
//!  pass ─▶ partition ─▶ sealed segment ─▶ frame by frame, bypassing the page cache
//!                             └─▶ .offsets .times .sessions: do they match the segment?
//! ```
//!
//! Each step reads a limited number of bytes and remembers its position. The caller decides how
//! often it runs, and so how fast. Scrubbing writes only that position, and holds no locks. It skips segments
//! that are truncated, removed or compacted meanwhile. A damaged segment stays as it is: reads
//! verify each batch and refuse the damaged ones.

mod position;
mod uncached_file;

use crate::inspection::{SegmentHeader, SegmentItem, SegmentWalk, SegmentWalkState};
use crate::mutation::{ActiveMutation, LogMutation};
use crate::partition_log::PartitionLog;
use crate::segment::Segment;
use crate::sessions::SNAPSHOT_EXTENSION;
use crate::sparse_index::{SealedFacts, SparseIndex};
use crate::{CompactedSegment, LogError, LogOptions};
use position::{PositionFile, ScrubPosition, SegmentKey};
use pyralog_env::{Disk, DiskFile};
use pyralog_model::{Corruption, Finding, PartitionId, Severity, StoreId, batch_max_timestamp};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

/// Bytes of one read. A step can exceed its limit by less than this.
const WINDOW_BYTES: usize = 256 << 10;

/// The most damaged segments that are read again after a restart. The next pass finds the others.
const DAMAGED_SEGMENTS_MAX: usize = 100;

/// The result of a step.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ScrubReport {
    /// Bytes of segments read.
    pub bytes: u64,
    /// Segments completed.
    pub segments: u64,
    /// The damage that was found.
    pub findings: Vec<Finding>,
    /// The pass is complete. The next step begins a new pass.
    pub is_pass_complete: bool,
}

/// Reads all sealed segments in small steps.
#[derive(Debug)]
pub struct Scrubber {
    disk: Arc<dyn Disk>,
    mutation: ActiveMutation,
    position: ScrubPosition,
    position_file: Option<PositionFile>,
    /// The segments of `position.damaged` that this process has not read yet.
    rechecks: Vec<SegmentKey>,
    scrub: Option<SegmentScrub>,
}

/// A segment that is being read.
#[derive(Debug)]
struct SegmentScrub {
    log: Arc<PartitionLog>,
    segment: Arc<Segment>,
    file: Arc<dyn DiskFile>,
    state: SegmentWalkState,
    index: SparseIndex,
    has_damaged_header: bool,
    /// A frame is damaged, so `index` is incomplete.
    is_damaged: bool,
}

impl Scrubber {
    /// A scrubber that begins with the first segment.
    pub fn new(disk: Arc<dyn Disk>, options: &LogOptions) -> Scrubber {
        Scrubber {
            disk,
            mutation: options.active_mutation(),
            position: ScrubPosition::default(),
            position_file: None,
            rechecks: Vec::new(),
            scrub: None,
        }
    }

    /// Continues the pass of an earlier process, and saves the position in `pyramid` from now on.
    pub fn with_saved_position(self, pyramid: &Path, store: StoreId) -> Scrubber {
        let file = PositionFile { path: pyramid.join("scrub"), store };
        let position = file.load(&*self.disk);
        Scrubber { rechecks: position.damaged.clone(), position, position_file: Some(file), ..self }
    }

    /// Makes the next step begin a new pass.
    pub fn rewind(&mut self) {
        (self.position, self.rechecks, self.scrub) = Default::default();
    }

    /// Reads about `bytes_max` bytes of the sealed segments of `partitions`, but at least one
    /// frame, if any exists.
    pub fn step(
        &mut self,
        partitions: &BTreeMap<PartitionId, Arc<PartitionLog>>,
        bytes_max: u64,
    ) -> ScrubReport {
        let (mut report, earlier) = (ScrubReport::default(), self.position.clone());
        while report.bytes < bytes_max {
            // Do not keep a replaced segment in use, so that its files can be deleted.
            let scrub = self.scrub.take().filter(|scrub| is_sealed(&scrub.log, &scrub.segment));
            let Some(mut scrub) = scrub.or_else(|| self.open_next(partitions, &mut report)) else {
                self.rewind();
                report.is_pass_complete = true;
                break;
            };
            match self.continue_segment(&mut scrub, bytes_max, &mut report) {
                Ok(true) => {
                    self.scrub = Some(scrub);
                    continue;
                }
                Ok(false) => {}
                Err(error) => {
                    let (path, what) = (&scrub.segment.path, format!("cannot be read: {error}"));
                    report.add_finding(&scrub, Finding::new(Severity::Damage, path, what));
                    scrub.is_damaged = true;
                }
            }
            report.segments += 1;
            let is_damaged = scrub.is_damaged || scrub.has_damaged_header;
            self.complete((scrub.log.id(), scrub.segment.base()), is_damaged);
        }
        if let Some(file) = self.position_file.as_ref().filter(|_| self.position != earlier) {
            file.save(&*self.disk, &self.position);
        }
        report
    }

    fn complete(&mut self, segment: SegmentKey, is_damaged: bool) {
        let ScrubPosition { completed, damaged } = &mut self.position;
        *completed = (*completed).max(Some(segment));
        damaged.retain(|other| *other != segment);
        if is_damaged && damaged.len() < DAMAGED_SEGMENTS_MAX {
            damaged.push(segment);
        }
    }

    /// Opens the next sealed segment. `None` after the last one.
    fn open_next(
        &mut self,
        partitions: &BTreeMap<PartitionId, Arc<PartitionLog>>,
        report: &mut ScrubReport,
    ) -> Option<SegmentScrub> {
        loop {
            let mut rechecks = std::iter::from_fn(|| self.rechecks.pop());
            let recheck = rechecks.find_map(|segment| sealed_segment(partitions, segment));
            let (log, segment) =
                recheck.or_else(|| next_sealed_segment(partitions, self.position.completed))?;
            match uncached_file::open(&*self.disk, &segment) {
                Ok(file) => {
                    let state = SegmentWalkState::begin(segment.base());
                    let index = SparseIndex::new();
                    return Some(SegmentScrub {
                        log,
                        segment,
                        file,
                        state,
                        index,
                        has_damaged_header: false,
                        is_damaged: false,
                    });
                }
                Err(error) => {
                    let path = &segment.path;
                    let finding =
                        Finding::new(Severity::Damage, path, format!("cannot be opened: {error}"));
                    let is_damaged = is_sealed(&log, &segment);
                    report.findings.extend(is_damaged.then_some(finding));
                    self.complete((log.id(), segment.base()), is_damaged);
                }
            }
        }
    }

    /// Continues with the segment. Returns true if there is more.
    fn continue_segment(
        &self,
        scrub: &mut SegmentScrub,
        bytes_max: u64,
        report: &mut ScrubReport,
    ) -> Result<bool, LogError> {
        let segment = Arc::clone(&scrub.segment);
        if scrub.state == SegmentWalkState::begin(segment.base()) {
            let (_, damage) = SegmentHeader::read(&*scrub.file, &segment.path)?;
            scrub.has_damaged_header = damage.iter().next().is_some();
            damage.into_iter().for_each(|damage| report.add_damage(scrub, &damage));
        }
        let header = expected_header(scrub);
        let file = Arc::clone(&scrub.file);
        let mut walk =
            SegmentWalk::with_window(&*file, &segment.path, &header, scrub.state, WINDOW_BYTES)?;
        while report.bytes < bytes_max {
            let before = walk.state().position;
            match walk.next_without_search()? {
                None => {
                    if let Some(damage) = walk.missing_end().filter(|_| !scrub.is_damaged) {
                        report.add_damage(scrub, &damage);
                        scrub.is_damaged = true;
                    }
                    self.check_derived_files(scrub, report);
                    return Ok(false);
                }
                Some(SegmentItem::Frame(frame)) => {
                    let time = batch_max_timestamp(&frame.batch_header, &frame.batch);
                    scrub.index.add_frame(frame.header.base_offset, frame.position, time);
                }
                Some(SegmentItem::CorruptBatch(..))
                    if self.mutation.is(LogMutation::ScrubSkipsBatches) =>
                {
                    scrub.is_damaged = true;
                }
                Some(SegmentItem::CorruptBatch(_, damage) | SegmentItem::Damage(damage)) => {
                    if walk.state().position == before {
                        walk.skip_to(next_frame_position(&segment, before));
                    }
                    let damage = Corruption { end: walk.state().position, ..damage };
                    report.add_damage(scrub, &damage);
                    scrub.is_damaged = true;
                }
            }
            report.bytes += walk.state().position - before;
            scrub.state = walk.state();
        }
        Ok(true)
    }

    fn check_derived_files(&self, scrub: &SegmentScrub, report: &mut ScrubReport) {
        if scrub.is_damaged {
            return;
        }
        for finding in derived_file_findings(&*self.disk, scrub) {
            report.add_finding(scrub, finding);
        }
    }
}

impl ScrubReport {
    /// Adds a finding, unless the segment has changed meanwhile.
    fn add_finding(&mut self, scrub: &SegmentScrub, finding: Finding) {
        if is_sealed(&scrub.log, &scrub.segment) {
            self.findings.push(finding);
        }
    }

    fn add_damage(&mut self, scrub: &SegmentScrub, damage: &Corruption) {
        let finding = Finding::from_corruption(Severity::Damage, &scrub.segment.path, damage);
        self.add_finding(scrub, finding.advice(
            "records in this range cannot be read; restore the file from a backup while the node \
             is stopped",
        ));
    }
}

/// The segment, if it still exists and is sealed.
fn sealed_segment(
    partitions: &BTreeMap<PartitionId, Arc<PartitionLog>>,
    (id, base): SegmentKey,
) -> Option<(Arc<PartitionLog>, Arc<Segment>)> {
    let log = partitions.get(&id)?;
    let segment = log.view(|view| {
        sealed_segments(&view.segments).iter().find(|segment| segment.base() == base).cloned()
    });
    Some((Arc::clone(log), segment?))
}

/// The first sealed segment after `last`.
fn next_sealed_segment(
    partitions: &BTreeMap<PartitionId, Arc<PartitionLog>>,
    last: Option<SegmentKey>,
) -> Option<(Arc<PartitionLog>, Arc<Segment>)> {
    let from = last.map_or(PartitionId::default(), |(id, _)| id);
    partitions.range(from..).find_map(|(id, log)| {
        let is_next =
            |segment: &&Arc<Segment>| last.is_none_or(|last| (*id, segment.base()) > last);
        let segment =
            log.view(|view| sealed_segments(&view.segments).iter().find(is_next).cloned())?;
        Some((Arc::clone(log), segment))
    })
}

/// True if the segment still exists and is sealed.
fn is_sealed(log: &PartitionLog, segment: &Arc<Segment>) -> bool {
    log.view(|view| sealed_segments(&view.segments).iter().any(|other| Arc::ptr_eq(other, segment)))
}

/// All segments except the active one. A last segment that compaction wrote is sealed.
fn sealed_segments(segments: &[Arc<Segment>]) -> &[Arc<Segment>] {
    match segments.split_last() {
        Some((last, before)) if !last.is_compacted() => before,
        _ => segments,
    }
}

/// The expected header of the segment.
fn expected_header(SegmentScrub { log, segment, .. }: &SegmentScrub) -> SegmentHeader {
    let (store, partition, base) = (segment.store(), log.id(), segment.base());
    if !segment.is_compacted() {
        return SegmentHeader::appended(store, partition, base);
    }
    let (end, bytes) = segment.extent(|extent| (extent.end, extent.bytes));
    let compaction_number = segment.name.compaction_number;
    SegmentHeader::compacted(
        store,
        partition,
        &CompactedSegment { base, end, compaction_number, bytes },
    )
}

/// The position of the next frame after damage, from the index. The end of the segment if there is none.
fn next_frame_position(segment: &Segment, damage: u64) -> u64 {
    let next = segment.with_index(|index, _| index.positions().into_iter().find(|at| *at > damage));
    next.ok().flatten().unwrap_or_else(|| segment.extent(|extent| extent.bytes))
}

const INDEX_ADVICE: &str = "no data is lost; remove the .offsets and .times files of this \
                            segment while the node is stopped, and the node reads the whole \
                            segment once after each start instead";

/// Findings about the derived files of an intact segment.
fn derived_file_findings(disk: &dyn Disk, scrub: &SegmentScrub) -> Vec<Finding> {
    let (log, name) = (&scrub.log, scrub.segment.name);
    let path = name.file(&log.dir, "offsets");
    let finding = |what: String| {
        vec![Finding::new(Severity::Repairable, path.clone(), what).advice(INDEX_ADVICE)]
    };
    match SparseIndex::read_files(disk, &log.dir, name) {
        Err(error) => finding(format!("cannot be read: {error}")),
        Ok(None) => finding("or its .times file is damaged or missing".to_owned()),
        Ok(Some((index, facts)))
            if !index.matches_walk(&scrub.index) || facts != scrub.expected_facts(&facts) =>
        {
            finding("or its .times file does not match the segment".to_owned())
        }
        Ok(Some((_, facts))) if facts.has_sessions => session_findings(scrub),
        Ok(Some(_)) => Vec::new(),
    }
}

fn session_findings(scrub: &SegmentScrub) -> Vec<Finding> {
    let path = scrub.segment.name.file(&scrub.log.dir, SNAPSHOT_EXTENSION);
    let finding = |what: String| {
        let finding = Finding::new(Severity::Repairable, path.clone(), what);
        vec![finding.advice(
            "no data is lost; remove the file while the node is stopped, and each start computes \
             the sessions from the segments",
        )]
    };
    match scrub.log.files().sessions_after_segment(&scrub.segment) {
        Ok(Some(_)) => Vec::new(),
        Ok(None) => finding("is damaged or missing".to_owned()),
        Err(error) => finding(format!("cannot be read: {error}")),
    }
}

impl SegmentScrub {
    /// The expected facts in the index file. Only the file knows whether sessions exist.
    fn expected_facts(&self, stored: &SealedFacts) -> SealedFacts {
        SealedFacts {
            segment_bytes: self.state.position,
            next_offset: self.state.end,
            // The LSN of a truncation counts too, but is not in the segment.
            last_lsn: self.state.lsn.max(stored.last_lsn),
            last_epoch: self.state.epoch,
            has_sessions: stored.has_sessions,
        }
    }
}
