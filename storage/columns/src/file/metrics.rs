//! The counts and bounds of a whole column file, as Iceberg's manifests have them.

use super::RowGroupFacts;
use arrow::array::{ArrayRef, AsArray};
use arrow::compute::{cast, max, min};
use arrow::datatypes::{DataType, Float64Type};
use arrow::error::ArrowError;
use parquet::basic::{ConvertedType, Type};
use parquet::file::metadata::{ColumnChunkMetaData, ParquetMetaData};
use parquet::file::statistics::Statistics;
use serde::{Deserialize, Serialize};

/// Describes a column that is not nested.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ColumnMetrics {
    pub(crate) field_id: u64,
    pub(crate) bytes: u64,
    pub(crate) nulls: Option<u64>,
    pub(crate) nans: Option<u64>,
    /// The lower and the upper bound, in Iceberg's encoding of single values.
    pub(crate) bounds: Option<[Vec<u8>; 2]>,
}

/// The statistics of a float column. The writer turns Parquet's own statistics off for floats.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct FloatFacts {
    nulls: u64,
    nans: u64,
    /// The bits of the least and the greatest value as doubles.
    extremes: Option<(u64, u64)>,
}

impl FloatFacts {
    pub(super) fn add(&mut self, column: &ArrayRef) -> Result<(), ArrowError> {
        let doubles = cast(column, &DataType::Float64)?;
        let doubles = doubles.as_primitive::<Float64Type>();
        *self = self.merge(FloatFacts {
            nulls: column.null_count() as u64,
            nans: doubles.iter().flatten().filter(|it| it.is_nan()).count() as u64,
            extremes: min(doubles).map(f64::to_bits).zip(max(doubles).map(f64::to_bits)),
        });
        Ok(())
    }

    fn merge(self, other: FloatFacts) -> FloatFacts {
        let all = [self, other].into_iter().flat_map(|it| it.extremes).flat_map(<[u64; 2]>::from);
        let order = |a: &u64, b: &u64| f64::from_bits(*a).total_cmp(&f64::from_bits(*b));
        let extremes = all.clone().min_by(order).zip(all.max_by(order));
        FloatFacts { nulls: self.nulls + other.nulls, nans: self.nans + other.nans, extremes }
    }

    /// A column with NaN has none, because readers disagree about its place among the numbers.
    fn bounds(self, kind: Type) -> Option<[Bound; 2]> {
        let extremes =
            <[u64; 2]>::from(self.extremes.filter(|_| self.nans == 0)?).map(f64::from_bits);
        Some(extremes.map(|it| {
            if kind == Type::FLOAT { Bound::Float(it as f32) } else { Bound::Double(it) }
        }))
    }
}

#[derive(PartialEq, PartialOrd)]
enum Bound {
    Boolean(bool),
    Int(i32),
    Long(i64),
    Float(f32),
    Double(f64),
    Decimal(i128),
    Bytes(Vec<u8>),
}

pub(super) fn of_columns(file: &ParquetMetaData, groups: &[RowGroupFacts]) -> Vec<ColumnMetrics> {
    let schema = file.file_metadata().schema_descr();
    let of_leaf = |leaf: usize| {
        let chunks = || file.row_groups().iter().map(|group| group.column(leaf));
        let position = schema.get_column_root_idx(leaf);
        let floats = groups.iter().map(|group| group.floats.get(&position).copied());
        let floats = floats.reduce(|all, next| Some(all?.merge(next?))).flatten();
        let filled = chunks().filter(|chunk| null_count(chunk) != Some(chunk.num_values() as u64));
        let bounds = filled.map(bounds_of).reduce(|all, next| Some(widen(all?, next?))).flatten();
        ColumnMetrics {
            field_id: schema.get_column_root(leaf).get_basic_info().id() as u64,
            bytes: chunks().map(|chunk| chunk.compressed_size() as u64).sum(),
            nulls: floats.map(|it| it.nulls).or_else(|| chunks().map(null_count).sum()),
            nans: floats.map(|it| it.nans),
            bounds: bounds
                .or_else(|| floats?.bounds(schema.column(leaf).physical_type()))
                .map(|bounds| bounds.map(Bound::encode)),
        }
    };
    let leaves = 0..schema.num_columns();
    leaves.filter(|leaf| schema.get_column_root(*leaf).is_primitive()).map(of_leaf).collect()
}

fn null_count(chunk: &ColumnChunkMetaData) -> Option<u64> {
    chunk.statistics()?.null_count_opt()
}

fn bounds_of(chunk: &ColumnChunkMetaData) -> Option<[Bound; 2]> {
    macro_rules! both {
        ($of:ident) => {
            [$of.min_opt()?, $of.max_opt()?]
        };
    }
    let is_decimal = chunk.column_descr().converted_type() == ConvertedType::DECIMAL;
    Some(match chunk.statistics()? {
        Statistics::Int32(of) if is_decimal => both!(of).map(|it| Bound::Decimal((*it).into())),
        Statistics::Int64(of) if is_decimal => both!(of).map(|it| Bound::Decimal((*it).into())),
        Statistics::FixedLenByteArray(of) => both!(of).map(|it| {
            let sign = -i128::from(it.data().first().is_some_and(|byte| *byte >= 0x80));
            Bound::Decimal(it.data().iter().fold(sign, |all, byte| all << 8 | i128::from(*byte)))
        }),
        Statistics::Boolean(of) => both!(of).map(|it| Bound::Boolean(*it)),
        Statistics::Int32(of) => both!(of).map(|it| Bound::Int(*it)),
        Statistics::Int64(of) => both!(of).map(|it| Bound::Long(*it)),
        Statistics::ByteArray(of) => both!(of).map(|it| Bound::Bytes(it.data().to_vec())),
        Statistics::Int96(_) | Statistics::Float(_) | Statistics::Double(_) => return None,
    })
}

fn widen([lower, upper]: [Bound; 2], [least, greatest]: [Bound; 2]) -> [Bound; 2] {
    [if least < lower { least } else { lower }, if greatest > upper { greatest } else { upper }]
}

impl Bound {
    fn encode(self) -> Vec<u8> {
        match self {
            Bound::Boolean(value) => vec![value.into()],
            Bound::Int(value) => value.to_le_bytes().into(),
            Bound::Long(value) => value.to_le_bytes().into(),
            Bound::Float(value) => value.to_le_bytes().into(),
            Bound::Double(value) => value.to_le_bytes().into(),
            // The fewest bytes that still have the sign.
            Bound::Decimal(value) => {
                let sign_bits = value.leading_zeros().max(value.leading_ones());
                value.to_be_bytes()[(sign_bits as usize - 1) / 8..].into()
            }
            Bound::Bytes(bytes) => bytes,
        }
    }
}
