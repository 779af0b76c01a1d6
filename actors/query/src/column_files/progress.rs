//! Finds the Iceberg tables that are behind their logs, whatever the cause is.

use super::{ColumnFiles, partitions_of};
use futures::future::join_all;
use pyralog_cluster::{CallServiceId, NodeRequest};
use pyralog_columns::IcebergDataFile;
use pyralog_model::{ApiError, PartitionId};
use pyralog_shen::LogMetadata;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// A record usually waits one delay for its file, and one for the next version.
const DELAYS_MAX: u32 = 3;
const BUILD_TIME: Duration = Duration::from_secs(5);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Default)]
pub(super) struct TableProgress {
    /// The table may lack records that the log had at this time. `None` unless it is an Iceberg table.
    pub(super) waits_since: Option<Instant>,
    /// Why the last visit has failed.
    pub(super) error: Option<String>,
    /// Why a partition has no new files.
    pub(super) obstacle: Option<String>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct ListLateTables;

impl NodeRequest for ListLateTables {
    const SERVICE: CallServiceId = CallServiceId::LateTables;
    type Response = Vec<String>;
}

impl ColumnFiles {
    /// A sentence for each late table of the cluster. `status` itself reports the nodes that do not answer.
    pub(crate) async fn late_tables(&self) -> Vec<String> {
        let view = self.shen.view();
        let tables = view.logs().into_iter().filter(|log| log.settings.is_iceberg_table());
        let writers: BTreeSet<_> = tables
            .flat_map(|log| view.served_elsewhere(PartitionId::new(log.number.0, 0)))
            .collect();
        let ask = |node| timeout(ANSWER_TIMEOUT, self.shen.ask(node, ListLateTables));
        let answers = join_all(writers.into_iter().map(ask)).await;
        answers.into_iter().flatten().flatten().flatten().chain(self.late_tables_here()).collect()
    }

    pub(super) fn late_tables_here(&self) -> Vec<String> {
        let tables = self.shared().tables.clone();
        let late = tables.into_iter().filter_map(|(log, progress)| {
            let lag = progress.waits_since?.elapsed();
            let log = self.shen.view().log_by_number(log).ok()?;
            let cause = progress.error.or(progress.obstacle);
            let cause = cause.as_deref().unwrap_or("its files are still being built");
            (lag > self.settings.delay * DELAYS_MAX + BUILD_TIME).then(|| {
                format!("the Iceberg table of {} is {} s behind; {cause}", log.name, lag.as_secs())
            })
        });
        late.collect()
    }

    pub(super) fn count_late_tables(&self) {
        self.counters.tables_behind.store(self.late_tables_here().len() as u64, Ordering::Relaxed);
    }
}

/// The offsets of each partition that can have files.
pub(super) async fn stable_offsets(
    node: &ColumnFiles,
    log: &LogMetadata,
) -> Result<Vec<Range<u64>>, ApiError> {
    let ids: Vec<_> = partitions_of(log).collect();
    let offsets = node.shen.for_all_nodes().records().offsets(&ids).await;
    offsets.into_iter().map(|marks| marks.map(|it| it.log_start.0..it.stable.0)).collect()
}

/// True if the sorted files reach all awaited offsets that still exist.
pub(super) fn has_all(
    files: &[IcebergDataFile],
    awaited: &[Range<u64>],
    existing: &[Range<u64>],
) -> bool {
    let ends: BTreeMap<_, _> = files.iter().map(|file| (file.partition, file.name.to)).collect();
    awaited.iter().zip(existing).zip(0..).all(|((awaited, existing), partition)| {
        awaited.end.min(existing.end) <= existing.start.max(*ends.get(&partition).unwrap_or(&0))
    })
}
