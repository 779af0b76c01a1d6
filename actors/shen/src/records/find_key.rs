//! Finds records by key. Producers choose the partition of a key by rules of their own, so every
//! partition is asked. The index of a partition that never had the key answers without reading a
//! record.

use super::Records;
use crate::view::LogMetadata;
use bytes::Bytes;
use futures::FutureExt;
use pyralog_env::MonotonicTime;
use pyralog_model::{ApiError, ErrorCode, Offset, PartitionId, append_order};
use pyralog_partition::{FoundRecord, KeyLookup, has_key_index};
use std::time::Duration;

/// No further record is returned once the values have this many bytes.
const VALUES_BYTES_MAX: usize = 16 << 20;

/// A lookup of a key in a log.
#[derive(Debug, Clone)]
pub struct FindKey {
    /// The key, as its producer sent it.
    pub key: Bytes,
    /// Only search this partition.
    pub partition: Option<u32>,
    /// Only records before this offset.
    pub before: Option<Offset>,
    /// The most records to return.
    pub records_max: usize,
    /// The time limit for ranges that are not indexed yet.
    pub timeout: Duration,
}

impl FindKey {
    /// True if `found` has reached a limit: there may be more records.
    pub fn is_full(&self, found: &[FoundRecord]) -> bool {
        let values = found.iter().filter_map(|found| found.record.value.as_ref());
        found.len() >= self.records_max || values.map(Bytes::len).sum::<usize>() >= VALUES_BYTES_MAX
    }
}

impl Records {
    /// The committed records with a key, newest first: by offset within a partition, by the time of
    /// the append between partitions. A record without a value marks the key as deleted.
    ///
    /// # Errors
    /// `key-index-off` if the log has no key index; `timeout` if a range is not indexed yet and
    /// cannot be scanned in time; `partition-not-found`.
    pub async fn find_key(
        &self,
        log: &LogMetadata,
        find: &FindKey,
    ) -> Result<Vec<FoundRecord>, ApiError> {
        if !has_key_index(&log.name, &log.settings) {
            return Err(no_index(log));
        }
        let found = match find.partition {
            Some(partition) => self.find_key_in(log, find, partition..partition + 1).await?,
            None => {
                let (found, whole) = tokio::join!(
                    self.find_key_in(log, find, 0..log.partitions),
                    self.with_all_partitions(log)
                );
                let mut found = found?;
                found.extend(self.find_key_in(log, find, log.partitions..whole?.partitions).await?);
                found
            }
        };
        self.merge(log, find, found).await
    }

    /// Like `find_key`, in partitions of this node.
    pub(crate) async fn find_key_here(
        &self,
        log: &LogMetadata,
        find: &FindKey,
        partitions: &[u32],
    ) -> Result<Vec<FoundRecord>, ApiError> {
        let store = self.view.registry.store().ok_or_else(|| ApiError::unavailable("the store"))?;
        let began = self.read_start();
        for partition in partitions {
            self.confirmed(PartitionId::new(log.number.0, *partition), began).await?;
        }
        let deadline = store.clock().monotonic() + find.timeout;
        loop {
            let lookups = self.lookups(log, find, partitions, deadline)?;
            let stable_end = |id| store.partition(id).map_or(Offset::ZERO, |log| log.stable_end());
            let searched: Vec<_> = lookups
                .iter()
                .map(|(id, lookup)| (*id, lookup.below.min(stable_end(*id))))
                .collect();
            let found = match log.settings.is_tiered() {
                true => self.find_tiered(&store, lookups).boxed().await?,
                false => store.find(lookups).await?,
            };
            // A newer record of the key may have arrived after the lookup began, and compaction
            // may have removed the older one before it was read. Then look again.
            let is_compacted = |(id, below): &(PartitionId, Offset)| {
                store
                    .partition(*id)
                    .is_some_and(|log| log.first_dirty_offset().min(log.stable_end()) > *below)
            };
            let is_empty = found.iter().all(Vec::is_empty);
            if is_empty && find.before.is_none() && searched.iter().any(is_compacted) {
                continue;
            }
            return self.merge(log, find, found).await;
        }
    }

