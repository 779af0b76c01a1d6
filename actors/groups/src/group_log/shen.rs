//! The log of a coordinator as a partition behind [`Shen`].

use super::{COORDINATORS, GROUPS_LOG, GroupAppendError, GroupLog, GroupLogs, LogNumbers};
use crate::record::EncodedGroupRecord;
use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use pyralog_env::WallMillis;
use pyralog_model::{
    ApiError, BatchBuilder, BatchHeader, ErrorCode, LogNumber, LogSettings, Offset, PartitionId,
    decode_records, split_stored_batches,
};
use pyralog_shen::{Leadership, ReadResponse, RetentionTime, Shen};
use std::sync::{Arc, OnceLock};
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// The size of a batch in bytes.
const BATCH_BYTES: usize = 512 << 10;
/// The bytes of one read.
const READ_BYTES: usize = 4 << 20;
/// The largest decoded batch. The batches are not compressed.
const DECODED_BYTES_MAX: usize = 64 << 20;
/// The size at which a segment is sealed. Small segments are deleted soon after a checkpoint.
const SEGMENT_BYTES: u64 = 16 << 20;

#[derive(Debug)]
pub(crate) struct ShenLogs {
    shen: Shen,
    /// Created at the first use.
    log_numbers: OnceLock<LogNumberTracker>,
}

impl ShenLogs {
    pub(crate) fn new(shen: &Shen) -> ShenLogs {
        ShenLogs { shen: shen.for_cluster(), log_numbers: OnceLock::new() }
    }

    fn partition_id(&self, partition: u32) -> Option<PartitionId> {
        self.shen.view().log(GROUPS_LOG).map(|log| PartitionId::new(log.number.0, partition))
    }
}

impl GroupLogs for ShenLogs {
    fn exists(&self) -> Result<bool, ApiError> {
        let exists = self.shen.view().log(GROUPS_LOG).is_some();
        match exists || !self.shen.view().may_lack_logs() {
            true => Ok(exists),
            false => Err(ApiError::unavailable("this node's copy of the directory")),
        }
    }

    fn create(&self) -> BoxFuture<'_, Result<(), ApiError>> {
        let name = GROUPS_LOG.parse().expect("it is a valid name");
        let settings = LogSettings {
            segment_bytes: SEGMENT_BYTES,
            scarab_ids: false,
            ..LogSettings::default()
        };
        async move {
            self.shen.admin().create_internal_log(name, COORDINATORS, settings).await.map(|_| ())
        }
        .boxed()
    }

    fn lead(&self, partition: u32) -> BoxFuture<'_, Arc<dyn GroupLog>> {
        async move {
            let mut directory = self.shen.view().watch_directory();
            loop {
                if let Some(id) = self.partition_id(partition) {
                    let leadership = self.shen.records().wait_until_led(id).await;
                    return Arc::new(ShenLog { shen: self.shen.clone(), id, leadership }) as _;
                }
                directory.changed().await.expect("this façade has the sender");
            }
        }
        .boxed()
    }

    fn check_leader(&self, partition: u32) -> Result<(), ApiError> {
        let Some(id) = self.partition_id(partition) else { return Ok(()) };
        match self.shen.records().watermarks(id) {
            Err(error) if error.code == ErrorCode::Elsewhere => Err(error),
            Err(_)
                if self
                    .shen
                    .view()
                    .partition_copies(id)
                    .is_some_and(|copies| copies.leader.is_none()) =>
            {
                Err(ApiError::unavailable("the coordinator of the group"))
            }
            _ => Ok(()),
        }
    }

    fn confirm_leader(&self, partition: u32) -> BoxFuture<'_, Result<(), ApiError>> {
        async move {
            let Some(id) = self.partition_id(partition) else { return Ok(()) };
            self.shen.records().confirm_leadership(id).await
        }
        .boxed()
    }

    fn log_number(&self, log: &str) -> Option<LogNumber> {
        self.shen.view().log(log).map(|log| log.number)
    }

    fn watch_log_numbers(&self) -> watch::Receiver<LogNumbers> {
        let tracker = self.log_numbers.get_or_init(|| LogNumberTracker::start(self.shen.clone()));
        tracker.log_numbers.clone()
    }

    fn retention_time(&self, wall: WallMillis) -> RetentionTime {
        // Without a store the present time is uncertain, so no offset counts as old.
        let unknown = || RetentionTime::from(wall).including(WallMillis(0));
        self.shen.view().retention_time().unwrap_or_else(unknown)
    }
}

/// Follows the directory and publishes the numbers of all logs when they change.
#[derive(Debug)]
struct LogNumberTracker {
    log_numbers: watch::Receiver<LogNumbers>,
    task: JoinHandle<()>,
}

