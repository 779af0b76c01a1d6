//! Builds the partial files that give an Iceberg table whole transactions. The writer of the table does that for all
//! partitions. They have only the records of about one `column_files_delay`.

use super::ColumnFiles;
use super::coverage::PlannedFile;
use super::encoding::FileEncoder;
use crate::QueryWarnings;
use crate::partition_snapshot::PartitionSnapshot;
use pyralog_bucket::TableFolder;
use pyralog_columns::{CutFiles, IcebergDataFile, PartitionCut};
use pyralog_model::{ApiError, ErrorCode, PartitionId};
use pyralog_shen::{HiddenBatches, LogMetadata, Watermarks};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// A table waits while a tail would be longer than so many full files.
const TAIL_FILES_MAX: u64 = 2;
const SNAPSHOT_LIFETIME: Duration = Duration::from_secs(3_600);

pub(super) struct CutBuilder {
    pub(super) node: Arc<ColumnFiles>,
    pub(super) log: Arc<LogMetadata>,
    pub(super) fingerprint: u64,
    /// The column files, sorted. They were listed earlier, so the next cut has all their rows.
    pub(super) files: Vec<IcebergDataFile>,
    /// For each partition, what the table has.
    pub(super) published: Vec<PartitionCut>,
}

impl ColumnFiles {
    pub(super) async fn has_transactions(&self, log: &LogMetadata) -> Result<bool, ApiError> {
        let ids = Vec::from_iter(log.partition_ids());
        let views = self.shen.for_all_nodes().records().partitions(&ids).await.into_iter();
        let views: Vec<_> = views.collect::<Result<_, _>>()?;
        Ok(views.iter().any(|view| view.has_transactions))
    }
}

impl CutBuilder {
    /// Takes a snapshot, and uploads the files of each partition.
    pub(super) async fn run(self) -> Result<Vec<CutFiles>, ApiError> {
        let CutBuilder { node, log, fingerprint, files, published } = &self;
        let (shen, ids) = (&node.shen.for_all_nodes(), Vec::from_iter(log.partition_ids()));
        let all = ids.iter().copied().collect();
        let snapshot =
            PartitionSnapshot::take(shen, &node.transactions, &all, SNAPSHOT_LIFETIME).await;
        let (views, hidden) = &snapshot.get(&ids)?;
        let by_partition = files.chunk_by(|a, b| a.partition == b.partition);
        let mut whole = vec![&files[..0]; ids.len()];
        by_partition.for_each(|files| whole[files[0].partition as usize] = files);
        for ((files, view), earlier) in whole.iter_mut().zip(views).zip(published) {
            // Records that were removed before the table got them can be in no append.
            let start = view.watermarks.log_start.0;
            if (1..start).contains(&earlier.first_missing())
                && files.first().is_some_and(|it| it.name.from < start)
            {
                *files = &[];
            }
        }
        let tails = (0..).zip(views.iter().zip(&whole));
        let tails =
            tails.map(|(partition, (view, whole))| self.tail(partition, view.watermarks, whole));
        let tails: Vec<_> = tails.collect::<Result<_, _>>()?;

        let (folder, mut built) = (&node.connected_folder(log.number).await?, Vec::new());
        _ = node.shen.schemas().catch_up().await;
        for (at, (id, tail)) in ids.into_iter().zip(tails).enumerate() {
            let Watermarks { log_start, high, epoch, .. } = views[at].watermarks;
            let fingerprint = *fingerprint;
            let encoder = FileEncoder {
                node,
                shen,
                log,
                id,
                epoch,
                fingerprint,
                hidden: Some(hidden),
                published: None,
            };
            let tail = upload(encoder, tail, folder).await?;
            let missing =
                published[at].missing_offsets(whole[at].iter().chain(&tail), log_start.0..high.0);
            let encoder = FileEncoder { published: Some(&published[at]), ..encoder };
            let new_rows = upload(encoder, missing, folder).await?;
            built.push(CutFiles {
                cut: cut_of(hidden, id, high.0),
                whole: whole[at].to_vec(),
                tail,
                new_rows,
            });
        }
        snapshot.check(&all, &QueryWarnings::default()).await?;
        Ok(built)
    }

    fn tail(
        &self,
        partition: u32,
        marks: Watermarks,
        files: &[IcebergDataFile],
    ) -> Result<Range<u64>, ApiError> {
        let from = files.last().map_or(0, |file| file.name.to).max(marks.log_start.0);
        let cause = match marks.high.0.checked_sub(from) {
            Some(offsets) if offsets <= TAIL_FILES_MAX * self.node.settings.offsets_max => {
                return Ok(from..marks.high.0);
            }
            Some(_) if marks.stable.0 <= from => "has an open transaction",
            _ => "is still building its files",
        };
        Err(ApiError::new(ErrorCode::Unavailable, format!("partition {partition} {cause}")))
    }
}

fn cut_of(hidden: &HiddenBatches, id: PartitionId, end: u64) -> PartitionCut {
    let hidden = hidden.of_partition(id).map(|(producer, from)| (producer, from.0));
    PartitionCut { end, hidden: hidden.filter(|(_, from)| *from < end).collect() }
}

/// Leaves out files without rows.
async fn upload(
    encoder: FileEncoder<'_>,
    mut offsets: Range<u64>,
    folder: &TableFolder,
) -> Result<Vec<IcebergDataFile>, ApiError> {
    let (partition, mut files) = (encoder.id.partition.0, Vec::new());
    while !offsets.is_empty() {
        let planned = PlannedFile { offsets: offsets.clone(), replaced_end: offsets.start };
        let (name, bytes) = encoder.encode(planned).await?;
        offsets.start = name.to;
        if name.rows > 0 {
            let file =
                IcebergDataFile { partition, name, bytes: bytes.len() as u64, is_partial: true };
            folder.write(&file.path(), bytes.into()).await?;
            files.push(file);
        }
    }
    Ok(files)
}
