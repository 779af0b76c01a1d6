//! The logs in which the cluster keeps its own state: `__groups`, `__actors` and `__programs`.
//!
//! The owner of such a log waits until this node leads a partition, replays it, and then appends to it.
//! These appends are fenced: none is stored after the leadership has ended, so the state in the owner's
//! memory never differs from the log.

mod shards;

pub use shards::{SHARDS_DEFAULT, SHARDS_MAX};

use crate::records::{FindKey, Leadership, RecordReader, VisibleRecord};
use crate::shen::Shen;
use crate::view::LogMetadata;
use bytes::Bytes;
use pyralog_model::{
    ApiError, BatchHeader, ErrorCode, LogSettings, NodeNumber, Offset, PartitionId,
};
use pyralog_partition::{FoundRecord, Watermarks};
use std::ops::{Deref, Range};
use std::sync::Arc;
use std::time::Duration;

/// The bytes of one read.
const READ_BYTES: usize = 1 << 20;
/// The time limit of a lookup while the key index is being built.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

/// Refuses a log that a user created under the same name, which earlier releases allowed.
pub type OwnLogCheck = fn(&LogMetadata) -> Result<(), ApiError>;

/// An internal log, which need not exist yet. Clones are cheap.
#[derive(Debug, Clone)]
pub struct InternalLog {
    shen: Shen,
    name: &'static str,
    check: OwnLogCheck,
}

/// A partition of an internal log that exists.
#[derive(Debug, Clone)]
pub struct InternalPartition {
    shen: Shen,
    log: Arc<LogMetadata>,
    id: PartitionId,
}

/// A partition of an internal log that this node leads. Appends and confirmations succeed only under
/// this leadership. Reads do not check it.
#[derive(Debug, Clone)]
pub struct LedPartition {
    partition: InternalPartition,
    leadership: Leadership,
}

/// Why an append to an internal log has failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FencedAppendError {
    /// Nothing was stored.
    Refused(ApiError),
    /// The records may be stored. Only a replay can tell.
    Unknown(ApiError),
}

impl InternalLog {
    /// The log with this name. Its reads reach other nodes if those of `shen` do.
    pub fn new(shen: &Shen, name: &'static str, check: OwnLogCheck) -> InternalLog {
        InternalLog { shen: shen.for_cluster(), name, check }
    }

    /// Creates the log, unless it exists. Returns when it is served.
    ///
    /// # Errors
    /// The log cannot be created now, or belongs to a user.
    pub async fn create(&self, partitions: u32, settings: LogSettings) -> Result<(), ApiError> {
        let name = self.name.parse().expect("the name of an internal log is valid");
        (self.check)(&*self.shen.admin().create_internal_log(name, partitions, settings).await?)
    }

    /// A partition, if the log exists.
    pub fn partition(&self, number: u32) -> Option<InternalPartition> {
        let log = self.metadata()?;
        let id = PartitionId::new(log.number.0, number);
        Some(InternalPartition { shen: self.shen.clone(), log, id })
    }

    /// `None` if the log does not exist, or belongs to a user.
    fn metadata(&self) -> Option<Arc<LogMetadata>> {
        self.shen.view().log(self.name).filter(|log| (self.check)(log).is_ok())
    }

    /// Waits until the log exists, and this node leads the partition and has all of its records.
    pub async fn wait_until_led(&self, number: u32) -> LedPartition {
        let mut directory = self.shen.view().watch_directory();
        loop {
            // A log that is deleted and created again has other partitions.
            let led = async {
                let partition = self.partition(number)?;
                let leadership = self.shen.records().wait_until_led(partition.id).await;
                Some(LedPartition { partition, leadership })
            };
            tokio::select! {
                Some(led) = led => return led,
                changed = directory.changed() => changed.expect("the façade has the sender"),
            }
        }
    }
}

impl InternalPartition {
    /// Its id.
    pub fn id(&self) -> PartitionId {
        self.id
    }

    /// The node that leads it, as this node knows it. `None` during a failover.
    pub fn leader(&self) -> Option<NodeNumber> {
        self.shen.view().partition_copies(self.id)?.leader
    }

    /// The partition under the current leadership of this node.
    ///
    /// # Errors
    /// This node does not lead it.
    pub fn led(&self) -> Result<LedPartition, ApiError> {
        let leadership = self.shen.records().leadership(self.id)?;
        Ok(LedPartition { partition: self.clone(), leadership })
    }

    /// Reads some records from an offset on, or from the log start if that is later.
    ///
    /// # Errors
    /// The partition is not served, or ends before this offset.
    pub async fn reader(&self, from: Offset) -> Result<RecordReader, ApiError> {
        self.shen.records().reader_of_remaining(self.id, from, READ_BYTES).await
    }

    /// Calls `each` for the records from an offset to the end. Returns the offsets that it has read.
    /// They begin later if the records before the log start were removed.
    ///
    /// # Errors
    /// As `reader`; the first error of `each`.
    pub async fn replay(
        &self,
        from: Offset,
        mut each: impl FnMut(VisibleRecord) -> Result<(), ApiError>,
    ) -> Result<Range<Offset>, ApiError> {
        let mut reader = self.reader(from).await?;
        let start = reader.position();
        loop {
            while let Some(record) = reader.next_record()? {
                each(record)?;
            }
            let position = reader.position();
            if position >= reader.watermarks().high {
                return Ok(start..position);
            }
            reader = self.shen.records().reader(self.id, position, READ_BYTES).await?;
        }
    }

