//! Arithmetic on integers of any size, ratios and floats.

use super::Value;
use crate::machine::meter::{Meter, Raised};
use num_bigint::BigInt;
use num_integer::Integer;
use num_rational::BigRational;
use num_traits::{One, ToPrimitive, Zero};
use std::borrow::Cow;
use std::cmp::Ordering;
use triomphe::Arc;

/// Maximum size of an integer: 19,728 decimal digits. Multiplying and printing take more than
/// linear time, and cannot be interrupted.
pub(crate) const INTEGER_BITS_MAX: u64 = 65_536;
/// Maximum size of a numerator or a denominator. Every operation on ratios computes a greatest
/// common divisor, in quadratic time.
pub(crate) const RATIO_BITS_MAX: u64 = 4_096;
/// Text of this length cannot be an integer of allowed size, in any base.
const DIGITS_MAX: usize = INTEGER_BITS_MAX as usize + 2;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Arithmetic {
    Add,
    Subtract,
    Multiply,
    Divide,
    Quotient,
    Remainder,
    Modulo,
}

impl Arithmetic {
    fn name(self) -> &'static str {
        ["+", "-", "*", "/", "quot", "rem", "mod"][self as usize]
    }

    fn divides(self) -> bool {
        !matches!(self, Arithmetic::Add | Arithmetic::Subtract | Arithmetic::Multiply)
    }

    /// The result for two small integers, if it is a small integer.
    #[inline(always)]
    pub(crate) fn small(self, left: i64, right: i64) -> Option<i64> {
        match self {
            Arithmetic::Add => left.checked_add(right),
            Arithmetic::Subtract => left.checked_sub(right),
            Arithmetic::Multiply => left.checked_mul(right),
            Arithmetic::Divide => (left.checked_rem(right)? == 0).then(|| left / right),
            Arithmetic::Quotient => left.checked_div(right),
            Arithmetic::Remainder => left.checked_rem(right),
            Arithmetic::Modulo => {
                let rest = left.checked_rem(right)?;
                Some(if rest != 0 && (rest < 0) != (right < 0) { rest + right } else { rest })
            }
        }
    }

    #[inline(always)]
    pub(crate) fn apply(
        self,
        left: &Value,
        right: &Value,
        meter: &mut Meter,
    ) -> Result<Value, Raised> {
        match (left, right) {
            (Value::Int(a), Value::Int(b)) if let Some(result) = self.small(*a, *b) => {
                Ok(Value::Int(result))
            }
            (Value::Float(a), Value::Float(b)) => Ok(Value::Float(self.floats(*a, *b))),
            _ => self.general(left, right, meter),
        }
    }

    #[inline]
    fn floats(self, left: f64, right: f64) -> f64 {
        match self {
            Arithmetic::Add => left + right,
            Arithmetic::Subtract => left - right,
            Arithmetic::Multiply => left * right,
            Arithmetic::Divide => left / right,
            Arithmetic::Quotient => (left / right).trunc(),
            Arithmetic::Remainder => left % right,
            Arithmetic::Modulo => {
                let rest = left % right;
                if rest != 0.0 && (rest < 0.0) != (right < 0.0) { rest + right } else { rest }
            }
        }
    }

    #[inline(never)]
    fn general(self, left: &Value, right: &Value, meter: &mut Meter) -> Result<Value, Raised> {
        if !is_number(left) || !is_number(right) {
            return Err(not_numbers(self.name(), left, right));
        }
        let (left_words, right_words) = (words(left), words(right));
        if matches!(left, Value::Float(_)) || matches!(right, Value::Float(_)) {
            meter.charge(left_words + right_words - 2)?;
            let [a, b] = [left, right].map(|number| to_float(number).unwrap_or(f64::NAN));
            return Ok(Value::Float(self.floats(a, b)));
        }
        if self.divides() && matches!(right, Value::Int(0)) {
            return Err("divided by zero".into());
        }
        if let (Some(a), Some(b), false) = (to_big(left), to_big(right), self == Arithmetic::Divide)
        {
            let is_linear = matches!(self, Arithmetic::Add | Arithmetic::Subtract);
            let work = if is_linear { left_words + right_words } else { left_words * right_words };
            meter.charge(4 + (left_words + right_words + work) / 8)?;
            let (a, b) = (&*a, &*b);
            return from_big(match self {
                Arithmetic::Add => a + b,
                Arithmetic::Subtract => a - b,
                Arithmetic::Multiply => a * b,
                Arithmetic::Divide | Arithmetic::Quotient => a / b,
                Arithmetic::Remainder => a % b,
                Arithmetic::Modulo => a.mod_floor(b),
            });
        }
        meter.charge(16 + 4 * (left_words + right_words).pow(2))?;
        let (a, b) = (to_ratio(left), to_ratio(right));
        from_ratio(match self {
            Arithmetic::Add => a + b,
            Arithmetic::Subtract => a - b,
            Arithmetic::Multiply => a * b,
            Arithmetic::Divide => a / b,
            Arithmetic::Quotient => (a / b).trunc(),
            Arithmetic::Remainder => a % b,
            Arithmetic::Modulo => &a - (&a / &b).floor() * &b,
        })
    }
}

