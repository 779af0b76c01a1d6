//! Parses ISO 8601 dates and timestamps.
//!
//! A date can be followed by `T` or a blank and a time, and the time by an offset, `UTC` or
//! the name of a zone. The default zone is UTC. Dates are in the proleptic Gregorian calendar.

use arrow::array::timezone::Tz;
use chrono::{DateTime, NaiveDate, NaiveTime, Offset, TimeDelta, TimeZone};

const MICROS_PER_SECOND: i64 = 1_000_000;
const SECONDS_PER_DAY: i64 = 24 * 60 * 60;

/// Parses a date such as `2013-01-31` as days since 1970. If a time and a zone follow, the result
/// is the date in UTC.
pub(crate) fn date(text: &str) -> Option<i32> {
    let days = timestamp(text)?.div_euclid(SECONDS_PER_DAY * MICROS_PER_SECOND);
    i32::try_from(days).ok()
}

/// Parses a timestamp as microseconds since 1970. Examples: `2013-01-31`, `2013-01-31T05:00:00Z`,
/// `2013-01-31 05:00:00.25+02:00`, `20130131`, `20130131T050000Z`. Digits beyond microseconds are
/// dropped.
pub(crate) fn timestamp(text: &str) -> Option<i64> {
    let mut rest =
        TimestampParser { text: text.as_bytes(), is_basic: text.as_bytes().get(4) != Some(&b'-') };
    let date = rest.date()?;
    let (mut time, mut zone_seconds) = (NaiveTime::MIN, 0);
    if rest.take(b'T') || rest.take(b't') || rest.take(b' ') {
        let (hour, minute) = (rest.number(2)?, rest.next_number(b':')?);
        let second = if rest.has_seconds() { rest.next_number(b':')? } else { 0 };
        let has_fraction = rest.take(b'.') || rest.take(b',');
        let micros = if has_fraction { rest.fraction()? } else { 0 };
        time = NaiveTime::from_hms_micro_opt(hour, minute, second, micros)?;
        zone_seconds = rest.zone(date.and_time(time).and_utc().timestamp())?;
    }
    let micros = date.and_time(time).and_utc().timestamp_micros();
    rest.text.is_empty().then(|| micros - zone_seconds * MICROS_PER_SECOND)
}

/// The seconds by which a zone is ahead of UTC when its clocks show a time, in seconds since 1970. As
/// in PostgreSQL, a time that occurs twice is the later one, and a skipped one has the offset before
/// the change.
pub fn local_offset_seconds(zone: &Tz, local_seconds: i64) -> Option<i64> {
    let local = DateTime::from_timestamp(local_seconds, 0)?.naive_utc();
    let before =
        || Some(zone.offset_from_utc_datetime(&local.checked_sub_signed(TimeDelta::days(1))?));
    let offset = zone.offset_from_local_datetime(&local).latest().or_else(before)?;
    Some(offset.fix().local_minus_utc().into())
}

/// Parses a timestamp from left to right.
struct TimestampParser<'a> {
    text: &'a [u8],
    /// The basic form of ISO 8601 has no separators within the date and within the time.
    is_basic: bool,
}

