//! The sources of ids for partitions, queries and Kafka clients. They use the client of the
//! Obelisks.

use pyralog_env::WallMillis;
use pyralog_kafka::ProducerIdSource;
use pyralog_model::{ApiError, LeaderEpoch, PartitionId, ProducerId, ScarabId};
use pyralog_partition::{EpochLabelSource, ScarabIdSource};
use pyralog_pharaoh::{LaneHandle, Pharaoh};
use std::pin::Pin;
use std::time::Duration;
use tokio::sync::Semaphore;

/// Thousands of partitions can begin an epoch at once. Their labels must not delay other calls.
static LABEL_CALLS: Semaphore = Semaphore::const_new(8);

type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// Scarab ids from the lane that this node has leased.
pub(crate) struct LaneIdSource(pub(crate) LaneHandle);

impl ScarabIdSource for LaneIdSource {
    fn claim(&self, records: u32) -> Option<ScarabId> {
        self.0.claim(records)
    }

    fn prepare(&self) -> Option<BoxFuture<()>> {
        if self.0.is_ready() {
            return None;
        }
        let lane = self.0.clone();
        Some(Box::pin(async move { lane.wait_ready().await }))
    }

    fn time(&self) -> Option<WallMillis> {
        let unix_ms = self.0.time()?.unix_ms();
        Some(WallMillis(i64::try_from(unix_ms).unwrap_or(i64::MAX)))
    }

    fn until_ordered(&self) -> Option<Duration> {
        self.0.until_ordered()
    }
}

/// Producer ids and epoch labels. Each takes a call to an Obelisk.
pub(crate) struct ObeliskIdSource(pub(crate) Pharaoh);

impl ProducerIdSource for ObeliskIdSource {
    fn next(&self) -> BoxFuture<Result<ProducerId, ApiError>> {
        let pharaoh = self.0.clone();
        Box::pin(async move { pharaoh.new_producer_id().await })
    }
}

impl EpochLabelSource for ObeliskIdSource {
    fn label(&self, _: PartitionId, _: LeaderEpoch) -> BoxFuture<Option<u64>> {
        let pharaoh = self.0.clone();
        Box::pin(async move {
            let _one_of_few = LABEL_CALLS.acquire().await;
            pharaoh.new_epoch_labels(1).await.ok()
        })
    }
}
