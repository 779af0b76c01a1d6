//! Packs what `latest` needs of a record into one number, so that `max` finds the newest record of a key.
//!
//! ```text
//!   rank in a partition    offset │ has a value │ time
//!   rank in a log          time │ offset │ partition │ has a value
//! ```

use super::{Builtin, NullResult, each_row, fixed};
use datafusion::arrow::array::{AsArray, Decimal128Array, Decimal256Array, Int32Array, Int64Array};
use datafusion::arrow::datatypes::DataType::{self, Boolean, Int32, Int64};
use datafusion::arrow::datatypes::{Decimal128Type, Decimal256Type, Int32Type, Int64Type, i256};
use std::sync::Arc;

const IN_PARTITION: DataType = DataType::Decimal128(38, 0);
const IN_LOG: DataType = DataType::Decimal256(76, 0);
const USAGE: &str = "only the views of the schema latest use this function";

pub(super) const ALL: &[Builtin] =
    &[RANK_IN_PARTITION, RANK_IN_LOG, RANKED_PARTITION, RANKED_OFFSET];

/// Takes the offset, whether the record has a value, and its time.
pub(crate) const RANK_IN_PARTITION: Builtin = Builtin {
    name: "rank_in_partition",
    usage: USAGE,
    nulls: NullResult::OnlyForNull,
    types: |given| fixed(given, &[Int64, Boolean, Int64], IN_PARTITION),
    compute: |arguments| {
        let [offsets, times] = [0, 2].map(|at| arguments[at].as_primitive::<Int64Type>());
        let has_value = arguments[1].as_boolean();
        let ranks: Decimal128Array = each_row(arguments, |row| {
            let place = i128::from(offsets.value(row)) << 1 | i128::from(has_value.value(row));
            Ok(Some(place << 64 | i128::from(times.value(row).cast_unsigned())))
        })?;
        Ok(Arc::new(ranks.with_data_type(IN_PARTITION)))
    },
};

/// Takes a rank in a partition, and the partition.
pub(crate) const RANK_IN_LOG: Builtin = Builtin {
    name: "rank_in_log",
    usage: USAGE,
    nulls: NullResult::OnlyForNull,
    types: |given| fixed(given, &[IN_PARTITION, Int32], IN_LOG),
    compute: |arguments| {
        let ranks = arguments[0].as_primitive::<Decimal128Type>();
        let partitions = arguments[1].as_primitive::<Int32Type>();
        let ranks: Decimal256Array = each_row(arguments, |row| {
            let (place, time) = (ranks.value(row).cast_unsigned() >> 64, ranks.value(row) as i64);
            let partition = u128::from(partitions.value(row).cast_unsigned());
            Ok(Some(i256::from_parts(place >> 1 << 33 | partition << 1 | place & 1, time.into())))
        })?;
        Ok(Arc::new(ranks.with_data_type(IN_LOG)))
    },
};

pub(crate) const RANKED_PARTITION: Builtin = Builtin {
    name: "ranked_partition",
    usage: USAGE,
    nulls: NullResult::OnlyForNull,
    types: |given| fixed(given, &[IN_LOG], Int32),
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
    types: |given| fixed(given, &[IN_LOG], Int64),
    compute: |arguments| {
        let offset = |(low, _): (u128, i128)| (low & 1 == 1).then_some((low >> 33) as i64);
        let ranks = arguments[0].as_primitive::<Decimal256Type>();
        Ok(Arc::<Int64Array>::new(ranks.unary_opt(|rank| offset(rank.to_parts()))))
    },
};
