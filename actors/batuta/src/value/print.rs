//! Prints values in the form that the reader accepts.

use super::Value;
use crate::machine::meter::{Meter, Raised};
use std::fmt::{self, Write};

/// Length of a value in a message.
const SHOWN_BYTES: usize = 80;

impl fmt::Display for Value {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_value(self, out)
    }
}

impl fmt::Debug for Value {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_value(self, out)
    }
}

impl Value {
    /// The readable form, cut with `…` after `bytes_max` bytes. It has no control characters.
    pub fn brief(&self, bytes_max: usize) -> String {
        let mut out = BoundedText::new(bytes_max);
        if write_value(self, &mut out).is_err() {
            out.text.push('…');
        }
        out.text
    }

    /// The value for a message.
    pub(crate) fn shown(&self) -> String {
        self.brief(SHOWN_BYTES)
    }
}

/// Text that refuses to grow beyond a limit. It keeps the part that fits.
pub(crate) struct BoundedText {
    pub(crate) text: String,
    bytes_max: usize,
}

impl BoundedText {
    pub(crate) fn new(bytes_max: usize) -> BoundedText {
        BoundedText { text: String::new(), bytes_max }
    }

    /// A buffer for the result of a native function. It may use half of the memory limit, because
    /// growing copies it.
    pub(crate) fn for_result(meter: &Meter) -> BoundedText {
        let bytes_max = meter.memory_bytes() / 2;
        BoundedText { text: String::with_capacity(bytes_max.min(24)), bytes_max }
    }

    #[inline]
    pub(crate) fn push(&mut self, text: &str, meter: &mut Meter) -> Result<(), Raised> {
        meter.charge_text(text.len())?;
        // The capacity never exceeds the limit.
        if text.len() <= self.text.capacity() - self.text.len() {
            self.text.push_str(text);
            return Ok(());
        }
        self.write_str(text).map_err(|_| meter.out_of_memory())
    }

    /// Appends a value as `str` does: a string without quotes, and nothing for `nil`.
    pub(crate) fn push_plain(&mut self, value: &Value, meter: &mut Meter) -> Result<(), Raised> {
        match value {
            Value::Nil => Ok(()),
            Value::Int(number) => self.push(itoa::Buffer::new().format(*number), meter),
            Value::Ratio(ratio) if let Some(digits) = super::decimal::long_decimal(ratio) => {
                meter.charge(1 + value.size_bytes())?;
                self.push(&digits, meter)
            }
            _ if let Some(text) = value.as_str() => self.push(text, meter),
            _ => self.push_readable(value, meter),
        }
    }

    pub(crate) fn push_readable(&mut self, value: &Value, meter: &mut Meter) -> Result<(), Raised> {
        meter.charge(1 + value.size_bytes() / 4)?;
        write_value(value, self).map_err(|_| meter.out_of_memory())
    }
}

impl Write for BoundedText {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        let room = self.bytes_max - self.text.len();
        let fitting =
            if text.len() <= room { text } else { &text[..text.floor_char_boundary(room)] };
        if self.text.capacity() - self.text.len() < fitting.len() {
            self.text.reserve_exact(fitting.len().max(self.text.len()).max(24).min(room));
        }
        self.text.push_str(fitting);
        if fitting.len() == text.len() { Ok(()) } else { Err(fmt::Error) }
    }
}

fn write_value(value: &Value, out: &mut dyn Write) -> fmt::Result {
    match value {
        Value::List(items) => write_items("(", &mut items.iter(), ")", out),
        Value::Vector(items) => write_items("[", &mut items.iter(), "]", out),
        Value::Set(table) => write_items("#{", &mut table.keys(), "}", out),
        Value::Map(table) => {
            write_items("{", &mut table.iter().flat_map(|(key, value)| [key, value]), "}", out)
        }
        _ => write_atom(value, out),
    }
}

fn write_items(
    open: &str,
    items: &mut dyn Iterator<Item = &Value>,
    close: &str,
    out: &mut dyn Write,
) -> fmt::Result {
    out.write_str(open)?;
    for (index, item) in items.enumerate() {
        if index > 0 {
            out.write_char(' ')?;
        }
        write_value(item, out)?;
    }
    out.write_str(close)
}

#[inline(never)]
fn write_atom(value: &Value, out: &mut dyn Write) -> fmt::Result {
    let (open, text, close) = match value {
        Value::Bool(truth) => return write!(out, "{truth}"),
        Value::Int(number) => return write!(out, "{number}"),
        Value::Big(number) => return write!(out, "{}", **number),
        Value::Ratio(ratio) => return write!(out, "{}/{}", ratio.numer(), ratio.denom()),
        Value::Float(number) if number.is_finite() => return write!(out, "{number:?}"),
        Value::Float(number) if number.is_nan() => ("##", "NaN", ""),
        Value::Float(number) => ("##", if *number > 0.0 { "Inf" } else { "-Inf" }, ""),
        Value::Bytes(bytes) => {
            out.write_str("#<bytes ")?;
            bytes.iter().try_for_each(|byte| write!(out, "{byte:02x}"))?;
            return out.write_char('>');
        }
        Value::Symbol(symbol) => ("", &*symbol.name, ""),
        Value::Native(native) => ("#<function ", native.name, ">"),
        Value::Function(_) => ("#<", "function", ">"),
        Value::Definition(name) => ("#<definition ", name.as_str(), ">"),
        Value::Regex(pattern) => ("#\"", pattern.as_str(), "\""),
        Value::Actor(address) => ("#<actor ", address.as_str(), ">"),
        _ if let Some(text) = value.as_str() => ("\"", text, "\""),
        _ if let Some(name) = value.as_keyword() => (":", name, ""),
        _ => ("", "nil", ""),
    };
    out.write_str(open)?;
    let mut written = 0;
    for (index, character) in text.char_indices() {
        if character.is_control() || open == "\"" && matches!(character, '"' | '\\') {
            out.write_str(&text[written..index])?;
            written = index + character.len_utf8();
            match character {
                '\n' | '\t' | '\r' | '"' | '\\' => write!(out, "{}", character.escape_default())?,
                _ => write!(out, "{}", character.escape_unicode())?,
            }
        } else if index - written >= 256 {
            // A bounded writer must get the chance to end a long text.
            out.write_str(&text[written..index])?;
            written = index;
        }
    }
    out.write_str(&text[written..])?;
    out.write_str(close)
}
