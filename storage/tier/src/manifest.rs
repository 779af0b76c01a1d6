//! The manifest of a partition: which objects have its records.

use crate::document::{
    BucketDocument, TierFormatError, check_consistent, encode_as, from_postcard,
};
use crate::object::{ObjectPart, overlapping};
use crate::pages::Paging;
use bytes::Bytes;
use pyralog_directory::DirectoryVersion;
use pyralog_model::{LeaderEpoch, Offset};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::{Range, RangeInclusive};

/// The most objects of a partition without pages. Their list then has about 15 MB.
pub const OBJECTS_MAX: usize = 200_000;
/// The same limit with pages. The leader has the whole list in memory.
pub const PAGED_OBJECTS_MAX: usize = 1_000_000;

/// The state of a partition in the bucket. `default()` is the state before the first manifest.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TierManifest {
    /// One more than that of the previous manifest.
    pub number: u64,
    /// The epoch of the leader that wrote it.
    pub writer_epoch: LeaderEpoch,
    /// The directory of that leader. With another history, the log number could mean another log.
    pub directory: DirectoryVersion,
    /// Counts the manifests that did not continue the previous one.
    pub rewrites: u64,
    /// The disks may lack records from `start` on. If this is false, `start` follows the log start.
    pub is_tiered: bool,
    /// The first offset. It may lie within the first object.
    pub start: Offset,
    /// The offset after the last record.
    pub end: Offset,
    /// The epoch of the last batch. Without objects, it is an upper bound.
    pub last_epoch: LeaderEpoch,
    /// The objects, which cover all offsets in their order.
    pub objects: Vec<ObjectEntry>,
    /// No later batch was part of a transaction. Manifests of release 0.1.0 end before this field.
    pub transactions_end: Offset,
    /// The end of the records that a restore has copied from another log. 0 without a restore.
    pub restored_end: Offset,
    /// The last cut that has given up records.
    pub loss: Option<RecordLoss>,
    /// How the list of objects is stored. Only [`TierManifest::divide`] keeps it current.
    pub paging: Paging,
}

/// Cuts have given up cold records. Copies of the records that were made before, such as column files, differ.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordLoss {
    /// The manifest of the last cut.
    pub manifest: u64,
    /// The epoch of its leader.
    pub epoch: LeaderEpoch,
    /// The first offset that any cut has given up.
    pub first: Offset,
}

/// An object in a manifest. Times are in milliseconds since 1970.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectEntry {
    /// Its name.
    pub name: ObjectName,
    /// The offsets that count. After a cut or a restore the object may have more, and the other fields
    /// describe all of them.
    pub offsets: Range<Offset>,
    /// The greatest timestamp. Negative if there is none.
    pub max_timestamp: i64,
    /// The greatest [`append_time_ms`](crate::append_time_ms).
    pub appended_ms: i64,
    /// When its first and its last records were uploaded. The two differ after a merge.
    pub uploaded_ms: RangeInclusive<i64>,
    /// The size of its batches.
    pub batch_bytes: u64,
    /// Some offsets have no record.
    pub has_gaps: bool,
    /// Its last part.
    pub index: ObjectPart,
}

/// The name of an object within its partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ObjectName {
    /// The only manifest that may add the object.
    pub manifest: u64,
    /// Its first offset.
    pub base: Offset,
    /// Distinguishes the attempts to write that manifest.
    pub random: u64,
}

impl TierManifest {
    /// The objects that have any of these offsets.
    pub fn objects_in(&self, offsets: &Range<Offset>) -> &[ObjectEntry] {
        overlapping(&self.objects, offsets, |object| &object.offsets)
    }

    /// The first offset of the log. `local_start` is the start on the disk at a time when no later manifest
    /// existed.
    pub fn visible_start(&self, local_start: Offset) -> Offset {
        if self.is_tiered { self.start } else { local_start }
    }

    /// True if this is an end mark that hides the last records of one of the objects.
    pub fn needs_end_mark(&self, name: &ObjectName) -> bool {
        let is_ended =
            |object: &ObjectEntry| object.offsets.end == name.base && object.name < *name;
        name.is_end_mark() && self.objects.iter().any(is_ended)
    }

    /// The size of all batches.
    pub fn batch_bytes(&self) -> u64 {
        self.objects.iter().map(|object| object.batch_bytes).sum()
    }

    /// True if some offsets have no record.
    pub fn has_gaps(&self) -> bool {
        self.objects.iter().any(|object| object.has_gaps)
    }

    /// Adds an object at the end.
    pub fn push(&mut self, object: ObjectEntry, last_epoch: LeaderEpoch) {
        (self.end, self.last_epoch) = (object.offsets.end, last_epoch);
        self.objects.push(object);
    }

