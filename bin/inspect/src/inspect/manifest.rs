//! `pyralog inspect manifest`: the metadata of a node.

mod checkpoints;
mod directory;
mod groups;
mod keys;
mod node;

pub(super) use keys::keys;
pub(super) use node::node;

use super::file_report::InspectOutput;
use crate::inspect::arguments::InspectArguments;
use pyralog_env::ReadOnlyDisk;
use pyralog_meta::{MetaStore, RaftStore};
use pyralog_text::failure::Failure;
use std::ffi::OsStr;
use std::path::Path;

/// Shows a database. Its contents determine whether it holds checkpoints, directory commands or
/// Raft groups.
pub(super) fn database(
    path: &Path,
    arguments: &InspectArguments,
    output: &mut InspectOutput,
) -> Result<u64, Failure> {
    let meta_error = match MetaStore::open_read_only(&ReadOnlyDisk, path) {
        Ok(meta) => return checkpoints::show(path, &meta, output),
        Err(error) => error,
    };
    let groups_error = match RaftStore::open_read_only(&ReadOnlyDisk, path) {
        Ok(store) => return groups::show(path, &store, arguments, output),
        Err(error) => error,
    };
    let directory_error = match directory::show(path, arguments, output) {
        Ok(shown) => return shown,
        Err(error) => error,
    };
    // The database is none of these. Report the error for the kind that its name suggests.
    Err(Failure::failed(match path.file_name().and_then(OsStr::to_str) {
        Some("meta.redb") => meta_error,
        Some("groups.redb") => groups_error,
        _ => directory_error,
    }))
}
