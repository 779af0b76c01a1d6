//! `format`, with the common conversions of Java's and Clojure's function.

use super::Outcome;
use crate::machine::meter::{Meter, Raised};
use crate::value::print::BoundedText;
use crate::value::{Value, decimal, number};

/// The greatest width and precision.
const WIDTH_MAX: usize = 1_000;

enum Piece<'a> {
    Text(&'a str),
    Field(Field<'a>),
}

/// `%`, flags, width, precision and conversion.
struct Field<'a> {
    flags: &'a str,
    width: usize,
    precision: Option<usize>,
    conversion: char,
}

/// Takes the next piece from the start of a pattern that is not empty.
fn next_piece<'a>(rest: &mut &'a str) -> Result<Piece<'a>, String> {
    let mut take = |accepts: &dyn Fn(char) -> bool, bytes_max: usize| {
        let length = rest.find(|character| !accepts(character)).unwrap_or(rest.len());
        let taken;
        (taken, *rest) = rest.split_at(length.min(bytes_max));
        taken
    };
    if take(&|character| character == '%', 1).is_empty() {
        return Ok(Piece::Text(take(&|character| character != '%', usize::MAX)));
    }
    let is_digit = |character: char| character.is_ascii_digit();
    let size = |digits: &str| match digits.parse() {
        Ok(size @ 0..=WIDTH_MAX) => Ok(size),
        _ if digits.is_empty() => Ok(0),
        _ => Err(format!("a width or a precision of `format` is at most {WIDTH_MAX}")),
    };
    let flags = take(&|character| "-+0,".contains(character), 4);
    let width = size(take(&is_digit, usize::MAX))?;
    let has_precision = !take(&|character| character == '.', 1).is_empty();
    let precision = has_precision.then(|| size(take(&is_digit, usize::MAX))).transpose()?;
    match take(&|character| "%nsdfxX".contains(character), 1).chars().next() {
        Some('%') => Ok(Piece::Text("%")),
        Some('n') => Ok(Piece::Text("\n")),
        Some(conversion) => Ok(Piece::Field(Field { flags, width, precision, conversion })),
        None => {
            Err("`format` knows %s, %d, %f, %x, %X, %n and %%, with the flags - + 0 and ,".into())
        }
    }
}

/// Checks a pattern and the number of its values.
pub(super) fn check_pattern(mut pattern: &str, values: usize) -> Result<(), String> {
    let mut fields = 0;
    while !pattern.is_empty() {
        fields += usize::from(matches!(next_piece(&mut pattern)?, Piece::Field(_)));
    }
    match fields == values {
        true => Ok(()),
        false => Err(format!("the number of values for this pattern is {fields}, not {values}")),
    }
}

pub(super) fn format(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    let (mut pattern, mut values) = (meter.text(&arguments[0])?, arguments[1..].iter());
    meter.charge(pattern.len() / 2)?;
    check_pattern(pattern, values.len())?;
    let mut out = BoundedText::for_result(meter);
    while !pattern.is_empty() {
        match next_piece(&mut pattern)? {
            Piece::Text(text) => out.push(text, meter)?,
            Piece::Field(field) => {
                let text = field.convert(values.next().unwrap_or(&Value::Nil), meter)?;
                out.push(&field.pad(text), meter)?;
            }
        }
    }
    Ok(out.text.into())
}

impl Field<'_> {
    fn convert(&self, value: &Value, meter: &mut Meter) -> Outcome<String> {
        if self.conversion == 's' {
            let mut text = BoundedText::for_result(meter);
            text.push_plain(value, meter)?;
            let end = self.precision.and_then(|count| text.text.char_indices().nth(count));
            text.text.truncate(end.map_or(usize::MAX, |(position, _)| position));
            return Ok(text.text);
        }
        let places = if self.conversion == 'f' { self.precision.unwrap_or(6) } else { 0 };
        meter.charge(32 + (number::words(value) + places / 16).pow(2))?;
        let digits = match (self.conversion, value) {
            ('x', &Value::Int(number)) => return Ok(format!("{number:x}")),
            ('X', &Value::Int(number)) => return Ok(format!("{number:X}")),
            ('d', Value::Int(_) | Value::Big(_)) => value.to_string(),
            ('f', Value::Float(number)) if !number.is_finite() => return Ok(number.to_string()),
            ('f', _) if number::is_number(value) => decimal::fixed_digits(value, places),
            ('f', _) => return Err(self.needs("a number", value, meter)),
            _ => return Err(self.needs("an integer", value, meter)),
        };
        let digits = if self.flags.contains(',') { with_commas(&digits) } else { digits };
        let has_plus = self.flags.contains('+') && !digits.starts_with('-');
        Ok(if has_plus { format!("+{digits}") } else { digits })
    }

    fn needs(&self, expected: &str, value: &Value, meter: &Meter) -> Raised {
        meter.needs(&format!("{expected} for %{}", self.conversion), value)
    }

    fn pad(&self, text: String) -> String {
        let width = self.width;
        if self.flags.contains('-') {
            format!("{text:<width$}")
        } else if self.flags.contains('0') && self.conversion != 's' {
            let (sign, digits) = text.split_at(usize::from(text.starts_with(['-', '+'])));
            format!("{sign}{digits:0>width$}", width = width.saturating_sub(sign.len()))
        } else {
            format!("{text:>width$}")
        }
    }
}

/// Separates the thousands of a decimal number.
fn with_commas(number: &str) -> String {
    let (start, end) =
        (usize::from(number.starts_with('-')), number.find('.').unwrap_or(number.len()));
    let mut text = String::new();
    for (position, character) in number.char_indices() {
        if position > start && position < end && (end - position).is_multiple_of(3) {
            text.push(',');
        }
        text.push(character);
    }
    text
}
