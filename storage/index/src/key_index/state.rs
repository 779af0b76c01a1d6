//! The state of a key index in memory.

use super::manifest::{KeyManifest, KeyManifestEntry};
use super::memtable::KeyMemtable;
use super::{IndexContext, KeyIndexMemory};
use crate::mutation::ActiveMutation;
use crate::{IndexError, IndexMutation, Pphm};
use pyralog_model::Offset;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

pub(crate) struct KeyIndexState {
    /// The sections sorted by offset, without gaps. The last section ends at the memtable.
    /// Readers share the vector.
    pub(crate) sections: Arc<Vec<Section>>,
    pub(crate) memtable: KeyMemtable,
    /// The first offset of the log.
    pub(crate) start: Offset,
    pub(crate) next_id: u64,
    pub(crate) next_number: u64,
    /// Incremented when the files or their ranges change.
    pub(crate) sequence: u64,
    /// The sequence of the manifest on disk.
    saved: u64,
    pub(crate) obsolete: Vec<ObsoleteFile>,
    /// The sections whose files must be rebuilt.
    pub(crate) outdated: Vec<u64>,
    /// Start of the gap that is being filled.
    pub(crate) filling: Option<Offset>,
    /// Start of the last gap that could not be filled.
    pub(crate) failed_fill: Option<Offset>,
    /// True while a planned task is not installed.
    pub(crate) task_running: bool,
}

/// A file that the index no longer needs.
#[derive(Debug)]
pub(crate) struct ObsoleteFile {
    pub(crate) path: PathBuf,
    /// Readers may still use the file.
    pub(crate) pphm: Option<Arc<Pphm>>,
    /// The first sequence without the file.
    pub(crate) sequence: u64,
}

impl KeyIndexState {
    pub(crate) fn new(memtable: KeyMemtable, start: Offset, next_number: u64) -> KeyIndexState {
        KeyIndexState {
            sections: Arc::default(),
            memtable,
            start,
            next_id: 0,
            next_number,
            sequence: 1,
            saved: 0,
            obsolete: Vec::new(),
            outdated: Vec::new(),
            filling: None,
            failed_fill: None,
            task_running: false,
        }
    }

    pub(crate) fn is_saved(&self) -> bool {
        self.saved >= self.sequence
    }

    /// Records that the manifest of `sequence` is durable.
    pub(crate) fn mark_saved(&mut self, sequence: u64) {
        self.saved = self.saved.max(sequence);
    }

    /// True if the durable manifest does not list the file and no reader uses it.
    pub(crate) fn can_delete(&self, obsolete: &ObsoleteFile, mutation: ActiveMutation) -> bool {
        let unlisted =
            obsolete.sequence <= self.saved || mutation.is(IndexMutation::RemoveBeforeSave);
        let held = |pphm: &Arc<Pphm>| Arc::strong_count(pphm) > 1 || pphm.is_shared();
        unlisted && !obsolete.pphm.as_ref().is_some_and(held)
    }

    pub(crate) fn new_section(&mut self, range: Range<Offset>, data: SectionData) -> Section {
        self.next_id += 1;
        Section { id: self.next_id, range, data }
    }

    pub(crate) fn next_file_number(&mut self) -> u64 {
        self.next_number += 1;
        self.next_number - 1
    }

    /// Freezes the memtable at `end` and starts a new memtable there.
    pub(crate) fn freeze(&mut self, end: Offset, frozen_bytes_max: usize) {
        let base = self.memtable.base();
        if end <= base {
            return;
        }
        let tail = self.memtable.tail(end);
        let frozen = Arc::new(std::mem::replace(&mut self.memtable, tail));
        let base = base.max(self.start);
        if end <= base {
            return;
        }
        let section = self.new_section(base..end, SectionData::Frozen(frozen));
        let sections = Arc::make_mut(&mut self.sections);
        sections.push(section);
        let bytes = |section: &Section| section.frozen().map_or(0, |memtable| memtable.bytes());
        let mut frozen_bytes: usize = sections.iter().map(bytes).sum();
        for section in sections.iter_mut() {
            if frozen_bytes <= frozen_bytes_max {
                break;
            }
            if section.frozen().is_some() {
                frozen_bytes -= bytes(section);
                section.data = SectionData::Gap(GapReason::NotBuilt);
            }
        }
    }

