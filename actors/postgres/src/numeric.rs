//! Converts between the text of a decimal number and PostgreSQL's binary `numeric`.
//!
//! That has four fields of 16 bits: the count of digits, the exponent of the first digit, the sign and the
//! scale. Then come the digits, in base 10,000.

use crate::requests::Fields;
use bytes::BufMut;

const NEGATIVE: u16 = 0x4000;
/// No decimal type has more digits.
const DIGITS_MAX: usize = 76;

/// `text` has an optional sign, digits, and an optional fraction.
pub(crate) fn write_binary(out: &mut Vec<u8>, text: &str) {
    let unsigned = text.trim_start_matches('-');
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let (before, after) = (whole.len().next_multiple_of(4), fraction.len().next_multiple_of(4));
    let padded = format!("{whole:0>before$}{fraction:0<after$}");
    let digits: Vec<u16> =
        (0..padded.len()).step_by(4).map(|at| padded[at..at + 4].parse().unwrap_or(0)).collect();
    let first = digits.iter().position(|digit| *digit != 0).unwrap_or(0);
    let end = digits.iter().rposition(|digit| *digit != 0).map_or(0, |last| last + 1);
    out.put_u16((end - first) as u16);
    out.put_i16((before / 4) as i16 - 1 - first as i16);
    out.put_u16(if text.starts_with('-') { NEGATIVE } else { 0 });
    out.put_u16(fraction.len() as u16);
    digits[first..end].iter().for_each(|digit| out.put_u16(*digit));
}

/// `None` for NaN, infinity, and a number with too many digits.
pub(crate) fn read_binary(fields: &mut Fields<'_>) -> Option<String> {
    let mut next = || fields.u16().ok();
    let (count, weight, sign, scale) =
        (next()?, next()?.cast_signed(), next()?, usize::from(next()?));
    if !matches!(sign, 0 | NEGATIVE) || scale > DIGITS_MAX {
        return None;
    }
    let digits = (0..count)
        .map(|_| next().filter(|digit| *digit < 10_000).map(|digit| format!("{digit:04}")));
    let digits: String = digits.collect::<Option<_>>()?;
    let text = plain_text(&format!(
        "{}0.{digits}e{}",
        if sign == 0 { "" } else { "-" },
        4 * (i32::from(weight) + 1)
    ))?;
    let (whole, fraction) = text.split_once('.').unwrap_or((&text, ""));
    Some(if scale == 0 { whole.to_owned() } else { format!("{whole}.{fraction:0<scale$.scale$}") })
}

/// A number without an exponent. `None` if the text is no finite number, or the exponent is too large.
pub(crate) fn plain_text(text: &str) -> Option<String> {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let exponent = exponent.parse::<isize>().ok().filter(|it| it.unsigned_abs() <= DIGITS_MAX)?;
    let unsigned = mantissa.strip_prefix(['-', '+']).unwrap_or(mantissa);
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let digits = format!("{whole}{fraction}");
    if !(1..=2 * DIGITS_MAX).contains(&digits.len())
        || !digits.bytes().all(|byte| byte.is_ascii_digit())
    {
        return None;
    }
    let (padded, point) = (
        "0".repeat(DIGITS_MAX) + &digits,
        (DIGITS_MAX + whole.len()).checked_add_signed(exponent)?,
    );
    let padded = format!("{padded:0<point$}");
    let (whole, fraction) = (padded[..point].trim_start_matches('0'), &padded[point..]);
    let (sign, dot) = (
        if mantissa.starts_with('-') { "-" } else { "" },
        if fraction.is_empty() { "" } else { "." },
    );
    Some(format!("{sign}{whole:0>1}{dot}{fraction}"))
}
