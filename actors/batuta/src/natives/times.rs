//! `time/`: milliseconds since 1970 as text and as fields, in any time zone.
//!
//! The rules of the zones are part of the binary, so that all nodes of a release agree.

mod pattern;

use super::{Native, Outcome, pure};
use crate::machine::meter::Meter;
use crate::value::Value;
use jiff::civil::DateTime;
use jiff::fmt::strtime::{self, BrokenDownTime};
use jiff::fmt::temporal::DateTimeParser;
use jiff::tz::{TimeZone, TimeZoneDatabase};
use jiff::{RoundMode, Timestamp, ToSpan, Unit, ZonedDateTime, ZonedDateTimeRound};
use pattern::to_strftime;
use std::sync::LazyLock;

/// The fuel for converting one time.
const STEPS: usize = 64;

static ZONES: LazyLock<TimeZoneDatabase> = LazyLock::new(TimeZoneDatabase::bundled);

#[rustfmt::skip]
pub(super) static NATIVES: &[Native] = &[
    pure("time/iso", (1, 2), "(time/iso ms zone?)\nA time as ISO 8601 text, in UTC or with the offset of a zone such as \"Europe/Oslo\".", iso),
    pure("time/format", (2, 3), "(time/format ms pattern zone?)\nA time as text, by a pattern of Java such as \"yyyy-MM-dd HH:mm\".", format),
    pure("time/parse", (1, 3), "(time/parse text pattern? zone?)\n{:ok ms}, or {:error :not-a-time}. Without a pattern, or with nil, the text is ISO 8601. Without an offset it is in the zone, or in UTC.", parse),
    pure("time/fields", (1, 2), "(time/fields ms zone?)\nA map with :year, :month, :day, :hour, :minute, :second, :millisecond and :weekday, which is 1 on Monday.", fields),
    pure("time/truncate", (2, 3), "(time/truncate ms unit zone?)\nThe start of the :second, :minute, :hour, :day, :week, :month or :year. A week starts on Monday.", truncate),
];

/// Checks the patterns and time zones that are passed as string literals.
pub(super) fn check_literals(function: &str, arguments: &[Value]) -> Result<(), String> {
    let (pattern, zone) = match function {
        "time/format" | "time/parse" => (arguments.get(1), arguments.get(2)),
        "time/truncate" => (None, arguments.get(2)),
        "time/iso" | "time/fields" => (None, arguments.get(1)),
        _ => (None, None),
    };
    pattern.and_then(Value::as_str).map(|pattern| to_strftime(pattern, false)).transpose()?;
    zone.and_then(Value::as_str).map(find_zone).transpose().map(drop)
}

fn find_zone(name: &str) -> Result<TimeZone, String> {
    let found = match name {
        "Z" => Some(TimeZone::UTC),
        // Rules in the syntax of POSIX, such as "UTC+2", count their offsets westwards.
        _ if name.starts_with(['+', '-']) => DateTimeParser::new().parse_time_zone(name).ok(),
        _ => ZONES.get(name).ok(),
    };
    found.ok_or_else(|| {
        let name = Value::string(name).shown();
        format!("{name} is no time zone; write a name such as \"Europe/Oslo\", or \"+01:00\"")
    })
}

fn zone_of(argument: Option<&Value>, meter: &mut Meter) -> Outcome<TimeZone> {
    meter.charge(STEPS)?;
    argument.map_or(Ok(TimeZone::UTC), |name| Ok(find_zone(meter.text(name)?)?))
}

fn time_in(time: &Value, zone: Option<&Value>, meter: &mut Meter) -> Outcome<ZonedDateTime> {
    let instant = time.as_int().and_then(|time_ms| Timestamp::from_millisecond(time_ms).ok());
    let instant = instant
        .ok_or_else(|| meter.needs("milliseconds between the years -9999 and 9999", time))?;
    Ok(instant.to_zoned_datetime(zone_of(zone, meter)?))
}