    /// Moves the empty memtable to `end`, and leaves a gap before it.
    pub(crate) fn skip_to(&mut self, end: Offset) {
        let base = self.memtable.base().max(self.start);
        if base < end {
            self.memtable = KeyMemtable::new(end);
            let gap = self.new_section(base..end, SectionData::Gap(GapReason::NotBuilt));
            Arc::make_mut(&mut self.sections).push(gap);
        }
    }

    pub(crate) fn truncate(&mut self, end: Offset, mutation: ActiveMutation) {
        let mut sections = std::mem::take(Arc::make_mut(&mut self.sections));
        let cut_files = !mutation.is(IndexMutation::TruncateKeepsFiles);
        let mut changed = false;
        for section in &mut sections {
            let cut = section.range.end > end && (cut_files || section.file().is_none());
            changed |= cut && section.file().is_some();
            section.range.end = if cut { end } else { section.range.end };
        }
        let (remaining, removed): (Vec<_>, Vec<_>) =
            sections.into_iter().partition(|section| section.range.start < section.range.end);
        self.sections = Arc::new(remaining);
        if changed && !mutation.is(IndexMutation::TruncateNotSaved) {
            self.sequence += 1;
        }
        self.mark_obsolete(removed);
        self.memtable.truncate(end);
    }

    pub(crate) fn set_log_start(&mut self, start: Offset) {
        if start <= self.start {
            return;
        }
        self.start = start;
        let sections = std::mem::take(Arc::make_mut(&mut self.sections));
        let (removed, mut remaining): (Vec<_>, Vec<_>) =
            sections.into_iter().partition(|section| section.range.end <= start);
        if let Some(first) = remaining.first_mut() {
            first.range.start = first.range.start.max(start);
        }
        self.sections = Arc::new(remaining);
        // Only deleted files need a new manifest. The start of the log is an argument of
        // `open`.
        self.sequence += u64::from(removed.iter().any(|section| section.file().is_some()));
        self.mark_obsolete(removed);
    }

    /// Turns a section into a gap.
    pub(crate) fn make_gap(&mut self, id: u64, reason: &GapReason) {
        let Some(at) = self.sections.iter().position(|section| section.id == id) else { return };
        if self.sections[at].is_gap() {
            return;
        }
        let gap =
            self.new_section(self.sections[at].range.clone(), SectionData::Gap(reason.clone()));
        let was = std::mem::replace(&mut Arc::make_mut(&mut self.sections)[at], gap);
        self.sequence += u64::from(was.file().is_some());
        self.mark_obsolete(vec![was]);
    }

    /// Replaces the inputs of a task with the new file. Deletes the file if the inputs no longer
    /// exist.
    pub(crate) fn replace(&mut self, ids: &[u64], range: &Range<Offset>, file: IndexFile) {
        self.sequence += 1;
        let inputs: Vec<usize> =
            (0..self.sections.len()).filter(|at| ids.contains(&self.sections[*at].id)).collect();
        // Truncation may have removed the first or last inputs. A missing section in the middle
        // is a gap that the new file must not cover.
        let (first, last) = match inputs[..] {
            [first, .., last] if last - first + 1 == inputs.len() => (first, last),
            [only] => (only, only),
            _ => return self.mark_file_obsolete(&file),
        };
        let start = self.sections[first].range.start.max(range.start);
        let end = self.sections[last].range.end.min(range.end);
        let section = self.new_section(start..end, SectionData::File(file));
        let removed: Vec<Section> =
            Arc::make_mut(&mut self.sections).splice(first..=last, [section]).collect();
        self.mark_obsolete(removed);
    }

    /// Schedules the deletion of the files in removed sections.
    fn mark_obsolete(&mut self, removed: Vec<Section>) {
        removed.iter().filter_map(Section::file).for_each(|file| self.mark_file_obsolete(file));
    }

