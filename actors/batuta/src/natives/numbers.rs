//! Arithmetic, comparisons of numbers, and `math/`.

use super::{MANY, Native, Outcome, pure};
use crate::machine::meter::Meter;
use crate::value::Value;
use crate::value::number::{self, Arithmetic, Comparison, INTEGER_BITS_MAX};
use num_rational::BigRational;
use num_traits::Signed;

#[rustfmt::skip]
pub(super) static NATIVES: &[Native] = &[
    pure("+", (0, MANY), "(+ numbers…)\nThe sum.", |a, m| fold(Arithmetic::Add, 0, a, m)),
    pure("-", (1, MANY), "(- number numbers…)\nThe difference, or the negation of one number.", subtract),
    pure("*", (0, MANY), "(* numbers…)\nThe product.", |a, m| fold(Arithmetic::Multiply, 1, a, m)),
    pure("/", (1, MANY), "(/ number numbers…)\nThe quotient. It is a ratio if integers do not divide.", |a, m| fold(Arithmetic::Divide, 1, a, m)),
    pure("quot", (2, 2), "(quot a b)\nThe quotient, rounded towards zero.", |a, m| Arithmetic::Quotient.apply(&a[0], &a[1], m)),
    pure("rem", (2, 2), "(rem a b)\nThe remainder, with the sign of a.", |a, m| Arithmetic::Remainder.apply(&a[0], &a[1], m)),
    pure("mod", (2, 2), "(mod a b)\nThe remainder, with the sign of b.", |a, m| Arithmetic::Modulo.apply(&a[0], &a[1], m)),
    pure("inc", (1, 1), "(inc number)\nThe number plus 1.", |a, m| Arithmetic::Add.apply(&a[0], &Value::Int(1), m)),
    pure("dec", (1, 1), "(dec number)\nThe number minus 1.", |a, m| Arithmetic::Subtract.apply(&a[0], &Value::Int(1), m)),
    pure("abs", (1, 1), "(abs number)\nThe number without its sign.", absolute),
    pure("min", (1, MANY), "(min numbers…)\nThe least number.", |a, m| extreme(Comparison::LESS, a, m)),
    pure("max", (1, MANY), "(max numbers…)\nThe greatest number.", |a, m| extreme(Comparison::GREATER, a, m)),
    pure("==", (1, MANY), "(== numbers…)\nWhether the numbers have the same value: (== 1 1.0) is true.", |a, m| chain(Comparison::EQUAL, a, m)),
    pure("<", (1, MANY), "(< numbers…)\nWhether the numbers increase.", |a, m| chain(Comparison::LESS, a, m)),
    pure("<=", (1, MANY), "(<= numbers…)\nWhether the numbers never decrease.", |a, m| chain(Comparison::AT_MOST, a, m)),
    pure(">", (1, MANY), "(> numbers…)\nWhether the numbers decrease.", |a, m| chain(Comparison::GREATER, a, m)),
    pure(">=", (1, MANY), "(>= numbers…)\nWhether the numbers never increase.", |a, m| chain(Comparison::AT_LEAST, a, m)),
    pure("zero?", (1, 1), "(zero? number)\nWhether the number is 0.", |a, m| sign(Comparison::EQUAL, &a[0], m).map(Value::Bool)),
    pure("pos?", (1, 1), "(pos? number)\nWhether the number is greater than 0.", |a, m| sign(Comparison::GREATER, &a[0], m).map(Value::Bool)),
    pure("neg?", (1, 1), "(neg? number)\nWhether the number is less than 0.", |a, m| sign(Comparison::LESS, &a[0], m).map(Value::Bool)),
    pure("odd?", (1, 1), "(odd? integer)\nWhether 2 does not divide the integer.", |a, m| is_odd(&a[0], m).map(Value::Bool)),
    pure("even?", (1, 1), "(even? integer)\nWhether 2 divides the integer.", |a, m| is_odd(&a[0], m).map(|odd| Value::Bool(!odd))),
    pure("int", (1, 1), "(int number)\nThe integer towards zero.", |a, m| rounded(&a[0], f64::trunc, BigRational::trunc, m)),
    pure("float", (1, 1), "(float number)\nThe nearest float.", |a, m| of_float(&a[0], |x| x, m)),
    pure("bit-and", (2, MANY), "(bit-and integers…)\nThe bits that all integers of 64 bits have.", |a, m| bitwise(|x, y| x & y, a, m)),
    pure("bit-or", (2, MANY), "(bit-or integers…)\nThe bits that any integer of 64 bits has.", |a, m| bitwise(|x, y| x | y, a, m)),
    pure("bit-xor", (2, MANY), "(bit-xor integers…)\nThe bits that an odd number of the integers of 64 bits have.", |a, m| bitwise(|x, y| x ^ y, a, m)),
    pure("bit-not", (1, 1), "(bit-not integer)\nThe integer of 64 bits with all bits inverted.", |a, m| Ok(Value::Int(!m.integer(&a[0])?))),
    pure("bit-shift-left", (2, 2), "(bit-shift-left integer n)\nShifts 64 bits to the left by n modulo 64.", |a, m| bitwise(|x, n| x << (n & 63), a, m)),
    pure("bit-shift-right", (2, 2), "(bit-shift-right integer n)\nShifts 64 bits to the right by n modulo 64, and keeps the sign.", |a, m| bitwise(|x, n| x >> (n & 63), a, m)),
    pure("math/floor", (1, 1), "(math/floor number)\nThe next integer downwards.", |a, m| rounded(&a[0], f64::floor, BigRational::floor, m)),
    pure("math/ceil", (1, 1), "(math/ceil number)\nThe next integer upwards.", |a, m| rounded(&a[0], f64::ceil, BigRational::ceil, m)),
    pure("math/round", (1, 2), "(math/round number places?)\nThe nearest integer, or a float with so many decimal places. Halves go away from zero.", round),
    pure("math/sqrt", (1, 1), "(math/sqrt number)\nThe square root, as a float.", |a, m| of_float(&a[0], f64::sqrt, m)),
    pure("math/log", (1, 1), "(math/log number)\nThe natural logarithm.", |a, m| of_float(&a[0], f64::ln, m)),
    pure("math/exp", (1, 1), "(math/exp number)\nThe power of e.", |a, m| of_float(&a[0], f64::exp, m)),
    pure("math/pow", (2, 2), "(math/pow base exponent)\nThe power. It is exact for an exact base and an integer exponent.", power),
];

