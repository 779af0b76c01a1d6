//! Converts between decimal digits and numbers without losing digits.

use super::{Value, number};
use num_bigint::BigInt;
use num_integer::Integer;
use num_rational::BigRational;
use num_traits::{One, Signed, Zero};

/// The maximum number of digits of a decimal, and its maximum exponent. Such a number fits into a
/// ratio.
const DIGITS_MAX: usize = 600;

/// A decimal without its sign: `digits` · 10^`exponent`. The digits have no zeros at their ends.
#[derive(PartialEq, Eq)]
struct Decimal {
    digits: String,
    exponent: i64,
}

impl Decimal {
    /// Takes a number in the syntax of JSON apart.
    fn parse(text: &str) -> Option<Decimal> {
        let text = text.trim_start_matches('-');
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let all = [whole, fraction].concat();
        let digits = all.trim_end_matches('0');
        if digits.is_empty() {
            return Some(Decimal { digits: String::new(), exponent: 0 });
        }
        let shift = (all.len() - digits.len()) as i64 - fraction.len() as i64;
        let exponent = exponent.parse::<i64>().ok()?.checked_add(shift)?;
        Some(Decimal { digits: digits.trim_start_matches('0').to_owned(), exponent })
    }

    /// The shortest digits that read as this finite float.
    fn of_float(float: f64) -> Decimal {
        Decimal::parse(&format!("{float:e}")).expect("a float has a small exponent")
    }

    fn to_ratio(&self, is_negative: bool) -> Option<BigRational> {
        if self.digits.len() > DIGITS_MAX || self.exponent.unsigned_abs() > DIGITS_MAX as u64 {
            return None;
        }
        let digits: BigInt = self.digits.parse().unwrap_or_default();
        let power = BigRational::from(BigInt::from(10)).pow(self.exponent as i32);
        Some(BigRational::from(if is_negative { -digits } else { digits }) * power)
    }
}

/// Reads a JSON number with a point or an exponent. It is a float if that is written with the same
/// digits, and otherwise exact. `None` if it has too many digits.
pub(super) fn read(text: &str) -> Option<Value> {
    let float: f64 = text.parse().ok().filter(|float: &f64| float.is_finite())?;
    // A float keeps 15 digits.
    if text.len() <= 16 && !text.contains(['e', 'E']) {
        return Some(Value::Float(float));
    }
    let decimal = Decimal::parse(text)?;
    // C writes every float with 17 digits, such as 0.10000000000000001.
    let is_from_c = || Decimal::parse(&format!("{float:.16e}")).is_some_and(|long| long == decimal);
    if decimal == Decimal::of_float(float) || decimal.digits.len() == 17 && is_from_c() {
        return Some(Value::Float(float));
    }
    number::from_ratio(decimal.to_ratio(text.starts_with('-'))?).ok()
}

impl Value {
    /// Reads a decimal of SQL. It is a float if that is written with the same digits, and otherwise exact.
    pub fn from_decimal(text: &str) -> Option<Value> {
        let (float, decimal) = (text.parse::<f64>().ok()?, Decimal::parse(text)?);
        if float.is_finite() && decimal == Decimal::of_float(float) {
            return Some(Value::Float(float));
        }
        number::from_ratio(decimal.to_ratio(text.starts_with('-'))?).ok()
    }
}

/// The exact decimal digits of a ratio, if they terminate and a float would lose some of them.
pub(super) fn exact_digits(ratio: &BigRational, nearest: f64) -> Option<String> {
    let twos = ratio.denom().trailing_zeros()?;
    let (mut rest, mut fives) = (ratio.denom() >> twos, 0);
    while let (quotient, remainder) = rest.div_rem(&BigInt::from(5))
        && remainder.is_zero()
    {
        (rest, fives) = (quotient, fives + 1);
    }
    let places = twos.max(fives) as usize;
    let text = (rest.is_one() && places <= DIGITS_MAX).then(|| rounded_digits(ratio, places))?;
    (Decimal::parse(&text)? != Decimal::of_float(nearest)).then_some(text)
}

/// The digits of a ratio that `json/read` has probably made of a long decimal.
pub(super) fn long_decimal(ratio: &BigRational) -> Option<String> {
    let nearest = num_traits::ToPrimitive::to_f64(ratio).filter(|float| float.is_finite())?;
    (ratio.denom() % 5_u8).is_zero().then(|| exact_digits(ratio, nearest))?
}

/// Formats a finite number with `places` digits after the point, and rounds halves away from zero.
/// A float is rounded as it is printed, so 1.005 becomes 1.01.
pub(crate) fn fixed_digits(value: &Value, places: usize) -> String {
    let exact = match value {
        Value::Float(float) => Decimal::of_float(*float).to_ratio(*float < 0.0),
        _ => None,
    };
    rounded_digits(&exact.unwrap_or_else(|| number::to_ratio(value)), places)
}

fn rounded_digits(ratio: &BigRational, places: usize) -> String {
    let scaled = ratio.numer().abs() * BigInt::from(10).pow(places as u32);
    let rounded: BigInt = (scaled * 2 + ratio.denom()) / (ratio.denom() * 2);
    let digits = format!("{rounded:0>width$}", width = places + 1);
    let (whole, fraction) = digits.split_at(digits.len() - places);
    let sign = if ratio.is_negative() { "-" } else { "" };
    format!("{sign}{whole}{}{fraction}", if places > 0 { "." } else { "" })
}
