//! Finds the Iceberg tables that are behind their logs, whatever the cause is.

use super::ColumnFiles;
use futures::future::join_all;
use pyralog_cluster::{CallServiceId, NodeRequest};
use pyralog_columns::IcebergDataFile;
use pyralog_model::{ApiError, ErrorCode, PartitionId};
use pyralog_shen::{LogMetadata, Watermarks};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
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
    /// A sentence for each late table of the cluster.
    pub(crate) async fn late_tables(&self) -> Vec<String> {
        let (view, mut by_writer) = (self.shen.view(), BTreeMap::<_, Vec<_>>::new());
        for log in
            view.logs().iter().filter(|it| it.settings.is_iceberg_table() && !self.publishes(it))
        {
            let writer = view.served_elsewhere(PartitionId::new(log.number.0, 0));
            let stopped = format!(
                "the Iceberg table of {} is not updated; no leader of its partition 0 answers",
                log.name
            );
            by_writer.entry(writer).or_default().push(stopped);
        }
        let answers = by_writer.into_iter().map(|(writer, stopped)| async move {
            let Some(writer) = writer else { return stopped };
            match timeout(ANSWER_TIMEOUT, self.shen.ask(writer, ListLateTables)).await {
                Ok(Ok(late)) => late,
                Ok(Err(error)) if error.code == ErrorCode::NotSupported => Vec::new(),
                _ => stopped,
            }
        });
        join_all(answers).await.into_iter().flatten().chain(self.late_tables_here()).collect()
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

pub(super) async fn watermarks(
    node: &ColumnFiles,
    log: &LogMetadata,
) -> Result<Vec<Watermarks>, ApiError> {
    let ids: Vec<_> = log.partition_ids().collect();
    node.shen.for_all_nodes().records().offsets(&ids).await.into_iter().collect()
}

/// True if the sorted files reach all awaited offsets that still exist.
pub(super) fn has_all(
    files: &[IcebergDataFile],
    awaited: &[Watermarks],
    existing: &[Watermarks],
) -> bool {
    let ends: BTreeMap<_, _> = files.iter().map(|file| (file.partition, file.name.to)).collect();
    awaited.iter().zip(existing).zip(0..).all(|((awaited, existing), partition)| {
        awaited.high.min(existing.high).0
            <= existing.log_start.0.max(*ends.get(&partition).unwrap_or(&0))
    })
}