impl LogNumberTracker {
    fn start(shen: Shen) -> LogNumberTracker {
        let mut directory = shen.view().watch_directory();
        let (sender, log_numbers) = watch::channel(log_numbers_of(&shen));
        let task = tokio::spawn(async move {
            while directory.changed().await.is_ok() {
                let new = log_numbers_of(&shen);
                sender.send_if_modified(|present| {
                    let is_changed = *present != new;
                    *present = new;
                    is_changed
                });
            }
        });
        LogNumberTracker { log_numbers, task }
    }
}

impl Drop for LogNumberTracker {
    fn drop(&mut self) {
        self.task.abort();
    }
}

fn log_numbers_of(shen: &Shen) -> LogNumbers {
    let logs = shen.view().logs();
    Arc::new(logs.iter().map(|log| (log.name.as_str().to_owned(), log.number)).collect())
}

#[derive(Debug)]
struct ShenLog {
    shen: Shen,
    id: PartitionId,
    leadership: Leadership,
}

impl ShenLog {
    async fn append_records(
        &self,
        records: &[EncodedGroupRecord],
        at: WallMillis,
    ) -> Result<u64, GroupAppendError> {
        let batches = batches(records, at).map_err(GroupAppendError::Refused)?;
        let pending = self.shen.records().append_under(&self.leadership, batches).await;
        let pending = pending.map_err(GroupAppendError::Refused)?;
        tokio::select! {
            biased;
            appended = pending => {
                appended.map(|appended| appended.base_offset.0).map_err(append_error)
            }
            () = self.leadership.ended() => {
                let message = "another node took over the log of the groups";
                Err(GroupAppendError::Unknown(ApiError::new(ErrorCode::Elsewhere, message)))
            }
        }
    }

    async fn read_records(&self, from: u64) -> Result<Vec<EncodedGroupRecord>, ApiError> {
        let read = self.shen.records().read(self.id, Offset(from), READ_BYTES).await?;
        let ReadResponse { batches, .. } = read;
        let mut records = Vec::new();
        for (header, batch) in split_stored_batches(batches.concat().into()).map_err(malformed)? {
            let base = u64::try_from(header.base_offset).map_err(malformed)?;
            let decoded = decode_records(&header, &batch, DECODED_BYTES_MAX).map_err(malformed)?;
            for (offset, record) in (base..).zip(decoded) {
                let record = record.map_err(malformed)?;
                if offset >= from {
                    let key = record.key.unwrap_or_default().to_vec();
                    let value = record.value.map(|value| value.to_vec());
                    records.push(EncodedGroupRecord { key, value });
                }
            }
        }
        Ok(records)
    }
}

impl GroupLog for ShenLog {
    fn is_led(&self) -> bool {
        self.leadership.is_current()
    }

    fn wait_until_lost(&self) -> BoxFuture<'_, ()> {
        self.leadership.ended().boxed()
    }

    fn bounds(&self) -> Result<(u64, u64), ApiError> {
        let watermarks = self.shen.records().watermarks(self.id)?;
        Ok((watermarks.log_start.0, watermarks.high.0))
    }

    fn append(
        &self,
        records: Vec<EncodedGroupRecord>,
        at: WallMillis,
    ) -> BoxFuture<'_, Result<u64, GroupAppendError>> {
        async move { self.append_records(&records, at).await }.boxed()
    }

    fn read(&self, from: u64) -> BoxFuture<'_, Result<Vec<EncodedGroupRecord>, ApiError>> {
        self.read_records(from).boxed()
    }

    fn truncate_before(&self, before: u64) -> BoxFuture<'_, Result<(), ApiError>> {
        async move { self.shen.records().delete_records(self.id, Offset(before)).await.map(|_| ()) }
            .boxed()
    }
}

fn batches(
    records: &[EncodedGroupRecord],
    at: WallMillis,
) -> Result<Vec<(BatchHeader, Bytes)>, ApiError> {
    let (mut builder, mut batches) = (BatchBuilder::new(), Vec::new());
    for record in records {
        if !builder.is_empty() && builder.bytes() + record.bytes() > BATCH_BYTES {
            batches.extend(builder.finish());
        }
        builder.push(at.0, Some(&record.key), record.value.as_deref(), &[]);
    }
    batches.extend(builder.finish());
    let with_header = |batch: Bytes| Ok((BatchHeader::parse(&batch).map_err(malformed)?, batch));
    batches.into_iter().map(with_header).collect()
}

fn malformed(error: impl std::fmt::Display) -> ApiError {
    let message = format!("the log of the groups has an invalid batch: {error}");
    ApiError::new(ErrorCode::Internal, message)
}

/// The error of an append that was submitted. After all but three codes the records may be stored.
fn append_error(error: ApiError) -> GroupAppendError {
    match error.code {
        ErrorCode::Overloaded | ErrorCode::DiskFull | ErrorCode::RecordTooLarge => {
            GroupAppendError::Refused(error)
        }
        _ => GroupAppendError::Unknown(error),
    }
}
