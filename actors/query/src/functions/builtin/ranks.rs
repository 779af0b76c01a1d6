//! Packs what `latest` needs of a record into one number, so that `max` finds the newest record of a key.
//!
//! ```text
//!   rank in a partition    offset │ has a value │ order of the append
//!   rank in a log          order of the append │ offset │ partition │ has a value
//! ```

use super::{Builtin, NullResult, each_row, fixed};
use datafusion::arrow::array::{AsArray, Decimal256Array, Int32Array, Int64Array};
use datafusion::arrow::datatypes::DataType::{self, Boolean, Int32, Int64, UInt64};
use datafusion::arrow::datatypes::{Decimal256Type, Int32Type, Int64Type, UInt64Type, i256};
use pyralog_model::{ScarabId, append_order};
use std::sync::Arc;

const RANK: DataType = DataType::Decimal256(76, 0);
const USAGE: &str = "only the views of the schema latest use this function";

pub(super) const ALL: &[Builtin] =
    &[RANK_IN_PARTITION, RANK_IN_LOG, RANKED_PARTITION, RANKED_OFFSET];

/// Takes the offset, whether the record has a value, its timestamp, its Scarab id or 0, and the end of the log's mirroring.
pub(crate) const RANK_IN_PARTITION: Builtin = Builtin {
    name: "rank_in_partition",
    usage: USAGE,
    nulls: NullResult::OnlyForNull,
    types: |given| fixed(given, &[Int64, Boolean, Int64, UInt64, Int64], RANK),
    compute: |arguments| {
        let [offsets, times, copied_until] =
            [0, 2, 4].map(|at| arguments[at].as_primitive::<Int64Type>());
        let has_value = arguments[1].as_boolean();
        let ids = arguments[3].as_primitive::<UInt64Type>();
        let ranks: Decimal256Array = each_row(arguments, |row| {
            let place = i128::from(offsets.value(row)) << 1 | i128::from(has_value.value(row));
            let id = (ids.value(row) != 0).then(|| ScarabId(ids.value(row)));
            let order = append_order(id, times.value(row), copied_until.value(row));
            Ok(Some(i256::from_parts(order.cast_unsigned(), place)))
        })?;
        Ok(Arc::new(ranks.with_data_type(RANK)))
    },
};

/// Takes a rank in a partition, and the partition.
pub(crate) const RANK_IN_LOG: Builtin = Builtin {
    name: "rank_in_log",
    usage: USAGE,
    nulls: NullResult::OnlyForNull,
    types: |given| fixed(given, &[RANK, Int32], RANK),
    compute: |arguments| {
        let ranks = arguments[0].as_primitive::<Decimal256Type>();
        let partitions = arguments[1].as_primitive::<Int32Type>();
        let ranks: Decimal256Array = each_row(arguments, |row| {
            let (order, place) = ranks.value(row).to_parts();
            let (order, place) = (order.cast_signed(), place.cast_unsigned());
            let partition = u128::from(partitions.value(row).cast_unsigned());
            Ok(Some(i256::from_parts(place >> 1 << 33 | partition << 1 | place & 1, order)))
        })?;
        Ok(Arc::new(ranks.with_data_type(RANK)))
    },
};

pub(crate) const RANKED_PARTITION: Builtin = Builtin {
    name: "ranked_partition",
    usage: USAGE,
    nulls: NullResult::OnlyForNull,
    types: |given| fixed(given, &[RANK], Int32),
    compute: |arguments| {
        let ranks = arguments[0].as_primitive::<Decimal256Type>();
        Ok(Arc::<Int32Array>::new(ranks.unary(|rank| (rank.to_parts().0 >> 1) as i32)))
    },
};

/// It is NULL for a tombstone.
pub(crate) const RANKED_OFFSET: Builtin = Builtin {
    name: "ranked_offset",
    usage: USAGE,
    nulls: NullResult::ForAnyInput,
    types: |given| fixed(given, &[RANK], Int64),
    compute: |arguments| {
        let offset = |(low, _): (u128, i128)| (low & 1 == 1).then_some((low >> 33) as i64);
        let ranks = arguments[0].as_primitive::<Decimal256Type>();
        Ok(Arc::<Int64Array>::new(ranks.unary_opt(|rank| offset(rank.to_parts()))))
    },
};
