//! The counts and bounds of a whole column file, as Iceberg's manifests have them.

use super::RowGroupFacts;
use parquet::basic::ConvertedType;
use parquet::file::metadata::{ColumnChunkMetaData, ParquetMetaData};
use parquet::file::statistics::Statistics;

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
        let nans: Option<u64> = groups.iter().map(|group| group.nans.get(&position)).sum();
        // Parquet's bounds leave NaN out, but some readers sort it above all numbers.
        let covers_all = |[lower, _]: &[Bound; 2]| {
            !matches!(lower, Bound::Float(_) | Bound::Double(_)) || nans == Some(0)
        };
        let filled = chunks().filter(|chunk| null_count(chunk) != Some(chunk.num_values() as u64));
        let bounds = filled.map(bounds_of).reduce(|all, next| Some(widen(all?, next?))).flatten();
        ColumnMetrics {
            field_id: schema.get_column_root(leaf).get_basic_info().id() as u64,
            bytes: chunks().map(|chunk| chunk.compressed_size() as u64).sum(),
            nulls: chunks().map(null_count).sum(),
            nans,
            bounds: bounds.filter(covers_all).map(|bounds| bounds.map(Bound::encode)),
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
        Statistics::Float(of) => both!(of).map(|it| Bound::Float(*it)),
        Statistics::Double(of) => both!(of).map(|it| Bound::Double(*it)),
        Statistics::ByteArray(of) => both!(of).map(|it| Bound::Bytes(it.data().to_vec())),
        Statistics::Int96(_) => return None,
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
