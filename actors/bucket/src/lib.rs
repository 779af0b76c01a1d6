//! The client of the bucket. `pyralog_tier` has the formats.
//!
//! - `settings`, `key_file`: choose the store and its credentials.
//! - `bucket`: requests with the deadlines of `line_share`, and errors that name their cause. `folder` guards and cleans up local stores.
//! - `cluster_folder`, `series`, `partition_folder`: the id, manifests, catalogs and objects.
//! - `table_folder`: column files and Iceberg metadata.
//! - `cache`, `cold_reader`: reads of records that have left the disks.

mod key_file;
mod settings;

mod bucket;
mod folder;
mod line_share;

mod cluster_folder;
mod page_folder;
mod partition_folder;
mod retries;
mod schema_ids;
mod series;
mod table_folder;

mod cache;
mod cold_reader;

pub use bucket::{Bucket, BucketCounters, ListedObject};
pub use cache::{COLD_READ_TIMEOUT, ColdCache};
pub use cluster_folder::ClusterFolder;
pub use cold_reader::ColdReader;
pub use page_folder::PageFolder;
pub use partition_folder::PartitionFolder;
pub use retries::{STEP_ATTEMPTS, with_retries};
pub use series::DocumentSeries;
pub use settings::{BucketCredentials, BucketSettings, BucketSettingsError};
pub use table_folder::TableFolder;