#[cold]
pub(crate) fn not_numbers(name: &str, left: &Value, right: &Value) -> Raised {
    let raised =
        Raised::from(format!("{name} needs numbers, not {} and {}", left.shown(), right.shown()));
    match [left, right].into_iter().find(|value| !is_number(value)) {
        Some(Value::Nil) => {
            raised.help("a missing key gives nil; `(get row :key 0)` has a default")
        }
        Some(text) if text.as_str().is_some() => {
            raised.help("`(! (parse-int text))` converts a string; `str` joins strings")
        }
        Some(result) if result.as_result().is_some() => {
            raised.help("`(? result default)` and `(! result)` take the value out of a result")
        }
        _ => raised,
    }
}

#[inline]
pub(crate) fn is_number(value: &Value) -> bool {
    matches!(value, Value::Int(_) | Value::Big(_) | Value::Ratio(_) | Value::Float(_))
}

/// The size of a number in words of 64 bits.
pub(crate) fn words(number: &Value) -> usize {
    let bits = match number {
        Value::Big(number) => number.bits(),
        Value::Ratio(ratio) => ratio.numer().bits() + ratio.denom().bits(),
        _ => 0,
    };
    1 + bits as usize / 64
}

pub(crate) fn to_float(number: &Value) -> Option<f64> {
    match number {
        Value::Int(number) => Some(*number as f64),
        Value::Float(number) => Some(*number),
        Value::Big(number) => number.to_f64(),
        Value::Ratio(ratio) => ratio.to_f64(),
        _ => None,
    }
}

pub(crate) fn to_big(number: &Value) -> Option<Cow<'_, BigInt>> {
    match number {
        Value::Int(number) => Some(Cow::Owned((*number).into())),
        Value::Big(number) => Some(Cow::Borrowed(number)),
        _ => None,
    }
}

/// The exact value of a finite number.
pub(crate) fn to_ratio(number: &Value) -> BigRational {
    match number {
        Value::Ratio(ratio) => BigRational::clone(ratio),
        Value::Float(float) => BigRational::from_float(*float).unwrap_or_else(BigRational::zero),
        _ => BigRational::from_integer(to_big(number).unwrap_or_default().into_owned()),
    }
}

pub(crate) fn too_large() -> Raised {
    Raised::memory(format!("an integer has more than {INTEGER_BITS_MAX} bits"))
        .help("use floats for numbers of this size")
}

pub(crate) fn from_big(number: BigInt) -> Result<Value, Raised> {
    match number.to_i64() {
        Some(small) => Ok(Value::Int(small)),
        None if number.bits() > INTEGER_BITS_MAX => Err(too_large()),
        // Clone to drop unused capacity, which the size of the value would not count.
        None => Ok(Value::Big(Arc::new(number.clone()))),
    }
}

/// The value of a ratio that is in lowest terms.
pub(crate) fn from_ratio(ratio: BigRational) -> Result<Value, Raised> {
    if ratio.denom().is_one() {
        return from_big(ratio.into_raw().0);
    }
    check_ratio(ratio.numer(), ratio.denom())?;
    Ok(Value::Ratio(Arc::new(ratio.clone())))
}

