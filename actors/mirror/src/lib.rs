//! Copies logs and the offsets of groups from a Kafka-compatible cluster, the *source*. Each record keeps its
//! offset. `docs/migration.md` has the manual.
//!
//! | actor | runs | does |
//! |---|---|---|
//! | `router` | on each Pyramid | finds the source's leaders of the partitions that this node leads |
//! | `fetcher` | for each of those leaders | fetches and appends; `partition` decides |
//! | `divergences` | on each Pyramid | stores which partitions have diverged |
//! | `log_starts` | on each Pyramid | moves the starts of logs to those of the source |
//! | `group_offsets` | on each Pyramid | copies the offsets of the groups that this node coordinates |
//! | `topics` | on one Pyramid | follows new topics, partitions and settings |
//! | `promotion` | on one Pyramid | opens the logs that are being promoted |
//!
//! The end of a local partition is the only position, so no crash repeats a record. The directory has all other
//! durable state. A mirror never writes to its source.

mod mirror;
mod mirrors;

mod commands;
mod plan;
mod promotion;
mod status;
mod verify;

mod divergences;
mod fetcher;
mod group_offsets;
mod log_starts;
mod router;
mod topics;

mod committed;
mod local_tail;
mod partition;

mod grants;
mod group_status;
mod orders;
mod patterns;
mod schema_ids;
mod schemas;
mod source;
mod topic_settings;

pub use mirrors::{MirrorArguments, Mirrors};
pub use source::{read_any_response, source_file_of};
pub use status::MirrorShare;
