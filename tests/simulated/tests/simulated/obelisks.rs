//! What the Obelisks commit, and what a node reports when its Obelisk has failed.

mod failures;
mod new_clusters;
mod snapshots;
mod wide_restores;
mod wide_schemas;
