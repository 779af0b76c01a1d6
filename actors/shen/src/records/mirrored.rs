//! The appends of mirrors (invariants MIRROR and PROMOTE).

use super::{Leadership, Records};
use bytes::Bytes;
use pyralog_bugs::ClusterBug;
use pyralog_directory::{FeatureLevel, MirrorStage};
use pyralog_model::{ApiError, BatchHeader, ErrorCode, Offset, PartitionId, as_mirrored};

impl Records {
    /// Appends batches at their own offsets, and returns when they are committed. The log must be in this stage,
    /// and the first batch must begin at the end of the partition.
    ///
    /// # Errors
    /// The batches may be stored nevertheless. [`settled_end`](Records::settled_end) tells.
    pub async fn append_mirrored(
        &self,
        leadership: &Leadership,
        stage: MirrorStage,
        mut batches: Vec<(BatchHeader, Bytes)>,
    ) -> Result<(), ApiError> {
        assert!(stage.is_read_only(), "no mirrored batch follows that of a client");
        let served = leadership.served()?;
        self.check_in_sync(&served)?;
        self.check_announced(&served).await?;
        self.admit_after_recovery(&served, None).await?;
        if self.view.directory().level() < FeatureLevel::MIRRORED_KEYS {
            // The last release would take such a batch for that of a client.
            for (header, batch) in batches.iter_mut().filter(|(it, _)| it.has_mirrored_key()) {
                let epoch = header.source_epoch().map_or(-1, |epoch| epoch.0 as i32);
                (*header, *batch) =
                    as_mirrored(&BatchHeader { producer_id: -1, ..*header }, batch, epoch);
            }
        }
        let has_gaps = batches.iter().any(|(header, _)| header.records() < header.offset_count());
        if has_gaps && !served.is_replicated() && !ClusterBug::MirrorSetsNoGapMark.is_planted() {
            // This saves the marks, without which a restart would not look for the gaps. No replica ends before 1.
            served.store.raise_tombstones_removed_below(&served.log, Offset(1)).await?;
        }
        let current = self.view.directory().mirrored_log(served.log.id().log).map(|log| log.stage);
        if current != Some(stage) && !ClusterBug::MirrorIgnoresPromotion.is_planted() {
            let message = format!("log '{}' is being promoted", served.log_name);
            return Err(ApiError::new(ErrorCode::Fenced, message));
        }
        served.appender.append_at(batches).await?.await.map(drop)
    }

    /// Lets retention remove the records before the start of the source, if this node leads the partition.
    pub fn set_source_start(&self, id: PartitionId, start: Offset) {
        if let Ok(served) = self.view.served(id) {
            served.log.set_source_start(start);
        }
    }

    /// The end of a partition of this node. `None` while an append is not committed.
    ///
    /// # Errors
    /// The leadership is over.
    pub fn settled_end(&self, leadership: &Leadership) -> Result<Option<Offset>, ApiError> {
        Ok(leadership.served()?.appender.settled_end())
    }
}