fn fold(operation: Arithmetic, neutral: i64, arguments: &[Value], meter: &mut Meter) -> Outcome {
    match arguments {
        [left, right] => operation.apply(left, right, meter),
        [] => Ok(Value::Int(neutral)),
        [only] => operation.apply(&Value::Int(neutral), checked(only, meter)?, meter),
        [first, others @ ..] => {
            meter.charge(others.len() / 4)?;
            others
                .iter()
                .try_fold(first.clone(), |result, next| operation.apply(&result, next, meter))
        }
    }
}

fn bitwise(combine: fn(i64, i64) -> i64, arguments: &[Value], meter: &mut Meter) -> Outcome {
    meter.charge(arguments.len() / 4)?;
    let next = |bits, value| Ok(combine(bits, meter.integer(value)?));
    arguments[1..].iter().try_fold(meter.integer(&arguments[0])?, next).map(Value::Int)
}

fn checked<'v>(value: &'v Value, meter: &Meter) -> Outcome<&'v Value> {
    if number::is_number(value) { Ok(value) } else { Err(meter.needs("a number", value)) }
}

fn subtract(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    match arguments {
        [Value::Float(number)] => Ok(Value::Float(-*number)),
        _ => fold(Arithmetic::Subtract, 0, arguments, meter),
    }
}

fn sign(comparison: Comparison, value: &Value, meter: &mut Meter) -> Outcome<bool> {
    comparison.test(checked(value, meter)?, &Value::Int(0), meter)
}

fn absolute(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    match &arguments[0] {
        Value::Float(number) => Ok(Value::Float(number.abs())),
        number if sign(Comparison::LESS, number, meter)? => subtract(arguments, meter),
        number => Ok(number.clone()),
    }
}

