//! Writes the versions of one Iceberg table.

use super::ColumnFiles;
use super::builder::start_thread;
use super::cut_files::CutBuilder;
use super::requests::read_footer;
use bytes::Bytes;
use futures::{StreamExt, stream};
use pyralog_bucket::{ListedObject, TableFolder};
use pyralog_columns::{
    ColumnMetrics, CutFiles, IcebergChange, IcebergDataFile, IcebergFiles, IcebergTable,
};
use pyralog_model::{ApiError, ErrorCode, PartitionId};
use pyralog_ouroboros::is_epoch_gap;
use pyralog_shen::LogMetadata;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const FOOTERS_AT_ONCE: usize = 16;
/// With more files in the cache, it keeps only the short ones.
const CACHED_FILES_MAX: usize = 4_096;

/// Most files of a new manifest were in the one before it.
pub(super) type MetricsCache = BTreeMap<IcebergDataFile, Vec<ColumnMetrics>>;

pub(super) struct TableWriter<'a> {
    pub(super) node: &'a Arc<ColumnFiles>,
    pub(super) log: &'a Arc<LogMetadata>,
    pub(super) folder: &'a TableFolder,
    /// A new listing of the folder.
    pub(super) objects: &'a [ListedObject],
    pub(super) metrics: &'a mut MetricsCache,
}

