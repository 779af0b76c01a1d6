//! The log of a coordinator as a partition behind [`Shen`].

use super::{GROUPS_LOG, GroupLog, GroupLogs, LogNumbers};
use crate::log_catalog::{AssignableLog, LogCatalog, TopicId};
use crate::lost_offsets::EarlierLosses;
use crate::protocol::{EmptyRuns, LogStart, LogStarts, TopicPartition};
use crate::record::EncodedGroupRecord;
use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use pyralog_behaviour::{ChildSpec, SupervisorSpec};
use pyralog_directory::{Directory, FeatureLevel};
use pyralog_env::WallMillis;
use pyralog_model::{
    ApiError, BatchBuilder, Durability, ErrorCode, LogNumber, LogSettings, Offset, PartitionId,
};
use pyralog_shen::{
    FencedAppendError, InternalLog, LedPartition, RetentionTime, SHARDS_DEFAULT, Shen,
    VisibleRecord,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, Weak};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;

/// The size of a batch in bytes.
const BATCH_BYTES: usize = 512 << 10;
/// The size at which a segment is sealed. Small segments are deleted soon after a checkpoint.
const SEGMENT_BYTES: u64 = 16 << 20;
/// The level that adds the records that count expired offsets.
const EXPIRED_OFFSETS_LEVEL: FeatureLevel = FeatureLevel(8);
/// One search for offsets without records ends after this time, with what it has found.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(crate) struct ShenLogs {
    shen: Shen,
    log: InternalLog,
    /// Created at the first use.
    log_numbers: OnceLock<LogNumberTracker>,
    /// The catalog, and the directory that it was last compared with.
    catalog: Mutex<(Arc<LogCatalog>, Weak<Directory>)>,
}

impl ShenLogs {
    pub(crate) fn new(shen: &Shen) -> ShenLogs {
        let log = InternalLog::new(shen, GROUPS_LOG, |_| Ok(()));
        ShenLogs {
            shen: shen.clone(),
            log,
            log_numbers: OnceLock::new(),
            catalog: Mutex::default(),
        }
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
        let settings = LogSettings {
            segment_bytes: SEGMENT_BYTES,
            scarab_ids: false,
            ..LogSettings::default()
        };
        self.log.create_with_shards(settings).boxed()
    }

    fn coordinators(&self) -> u32 {
        self.log.shards().unwrap_or(SHARDS_DEFAULT)
    }

    fn supervisor(&self, child: Box<dyn Fn(u32) -> ChildSpec + Send + Sync>) -> SupervisorSpec {
        self.log.shard_supervisor(child)
    }

    fn lead(&self, partition: u32) -> BoxFuture<'_, Arc<dyn GroupLog>> {
        self.log.wait_until_led(partition).map(|led| Arc::new(ShenLog(led)) as _).boxed()
    }

    fn check_leader(&self, partition: u32) -> Result<(), ApiError> {
        let Some(partition) = self.log.partition(partition) else { return Ok(()) };
        match self.shen.records().watermarks(partition.id()) {
            Err(error) if error.code == ErrorCode::Elsewhere => Err(error),
            Err(_) if partition.leader().is_none() => {
                Err(ApiError::unavailable("the coordinator of the group"))
            }
            _ => Ok(()),
        }
    }

    fn confirm_leader(&self, partition: u32) -> BoxFuture<'_, Result<(), ApiError>> {
        async move {
            let Some(partition) = self.log.partition(partition) else { return Ok(()) };
            self.shen.records().confirm_leadership(partition.id()).await
        }
        .boxed()
    }

    fn log_number(&self, log: &str) -> Option<LogNumber> {
        self.shen.view().log(log).map(|log| log.number)
    }

    fn inherited_end(
        &self,
        id: PartitionId,
        earlier: LogNumber,
    ) -> Result<Option<Offset>, ApiError> {
        let directory = self.shen.view().directory();
        directory.check_log_is_restored(id.log)?;
        Ok(directory.inherited_end(id, earlier))
    }

    fn earlier_losses(&self) -> BoxFuture<'_, Result<EarlierLosses, ApiError>> {
        Box::pin(async move {
            self.shen.view().wait_for_missed_changes().await?;
            Ok(EarlierLosses::of(&self.shen.view().directory()))
        })
    }

    fn log_starts(&self, partitions: BTreeSet<TopicPartition>) -> BoxFuture<'_, LogStarts> {
        Box::pin(async move {
            let (mut ids, mut found) = (Vec::new(), Vec::new());
            for partition in partitions {
                let Some(log) = self.shen.view().log(&partition.topic) else { continue };
                if partition.partition < log.partitions {
                    ids.push(PartitionId::new(log.number.0, partition.partition));
                    found.push((partition, log.settings.durability == Durability::Memory));
                }
            }
            let offsets = self.shen.for_all_nodes().records().offsets(&ids).await;
            let (directory, mut starts) = (self.shen.view().directory(), LogStarts::new());
            for (((partition, is_in_memory), id), offsets) in
                found.into_iter().zip(ids).zip(offsets)
            {
                let Ok(offsets) = offsets else { continue };
                let earlier_logs = directory.earlier_logs(id).map(|(log, _)| log).collect();
                let offset = offsets.log_start.0;
                starts.insert(
                    partition,
                    LogStart { offset, log: id.log, earlier_logs, is_in_memory },
                );
            }
            starts
        })
    }

    fn empty_runs(&self, committed: BTreeSet<(TopicPartition, u64)>) -> BoxFuture<'_, EmptyRuns> {
        Box::pin(async move {
            let (shen, mut by_partition) =
                (self.shen.for_all_nodes(), BTreeMap::<_, Vec<_>>::new());
            for (partition, next) in committed {
                let Some(log) = shen.view().log(&partition.topic) else { continue };
                if partition.partition < log.partitions
                    && log.settings.cleanup.has_retention_limit()
                {
                    let id = PartitionId::new(log.number.0, partition.partition);
                    by_partition.entry(id).or_default().push((partition, next));
                }
            }
            let ids = Vec::from_iter(by_partition.keys().copied());
            let (ends, mut runs) = (shen.records().offsets(&ids).await, EmptyRuns::new());
            let search = async {
                for ((id, committed), ends) in by_partition.into_iter().zip(ends) {
                    let Ok(ends) = ends else { continue };
                    for (partition, next) in committed {
                        if (ends.log_start.0..ends.high.0).contains(&next)
                            && let Some(run) =
                                shen.records().longest_empty_run(id, next..ends.high.0).await
                        {
                            runs.insert((partition, next), (id.log, run));
                        }
                    }
                }
            };
            let _ = timeout(SEARCH_TIMEOUT, search).await;
            runs
        })
    }

    fn stores_expired_offsets(&self) -> bool {
        self.shen.view().directory().level() >= EXPIRED_OFFSETS_LEVEL
    }

    fn deleted_log_retention(&self) -> Duration {
        self.shen.view().deleted_log_retention()
    }

    fn watch_log_numbers(&self) -> watch::Receiver<LogNumbers> {
        let tracker = self.log_numbers.get_or_init(|| LogNumberTracker::start(self.shen.clone()));
        tracker.log_numbers.clone()
    }

    fn catalog(&self) -> Arc<LogCatalog> {
        let mut cached = self.catalog.lock().unwrap_or_else(PoisonError::into_inner);
        let (catalog, compared) = &mut *cached;
        let directory = Arc::downgrade(&self.shen.view().directory());
        if !compared.ptr_eq(&directory) {
            *compared = directory;
            let current = catalog_of(&self.shen);
            if **catalog != current {
                *catalog = Arc::new(current);
            }
        }
        Arc::clone(catalog)
    }

    fn enable_consumer_protocol(&self) -> BoxFuture<'_, Result<(), ApiError>> {
        let (level, feature) = (FeatureLevel::CONSUMER_PROTOCOL, "group.protocol=consumer");
        async move { self.shen.admin().require_level(level, feature).await }.boxed()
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

