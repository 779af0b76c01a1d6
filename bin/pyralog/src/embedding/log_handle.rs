//! A log, for embedding programs: create it, append, and look up keys.

use super::{LogReader, LogRecord, Pyralog, ReadFrom, of_pyramid};
use bytes::Bytes;
use pyralog_model::{
    ApiError, BatchBuilder, ErrorCode, LogName, PartitionId, SchemaError, partition_of,
    split_produced_batches,
};
use pyralog_shen::{CreateLog, FindKey, LogMetadata, Shen};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

/// How long a lookup may scan records that are not indexed yet.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(30);

/// A handle on a log. It reaches the partitions of all nodes. Clones are cheap.
#[derive(Debug, Clone)]
pub struct LogHandle {
    node: Pyralog,
    name: Arc<str>,
    creation: Arc<LogCreation>,
    /// Spreads records without a key over the partitions.
    next_partition: Arc<AtomicU32>,
}

/// The properties of a log that `create_if_missing` creates.
#[derive(Debug, Clone, Default)]
struct LogCreation {
    partitions: Option<u32>,
    replication_factor: Option<u16>,
    settings: Vec<(String, String)>,
    schema: Option<String>,
}

/// Where a record is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct RecordPosition {
    /// Its partition.
    pub partition: u32,
    /// Its offset in the partition.
    pub offset: u64,
}

impl LogHandle {
    pub(super) fn new(node: Pyralog, name: String) -> LogHandle {
        let (creation, next_partition) = Default::default();
        LogHandle { node, name: name.into(), creation, next_partition }
    }

    /// The name of the log.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The number of partitions for `create_if_missing`.
    pub fn partitions(mut self, partitions: u32) -> LogHandle {
        Arc::make_mut(&mut self.creation).partitions = Some(partitions);
        self
    }

    /// The number of copies for `create_if_missing`.
    pub fn replication_factor(mut self, copies: u16) -> LogHandle {
        Arc::make_mut(&mut self.creation).replication_factor = Some(copies);
        self
    }

    /// A setting of `docs/logs.md` for `create_if_missing`, such as `("cleanup.policy", "compact")`.
    pub fn setting(mut self, key: &str, value: impl ToString) -> LogHandle {
        Arc::make_mut(&mut self.creation).settings.push((key.to_owned(), value.to_string()));
        self
    }

    /// The SQL columns of the JSON values for `create_if_missing`, such as `"city TEXT, km DOUBLE"`.
    pub fn schema(mut self, columns: &str) -> LogHandle {
        Arc::make_mut(&mut self.creation).schema = Some(columns.to_owned());
        self
    }

    /// Creates the log unless it exists. An existing log keeps its partitions and settings.
    pub async fn create_if_missing(self) -> Result<LogHandle, ApiError> {
        let shen = self.shen()?;
        if shen.view().log(&self.name).is_some() {
            return Ok(self);
        }
        let LogCreation { partitions, replication_factor, settings, schema } =
            (*self.creation).clone();
        let name = LogName::for_user(&self.name)
            .map_err(|error| ApiError::new(ErrorCode::LogNameInvalid, error.to_string()))?;
        let schema =
            schema.map(|schema| schema.parse()).transpose().map_err(|error: SchemaError| {
                ApiError::new(ErrorCode::SchemaInvalid, error.to_string())
            })?;
        let create = CreateLog {
            name,
            partitions,
            replication_factor,
            settings,
            schema,
            validate_only: false,
        };
        match shen.admin().create_log(create).await {
            Ok(_) => Ok(self),
            // Another node was faster. This node's copy of the directory follows in a moment.
            Err(error) if error.code == ErrorCode::LogExists => {
                let mut directory = shen.view().watch_directory();
                let listed = async {
                    directory.wait_for(|_| shen.view().log(&self.name).is_some()).await.is_ok()
                };
                tokio::time::timeout(LOOKUP_TIMEOUT, listed).await.map_err(|_| error)?;
                Ok(self)
            }
            Err(error) => Err(error),
        }
    }

