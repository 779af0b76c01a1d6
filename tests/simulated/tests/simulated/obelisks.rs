//! What the Obelisks commit, and what a node reports when its Obelisk has failed.

mod failures;
mod wide_schemas;