fn catalog_of(shen: &Shen) -> LogCatalog {
    let logs = shen.view().logs().into_iter().map(|log| {
        let (id, partitions, is_internal) = (TopicId(log.topic_id), log.partitions, log.internal);
        (log.name.as_str().to_owned(), AssignableLog { id, partitions, is_internal })
    });
    logs.collect()
}

fn log_numbers_of(shen: &Shen) -> LogNumbers {
    let logs = shen.view().logs();
    Arc::new(logs.iter().map(|log| (log.name.as_str().to_owned(), log.number)).collect())
}

#[derive(Debug)]
struct ShenLog(LedPartition);

impl ShenLog {
    async fn read_records(&self, from: Offset) -> Result<Vec<EncodedGroupRecord>, ApiError> {
        let (mut reader, mut records) = (self.0.reader(from).await?, Vec::new());
        // The replay counts the offsets, so it must begin again after the log start has moved.
        if reader.position() != from {
            return Err(ApiError::unavailable("the log of the groups"));
        }
        while let Some(VisibleRecord { record, .. }) = reader.next_record()? {
            let key = record.key.unwrap_or_default().to_vec();
            records.push(EncodedGroupRecord { key, value: record.value.map(|it| it.to_vec()) });
        }
        Ok(records)
    }
}

impl GroupLog for ShenLog {
    fn is_led(&self) -> bool {
        self.0.leadership().is_current()
    }

    fn wait_until_lost(&self) -> BoxFuture<'_, ()> {
        self.0.leadership().ended().boxed()
    }

    fn is_just_recovered(&self) -> bool {
        self.0.is_just_recovered()
    }

    fn bounds(&self) -> Result<(u64, u64), ApiError> {
        let watermarks = self.0.watermarks()?;
        Ok((watermarks.log_start.0, watermarks.high.0))
    }

    fn append(
        &self,
        records: Vec<EncodedGroupRecord>,
        at: WallMillis,
    ) -> BoxFuture<'_, Result<u64, FencedAppendError>> {
        async move { Ok(self.0.append(batches(&records, at)).await?.start.0) }.boxed()
    }

    fn append_decisions(
        &self,
        records: Vec<EncodedGroupRecord>,
        at: WallMillis,
    ) -> BoxFuture<'_, Result<u64, FencedAppendError>> {
        async move { Ok(self.0.append_decisions(batches(&records, at)).await?.start.0) }.boxed()
    }

    fn read(&self, from: u64) -> BoxFuture<'_, Result<Vec<EncodedGroupRecord>, ApiError>> {
        self.read_records(Offset(from)).boxed()
    }

    fn truncate_before(&self, before: u64) -> BoxFuture<'_, Result<(), ApiError>> {
        self.0.delete_before(Offset(before)).boxed()
    }
}

fn batches(records: &[EncodedGroupRecord], at: WallMillis) -> Vec<Bytes> {
    let (mut builder, mut batches) = (BatchBuilder::new(), Vec::new());
    for record in records {
        if !builder.is_empty() && builder.bytes() + record.bytes() > BATCH_BYTES {
            batches.extend(builder.finish());
        }
        builder.push(at.0, Some(&record.key), record.value.as_deref(), &[]);
    }
    batches.extend(builder.finish());
    batches
}