    async fn merge(
        &self,
        log: &LogMetadata,
        find: &FindKey,
        found: Vec<Vec<FoundRecord>>,
    ) -> Result<Vec<FoundRecord>, ApiError> {
        let is_spread = found.iter().filter(|records| !records.is_empty()).count() > 1;
        let copied_until_ms = if is_spread { self.copied_until_ms(log).boxed().await? } else { 0 };
        Ok(merge_newest_first(found, find.records_max, copied_until_ms))
    }

    /// One lookup for each partition, up to the end of its committed records.
    fn lookups(
        &self,
        log: &LogMetadata,
        find: &FindKey,
        partitions: &[u32],
        deadline: MonotonicTime,
    ) -> Result<Vec<(PartitionId, KeyLookup)>, ApiError> {
        let lookups = partitions.iter().map(|partition| {
            let id = PartitionId::new(log.number.0, *partition);
            let (_, end) = self.view.served(id)?.log.bounds();
            let lookup = KeyLookup {
                key: find.key.clone(),
                below: find.before.map_or(end, |before| before.min(end)),
                records_max: find.records_max,
                bytes_max: VALUES_BYTES_MAX,
                deadline,
            };
            Ok((id, lookup))
        });
        lookups.collect()
    }
}

fn no_index(log: &LogMetadata) -> ApiError {
    let name = &log.name;
    let message = if name.is_internal() {
        format!("'{name}' is one of the cluster's own logs: it has no key index")
    } else if log.settings.key_index {
        format!("log '{name}' is kept in memory, and such logs have no key index")
    } else {
        format!(
            "log '{name}' has no key index; `pyralog log alter {name} --set pyralog.keys=true` \
             builds one"
        )
    };
    ApiError::new(ErrorCode::KeyIndexOff, message)
}

/// Merges the records of several partitions or nodes. Those of each are sorted newest first, and
/// stay in this order. Each list may have been cut at one of the limits, so that the merged one ends
/// there, too: otherwise it would lack the next records of that list.
fn merge_newest_first(
    found: Vec<Vec<FoundRecord>>,
    records_max: usize,
    copied_until_ms: i64,
) -> Vec<FoundRecord> {
    let mut partitions: Vec<_> =
        found.into_iter().map(|found| found.into_iter().peekable()).collect();
    let (mut merged, mut value_bytes) = (Vec::new(), 0);
    while merged.len() < records_max && value_bytes < VALUES_BYTES_MAX {
        let time = |found: &FoundRecord| {
            (append_order(found.scarab_id, found.record.timestamp, copied_until_ms), found.offset)
        };
        let heads = partitions.iter_mut().enumerate();
        let times = heads.filter_map(|(at, records)| Some((time(records.peek()?), at)));
        let Some((_, newest)) = times.max() else { break };
        let found = partitions[newest].next();
        let value = found.as_ref().and_then(|found| found.record.value.as_ref());
        value_bytes += value.map_or(0, Bytes::len);
        merged.extend(found);
    }
    merged
}

#[cfg(test)]
mod tests {
    use super::*;
    use pyralog_model::Record;

    #[test]
    fn partitions_are_merged_by_time_and_keep_their_order() {
        let found = |partition, offset, timestamp| FoundRecord {
            partition: PartitionId::new(1, partition),
            offset: Offset(offset),
            scarab_id: None,
            record: Record {
                offset_delta: 0,
                timestamp,
                key: Some(Bytes::from_static(b"k")),
                value: None,
                headers: Vec::new(),
            },
        };
        let partitions = vec![
            vec![found(0, 9, 50), found(0, 3, 70)],
            vec![],
            vec![found(2, 4, 60), found(2, 2, 10)],
        ];
        let places = |merged: &[FoundRecord]| -> Vec<(u32, u64)> {
            merged.iter().map(|found| (found.partition.partition.0, found.offset.0)).collect()
        };
        let merged = merge_newest_first(partitions.clone(), 10, 0);
        assert_eq!(places(&merged), [(2, 4), (0, 9), (0, 3), (2, 2)]);
        assert_eq!(places(&merge_newest_first(partitions.clone(), 1, 0)), [(2, 4)]);
        // The list of partition 2 was cut after its first record, which is too long for more.
        let mut long = found(2, 4, 60);
        long.record.value = Some(vec![0; VALUES_BYTES_MAX].into());
        let cut = merge_newest_first(vec![partitions[0].clone(), vec![long]], 10, 0);
        assert_eq!(places(&cut), [(2, 4)]);
    }
}
