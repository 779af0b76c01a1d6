//! Functions of numbers.

use super::{Builtin, NullResult, each_row, fixed};
use datafusion::arrow::array::{ArrayRef, AsArray, Decimal128Array, Int32Array, StringArray};
use datafusion::arrow::datatypes::{DataType, Float64Type, Int64Type};
use datafusion::common::{exec_datafusion_err, exec_err};
use datafusion::error::Result;
use std::sync::Arc;

pub(super) const ALL: &[Builtin] = &[TO_DECIMAL, WIDTH_BUCKET, ONLY_ROW, SIZE_PRETTY];

/// Keeps the digits with which a `DOUBLE` is shown. Arrow's cast makes 4321.069999999999488 of 4321.07.
pub(crate) const TO_DECIMAL: Builtin = Builtin {
    name: "to_decimal",
    usage: "to_decimal takes a DOUBLE, and a DECIMAL of the wanted type",
    nulls: NullResult::OnlyForNull,
    types: |given| match given {
        [DataType::Float64, wanted @ DataType::Decimal128(..)] => {
            Some((given.to_vec(), wanted.clone()))
        }
        _ => None,
    },
    compute: to_decimal,
};

const WIDTH_BUCKET: Builtin = Builtin {
    name: "width_bucket",
    usage: "width_bucket takes a number, two bounds, and the number of buckets",
    nulls: NullResult::OnlyForNull,
    types: |given| fixed(given, &[const { DataType::Float64 }; 4], DataType::Int32),
    compute: width_bucket,
};

const SIZE_PRETTY: Builtin = Builtin {
    name: "pg_size_pretty",
    usage: "pg_size_pretty takes a number of bytes",
    nulls: NullResult::OnlyForNull,
    types: |given| fixed(given, &[DataType::Int64], DataType::Utf8),
    compute: |arguments| {
        let text = |bytes: i64| {
            let units = ["bytes", "kB", "MB", "GB", "TB", "PB"].into_iter().zip(0..);
            let mut sizes =
                units.map(|(unit, power)| ((bytes as f64 / 1_024_f64.powi(power)).round(), unit));
            sizes
                .find(|(size, _)| size.abs() < 10_240.0)
                .map(|(size, unit)| format!("{size} {unit}"))
        };
        let sizes = arguments[0].as_primitive::<Int64Type>();
        Ok(Arc::<StringArray>::new(each_row(arguments, |row| Ok(text(sizes.value(row))))?))
    },
};

/// Returns the value of a subquery, and checks the number of its rows.
pub(crate) const ONLY_ROW: Builtin = Builtin {
    name: "only_row",
    usage: "only_row takes a value and a count",
    nulls: NullResult::OnlyForNull,
    types: |given| fixed(given, &[given.first()?.clone(), DataType::Int64], given[0].clone()),
    compute: |arguments| match arguments[1]
        .as_primitive::<Int64Type>()
        .iter()
        .any(|rows| rows > Some(1))
    {
        true => exec_err!(
            "a subquery that stands for a value has several rows for one key; add ORDER BY … LIMIT 1"
        ),
        false => Ok(Arc::clone(&arguments[0])),
    },
};

fn to_decimal(arguments: &[ArrayRef]) -> Result<ArrayRef> {
    let wanted: &Decimal128Array = arguments[1].as_primitive();
    let (precision, scale) = (wanted.precision(), wanted.scale());
    let limit = 10_i128.pow(precision.into());
    let decimals: Decimal128Array =
        arguments[0].as_primitive::<Float64Type>().try_unary(|number| {
            let digits = scaled(number.abs(), scale.into()).filter(|digits| *digits < limit);
            let signed = digits.map(|digits| if number < 0.0 { -digits } else { digits });
            signed.ok_or_else(|| {
                exec_datafusion_err!("{number:?} does not fit DECIMAL({precision}, {scale})")
            })
        })?;
    Ok(Arc::new(decimals.with_precision_and_scale(precision, scale)?))
}

/// Multiplies the shortest decimal form of a positive number by a power of ten, and rounds half up.
fn scaled(number: f64, scale: i32) -> Option<i128> {
    if number.fract() == 0.0 && scale >= 0 {
        return (number as i128).checked_mul(10_i128.checked_pow(scale.unsigned_abs())?);
    }
    let text = format!("{number:e}");
    let (mantissa, exponent) = text.split_once('e')?;
    let digits = mantissa.bytes().filter(u8::is_ascii_digit);
    let shift = exponent.parse::<i32>().ok()? + scale + 1 - digits.clone().count() as i32;
    let digits = digits.fold(0, |sum, digit| sum * 10 + i128::from(digit - b'0'));
    match 10_i128.checked_pow(shift.unsigned_abs()) {
        factor if shift >= 0 => digits.checked_mul(factor?),
        divisor => Some(divisor.map_or(0, |divisor| (digits + divisor / 2) / divisor)),
    }
}

fn width_bucket(arguments: &[ArrayRef]) -> Result<ArrayRef> {
    let columns = [0, 1, 2, 3].map(|index| arguments[index].as_primitive::<Float64Type>());
    Ok(Arc::<Int32Array>::new(each_row(arguments, |row| {
        let [number, from, to, count] = columns.map(|column| column.value(row));
        let position = count * (number - from) / (to - from);
        if from == to || position.is_nan() || count < 1.0 || count.fract() != 0.0 {
            return exec_err!(
                "width_bucket needs two different bounds, and a whole number of buckets above 0"
            );
        }
        // A decimal on the border of two buckets may be just below it as a DOUBLE.
        Ok(Some(((position * (1.0 + 1e-14)).floor() + 1.0).clamp(0.0, count + 1.0) as i32))
    })?))
}
