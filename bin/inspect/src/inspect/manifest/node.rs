//! `node.toml`: the identity of a data directory. Start tokens are secret; only their number is
//! shown.

use crate::inspect::arguments::InspectArguments;
use crate::inspect::{FieldList, InspectOutput};
use pyralog_datadir::{DataDirectoryError, NodeFile};
use pyralog_env::ReadOnlyDisk;
use pyralog_model::Corruption;
use pyralog_text::failure::{Failure, FailureStatus};
use std::path::Path;

/// Shows the identity.
pub(crate) fn node(
    path: &Path,
    _arguments: &InspectArguments,
    output: &mut InspectOutput,
) -> Result<u64, Failure> {
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    if path.file_name().is_none_or(|name| name != "node.toml") {
        let message = format!("{} is not named node.toml", path.display());
        return Err(Failure::new(FailureStatus::Usage, message)
            .help("specify the file in a data directory"));
    }
    match NodeFile::read(&ReadOnlyDisk, dir) {
        Ok(Some(node)) => output
            .begin_file(path, "a node's identity", identity_fields(&node))?
            .end(FieldList::default()),
        Ok(None) => Err(Failure::new(FailureStatus::NotFound, "the file does not exist any more")),
        Err(DataDirectoryError::Damaged { reason, .. }) => {
            let len = path.metadata().map_or(0, |metadata| metadata.len());
            let mut report = output.begin_file(path, "a node's identity", FieldList::default())?;
            report.damage(&Corruption::new(0..len, "an identity in TOML", reason))?;
            report.end(FieldList::default())
        }
        Err(error) => Err(error.into()),
    }
}

fn identity_fields(node: &NodeFile) -> FieldList {
    FieldList::default()
        .with("name", node.name.as_str())
        .with("number", node.number.map(|number| number.0))
        .with("cluster", node.cluster.map(|cluster| cluster.to_string()))
        .with("store", node.store.to_string())
        .with("boot", node.boot.0)
        .with("ended_cleanly", node.clean)
        .with("start_tokens", node.start_tokens.len())
}