    /// Drops all objects. The next one begins at `start`.
    pub fn restart_at(&mut self, start: Offset) {
        (self.start, self.end, self.last_epoch) = (start, start, self.writer_epoch);
        self.rewrites += 1;
        self.objects.clear();
    }

    /// Drops the records before an offset, which may lie after the end.
    pub fn raise_start(&mut self, start: Offset) {
        if start > self.end {
            return self.restart_at(start);
        }
        self.start = self.start.max(start);
        self.objects.retain(|object| object.offsets.end > start);
    }

    /// Drops the records from `end` on, where a batch begins. `last_epoch` becomes an upper bound.
    pub fn truncate(&mut self, end: Offset) {
        (self.start, self.end) = (self.start.min(end), self.end.min(end));
        self.objects.truncate(self.objects_in(&(self.start..self.end)).len());
        self.objects.last_mut().into_iter().for_each(|last| last.offsets.end = self.end);
    }

    /// Adds the records that a later manifest has after the end of this one, and keeps those that it has
    /// dropped. Returns false if it does not continue this one.
    pub fn extend_from(&mut self, later: &TierManifest) -> bool {
        let later_base = later.objects.first().map_or(later.end, |first| first.offsets.start);
        if later.rewrites != self.rewrites || later_base > self.end {
            return false;
        }
        for object in later.objects_in(&(self.end..later.end)) {
            self.push(
                ObjectEntry { offsets: self.end..object.offsets.end, ..object.clone() },
                later.last_epoch,
            );
        }
        true
    }
}

impl BucketDocument for TierManifest {
    const MAGIC: [u8; 4] = *b"PYMF";

    fn number(&self) -> u64 {
        self.number
    }

    fn decode_fields(body: &[u8]) -> Result<TierManifest, TierFormatError> {
        // The zeros are the last four fields, if a manifest lacks them. Otherwise they are ignored.
        from_postcard(&[body, &[0; 6]].concat())
    }

    fn encode(&self) -> Vec<u8> {
        match self.paging.pages.is_empty() {
            true => encode_as(self, 1),
            false => encode_as(&self.without_paged_objects(), 2),
        }
    }

    fn pages(&self) -> &[ObjectName] {
        &self.paging.pages
    }

    fn add_pages(&mut self, pages: &[Bytes]) -> Result<(), TierFormatError> {
        self.insert_paged_objects(pages)?;
        check_consistent(self)
    }

    fn is_consistent(&self) -> bool {
        self.objects.is_sorted_by(|one, next| one.offsets.end == next.offsets.start)
            && self
                .objects
                .iter()
                .all(|it| !it.offsets.is_empty() && it.name.manifest <= self.number)
            && self.objects.first().is_none_or(|first| first.offsets.contains(&self.start))
            && self.objects.last().map_or(self.start, |last| last.offsets.end) == self.end
            && i64::try_from(self.end.0).is_ok()
    }
}

impl ObjectEntry {
    /// The size of the object.
    pub fn bytes(&self) -> u64 {
        self.index.range().end
    }

    /// Those of these offsets that the object has.
    pub fn clamp(&self, offsets: &Range<Offset>) -> Range<Offset> {
        self.offsets.start.max(offsets.start)..self.offsets.end.min(offsets.end)
    }
}

impl ObjectName {
    /// The name of an *end mark*, an empty object. It says that the records from `base` on in all objects with
    /// lower names were abandoned, by a cut or by a restore to a point in time. No manifest names it.
    pub fn end_mark(manifest: u64, base: Offset) -> ObjectName {
        ObjectName { manifest, base, random: 0 }
    }

    /// True for an [end mark](ObjectName::end_mark).
    pub fn is_end_mark(&self) -> bool {
        self.random == 0
    }

    /// The name of a *start mark*, an empty object. It says that a client deleted the records before `base` at this
    /// time. No manifest names it.
    pub fn start_mark(manifest: u64, base: Offset, time_ms: i64) -> ObjectName {
        ObjectName { manifest, base, random: time_ms.max(1) as u64 }
    }

    /// The time of a [start mark](ObjectName::start_mark). `None` for any other object with this size. An object that
    /// has lost its content has a larger random part.
    pub fn deletion_ms(&self, bytes: u64) -> Option<i64> {
        (bytes == 0 && (1..1 << 43).contains(&self.random)).then_some(self.random as i64)
    }

    /// `None` for a name that Pyralog has not given.
    pub fn parse(text: &str) -> Option<ObjectName> {
        let (manifest, rest) = text.split_once('-')?;
        let (base, random) = rest.split_once('-')?;
        let random = u64::from_str_radix(random, 16).ok()?;
        let name = ObjectName {
            manifest: manifest.parse().ok()?,
            base: Offset(base.parse().ok()?),
            random,
        };
        (name.to_string() == text).then_some(name)
    }
}

impl fmt::Display for ObjectName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:020}-{:020}-{:016x}", self.manifest, self.base.0, self.random)
    }
}
