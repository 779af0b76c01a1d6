//! Converts numbers and dates from the spelling of a country to that of SQL.

use super::json_value::is_number;
use clap::{Args, ValueEnum};
use jiff::civil::{Date, Time};
use pyralog_model::ColumnKind;

/// How a CSV file writes numbers and dates.
#[derive(Debug, Clone, Copy, Default, Args)]
pub struct Spelling {
    /// Read numbers such as 1.234,5 (comma) or 1,234.5 (point) [default: only 1234.5]
    #[arg(long, value_name = "MARK", requires = "csv", conflicts_with = "json")]
    pub decimal: Option<DecimalMark>,
    /// Read dates such as 31.01.2024 (dmy), 1/31/2024 (mdy) or 2024/01/31 (ymd) [default: only
    /// 2024-01-31]
    #[arg(long, value_name = "ORDER", requires = "csv", conflicts_with = "json")]
    pub date_order: Option<DateOrder>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum DecimalMark {
    #[value(alias = ",")]
    Comma,
    #[value(alias = ".")]
    Point,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum DateOrder {
    Dmy,
    Mdy,
    Ymd,
}

/// What a spelling makes of a field.
#[derive(Debug, PartialEq, Eq)]
pub enum SpelledField {
    Unchanged,
    Converted(String),
    /// SQL would read it as a number, but its point contradicts the decimal comma.
    WrongMark,
}

impl Spelling {
    /// Without a kind, the field may be a number or a date.
    pub fn read(self, field: &str, kind: Option<ColumnKind>) -> SpelledField {
        let mark = self.decimal.filter(|_| kind.is_none_or(is_numeric));
        let order = self.date_order.filter(|_| kind.is_none_or(is_time));
        match mark.and_then(|mark| mark.number(field)).or_else(|| order?.time(field)) {
            Some(standard) => SpelledField::Converted(standard),
            None if mark == Some(DecimalMark::Comma)
                && field.contains('.')
                && field.trim().parse::<f64>().is_ok() =>
            {
                SpelledField::WrongMark
            }
            None => SpelledField::Unchanged,
        }
    }
}

impl DecimalMark {
    /// `None` unless all groups of digits are complete, and have one separator.
    pub fn number(self, field: &str) -> Option<String> {
        let (mark, other) = if self == DecimalMark::Comma { (',', '.') } else { ('.', ',') };
        let (sign, unsigned) = match field.strip_prefix(['-', '−']) {
            Some(unsigned) => ("-", unsigned),
            None => ("", field),
        };
        let (whole, fraction) = unsigned.split_at(unsigned.find(mark).unwrap_or(unsigned.len()));
        let separators = [other, ' ', '\'', '’', '\u{a0}', '\u{202f}'];
        let separator = whole.chars().find(|it| separators.contains(it)).unwrap_or(other);
        let groups: Vec<_> = whole.split(separator).collect();
        let is_grouped = groups.len() == 1
            || ((1..=3).contains(&groups[0].len()) && groups[1..].iter().all(|it| it.len() == 3));
        let whole = groups.concat();
        let number = format!("{sign}{whole}{}", fraction.replacen(mark, ".", 1));
        (is_grouped && is_digits(&whole) && is_number(&number)).then_some(number)
    }
}

impl DateOrder {
    /// A date with a year of four digits, and perhaps a time of day, in ISO 8601.
    pub fn time(self, field: &str) -> Option<String> {
        let (date, clock) = field.split_once(' ').unwrap_or((field, ""));
        let separator = date.chars().find(|it| matches!(it, '.' | '/' | '-'))?;
        let parts: Vec<_> = date.trim_end_matches(',').split(separator).collect();
        let ((DateOrder::Dmy, &[day, month, year])
        | (DateOrder::Mdy, &[month, day, year])
        | (DateOrder::Ymd, &[year, month, day])) = (self, &parts[..])
        else {
            return None;
        };
        if year.len() != 4 || day.len().max(month.len()) > 2 || !is_digits(&parts.concat()) {
            return None;
        }
        let date = Date::new(year.parse().ok()?, month.parse().ok()?, day.parse().ok()?).ok()?;
        if clock.is_empty() {
            return Some(date.to_string());
        }
        let clock = clock.trim_start().replace(['\u{a0}', '\u{202f}'], " ").replace(',', ".");
        let patterns = ["%H:%M:%S%.f", "%H:%M", "%I:%M:%S%.f %p", "%I:%M %p"];
        let time = patterns.iter().find_map(|pattern| Time::strptime(pattern, &clock).ok())?;
        Some(format!("{date}T{time}"))
    }
}

/// What to do about a value that does not fit its column, if an option would read it.
pub fn spelling_advice(value: &str, kind: ColumnKind) -> Option<&'static str> {
    let is_date = DateOrder::value_variants().iter().any(|order| order.time(value).is_some());
    let converts = |mark: &DecimalMark| mark.number(value).is_some_and(|number| number != value);
    if is_time(kind) && is_date {
        Some("write 2024-01-31, or give a CSV file its --date-order")
    } else if is_numeric(kind) && DecimalMark::value_variants().iter().any(converts) {
        Some("write 1234.5, or give a CSV file its --decimal mark")
    } else {
        None
    }
}

pub fn is_numeric(kind: ColumnKind) -> bool {
    !is_time(kind) && !matches!(kind, ColumnKind::Text | ColumnKind::Boolean)
}

fn is_time(kind: ColumnKind) -> bool {
    matches!(kind, ColumnKind::Date | ColumnKind::Timestamp | ColumnKind::TimestampTz)
}

fn is_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_need_whole_groups() {
        for (field, with_comma, with_point) in [
            ("1.200", "1200", "1.200"),
            ("1,200", "1.200", "1200"),
            ("−1.234.567,50", "-1234567.50", ""),
            ("1'234.5", "", "1234.5"),
            ("1\u{202f}234,5", "1234.5", ""),
            ("1,5E+03", "1.5E+03", ""),
            ("0.125", "", "0.125"),
            ("1.2e3", "", "1.2e3"),
            ("1 234.567,0", "", ""),
            ("05.03.2024", "", ""),
            ("007", "", ""),
        ] {
            let read = |mark: DecimalMark| mark.number(field).unwrap_or_default();
            assert_eq!(
                [DecimalMark::Comma, DecimalMark::Point].map(read),
                [with_comma, with_point]
            );
        }
    }

    #[test]
    fn dates_follow_their_order() {
        for (order, field, expected) in [
            (DateOrder::Dmy, "05.03.2024", "2024-03-05"),
            (DateOrder::Mdy, "5/3/2024", "2024-05-03"),
            (DateOrder::Ymd, "2024/3/5 7:08", "2024-03-05T07:08:00"),
            (DateOrder::Mdy, "3/5/2024, 12:20:30\u{202f}AM", "2024-03-05T00:20:30"),
            (DateOrder::Dmy, "05-03-2024 10:20:30,5", "2024-03-05T10:20:30.5"),
            (DateOrder::Dmy, "3/25/2024", ""),
            (DateOrder::Dmy, "05.03.24", ""),
            (DateOrder::Dmy, "05.03.2024 10:20 CET", ""),
        ] {
            assert_eq!(order.time(field).unwrap_or_default(), expected, "{field}");
        }
    }
}
