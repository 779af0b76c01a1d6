//! Reads numbers as times and dates. JSON does not say their unit, so their size decides.

use super::decimal::ExactDecimal;
use super::time;
use std::ops::RangeInclusive;

/// The end of the year 9999 in milliseconds since 1970. Greater numbers have a smaller unit.
const MILLIS_END: u128 = 253_402_300_800_000;
/// The years 2500 to 9998, in microseconds. Such a time may be an earlier one in a smaller unit. The
/// year 9999 often stands for "never".
const FAR_MICROS: RangeInclusive<u64> = 16_725_225_600_000_000..=253_370_764_800_000_000;
/// Times less than this many microseconds from 1970 are more probably seconds, or days of a
/// spreadsheet.
const NEAR_MICROS: u64 = 10_000_000_000_000;
/// The days from 1970 to the end of the year 9999.
const DAYS_MAX: u128 = 2_932_896;
/// Spreadsheets number the years 2000 to 2099 like this. As days since 1970, they are 2070 to 2170.
const SPREADSHEET_DAYS: RangeInclusive<i128> = 36_526..=73_050;
/// These are more probably a year with a month or a day, such as 202601. The year 9999 is not among them.
const SHORT_DATES: RangeInclusive<i128> = 100_000..=2_932_531;
/// From here on, a number in a date is a time in milliseconds or a smaller unit.
const DATE_MILLIS_MIN: u128 = 100_000_000_000;
const MICROS_PER_DAY: i64 = 86_400_000_000;

/// Microseconds since 1970, from milliseconds, microseconds or nanoseconds.
pub(super) fn timestamp(digits: &str) -> Option<i64> {
    let thousandths = ExactDecimal::parse(digits)?.floor_at_scale(3)?;
    let mut candidates = [1, 1_000, 1_000_000].into_iter().map(|unit| thousandths.div_euclid(unit));
    candidates.find(|micros| micros.unsigned_abs() < MILLIS_END * 1_000)?.try_into().ok()
}

/// True if a number that gives this time may well have meant another.
pub(super) fn is_doubtful(micros: i64) -> bool {
    (1..NEAR_MICROS).contains(&micros.unsigned_abs()) || FAR_MICROS.contains(&micros.unsigned_abs())
}

/// Days since 1970, from `20130131`, from such days, or from a time.
pub(super) fn date(digits: &str) -> Option<i32> {
    time::date(digits).or_else(|| {
        let days = match ExactDecimal::parse(digits)?.at_scale(0)? {
            days if SPREADSHEET_DAYS.contains(&days) || SHORT_DATES.contains(&days) => return None,
            days if days.unsigned_abs() <= DAYS_MAX => days as i64,
            time if time.unsigned_abs() < DATE_MILLIS_MIN => return None,
            _ => {
                timestamp(digits).filter(|micros| !is_doubtful(*micros))?.div_euclid(MICROS_PER_DAY)
            }
        };
        days.try_into().ok()
    })
}
