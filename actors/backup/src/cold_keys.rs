//! Gives the key indexes of tiered logs the keys in the bucket, and tells followers where their logs begin.

use crate::backups::Backups;
use pyralog_bucket::ColdReader;
use pyralog_log::PartitionLog;
use pyralog_model::{ApiError, Offset, PartitionId};
use pyralog_partition::ColdKeyRequest;
use pyralog_tier::{KeySection, TierManifest};
use ractor::ActorProcessingErr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

/// A manifest serves requests that follow each other within this time.
const MANIFEST_IDLE_TIME: Duration = Duration::from_secs(1);

impl Backups {
    pub(crate) async fn run_cold_keys(self: Arc<Self>) -> Result<(), ActorProcessingErr> {
        let (source, requests) = mpsc::channel(4);
        self.store()?.set_cold_keys(source);
        tokio::select! {
            () = self.answer_key_requests(requests) => Err("the store has ended".into()),
            result = self.follow_starts() => Ok(result?),
        }
    }

    async fn answer_key_requests(&self, mut requests: mpsc::Receiver<ColdKeyRequest>) {
        while let Some(first) = requests.recv().await {
            let (mut next, mut last) = (Some(first), None);
            while let Some(ColdKeyRequest { partition, from, reply }) = next {
                // The thread may have stopped.
                let _ = reply.try_send(self.keys(partition, from, &mut last).await);
                next = timeout(MANIFEST_IDLE_TIME, requests.recv()).await.ok().flatten();
            }
        }
    }

    /// `last` is the reader of the previous request.
    async fn keys(
        &self,
        id: PartitionId,
        from: Offset,
        last: &mut Option<(PartitionId, ColdReader)>,
    ) -> Result<Option<KeySection>, ApiError> {
        let log =
            self.store()?.partition(id).ok_or_else(|| ApiError::unavailable("the partition"))?;
        let reader = match last.take() {
            Some((known, reader)) if known == id && from < reader.end => reader,
            _ => self.reader(&self.folder().partition(id), self.load_start(&log).await?),
        };
        let start = log.visible_start();
        let keys = match from {
            _ if from < start => KeySection::until(start),
            // A new replica can have empty batches for deleted records before it learns the log start.
            _ if reader.manifest.is_tiered
                && (log.bounds().0..reader.manifest.start).contains(&from) =>
            {
                KeySection::until(reader.manifest.start)
            }
            // If the manifest lacks cold records, the gap in the index must stay.
            _ if from < log.bounds().0 => reader.keys(from).await?,
            _ if !reader.manifest.is_tiered
                || !(reader.manifest.start..reader.end).contains(&from) =>
            {
                return Ok(None);
            }
            _ => reader.keys(from).await?,
        };
        *last = Some((id, reader));
        Ok(Some(keys))
    }

    async fn follow_starts(&self) -> Result<(), ApiError> {
        loop {
            sleep(self.options.follower_load_interval()).await;
            let store = self.store()?;
            for id in store.partition_ids() {
                if let Some(log) =
                    store.partition(id).filter(|log| log.is_tiered() && !self.shen.view().leads(id))
                    && let Err(error) = self.load_start(&log).await
                {
                    tracing::debug!(partition = %id, %error, "a follower keeps the keys of expired records for now");
                }
            }
        }
    }

    async fn load_start(&self, log: &PartitionLog) -> Result<TierManifest, ApiError> {
        let local_start = log.bounds().0;
        let manifest = self.load_manifest(log.id()).await?;
        log.raise_visible_start(manifest.visible_start(local_start));
        Ok(manifest)
    }
}