    /// Appends a record, and returns when it is durable. A key chooses the partition as Kafka's
    /// Java client does. Records without a key go to the partitions in turn.
    ///
    /// Appends of several tasks share a sync.
    ///
    /// # Errors
    /// The record may be stored after `timeout` and `unavailable`. After other errors it is not.
    pub async fn append(
        &self,
        key: Option<&[u8]>,
        value: impl AsRef<[u8]>,
    ) -> Result<RecordPosition, ApiError> {
        self.append_record(key, Some(value.as_ref())).await
    }

    /// Appends a record without a value, which marks the key as deleted.
    pub async fn delete(&self, key: impl AsRef<[u8]>) -> Result<RecordPosition, ApiError> {
        self.append_record(Some(key.as_ref()), None).await
    }

    /// The newest record with this key. `None` if there is none, or the key is deleted.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<LogRecord>, ApiError> {
        let key = Bytes::copy_from_slice(key.as_ref());
        let find =
            FindKey { key, partition: None, before: None, records_max: 1, timeout: LOOKUP_TIMEOUT };
        let found =
            self.shen()?.records().find_key(&*self.metadata()?, &find).await?.into_iter().next();
        let found = found.filter(|found| found.record.value.is_some());
        Ok(found.map(|found| LogRecord::new(found.partition, found.offset, found.record)))
    }

    /// Calls `visit` for each record that the log has now. Each partition is read in order.
    pub async fn for_each(&self, mut visit: impl FnMut(LogRecord)) -> Result<(), ApiError> {
        let mut reader = self.read(ReadFrom::Start).await?;
        while let Some(record) = reader.next().await? {
            visit(record);
        }
        Ok(())
    }

    /// Reads the records that the log has now.
    pub async fn read(&self, from: ReadFrom) -> Result<LogReader, ApiError> {
        LogReader::open(self.shen()?, self.metadata()?, from, false).await
    }

    /// Reads the records of the log, and then waits for new ones. It also waits while a partition
    /// is not available.
    pub async fn follow(&self, from: ReadFrom) -> Result<LogReader, ApiError> {
        LogReader::open(self.shen()?, self.metadata()?, from, true).await
    }

    async fn append_record(
        &self,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
    ) -> Result<RecordPosition, ApiError> {
        let log = self.metadata()?;
        let partition = match key {
            Some(key) => partition_of(key, log.partitions),
            None => self.next_partition.fetch_add(1, Ordering::Relaxed) % log.partitions,
        };
        let check_size = |bytes: usize| {
            let bytes_max = log.settings.batch_bytes_max();
            let message = || format!("the record is larger than max.message.bytes, {bytes_max}");
            let fits = bytes <= bytes_max as usize;
            fits.then_some(()).ok_or_else(|| ApiError::new(ErrorCode::RecordTooLarge, message()))
        };
        check_size(key.map_or(0, <[u8]>::len) + value.map_or(0, <[u8]>::len))?;
        let mut builder = BatchBuilder::new();
        builder.push(self.node.0.clock.wall().0, key, value, &[]);
        check_size(builder.bytes())?;
        let batches = split_produced_batches(builder.finish().unwrap_or_default())
            .map_err(|error| ApiError::new(ErrorCode::Internal, error.to_string()))?;
        let id = PartitionId::new(log.number.0, partition);
        let appended = self.shen()?.records().append(id, batches).await?.await?;
        Ok(RecordPosition { partition, offset: appended.base_offset.0 })
    }

    fn shen(&self) -> Result<Shen, ApiError> {
        of_pyramid(&self.node.parts().shen).map(Shen::for_all_nodes)
    }

    fn metadata(&self) -> Result<Arc<LogMetadata>, ApiError> {
        of_pyramid(&self.node.parts().shen)?.view().log(&self.name).ok_or_else(|| {
            let message = format!("there is no log {:?}; call `create_if_missing`", self.name);
            ApiError::new(ErrorCode::LogNotFound, message)
        })
    }
}
