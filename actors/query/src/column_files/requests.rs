//! Lists and reads the files of a partition, on the node that leads it.

use super::progress::ListLateTables;
use super::{ColumnFiles, FileList};
use bytes::Bytes;
use pyralog_cluster::{CallServiceId, NodeMessage, NodeRequest};
use pyralog_columns::{ColumnFileFooter, ColumnFileName};
use pyralog_model::{ApiError, ErrorCode, PartitionId};
use serde::{Deserialize, Serialize};
use std::ops::Range;
use std::sync::Arc;

/// A larger response would not fit into a message between nodes.
const READ_BYTES_MAX: u64 = 40 << 20;
/// The first read at the end of a file. It usually has the whole footer.
const TAIL_BYTES: u64 = 32 << 10;

#[derive(Serialize, Deserialize)]
struct ListFiles(PartitionId);

#[derive(Serialize, Deserialize)]
struct ReadFile(PartitionId, ColumnFileName, Range<u64>);

#[derive(Serialize, Deserialize)]
struct DiscardFile(PartitionId, ColumnFileName);

/// No bytes mean that the read has failed. Postcard would encode the bytes one by one.
struct FileBytes(Bytes);

impl NodeRequest for ListFiles {
    const SERVICE: CallServiceId = CallServiceId::ListColumnFiles;
    type Response = FileList;
}

impl NodeRequest for ReadFile {
    const SERVICE: CallServiceId = CallServiceId::ReadColumnFile;
    type Response = FileBytes;
}

impl NodeRequest for DiscardFile {
    const SERVICE: CallServiceId = CallServiceId::DiscardColumnFile;
    type Response = ();
}

impl NodeMessage for FileBytes {
    fn encode(&self) -> Vec<u8> {
        self.0.to_vec()
    }

    fn decode(bytes: &[u8]) -> Option<FileBytes> {
        Some(FileBytes(Bytes::copy_from_slice(bytes)))
    }
}

impl ColumnFiles {
    /// The files with this fingerprint.
    pub(crate) async fn list(
        &self,
        id: PartitionId,
        fingerprint: u64,
    ) -> Result<FileList, ApiError> {
        let list = match self.shen.view().served_elsewhere(id) {
            Some(leader) => self.shen.ask_leader(id, leader, ListFiles(id)).await?,
            None => self.list_here(id),
        };
        let fits = list.files.iter().all(|file| file.name.fingerprint == fingerprint);
        Ok(if fits { list } else { FileList::default() })
    }

    pub(crate) async fn read(
        &self,
        id: PartitionId,
        name: ColumnFileName,
        range: Range<u64>,
    ) -> Result<Bytes, ApiError> {
        let bytes = match self.shen.view().served_elsewhere(id) {
            Some(leader) => {
                Some(self.shen.ask_leader(id, leader, ReadFile(id, name, range)).await?.0)
            }
            None => self.read_here(id, name, range).await,
        };
        bytes
            .filter(|bytes| !bytes.is_empty())
            .ok_or_else(|| ApiError::unavailable("the column file"))
    }

    /// Has a damaged file built again. If the leader misses this, the next scan repeats it.
    pub(crate) async fn discard(&self, id: PartitionId, name: ColumnFileName) {
        match self.shen.view().served_elsewhere(id) {
            Some(leader) => _ = self.shen.ask_leader(id, leader, DiscardFile(id, name)).await,
            None => self.discard_here(id, name),
        }
    }

    pub(super) fn offer_services(self: &Arc<Self>) {
        let [lists, reads, discards, tables] = [self; 4].map(Arc::clone);
        self.shen.answer(move |ListLateTables| std::future::ready(tables.late_tables_here()));
        self.shen.answer(move |ListFiles(id)| std::future::ready(lists.list_here(id)));
        self.shen.answer(move |ReadFile(id, name, range)| {
            let files = Arc::clone(&reads);
            async move { FileBytes(files.read_here(id, name, range).await.unwrap_or_default()) }
        });
        self.shen.answer(move |DiscardFile(id, name)| {
            discards.discard_here(id, name);
            std::future::ready(())
        });
    }

    fn list_here(&self, id: PartitionId) -> FileList {
        if !self.settings.is_enabled {
            return FileList { error: Some(self.disabled_message()), ..FileList::default() };
        }
        let epoch = self.shen.records().watermarks(id).ok().map(|marks| marks.epoch);
        let shared = self.shared();
        let current =
            shared.lists.get(&id).filter(|list| list.epoch.is_none() || list.epoch == epoch);
        let mut list = current.cloned().unwrap_or_default();
        list.error = list.error.or_else(|| shared.tables.get(&id.log)?.error.clone());
        list
    }

    async fn read_here(
        &self,
        id: PartitionId,
        name: ColumnFileName,
        range: Range<u64>,
    ) -> Option<Bytes> {
        let file = *self.shared().lists.get(&id)?.files.iter().find(|file| file.name == name)?;
        if range.is_empty() || range.end > file.bytes || range.end - range.start > READ_BYTES_MAX {
            return None;
        }
        if file.is_local {
            let (folder, range) = (self.folder.clone(), range.clone());
            if let Ok(bytes) =
                self.runtime.spawn_blocking(move || folder.read(id, &name, range)).await.ok()?
            {
                return Some(bytes.into());
            }
        }
        if file.is_uploaded {
            let table = self.connected_folder(id.log).await.ok()?;
            let read = self
                .runtime
                .spawn(async move { table.read(&file.in_table(id).path(), range).await });
            match read.await.ok()? {
                Ok(bytes) if !bytes.is_empty() => return Some(bytes),
                Err(error) if error.code != ErrorCode::StorageCorrupt => return None,
                _ => {}
            }
        }
        self.discard_here(id, name);
        None
    }

    pub(super) fn discard_here(&self, id: PartitionId, name: ColumnFileName) {
        let mut shared = self.shared();
        let is_listed = shared
            .lists
            .get(&id)
            .is_some_and(|list| list.files.iter().any(|file| file.name == name));
        if is_listed && !shared.damaged.get(&id).is_some_and(|names| names.contains(&name)) {
            tracing::warn!(partition = %id, file = %name, "a column file is damaged or missing; building it again");
            shared.damaged.entry(id).or_default().push(name);
        }
    }
}

/// Parses the footer of a file of this size.
pub(crate) async fn read_footer<F: Future<Output = Result<Bytes, ApiError>>>(
    name: &ColumnFileName,
    bytes: u64,
    read: impl Fn(Range<u64>) -> F,
) -> Result<ColumnFileFooter, ApiError> {
    let mut tail = read(bytes.saturating_sub(TAIL_BYTES)..bytes).await?;
    let length = ColumnFileFooter::length(&tail) as u64;
    if (TAIL_BYTES + 1..=bytes).contains(&length) {
        tail = read(bytes - length..bytes).await?;
    }
    ColumnFileFooter::parse(name, &tail)
}