fn extreme(better: Comparison, arguments: &[Value], meter: &mut Meter) -> Outcome {
    meter.charge(arguments.len() / 4)?;
    let mut best = checked(&arguments[0], meter)?;
    for next in &arguments[1..] {
        let is_nan = matches!(next, Value::Float(number) if number.is_nan());
        if better.test(checked(next, meter)?, best, meter)? || is_nan {
            best = next;
        }
    }
    Ok(best.clone())
}

fn chain(comparison: Comparison, arguments: &[Value], meter: &mut Meter) -> Outcome {
    match arguments {
        [Value::Int(left), Value::Int(right)] => {
            return Ok(Value::Bool(comparison.integers(*left, *right)));
        }
        [only] => _ = checked(only, meter)?,
        _ => meter.charge(arguments.len() / 4)?,
    }
    let mut holds = true;
    for pair in arguments.windows(2) {
        holds &= comparison.test(&pair[0], &pair[1], meter)?;
    }
    Ok(Value::Bool(holds))
}

fn is_odd(value: &Value, meter: &Meter) -> Outcome<bool> {
    match value {
        Value::Big(number) => Ok(number.magnitude().bit(0)),
        _ => Ok(meter.integer(value)? & 1 == 1),
    }
}

fn of_float(value: &Value, function: fn(f64) -> f64, meter: &mut Meter) -> Outcome {
    meter.charge(number::words(value))?;
    Ok(Value::Float(function(meter.float(value)?)))
}

fn rounded(
    value: &Value,
    float: fn(f64) -> f64,
    ratio: fn(&BigRational) -> BigRational,
    meter: &mut Meter,
) -> Outcome {
    match checked(value, meter)? {
        Value::Float(number) if !number.is_finite() => Err(meter.needs("a finite number", value)),
        Value::Float(number) if number.abs() < 9e18 => Ok(Value::Int(float(*number) as i64)),
        Value::Float(_) | Value::Ratio(_) => {
            meter.charge(16 + number::words(value).pow(2))?;
            number::from_ratio(ratio(&number::to_ratio(value)))
        }
        integer => Ok(integer.clone()),
    }
}

fn round(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    let Some(places) = arguments.get(1) else {
        return rounded(&arguments[0], f64::round, BigRational::round, meter);
    };
    let Some(places @ 0..=15) = places.as_int() else {
        return Err(meter.needs("0 to 15 decimal places", places));
    };
    meter.charge(number::words(&arguments[0]))?;
    let (number, scale) = (meter.float(&arguments[0])?, 10f64.powi(places as i32));
    Ok(Value::Float(if (number * scale).abs() < 9e15 {
        (number * scale).round() / scale
    } else {
        number
    }))
}

fn power(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    let (base, exponent) = (checked(&arguments[0], meter)?, checked(&arguments[1], meter)?);
    meter.charge(number::words(base) + number::words(exponent))?;
    if matches!(base, Value::Float(_)) || !matches!(exponent, Value::Int(_) | Value::Big(_)) {
        return Ok(Value::Float(meter.float(base)?.powf(meter.float(exponent)?)));
    }
    let base = number::to_ratio(base);
    let is_negative = sign(Comparison::LESS, exponent, meter)?;
    let bits = base.numer().bits().max(base.denom().bits());
    let exponent = match exponent.as_int() {
        Some(0) => 0,
        // The powers of -1, 0 and 1 repeat.
        _ if bits == 1 => 2 - u64::from(is_odd(exponent, meter)?),
        Some(exponent) if exponent.unsigned_abs().saturating_mul(bits - 1) <= INTEGER_BITS_MAX => {
            exponent.unsigned_abs()
        }
        _ => return Err(number::too_large()),
    };
    meter.charge(16 + ((exponent * bits / 64) as usize).pow(2) / 8)?;
    let (above, below) = (base.numer().pow(exponent as u32), base.denom().pow(exponent as u32));
    // Powers of a fraction in lowest terms are in lowest terms.
    match is_negative {
        false => number::from_ratio(BigRational::new_raw(above, below)),
        true if above.bits() == 0 => Err("divided by zero".into()),
        true => number::from_ratio(BigRational::new_raw(below * above.signum(), above.abs())),
    }
}
