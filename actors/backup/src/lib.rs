//! Uploads the logs of a cluster to the bucket, and restores them. `docs/tiering.md` has the manual.
//!
//! | task | does |
//! |---|---|
//! | `connection` | checks that the bucket works and is the cluster's |
//! | `key_renewal` | reads the key file again |
//! | `uploads` | runs an `uploader` for each partition that this node leads |
//! | `known_manifests` | tells the directory which partitions have manifests |
//! | `catalog` | saves the list of logs and counters, and removes deleted logs |
//! | `points` | stores the ends of all partitions at one instant |
//! | `cold_keys` | gives the key indexes what they need from the bucket |
//! | `restore` | fills the partitions that are being restored |
//!
//! No task has state on disk. Each finds its work in the directory and in the bucket, so it can be stopped at
//! any point.

mod backups;
mod options;

mod catalog;
mod cold_keys;
mod connection;
mod deletion_times;
mod key_renewal;
mod known_manifests;
mod points;
mod restore;
mod uploader;
mod uploads;

mod backoff;
mod group_state;
mod high_epochs;
mod log_points;
mod verify;
mod workers;

pub use backups::{BackupArguments, Backups};
pub use key_renewal::BucketSource;
pub use options::TierOptions;
pub use points::PointStatus;
pub use pyralog_tier::RestoreTarget;
pub use restore::{BegunLogRestore, ChosenPoint, QueueStates, RestoreLog};
pub use verify::VerifiedObjects;
