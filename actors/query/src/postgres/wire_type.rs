//! PostgreSQL's types, and which of them stands for each type of Arrow.

use datafusion::arrow::datatypes::DataType;

macro_rules! scalars {
    ($($variant:ident: $oid:literal $array_oid:literal $bytes:literal $name:literal $sql:literal,)*) => {
        /// A type of PostgreSQL that is no array.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum PostgresScalar {
            $(#[doc = concat!("`", $sql, "`.")] $variant,)*
        }

        const FACTS: &[TypeFacts] = &[$(TypeFacts {
            scalar: PostgresScalar::$variant, oid: $oid, array_oid: $array_oid, bytes: $bytes, name: $name, sql: $sql,
        },)*];
    };
}

scalars! {
    Boolean: 16 1000 1 "bool" "boolean",
    Bytes: 17 1001 0 "bytea" "bytea",
    BigInt: 20 1016 8 "int8" "bigint",
    SmallInt: 21 1005 2 "int2" "smallint",
    Integer: 23 1007 4 "int4" "integer",
    Text: 25 1009 0 "text" "text",
    Oid: 26 1028 4 "oid" "oid",
    Json: 114 199 0 "json" "json",
    Real: 700 1021 4 "float4" "real",
    Double: 701 1022 8 "float8" "double precision",
    Varchar: 1043 1015 0 "varchar" "character varying",
    Date: 1082 1182 4 "date" "date",
    Time: 1083 1183 8 "time" "time without time zone",
    Timestamp: 1114 1115 8 "timestamp" "timestamp without time zone",
    TimestampTz: 1184 1185 8 "timestamptz" "timestamp with time zone",
    Interval: 1186 1187 16 "interval" "interval",
    Numeric: 1700 1231 0 "numeric" "numeric",
    Uuid: 2950 2951 16 "uuid" "uuid",
    Jsonb: 3802 3807 0 "jsonb" "jsonb",
}

struct TypeFacts {
    scalar: PostgresScalar,
    oid: u32,
    array_oid: u32,
    /// 0 if the size varies.
    bytes: i16,
    name: &'static str,
    sql: &'static str,
}

/// A type of PostgreSQL.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PostgresType {
    /// The type itself, or that of its items.
    pub scalar: PostgresScalar,
    /// True for an array of one dimension.
    pub is_array: bool,
}

impl From<PostgresScalar> for PostgresType {
    fn from(scalar: PostgresScalar) -> PostgresType {
        PostgresType { scalar, is_array: false }
    }
}

impl PostgresType {
    /// All types.
    pub fn all() -> impl Iterator<Item = PostgresType> {
        FACTS.iter().flat_map(|facts| {
            [false, true].map(|is_array| PostgresType { scalar: facts.scalar, is_array })
        })
    }

    /// The type in which a client gets such values.
    pub fn of(arrow: &DataType) -> PostgresType {
        PostgresType::from(match arrow {
            DataType::Boolean => PostgresScalar::Boolean,
            DataType::Int8 | DataType::UInt8 | DataType::Int16 => PostgresScalar::SmallInt,
            DataType::UInt16 | DataType::Int32 => PostgresScalar::Integer,
            DataType::UInt32 | DataType::Int64 | DataType::UInt64 => PostgresScalar::BigInt,
            DataType::Float16 | DataType::Float32 => PostgresScalar::Real,
            DataType::Float64 => PostgresScalar::Double,
            DataType::Date32 | DataType::Date64 => PostgresScalar::Date,
            DataType::Time32(_) | DataType::Time64(_) => PostgresScalar::Time,
            DataType::Timestamp(_, None) => PostgresScalar::Timestamp,
            DataType::Timestamp(_, Some(_)) => PostgresScalar::TimestampTz,
            DataType::Duration(_) | DataType::Interval(_) => PostgresScalar::Interval,
            DataType::Dictionary(_, values) => return PostgresType::of(values),
            DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _)
                if !item.data_type().is_nested() =>
            {
                return PostgresType { is_array: true, ..PostgresType::of(item.data_type()) };
            }
            _ if arrow.is_decimal() => PostgresScalar::Numeric,
            _ if arrow.is_binary() => PostgresScalar::Bytes,
            _ if arrow.is_nested() => PostgresScalar::Json,
            _ => PostgresScalar::Text,
        })
    }

    /// PostgreSQL's type modifier: the precision and scale of a decimal, or -1.
    pub fn modifier_of(arrow: &DataType) -> i32 {
        match *arrow {
            DataType::Decimal128(precision, scale @ 0..) => {
                (i32::from(precision) << 16 | i32::from(scale)) + 4
            }
            _ => -1,
        }
    }

    /// The type with this object id.
    pub fn from_oid(oid: u32) -> Option<PostgresType> {
        PostgresType::all().find(|kind| kind.oid() == oid)
    }

    /// Its object id.
    pub fn oid(self) -> u32 {
        if self.is_array { self.facts().array_oid } else { self.facts().oid }
    }

    /// The size of its values, or -1 if that varies.
    pub fn bytes(self) -> i16 {
        if self.is_array || self.facts().bytes == 0 { -1 } else { self.facts().bytes }
    }

    /// Its name in SQL.
    pub fn sql_name(self) -> String {
        format!("{}{}", self.facts().sql, if self.is_array { "[]" } else { "" })
    }

    /// Its name in `pg_type`.
    pub(crate) fn catalog_name(self) -> String {
        format!("{}{}", if self.is_array { "_" } else { "" }, self.facts().name)
    }

    fn facts(self) -> &'static TypeFacts {
        &FACTS[self.scalar as usize]
    }
}
