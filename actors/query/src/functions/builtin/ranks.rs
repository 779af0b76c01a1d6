//! Packs what `latest` needs of a record into one number, its rank. So `max` finds the last record of a key in a partition.
//!
//! ```text
//! ├─ offset: 63 bits ─┼─ partition: 32 ─┼─ is a tombstone: 1 ─┼─ id: 64 ─┼─ timestamp: 64 ─┤
//! ```

use super::{Builtin, NullResult, each_row, fixed};
use crate::errors::external;
use datafusion::arrow::array::{AsArray, Decimal256Array, Int32Array, Int64Array};
use datafusion::arrow::datatypes::DataType::{self, Binary, Boolean, Int32, Int64, UInt64, Utf8};
use datafusion::arrow::datatypes::{Decimal256Type, Int32Type, Int64Type, UInt64Type, i256};
use pyralog_model::{KeyOrder, KeyVersion, Offset, ScarabId};
use std::sync::Arc;

const RANK: DataType = DataType::Decimal256(76, 0);
const USAGE: &str = "only the views of the schema latest use this function";

pub(super) const ALL: &[Builtin] = &[RANK_OF_RECORD, NEWEST_RANK, RANKED_PARTITION, RANKED_OFFSET];

/// Takes the partition, the offset, the Scarab id or 0, the timestamp, and whether the record is a tombstone.
pub(crate) const RANK_OF_RECORD: Builtin = Builtin {
    name: "rank_of_record",
    usage: USAGE,
    nulls: NullResult::OnlyForNull,
    types: |given| fixed(given, &[Int32, Int64, UInt64, Int64, Boolean], RANK),
    compute: |arguments| {
        let partitions = arguments[0].as_primitive::<Int32Type>();
        let [offsets, times] = [1, 3].map(|at| arguments[at].as_primitive::<Int64Type>());
        let (ids, tombstones) =
            (arguments[2].as_primitive::<UInt64Type>(), arguments[4].as_boolean());
        let ranks: Decimal256Array = each_row(arguments, |row| {
            Ok(Some(pack(KeyVersion {
                partition: partitions.value(row).cast_unsigned(),
                offset: Offset(offsets.value(row).cast_unsigned()),
                id: Some(ScarabId(ids.value(row))),
                timestamp_ms: times.value(row),
                is_tombstone: tombstones.value(row),
            })))
        })?;
        Ok(Arc::new(ranks.with_data_type(RANK)))
    },
};

/// Takes a list with a rank from each partition, their key, and two constants: the name of the log, and its
/// [`KeyOrder`] as JSON.
pub(crate) const NEWEST_RANK: Builtin = Builtin {
    name: "newest_rank",
    usage: USAGE,
    nulls: NullResult::ForAnyInput,
    types: |given| fixed(given, &[DataType::new_list(RANK, true), Binary, Utf8, Utf8], RANK),
    compute: |arguments| {
        let (lists, keys) = (arguments[0].as_list::<i32>(), arguments[1].as_binary::<i32>());
        let [logs, orders] = [2, 3].map(|at| arguments[at].as_string::<i32>());
        let order = orders.iter().flatten().next().map(serde_json::from_str).transpose();
        let order = order.map_err(external)?.unwrap_or(KeyOrder::Id);
        let (ends, ranks) = (lists.offsets(), lists.values().as_primitive::<Decimal256Type>());
        let newest: Decimal256Array = each_row(arguments, |row| {
            let ranks = &ranks.values()[ends[row] as usize..ends[row + 1] as usize];
            match order.newest(ranks.iter().copied().map(unpack)) {
                Ok(newest) => Ok(newest.map(pack)),
                Err(unknown) => Err(external(unknown.error(logs.value(row), keys.value(row)))),
            }
        })?;
        Ok(Arc::new(newest.with_data_type(RANK)))
    },
};

pub(crate) const RANKED_PARTITION: Builtin = Builtin {
    name: "ranked_partition",
    usage: USAGE,
    nulls: NullResult::OnlyForNull,
    types: |given| fixed(given, &[RANK], Int32),
    compute: |arguments| {
        let ranks = arguments[0].as_primitive::<Decimal256Type>();
        Ok(Arc::<Int32Array>::new(ranks.unary(|rank| unpack(rank).partition.cast_signed())))
    },
};

/// It is NULL for a tombstone.
pub(crate) const RANKED_OFFSET: Builtin = Builtin {
    name: "ranked_offset",
    usage: USAGE,
    nulls: NullResult::ForAnyInput,
    types: |given| fixed(given, &[RANK], Int64),
    compute: |arguments| {
        let offset = |it: KeyVersion| (!it.is_tombstone).then_some(it.offset.0.cast_signed());
        let ranks = arguments[0].as_primitive::<Decimal256Type>();
        Ok(Arc::<Int64Array>::new(ranks.unary_opt(|rank| offset(unpack(rank)))))
    },
};

fn pack(version: KeyVersion) -> i256 {
    let KeyVersion { partition, offset, id, timestamp_ms, is_tombstone } = version;
    let high = i128::from(offset.0) << 33 | i128::from(partition) << 1 | i128::from(is_tombstone);
    let low = u128::from(id.map_or(0, |id| id.0)) << 64 | u128::from(timestamp_ms.cast_unsigned());
    i256::from_parts(low, high)
}

fn unpack(rank: i256) -> KeyVersion {
    let (low, high) = rank.to_parts();
    KeyVersion {
        partition: (high >> 1) as u32,
        offset: Offset((high >> 33) as u64),
        id: Some(ScarabId((low >> 64) as u64)).filter(|id| id.0 != 0),
        timestamp_ms: low as i64,
        is_tombstone: high & 1 == 1,
    }
}
