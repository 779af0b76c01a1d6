//! The formats and the rules of logs in a bucket. This crate has no I/O, clock or randomness.
//!
//! ```text
//! <cluster id>/id
//!              clocks/<node>
//!              catalogs/<n>
//!              points/<n>
//!              restores/<old cluster id>/1
//!              restores/<cluster id>-<log>-<time>/1
//!              logs/<log>/points/<n>
//!              logs/<log>/tails/<partition>/objects/1-<base>-<random>
//!              logs/<log>/<partition>/manifests/<n>
//!              logs/<log>/<partition>/objects/<n>-<base>-<random>
//! ```
//!
//! An *object* has committed batches of a partition. The newest *manifest* names the objects that make up
//! the partition. The newest *catalog* lists the logs and counters of the cluster. A *restore point* has the
//! ends of all partitions at one instant. None of them changes after it was written.

mod builder;
mod catalog;
mod document;
mod keys;
mod log_point;
mod manifest;
mod object;
mod pages;
mod point;
mod recovery;
mod upkeep;

#[cfg(test)]
mod tests;

pub use builder::{BuiltObject, ObjectBuilder};
pub use catalog::{BackupCatalog, DeletedLog};
pub use document::{BucketDocument, TierFormatError};
pub use keys::{KeySection, StoredKey};
pub use log_point::{LogPoint, LogPointPartition, UploadedRange};
pub use manifest::{
    OBJECTS_MAX, ObjectEntry, ObjectName, PAGED_OBJECTS_MAX, RecordLoss, TierManifest,
};
pub use object::{BlockEntry, ObjectIndex, ObjectPart, append_time_ms};
pub use pages::{Paging, check_page};
pub use point::{PointPartition, RestoreChoice, RestorePoint, RestoreTarget};
pub use recovery::{RECOVERY_TAIL_BYTES, newest_cover};
pub use upkeep::{DocumentVersion, MergeLimits, newest_until};