fn iso(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    let time = time_in(&arguments[0], arguments.get(1), meter)?;
    Ok(Value::from(match time.offset().is_zero() {
        true => format!("{:.3}", time.timestamp()),
        false => format!("{:.3}", time.timestamp().display_with_offset(time.offset())),
    }))
}

fn format(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    let time = time_in(&arguments[0], arguments.get(2), meter)?;
    let pattern = to_strftime(meter.text(&arguments[1])?, time.offset().is_zero())?;
    meter.charge(pattern.len())?;
    Ok(strtime::format(pattern, &time).map_err(|error| error.to_string())?.into())
}

fn parse(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    let (text, zone) = (meter.text(&arguments[0])?.trim(), zone_of(arguments.get(2), meter)?);
    let time = match arguments.get(1) {
        None | Some(Value::Nil) => parse_iso(text, &zone),
        Some(pattern) => {
            let pattern = meter.text(pattern)?;
            let (usual, with_z) = (to_strftime(pattern, false)?, to_strftime(pattern, true)?);
            meter.charge(2 * usual.len())?;
            let in_utc = || parse_by(&with_z, text, &TimeZone::UTC).filter(|_| with_z != usual);
            parse_by(&usual, text, &zone).or_else(in_utc)
        }
    };
    Ok(match time {
        Some(time) => Value::ok(Value::Int(time.as_millisecond())),
        None => Value::error(Value::keyword("not-a-time")),
    })
}

fn parse_iso(text: &str, zone: &TimeZone) -> Option<Timestamp> {
    // A named time zone in the text would be ignored without an offset beside it.
    let local = || text.parse::<DateTime>().ok().filter(|_| !text.contains('['));
    text.parse().ok().or_else(|| zone.to_timestamp(local()?).ok())
}

/// Parses a time with a pattern. An ambiguous local time resolves to the earlier instant, and a
/// skipped one to the time after the change.
fn parse_by(pattern: &str, text: &str, zone: &TimeZone) -> Option<Timestamp> {
    let parsed = BrokenDownTime::parse(pattern, text).ok()?;
    if parsed.iana_time_zone().is_some() {
        return parsed.to_zoned_datetime_with(&ZONES).ok().map(|time| time.timestamp());
    }
    let local = parsed.to_datetime().ok()?;
    parsed
        .offset()
        .map_or_else(|| zone.to_timestamp(local), |offset| offset.to_timestamp(local))
        .ok()
}

fn fields(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    let time = time_in(&arguments[0], arguments.get(1), meter)?;
    let fields: [(&str, i64); 8] = [
        ("year", time.year().into()),
        ("month", time.month().into()),
        ("day", time.day().into()),
        ("hour", time.hour().into()),
        ("minute", time.minute().into()),
        ("second", time.second().into()),
        ("millisecond", time.millisecond().into()),
        ("weekday", time.weekday().to_monday_one_offset().into()),
    ];
    Ok(Value::record(fields.map(|(name, number)| (name, Value::Int(number)))))
}

fn truncate(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    let time = time_in(&arguments[0], arguments.get(2), meter)?;
    let within_day =
        |unit| time.round(ZonedDateTimeRound::new().smallest(unit).mode(RoundMode::Trunc));
    let start_of = |day: Result<ZonedDateTime, jiff::Error>| day?.start_of_day();
    let start = match arguments[1].as_keyword() {
        Some("second") => within_day(Unit::Second),
        Some("minute") => within_day(Unit::Minute),
        Some("hour") => within_day(Unit::Hour),
        Some("day") => time.start_of_day(),
        Some("week") => start_of(time.checked_sub(time.weekday().to_monday_zero_offset().days())),
        Some("month") => start_of(time.first_of_month()),
        Some("year") => start_of(time.first_of_year()),
        _ => {
            let units = ":second, :minute, :hour, :day, :week, :month or :year";
            return Err(meter.needs(units, &arguments[1]));
        }
    };
    Ok(Value::Int(start.map_err(|error| error.to_string())?.timestamp().as_millisecond()))
}
