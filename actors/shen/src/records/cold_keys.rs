//! Continues the lookup of a key in the bucket. The local index names the offsets, so an absent key needs no
//! request.

use super::Records;
use super::cold::has_cold_records;
use bytes::Bytes;
use futures::future::try_join_all;
use futures::{StreamExt, TryStreamExt, stream};
use pyralog_bucket::ColdReader;
use pyralog_model::{
    ApiError, COMPACTED_BATCH_BYTES_MAX, ErrorCode, Offset, PartitionId, ScarabId, find_record,
};
use pyralog_partition::{FoundRecord, KeyLookup, ServedPartition, StoreHandle};
use std::ops::Range;
use std::sync::Arc;

/// The candidates that are taken from the index at once.
const CANDIDATES_MAX: usize = 1_024;
const CONCURRENT_READS: usize = 16;

impl Records {
    /// As `StoreHandle::find`, for partitions of a tiered log.
    pub(super) async fn find_tiered(
        &self,
        store: &StoreHandle,
        lookups: Vec<(PartitionId, KeyLookup)>,
    ) -> Result<Vec<Vec<FoundRecord>>, ApiError> {
        let mut all = store.find(lookups.clone()).await?;
        let mut searches = Vec::new();
        for ((id, lookup), found) in lookups.into_iter().zip(&mut all) {
            let served = self.view.served(id)?;
            if has_cold_records(&served, Offset::ZERO) {
                // The log start may have moved during the search of the disk.
                let below = lookup.below.min(served.log.bounds().0);
                found.retain(|record| record.offset >= below);
                searches.push(self.find_cold(served, KeyLookup { below, ..lookup }, found));
            }
        }
        try_join_all(searches).await?;
        Ok(all)
    }

    /// Adds the records before `lookup.below`, which are cold, until `found` is complete.
    async fn find_cold(
        &self,
        served: Arc<ServedPartition>,
        mut lookup: KeyLookup,
        found: &mut Vec<FoundRecord>,
    ) -> Result<(), ApiError> {
        let (id, key) = (served.log.id(), lookup.key.clone());
        let value_bytes = |found: &FoundRecord| found.record.value.as_ref().map_or(0, Bytes::len);
        let mut bytes: usize = found.iter().map(value_bytes).sum();
        while found.len() < lookup.records_max && bytes < lookup.bytes_max {
            let records_max = (lookup.records_max - found.len()).min(CANDIDATES_MAX);
            let candidates = served
                .store
                .cold_candidates(id, KeyLookup { records_max, ..lookup.clone() })
                .await?;
            if candidates.is_empty() {
                break;
            }
            let reader = self.cold_reader(&served).await?;
            let start = served.log.visible_start().max(reader.manifest.start);
            let offsets;
            (offsets, lookup.below) = next_offsets(&reader, &candidates, start, &key).await?;
            let reads = stream::iter(offsets).map(|offset| record_at(&reader, id, offset));
            let mut reads = reads.buffered(CONCURRENT_READS.min(records_max)).boxed();
            while found.len() < lookup.records_max && bytes < lookup.bytes_max {
                if served.store.clock().monotonic() >= lookup.deadline {
                    let message = "the versions of the key could not be read from the bucket in time; ask for \
                                   fewer, or try again when a new copy has indexed its keys";
                    return Err(ApiError::new(ErrorCode::Timeout, message));
                }
                let Some(record) = reads.try_next().await? else { break };
                let record = record.filter(|it| it.record.key.as_ref() == Some(&key));
                bytes += record.as_ref().map_or(0, value_bytes);
                found.extend(record);
            }
        }
        Ok(())
    }
}

/// The next offsets that may have the key, newest first, and the offset below which the lookup goes on. A
/// range that is not indexed is searched one object at a time.
async fn next_offsets(
    reader: &ColdReader,
    candidates: &[Range<Offset>],
    start: Offset,
    key: &[u8],
) -> Result<(Vec<Offset>, Offset), ApiError> {
    let first = candidates[0].start.max(start)..candidates[0].end;
    if first.is_empty() {
        return Ok((Vec::new(), Offset::ZERO));
    }
    let singles =
        candidates.iter().take_while(|it| it.start >= start && it.end == it.start.plus(1));
    let mut offsets: Vec<Offset> = singles.map(|single| single.start).collect();
    if let Some(&last) = offsets.last() {
        return Ok((offsets, last));
    }
    let searched = reader.object_at(Offset(first.end.0 - 1))?.clamp(&first);
    let mut from = searched.start;
    while from < searched.end {
        let section = reader.keys(from).await?;
        offsets.extend(
            section
                .keys()
                .filter(|it| it.key == key && searched.contains(&it.offset))
                .map(|it| it.offset),
        );
        from = section.end();
    }
    offsets.reverse();
    Ok((offsets, searched.start))
}

async fn record_at(
    reader: &ColdReader,
    partition: PartitionId,
    offset: Offset,
) -> Result<Option<FoundRecord>, ApiError> {
    let batch = reader.batch_at(offset).await?;
    let index = offset.0 - batch.base().0;
    let record =
        find_record(batch.header(), batch.bytes(), index as i32, COMPACTED_BATCH_BYTES_MAX)
            .ok()
            .flatten();
    let record =
        record.filter(|it| it.offset_delta == index as i32 && !batch.header().is_control());
    let scarab_id = (batch.scarab_base() != 0).then(|| ScarabId(batch.scarab_base()).nth(index));
    Ok(record.map(|record| FoundRecord { partition, offset, scarab_id, record }))
}
