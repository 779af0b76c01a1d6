//! The downloads that a fetch waits for. A pass reads its partitions in turn, so it does not wait for the
//! bucket. The partition gets no records, and the end of the download starts another pass.

use futures::future::{BoxFuture, FutureExt, Shared, select_all};
use pyralog_model::{ApiError, Offset, PartitionId};
use pyralog_shen::Records;
use std::collections::BTreeMap;

/// With more, their blocks could leave the cache before the response takes them.
const DOWNLOADS_MAX: usize = 16;

type Download = Shared<BoxFuture<'static, Result<(), ApiError>>>;

/// The downloads that had not ended in the last pass.
#[derive(Default)]
pub(super) struct ColdReads(BTreeMap<PartitionId, Download>);

impl ColdReads {
    /// True if the records from a cold offset on are in memory. Otherwise this starts their download.
    pub(super) fn is_ready(
        &mut self,
        records: &Records,
        id: PartitionId,
        from: Offset,
    ) -> Result<bool, ApiError> {
        let download = self.0.remove(&id).or_else(|| {
            let records = (self.0.len() < DOWNLOADS_MAX).then(|| records.clone())?;
            Some(async move { records.read(id, from, 0).await.map(drop) }.boxed().shared())
        });
        let Some(download) = download else { return Ok(false) };
        let result = download.clone().now_or_never();
        if result.is_none() {
            self.0.insert(id, download);
        }
        result.transpose().map(|ended| ended.is_some())
    }

    /// Waits until a download ends.
    pub(super) async fn wait(&self) {
        let running: Vec<Download> =
            self.0.values().filter(|it| it.peek().is_none()).cloned().collect();
        match running.is_empty() {
            true => std::future::pending().await,
            false => drop(select_all(running).await),
        }
    }
}