impl TimestampParser<'_> {
    fn take(&mut self, wanted: u8) -> bool {
        let taken = self.text.first() == Some(&wanted);
        if taken {
            self.text = &self.text[1..];
        }
        taken
    }

    /// Parses a number with exactly this many digits.
    fn number(&mut self, digits: usize) -> Option<u32> {
        let (number, rest) = self.text.split_at_checked(digits)?;
        self.text = rest;
        number.iter().try_fold(0, |sum, byte| {
            byte.is_ascii_digit().then(|| sum * 10 + u32::from(byte - b'0'))
        })
    }

    /// Parses a number of two digits after a separator. The basic form has no separator.
    fn next_number(&mut self, separator: u8) -> Option<u32> {
        (self.is_basic || self.take(separator)).then(|| self.number(2)).flatten()
    }

    fn has_seconds(&self) -> bool {
        self.text.first().is_some_and(|next| match self.is_basic {
            true => next.is_ascii_digit(),
            false => *next == b':',
        })
    }

    fn date(&mut self) -> Option<NaiveDate> {
        let year = self.number(4)? as i32;
        NaiveDate::from_ymd_opt(year, self.next_number(b'-')?, self.next_number(b'-')?)
    }

    /// Parses the digits after the decimal point as microseconds.
    fn fraction(&mut self) -> Option<u32> {
        let digits = self.text.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let (fraction, rest) = self.text.split_at(digits);
        self.text = rest;
        let padded = fraction.iter().copied().chain(std::iter::repeat(b'0')).take(6);
        (digits > 0).then(|| padded.fold(0, |sum, byte| sum * 10 + u32::from(byte - b'0')))
    }

    /// Parses the zone of this local time as seconds ahead of UTC.
    fn zone(&mut self, local_seconds: i64) -> Option<i64> {
        self.take(b' ');
        if matches!(self.text, b"" | b"Z" | b"z" | b"UTC" | b"utc" | b"GMT") {
            self.text = b"";
            return Some(0);
        }
        // Java writes the name of the zone in brackets after the offset.
        let text = str::from_utf8(self.text).ok()?;
        let (offset, name) = match text.strip_suffix(']').and_then(|text| text.split_once('[')) {
            Some(parts) => parts,
            // Abbreviations such as IST or CST stand for several zones.
            None if text.contains('/') => ("", text),
            None => (text, ""),
        };
        self.text = offset.as_bytes();
        if offset.is_empty() {
            return local_offset_seconds(&name.parse().ok()?, local_seconds);
        }
        if self.take(b'Z') {
            return Some(0);
        }
        let sign = if self.take(b'-') { -1 } else { self.take(b'+').then_some(1)? };
        let hours = self.number(2)?;
        self.take(b':');
        let minutes = if self.text.is_empty() { 0 } else { self.number(2)? };
        (hours <= 23 && minutes <= 59).then_some(sign * i64::from(hours * 3600 + minutes * 60))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const DAY: i64 = SECONDS_PER_DAY * MICROS_PER_SECOND;

    #[track_caller]
    fn check(text: &str, expect: Option<i64>) {
        assert_eq!(timestamp(text), expect, "{text:?}");
    }

    #[test]
    fn all_forms_of_timestamps_are_parsed() {
        let flight = 1_357_016_400_000_000;
        check("1970-01-01", Some(0));
        check("2013-01-01T05:00:00Z", Some(flight));
        check("2013-01-01 05:00:00", Some(flight));
        check("2013-01-01 05:00", Some(flight));
        check("2013-01-01T00:00:00-05:00", Some(flight));
        check("2013-01-01T07:30:00+0230", Some(flight));
        check("2013-01-01 06:00:00 +01", Some(flight));
        check("2013-01-01T05:00:00.25z", Some(flight + 250_000));
        check("2013-01-01T05:00:00,123456789Z", Some(flight + 123_456));
        check("2013-01-01 05:00:00 UTC", Some(flight));
        check("2013-01-01 05:00:00.000GMT", Some(flight));
        check("2013-01-01 06:00:00 Europe/Brussels", Some(flight));
        check("2013-01-01T06:00+01:00[Europe/Paris]", Some(flight));
        check("2013-01-01T05:00Z[UTC]", Some(flight));
        check("1969-12-31T23:59:59.999999Z", Some(-1));
        check("0000-01-01", Some(-719_528 * DAY));
        check("9999-12-31", Some(2_932_896 * DAY));
        check("2000-02-29", Some(11_016 * DAY));
        check("20000229", Some(11_016 * DAY));
        check("20130101T050000Z", Some(flight));
        check("20130101T0500", Some(flight));
        check("20130101 060000.5+0100", Some(flight + 500_000));
    }

    #[test]
    fn invalid_timestamps_are_refused() {
        let junk = [
            "",
            "2013",
            "2013-1-1",
            "2013-13-01",
            "2013-00-10",
            "2013-02-29",
            "1900-02-29",
            "2013-04-31",
            "2013-01-01T",
            "2013-01-01T24:00",
            "2013-01-01T05:60",
            "201301011",
            "20131301",
            "2013010",
            "20130101T05:00",
            "2013-01-01T0500",
            "2013-0101",
            "2013-01-01T05:00:60",
            "2013-01-01T05:00:00.",
            "2013-01-01T05:00:00+",
            "+2013-01-01",
            "2013-01-01T05:00:00Zx",
            "2013-01-01T05:00:00+25:00",
            "2013-01-01 05:00 IST",
            "2013-01-01 05:00 Europe/Atlantis",
            "2013-01-01x",
            "NA",
            "2013-01-0é",
        ];
        for text in junk {
            check(text, None);
        }
    }

    #[test]
    fn a_zone_may_move_the_day() {
        assert_eq!(date("1970-01-02"), Some(1));
        assert_eq!(date("1970-01-02T00:30:00+01:00"), Some(0));
        assert_eq!(date("1969-12-31T23:00:00-02:00"), Some(0));
        assert_eq!(date("1969-12-31"), Some(-1));
    }

    proptest! {
        #[test]
        fn nothing_panics(text in "[0-9TZ :.+-]{0,32}") {
            let _ = (timestamp(&text), date(&text));
        }
    }
}
