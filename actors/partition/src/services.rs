//! Services of the node that partitions use: Scarab ids and epoch labels. Partitions keep serving
//! when a service does not answer.

use pyralog_env::WallMillis;
use pyralog_model::{LeaderEpoch, PartitionId, ScarabId};
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

/// The default time after which an idle producer's session is forgotten.
const PRODUCER_ID_EXPIRATION: Duration = Duration::from_secs(24 * 60 * 60);

/// Issues Scarab ids for the records of partitions.
pub trait ScarabIdSource: Send + Sync {
    /// The first of `records` consecutive ids, or `None` while the node has no lease. Later calls
    /// return greater ids. This is called under a lock and must not block.
    fn claim(&self, records: u32) -> Option<ScarabId>;

    /// A limited wait that makes the next `claim` succeed. `None` if no wait is needed, or the last one has failed.
    fn prepare(&self) -> Option<Pin<Box<dyn Future<Output = ()> + Send>>>;

    /// The time of the cluster. `None` while the node has no lease.
    fn time(&self) -> Option<WallMillis> {
        None
    }

    /// How long new ids can be out of order with those of other nodes, after a start, a step of that time or large claims.
    fn until_ordered(&self) -> Option<Duration> {
        None
    }
}

/// Issues labels for leader epochs. They are shown to operators, and no code compares them.
pub trait EpochLabelSource: Send + Sync {
    /// The label of an epoch. May take any time. After `None` the caller asks again later.
    fn label(
        &self,
        partition: PartitionId,
        epoch: LeaderEpoch,
    ) -> Pin<Box<dyn Future<Output = Option<u64>> + Send>>;
}

/// The services for the partitions of a node.
#[derive(Clone)]
pub struct PartitionServices {
    /// The source of Scarab ids, if records get any.
    pub ids: Option<Arc<dyn ScarabIdSource>>,
    /// The source of epoch labels, if epochs get any.
    pub labels: Option<Arc<dyn EpochLabelSource>>,
    /// The time after which an idle producer's session is forgotten.
    pub producer_id_expiration: Duration,
}

impl Default for PartitionServices {
    fn default() -> PartitionServices {
        let producer_id_expiration = PRODUCER_ID_EXPIRATION;
        PartitionServices { ids: None, labels: None, producer_id_expiration }
    }
}

impl fmt::Debug for PartitionServices {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PartitionServices")
            .field("ids", &self.ids.is_some())
            .field("labels", &self.labels.is_some())
            .field("producer_id_expiration", &self.producer_id_expiration)
            .finish()
    }
}
