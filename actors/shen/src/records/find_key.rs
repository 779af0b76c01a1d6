//! Finds records by key. Producers choose the partition of a key by rules of their own, so every
//! partition is asked. The index of a partition that never had the key answers without reading a
//! record.

use super::Records;
use crate::view::LogMetadata;
use bytes::Bytes;
use futures::FutureExt;
use pyralog_env::MonotonicTime;
use pyralog_model::{ApiError, ErrorCode, KeyOrder, KeyVersion, Offset, PartitionId, UnknownOrder};
use pyralog_partition::{FoundRecord, KeyLookup, has_key_index};
use std::collections::{BTreeMap, VecDeque};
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

    /// How many of the first records a result can have.
    fn count_within_limits(&self, found: &[FoundRecord]) -> usize {
        let mut bytes = 0;
        let has_room = |found: &&FoundRecord| {
            let before = bytes;
            bytes += found.record.value.as_ref().map_or(0, Bytes::len);
            before < VALUES_BYTES_MAX
        };
        found.iter().take(self.records_max).take_while(has_room).count()
    }
}

impl Records {
    /// The committed records with a key, newest first: by offset within a partition, by the log's
    /// [`KeyOrder`] between partitions. A record without a value marks the key as deleted.
    ///
    /// # Errors
    /// `key-index-off` if the log has no key index; `timeout` if a range is not indexed yet and
    /// cannot be scanned in time; `partition-not-found`; `key-order-unknown`.
    pub async fn find_key(
        &self,
        log: &LogMetadata,
        find: &FindKey,
    ) -> Result<Vec<FoundRecord>, ApiError> {
        if !has_key_index(&log.name, &log.settings) {
            return Err(no_index(log));
        }
        let mut found = match find.partition {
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
        let is_spread = {
            let mut partitions = found.iter().flatten().map(|it| it.partition);
            partitions.next().is_some_and(|first| partitions.any(|it| it != first))
        };
        let order = if is_spread { self.key_order(log).boxed().await? } else { KeyOrder::Id };
        if !matches!(order, KeyOrder::Append(_)) {
            // A node may have had other settings. No record without its content must be chosen.
            found.iter_mut().for_each(|found| found.truncate(find.count_within_limits(found)));
        }
        let newest = Versions::of(found).take_newest(find.records_max, order);
        newest.map_err(|unknown| unknown.error(log.name.as_str(), &find.key))
    }

    /// Like `find_key`, in partitions of this node. Only the caller can check the order of the appends, because another
    /// node may have a newer record. For that check, the next record of each partition follows the result,
    /// without its content.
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
            let mut empty = searched.iter().zip(&found).filter(|(_, found)| found.is_empty());
            if find.before.is_none() && empty.any(|(searched, _)| is_compacted(searched)) {
                continue;
            }
            let (mut versions, order) = (Versions::of(found), self.unchecked_key_order(log));
            let newest = versions.take_newest(find.records_max, order.unwrap_or(KeyOrder::Id));
            let mut newest = newest.expect("these orders are always known");
            if order.is_none() {
                let next = versions.0.values_mut().filter_map(VecDeque::pop_front);
                newest.extend(next.map(without_content));
            }
            return Ok(newest);
        }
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

/// The records of a key in each partition that has it, newest first.
struct Versions(BTreeMap<u32, VecDeque<FoundRecord>>);

impl Versions {
    fn of(found: Vec<Vec<FoundRecord>>) -> Versions {
        let mut partitions = BTreeMap::<_, VecDeque<_>>::new();
        for found in found.into_iter().flatten() {
            partitions.entry(found.partition.partition.0).or_default().push_back(found);
        }
        Versions(partitions)
    }

    /// Each list may have been cut at one of the limits, so the result ends there too. Otherwise it would lack the
    /// next records of that list.
    fn take_newest(
        &mut self,
        records_max: usize,
        order: KeyOrder,
    ) -> Result<Vec<FoundRecord>, UnknownOrder> {
        let (mut merged, mut value_bytes) = (Vec::new(), 0);
        while merged.len() < records_max && value_bytes < VALUES_BYTES_MAX {
            let heads = self.0.values().filter_map(VecDeque::front).map(key_version);
            let newest = order.newest(heads)?.and_then(|it| self.0.get_mut(&it.partition));
            let Some(found) = newest.and_then(VecDeque::pop_front) else { break };
            value_bytes += found.record.value.as_ref().map_or(0, Bytes::len);
            merged.push(found);
        }
        Ok(merged)
    }
}

fn without_content(mut found: FoundRecord) -> FoundRecord {
    found.record.value = found.record.value.map(|_| Bytes::new());
    found.record.headers.clear();
    found
}

fn key_version(found: &FoundRecord) -> KeyVersion {
    KeyVersion {
        partition: found.partition.partition.0,
        offset: found.offset,
        id: found.scarab_id,
        timestamp_ms: found.record.timestamp,
        is_tombstone: found.record.value.is_none(),
    }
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
        let merge =
            |found, count| Versions::of(found).take_newest(count, KeyOrder::Timestamp).unwrap();
        let merged = merge(partitions.clone(), 10);
        assert_eq!(places(&merged), [(2, 4), (0, 9), (0, 3), (2, 2)]);
        assert_eq!(places(&merge(partitions.clone(), 1)), [(2, 4)]);
        // The list of partition 2 was cut after its first record, which is too long for more.
        let mut long = found(2, 4, 60);
        long.record.value = Some(vec![0; VALUES_BYTES_MAX].into());
        let cut = merge(vec![partitions[0].clone(), vec![long]], 10);
        assert_eq!(places(&cut), [(2, 4)]);
    }
}