    /// The last records with this key, newest first.
    ///
    /// # Errors
    /// The partition is not served, or the log is not compacted.
    pub async fn find(&self, key: &str, records_max: usize) -> Result<Vec<FoundRecord>, ApiError> {
        self.find_before(key, None, records_max).await
    }

    /// Like `find`, among the records before an offset.
    ///
    /// # Errors
    /// As `find`.
    pub async fn find_before(
        &self,
        key: &str,
        before: Option<Offset>,
        records_max: usize,
    ) -> Result<Vec<FoundRecord>, ApiError> {
        let find = FindKey {
            key: Bytes::copy_from_slice(key.as_bytes()),
            partition: Some(self.id.partition.0),
            before,
            records_max,
            timeout: LOOKUP_TIMEOUT,
        };
        self.shen.records().find_key(&self.log, &find).await
    }
}

impl LedPartition {
    /// The leadership under which the appends are stored.
    pub fn leadership(&self) -> &Leadership {
        &self.leadership
    }

    /// The offsets of the partition.
    ///
    /// # Errors
    /// This node does not lead it any more.
    pub fn watermarks(&self) -> Result<Watermarks, ApiError> {
        self.shen.records().watermarks(self.id)
    }

    /// Confirms that no other node has committed anything that this one lacks.
    ///
    /// # Errors
    /// The leadership is over, or the other copies do not confirm it.
    pub async fn confirm(&self) -> Result<(), ApiError> {
        self.shen.records().confirm(&self.leadership).await
    }

    /// Appends batches from a `BatchBuilder`. Returns their offsets when they are committed, and reads
    /// and lookups find them.
    ///
    /// # Errors
    /// The error says whether the records may be stored.
    pub async fn append(&self, batches: Vec<Bytes>) -> Result<Range<Offset>, FencedAppendError> {
        self.append_as(batches, false).await
    }

    /// Like `append`, for the decisions of transactions. A full disk takes them too.
    ///
    /// # Errors
    /// As `append`.
    pub async fn append_decisions(
        &self,
        batches: Vec<Bytes>,
    ) -> Result<Range<Offset>, FencedAppendError> {
        self.append_as(batches, true).await
    }

    async fn append_as(
        &self,
        batches: Vec<Bytes>,
        are_decisions: bool,
    ) -> Result<Range<Offset>, FencedAppendError> {
        use FencedAppendError::{Refused, Unknown};
        let parse = |batch: Bytes| (BatchHeader::parse(&batch).expect("a builder made it"), batch);
        let batches: Vec<_> = batches.into_iter().map(parse).collect();
        let count = batches.iter().map(|(header, _)| header.records()).sum();
        let records = self.shen.records();
        let mut high_watermark = records.watch(self.id).map_err(Refused)?;
        let pending = match are_decisions {
            true => records.append_decisions(&self.leadership, batches).await,
            false => records.append_under(&self.leadership, batches).await,
        };
        let pending = pending.map_err(Refused)?;
        let committed = async {
            let base = pending.await.map_err(queued_append_error)?.base_offset;
            let end = base.plus(count);
            match high_watermark.wait_for(|high| *high >= end).await {
                Ok(_) => Ok(base..end),
                Err(_) => Err(Unknown(ApiError::unavailable("the partition"))),
            }
        };
        tokio::select! {
            biased;
            committed = committed => committed,
            () = self.leadership.ended() => {
                let message = format!("another node took over the log '{}'", self.log.name);
                Err(Unknown(ApiError::new(ErrorCode::Elsewhere, message)))
            }
        }
    }

    /// Deletes the records before an offset.
    ///
    /// # Errors
    /// This node does not lead the partition, or the other copies do not answer.
    pub async fn delete_before(&self, offset: Offset) -> Result<(), ApiError> {
        self.shen.records().delete_records(self.id, offset).await.map(drop)
    }

    /// True if the partition was recovered or restored after its last record was written.
    pub fn is_just_recovered(&self) -> bool {
        self.leadership.is_just_recovered()
    }

    /// How often the partition may have gone back since its last record was written. Each time skips epochs.
    pub fn losses_since_last_record(&self) -> u32 {
        let skipped = self
            .leadership
            .served()
            .map_or(0, |it| it.appender.epoch().0.saturating_sub(it.log.last_epoch().0));
        if self.has_just_gone_back() {
            (skipped / (2 * pyralog_model::LeaderEpoch::GAP_MIN)).max(1)
        } else {
            0
        }
    }

    /// Like `is_just_recovered`, but false for a new partition of a node that was restored earlier.
    pub fn has_just_gone_back(&self) -> bool {
        self.leadership
            .served()
            .is_ok_and(|it| it.is_just_recovered() && self.shen.records().may_have_lost(&it))
    }

    /// True if the partition was recovered or restored after this offset was written. It may then have
    /// lost committed records.
    ///
    /// # Errors
    /// The partition is not served.
    pub async fn may_have_lost_records_after(&self, offset: Offset) -> Result<bool, ApiError> {
        self.shen.records().may_have_lost_records_after(self.id, offset).await
    }
}

impl Deref for LedPartition {
    type Target = InternalPartition;

    fn deref(&self) -> &InternalPartition {
        &self.partition
    }
}

/// Three codes prove that a queued append stored nothing. After any other, the outcome is unknown.
fn queued_append_error(error: ApiError) -> FencedAppendError {
    match error.code {
        ErrorCode::Overloaded | ErrorCode::DiskFull | ErrorCode::RecordTooLarge => {
            FencedAppendError::Refused(error)
        }
        _ => FencedAppendError::Unknown(error),
    }
}
