//! Finds the files whose values would give other rows now, because schemas were registered, and
//! the files of a table that other engines would misread.

use super::requests::read_footer;
use super::{ColumnFile, ColumnFiles};
use pyralog_columns::{ColumnFileName, UsedSchemas};
use pyralog_model::{ErrorCode, PartitionId};
use pyralog_shen::LogMetadata;
use std::collections::BTreeMap;

/// A footer may be in the bucket, and other partitions wait for the builder.
const FOOTERS_PER_STEP: usize = 8;

/// What the files of one partition have used, and the revision of the registry at their last check.
#[derive(Default)]
pub(super) struct FileSchemas(BTreeMap<ColumnFileName, (UsedSchemas, Option<u64>)>);

impl FileSchemas {
    pub(super) async fn outdated(
        &mut self,
        node: &ColumnFiles,
        log: &LogMetadata,
        id: PartitionId,
        files: &[ColumnFile],
    ) -> Vec<ColumnFileName> {
        let registry = node.shen.schemas().known().for_log(
            log.name.as_str(),
            &log.settings,
            log.schema.as_ref(),
        );
        let (is_table, mut misread) = (log.settings.is_iceberg_table(), Vec::new());
        if !registry.is_current() && !is_table {
            return Vec::new();
        }
        self.0.retain(|name, _| files.binary_search_by_key(name, |file| file.name).is_ok());
        let unread = files.iter().rev().filter(|file| !self.0.contains_key(&file.name));
        for file in unread.take(FOOTERS_PER_STEP).collect::<Vec<_>>() {
            let read = |range| node.read(id, file.name, range);
            match read_footer(&file.name, file.bytes, read).await {
                Ok(footer) if is_table && footer.has_float_statistics() => misread.push(file.name),
                Ok(footer) => _ = self.0.insert(file.name, (footer.schemas().clone(), None)),
                Err(error) if error.code == ErrorCode::StorageCorrupt => {
                    node.discard_here(id, file.name)
                }
                Err(_) => break,
            }
        }
        let revision = registry.revision();
        let outdated = self.0.extract_if(.., |_, (used, checked)| {
            registry.is_current()
                && checked.replace(revision) != Some(revision)
                && registry.outdates(used)
        });
        outdated.map(|(name, _)| name).chain(misread).collect()
    }
}