    fn mark_file_obsolete(&mut self, file: &IndexFile) {
        let (path, pphm) = (file.pphm.path().to_owned(), Some(Arc::clone(&file.pphm)));
        self.obsolete.push(ObsoleteFile { path, pphm, sequence: self.sequence });
    }

    /// Turns a corrupt file into a gap.
    pub(crate) fn mark_corrupt(&mut self, error: &IndexError) {
        let IndexError::Corrupt { path, .. } = error else { return };
        let matches =
            |section: &&Section| section.file().is_some_and(|file| file.pphm.path() == path);
        if let Some(id) = self.sections.iter().find(matches).map(|section| section.id) {
            self.make_gap(id, &GapReason::Corrupt(error.clone()));
        }
    }

    pub(crate) fn files(&self) -> impl Iterator<Item = &Section> {
        self.sections.iter().filter(|section| section.file().is_some())
    }

    pub(crate) fn gaps(&self) -> Vec<Range<Offset>> {
        let gaps = self.sections.iter().filter(|section| section.is_gap());
        gaps.map(|section| section.range.clone()).collect()
    }

    pub(crate) fn manifest(&self, context: &IndexContext) -> KeyManifest {
        let named = |section: &Section| {
            let file = section.file()?;
            Some(KeyManifestEntry::new(file.number, section.range.clone(), file.pphm.metadata()))
        };
        KeyManifest {
            source: context.source,
            hash_seed: context.hash_seed,
            next_number: self.next_number,
            files: self.sections.iter().filter_map(named).collect(),
        }
    }

    pub(crate) fn evict_blocks(&mut self) {
        for section in Arc::make_mut(&mut self.sections) {
            if let SectionData::File(file) = &mut section.data
                && file.pphm.cached_bytes() > 0
            {
                file.pphm = Arc::new(file.pphm.without_cached_blocks());
            }
        }
    }

    pub(crate) fn memory(&self) -> KeyIndexMemory {
        let mut used = KeyIndexMemory {
            memtable_bytes: self.memtable.bytes() as u64,
            ..KeyIndexMemory::default()
        };
        for section in self.sections.iter() {
            match &section.data {
                SectionData::File(file) => {
                    used.directory_bytes += file.pphm.directory_bytes();
                    used.cached_bytes += file.pphm.cached_bytes();
                }
                SectionData::Frozen(memtable) => used.frozen_bytes += memtable.bytes() as u64,
                SectionData::Gap(_) => {}
            }
        }
        used
    }
}

/// The reason why a range is not indexed.
#[derive(Debug, Clone)]
pub enum GapReason {
    /// The file is not built yet, or was discarded.
    NotBuilt,
    /// The file is corrupt. The next task rebuilds it.
    Corrupt(IndexError),
}

/// A range of offsets and its data. A file may contain more than this range; the rest is
/// ignored.
#[derive(Debug, Clone)]
pub(crate) struct Section {
    /// Identifies the section. Truncation does not change it.
    pub(crate) id: u64,
    pub(crate) range: Range<Offset>,
    pub(crate) data: SectionData,
}

#[derive(Debug, Clone)]
pub(crate) enum SectionData {
    File(IndexFile),
    Frozen(Arc<KeyMemtable>),
    Gap(GapReason),
}

/// A file of the index.
#[derive(Debug, Clone)]
pub(crate) struct IndexFile {
    pub(crate) pphm: Arc<Pphm>,
    /// Part of the file name. Numbers are never reused.
    pub(crate) number: u64,
}

impl Section {
    pub(crate) fn file(&self) -> Option<&IndexFile> {
        match &self.data {
            SectionData::File(file) => Some(file),
            _ => None,
        }
    }

    pub(crate) fn frozen(&self) -> Option<&Arc<KeyMemtable>> {
        match &self.data {
            SectionData::Frozen(memtable) => Some(memtable),
            _ => None,
        }
    }

    pub(crate) fn is_gap(&self) -> bool {
        matches!(self.data, SectionData::Gap(_))
    }
}