impl TableWriter<'_> {
    /// Gives the table the wanted files. `known` is the result of the last call. Also returns true if the table has all
    /// that a query saw during the call.
    pub(super) async fn update(
        mut self,
        known: Option<IcebergTable>,
        fingerprint: u64,
        wanted: &[IcebergDataFile],
    ) -> Result<(IcebergTable, bool), ApiError> {
        let hinted = known.as_ref().map(IcebergTable::version);
        let mut table = self.newest(known, fingerprint).await?;
        let uploaded =
            self.objects.iter().flat_map(|it| IcebergDataFile::parse(&it.name, it.bytes));
        let mut uploaded: Vec<_> =
            uploaded.filter(|file| file.name.fingerprint == fingerprint).collect();
        uploaded.sort_unstable();
        self.check_uploaded(wanted, &uploaded).await?;
        let files = IcebergFiles { wanted, uploaded: &uploaded, is_epoch_gap };
        let takes_cuts = table.has_partial_files() || self.node.has_transactions(self.log).await?;
        let changes = match takes_cuts {
            true => {
                table.changes_to_cuts(files, &self.build_cuts(&table, fingerprint, wanted).await?)
            }
            false => table.changes(files),
        };
        let history_ms = self.node.settings.delete_delay.as_millis() as i64;
        if table.expire(self.node.clock.wall().0 - history_ms) && changes.is_empty() {
            self.publish(&mut table, None).await?;
        }
        for change in changes {
            self.publish(&mut table, Some(change)).await?;
        }
        if hinted != Some(table.version()) {
            write_hint(self.folder, &table).await?;
        }
        self.metrics.retain(|file, _| wanted.binary_search(file).is_ok());
        Ok((table, takes_cuts))
    }

    async fn build_cuts(
        &self,
        table: &IcebergTable,
        fingerprint: u64,
        wanted: &[IcebergDataFile],
    ) -> Result<Vec<CutFiles>, ApiError> {
        let published = table.cuts(0..self.log.partition_ids().count() as u32);
        let (node, log, files) = (Arc::clone(self.node), Arc::clone(self.log), wanted.to_vec());
        let builder = CutBuilder { node, log, fingerprint, files, published };
        let failed = || ApiError::unavailable("the thread that builds column files");
        let runtime = start_thread().map_err(|_| failed())?;
        runtime.handle().spawn(builder.run()).await.map_err(|_| failed())?
    }

    /// Requests a rebuild of the wanted files that are missing in the bucket.
    async fn check_uploaded(
        &self,
        wanted: &[IcebergDataFile],
        uploaded: &[IcebergDataFile],
    ) -> Result<(), ApiError> {
        let mut result = Ok(());
        for file in wanted.iter().filter(|file| uploaded.binary_search(file).is_err()) {
            self.discard(file).await;
            let message = format!("{} is missing in the bucket, and is built again", file.path());
            result = Err(ApiError::new(ErrorCode::StorageCorrupt, message));
        }
        result
    }

    async fn discard(&self, file: &IcebergDataFile) {
        self.node.discard(PartitionId::new(self.log.number.0, file.partition), file.name).await;
    }

    /// The history ends if the columns or the location have changed, or if a part of it is lost.
    async fn newest(
        &self,
        known: Option<IcebergTable>,
        fingerprint: u64,
    ) -> Result<IcebergTable, ApiError> {
        let versions = self.objects.iter().filter_map(|it| IcebergTable::version_of(&it.name));
        let empty = IcebergTable::new(self.folder.url(), fingerprint, versions.max().unwrap_or(0));
        let listed: BTreeSet<_> = self.objects.iter().map(|object| &*object.name).collect();
        let is_usable = |table: &IcebergTable| {
            table.can_replace(&empty) && table.manifest_paths().all(|path| listed.contains(&*path))
        };
        if let Some(known) = known.filter(is_usable) {
            return Ok(known);
        }
        let metadata = self.read(&IcebergTable::metadata_path(empty.version())).await?;
        let state = self.read(&IcebergTable::state_path_in(&metadata).unwrap_or_default()).await?;
        Ok(IcebergTable::decode(&state).filter(is_usable).unwrap_or(empty))
    }

    /// A missing object has no bytes.
    async fn read(&self, path: &str) -> Result<Bytes, ApiError> {
        match self.objects.iter().find(|object| object.name == path && object.bytes > 0) {
            Some(object) => self.folder.read(path, 0..object.bytes).await,
            None => Ok(Bytes::new()),
        }
    }

    async fn publish(
        &mut self,
        table: &mut IcebergTable,
        change: Option<IcebergChange>,
    ) -> Result<(), ApiError> {
        let schema = self.log.schema.as_ref().expect("only a log with a schema has a table");
        table.advance(change, self.node.entropy.next_u64(), self.node.clock.wall().0);
        while let Some(files) = table.files_of_next_manifest() {
            self.load_metrics(files).await?;
            self.create(table.next_manifest(schema, self.metrics)).await?;
        }
        for object in table.encode(u128::from_be_bytes(self.log.topic_id), schema) {
            self.create(object).await?;
        }
        Ok(())
    }

    async fn load_metrics(&mut self, mut files: Vec<IcebergDataFile>) -> Result<(), ApiError> {
        if self.metrics.len() > CACHED_FILES_MAX {
            self.metrics.retain(|file, _| !file.name.is_full);
        }
        files.retain(|file| !self.metrics.contains_key(file));
        let folder = self.folder;
        let footers = stream::iter(files).map(|file| async move {
            let path = file.path();
            (file, read_footer(&file.name, file.bytes, |range| folder.read(&path, range)).await)
        });
        let mut footers = footers.buffer_unordered(FOOTERS_AT_ONCE);
        while let Some((file, footer)) = footers.next().await {
            match footer {
                // A later snapshot replaces the file. An error would keep that from ever being written.
                Err(error) if error.code == ErrorCode::StorageCorrupt => self.discard(&file).await,
                footer => _ = self.metrics.insert(file, footer?.metrics()),
            }
        }
        Ok(())
    }

    async fn create(&self, (path, bytes): (String, Vec<u8>)) -> Result<(), ApiError> {
        match self.node.publishes(self.log) {
            true => self.folder.create(&path, bytes.into()).await,
            false => Err(ApiError::unavailable("the partition")),
        }
    }
}

pub(super) async fn write_hint(folder: &TableFolder, table: &IcebergTable) -> Result<(), ApiError> {
    folder.write(IcebergTable::HINT, table.version().to_string().into()).await
}