/// The value of a fraction from a source file or from encoded bytes.
pub(crate) fn from_fraction(numerator: BigInt, denominator: BigInt) -> Result<Value, Raised> {
    if denominator.is_zero() {
        return Err("divided by zero".into());
    }
    check_ratio(&numerator, &denominator)?;
    from_ratio(BigRational::new(numerator, denominator))
}

fn check_ratio(numerator: &BigInt, denominator: &BigInt) -> Result<(), Raised> {
    if numerator.bits().max(denominator.bits()) <= RATIO_BITS_MAX {
        return Ok(());
    }
    Err(Raised::memory(format!("a part of a ratio has more than {RATIO_BITS_MAX} bits"))
        .help("`(float x)` converts a ratio to a float"))
}

/// Parses digits without a sign. Returns `None` if the text has other characters.
pub(crate) fn parse_digits(digits: &str, radix: u32) -> Result<Option<BigInt>, Raised> {
    if digits.is_empty() || !digits.chars().all(|digit| digit.is_digit(radix)) {
        return Ok(None);
    }
    if digits.len() > DIGITS_MAX {
        return Err(too_large());
    }
    Ok(BigInt::parse_bytes(digits.as_bytes(), radix))
}

/// Compares two numbers exactly by their value. Returns `None` if one of them is NaN.
pub(crate) fn compare(left: &Value, right: &Value) -> Option<Ordering> {
    /// Integers up to this size are exact as floats.
    const EXACT: u64 = 1 << 53;
    match (left, right) {
        (Value::Int(a), Value::Int(b)) => Some(a.cmp(b)),
        (Value::Float(a), Value::Float(b)) => a.partial_cmp(b),
        (Value::Int(a), Value::Float(b)) if a.unsigned_abs() <= EXACT => (*a as f64).partial_cmp(b),
        (_, Value::Float(b)) if !b.is_finite() => 0.0.partial_cmp(b),
        (Value::Float(_), _) => compare(right, left).map(Ordering::reverse),
        _ if let (Some(a), Some(b)) = (to_big(left), to_big(right)) => Some(a.cmp(&b)),
        _ => {
            // The comparison of the library recurses once for each term of the continued fraction.
            let (a, b) = (to_ratio(left), to_ratio(right));
            Some((a.numer() * b.denom()).cmp(&(b.numer() * a.denom())))
        }
    }
}

/// One of `<`, `<=`, `==`, `>=` and `>`, as a bit for each accepted order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Comparison(u8);

impl Comparison {
    pub(crate) const LESS: Comparison = Comparison(0b001);
    pub(crate) const AT_MOST: Comparison = Comparison(0b011);
    pub(crate) const EQUAL: Comparison = Comparison(0b010);
    pub(crate) const AT_LEAST: Comparison = Comparison(0b110);
    pub(crate) const GREATER: Comparison = Comparison(0b100);
    const NAMES: [(&str, Comparison); 5] = [
        ("<", Comparison::LESS),
        ("<=", Comparison::AT_MOST),
        ("==", Comparison::EQUAL),
        (">=", Comparison::AT_LEAST),
        (">", Comparison::GREATER),
    ];

    pub(crate) fn named(name: &str) -> Option<Comparison> {
        Comparison::NAMES.iter().find(|(known, _)| *known == name).map(|(_, found)| *found)
    }

    #[inline(always)]
    pub(crate) fn integers(self, left: i64, right: i64) -> bool {
        if left < right {
            self.0 & 0b001 != 0
        } else if left > right {
            self.0 & 0b100 != 0
        } else {
            self.0 & 0b010 != 0
        }
    }

    #[inline(never)]
    pub(crate) fn test(
        self,
        left: &Value,
        right: &Value,
        meter: &mut Meter,
    ) -> Result<bool, Raised> {
        if !is_number(left) || !is_number(right) {
            let name = Comparison::NAMES.iter().find(|(_, known)| *known == self);
            let raised = not_numbers(name.map_or("", |(name, _)| name), left, right);
            return Err(match left.as_str().and(right.as_str()) {
                Some(_) => raised.help("`(compare a b)` orders any two values"),
                None => raised,
            });
        }
        if left.is_shared() || right.is_shared() {
            meter.charge(8 + words(left) * words(right) / 8)?;
        }
        Ok(compare(left, right).is_some_and(|order| self.integers(order as i64, 0)))
    }
}
