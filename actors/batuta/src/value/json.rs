//! Converts values to JSON and back.

use super::print::BoundedText;
use super::sequence::Sequence;
use super::table::SortedTable;
use super::{Value, ValueError, decimal, number};
use base64::Engine;
use serde::de::{self, DeserializeSeed, MapAccess, SeqAccess, Visitor};
use std::cell::Cell;
use std::fmt::{self, Write};
use triomphe::Arc;

/// Maximum size of a value or a text that is converted for a host.
const HOST_BYTES_MAX: usize = 256 << 20;

impl Value {
    /// The value as JSON. Keywords and actors become strings, sets become arrays, and bytes become
    /// Base64. A ratio whose decimal digits do not end becomes a float.
    pub fn to_json(&self) -> Result<String, ValueError> {
        self.to_json_within(HOST_BYTES_MAX)
    }

    pub(crate) fn to_json_within(&self, bytes_max: usize) -> Result<String, ValueError> {
        let mut out = BoundedText::new(bytes_max);
        write_value(self, &mut out)?;
        Ok(out.text)
    }

    /// Reads JSON. The keys of objects become keywords.
    pub fn from_json(text: &str) -> Result<Value, ValueError> {
        Value::from_json_within(text, HOST_BYTES_MAX)
    }

    pub(crate) fn from_json_within(text: &str, bytes_max: usize) -> Result<Value, ValueError> {
        let mut parser = serde_json::Deserializer::from_str(text.trim_start_matches('\u{feff}'));
        let (room, rest) = (Cell::new(bytes_max), Cell::new(text));
        let value = JsonReader { room: &room, rest: &rest }.deserialize(&mut parser);
        value
            .and_then(|value| parser.end().map(|()| value))
            .map_err(|error| ValueError(error.to_string()))
    }

    /// The bytes that `append-value` stores: strings and bytes unchanged, and other values as JSON.
    pub fn to_payload(&self) -> Result<Vec<u8>, ValueError> {
        match self.as_str().map(str::as_bytes).or(self.as_bytes()) {
            Some(bytes) => Ok(bytes.to_vec()),
            None => self.to_json().map(String::into_bytes),
        }
    }
}

impl From<fmt::Error> for ValueError {
    fn from(_: fmt::Error) -> ValueError {
        ValueError("the JSON text is larger than the memory limit".to_owned())
    }
}

fn write_value(value: &Value, out: &mut BoundedText) -> Result<(), ValueError> {
    match value {
        Value::List(items) | Value::Vector(items) => write_array(&mut items.iter(), out),
        Value::Set(table) => write_array(&mut table.keys(), out),
        Value::Map(table) => {
            out.write_char('{')?;
            for (index, (key, value)) in table.iter().enumerate() {
                out.write_str(if index > 0 { "," } else { "" })?;
                write_key(key, table, out)?;
                write_value(value, out)?;
            }
            Ok(out.write_char('}')?)
        }
        _ => write_atom(value, out),
    }
}

fn write_array(
    items: &mut dyn Iterator<Item = &Value>,
    out: &mut BoundedText,
) -> Result<(), ValueError> {
    out.write_char('[')?;
    for (index, item) in items.enumerate() {
        out.write_str(if index > 0 { "," } else { "" })?;
        write_value(item, out)?;
    }
    Ok(out.write_char(']')?)
}

#[inline(never)]
fn write_key(key: &Value, table: &SortedTable, out: &mut BoundedText) -> Result<(), ValueError> {
    let name = match key {
        Value::Int(_) | Value::Big(_) | Value::Bool(_) => &key.to_string(),
        _ => key.as_name().or(key.as_actor()).ok_or_else(|| {
            ValueError(format!("{} cannot be the key of a JSON object", key.shown()))
        })?,
    };
    let twins = [Value::string(name), Value::keyword(name)];
    if let Some(twin) = twins.iter().find(|twin| *twin != key && table.get(twin).is_some()) {
        return Err(ValueError(format!(
            "{} and {} are the same key in JSON",
            key.shown(),
            twin.shown()
        )));
    }
    write_string(name, out)?;
    Ok(out.write_char(':')?)
}

#[inline(never)]
fn write_atom(value: &Value, out: &mut BoundedText) -> Result<(), ValueError> {
    match value {
        Value::Nil => out.write_str("null")?,
        Value::Bool(_) | Value::Int(_) | Value::Big(_) => write!(out, "{value}")?,
        Value::Bytes(bytes) => {
            write_string(&base64::engine::general_purpose::STANDARD.encode(&***bytes), out)?;
        }
        _ if let Some(number) = value.as_float().filter(|number| number.is_finite()) => {
            let Value::Ratio(ratio) = value else { return Ok(write!(out, "{number:?}")?) };
            let exact = decimal::exact_digits(ratio, number);
            out.write_str(&exact.unwrap_or_else(|| format!("{number:?}")))?;
        }
        _ => match value.as_name().or(value.as_symbol()).or(value.as_actor()) {
            Some(text) => write_string(text, out)?,
            None => return Err(ValueError(format!("{} cannot be written as JSON", value.shown()))),
        },
    }
    Ok(())
}

fn write_string(mut text: &str, out: &mut BoundedText) -> Result<(), ValueError> {
    out.write_char('"')?;
    // Escapes make a text up to six times longer, so the limit is checked piece by piece.
    while !text.is_empty() {
        let (piece, rest) = text.split_at(text.floor_char_boundary(4_096));
        let quoted = serde_json::to_string(piece).map_err(|error| ValueError(error.to_string()))?;
        out.write_str(&quoted[1..quoted.len() - 1])?;
        text = rest;
    }
    Ok(out.write_char('"')?)
}

/// Builds values while their size fits into `room`. The parser limits the nesting to 128 levels.
#[derive(Clone, Copy)]
struct JsonReader<'a> {
    room: &'a Cell<usize>,
    /// The text after the last number.
    rest: &'a Cell<&'a str>,
}

impl JsonReader<'_> {
    /// Reads the number that the parser has just accepted from its text. The parser would round
    /// integers beyond 64 bits, long decimals, and the last digit of some floats.
    fn number<E: de::Error>(self) -> Result<Value, E> {
        let (mut is_in_string, mut is_escaped) = (false, false);
        let start = self.rest.get().bytes().position(|byte| {
            is_in_string ^= byte == b'"' && !is_escaped;
            is_escaped = byte == b'\\' && !is_escaped;
            !is_in_string && (byte == b'-' || byte.is_ascii_digit())
        });
        let rest = &self.rest.get()[start.unwrap_or_default()..];
        let end =
            rest.find(|character| !matches!(character, '0'..='9' | '+' | '-' | '.' | 'e' | 'E'));
        let (text, rest) = rest.split_at(end.unwrap_or(rest.len()));
        self.rest.set(rest);
        let value = if text.contains(['.', 'e', 'E']) {
            decimal::read(text)
        } else {
            text.parse().map(Value::Int).ok().or_else(|| number::from_big(text.parse().ok()?).ok())
        };
        let value = value.ok_or_else(|| E::custom("the number has too many digits"))?;
        self.spend(value.size_bytes()).map(|()| value)
    }

    fn spend<E: de::Error>(self, bytes: usize) -> Result<(), E> {
        let left = self.room.get().checked_sub(bytes);
        self.room.set(left.ok_or_else(|| E::custom("the value is larger than the memory limit"))?);
        Ok(())
    }
}

impl<'de> DeserializeSeed<'de> for JsonReader<'_> {
    type Value = Value;

    fn deserialize<D: de::Deserializer<'de>>(self, parser: D) -> Result<Value, D::Error> {
        parser.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for JsonReader<'_> {
    type Value = Value;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Nil)
    }

    fn visit_bool<E>(self, truth: bool) -> Result<Value, E> {
        Ok(Value::Bool(truth))
    }

    fn visit_i64<E: de::Error>(self, _: i64) -> Result<Value, E> {
        self.number()
    }

    fn visit_u64<E: de::Error>(self, _: u64) -> Result<Value, E> {
        self.number()
    }

    fn visit_f64<E: de::Error>(self, _: f64) -> Result<Value, E> {
        self.number()
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Value, E> {
        let value = Value::string(text);
        self.spend(value.size_bytes()).map(|()| value)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<Value, A::Error> {
        let mut items = Sequence::default();
        self.spend(items.size_bytes())?;
        while let Some(item) = array.next_element_seed(self)? {
            self.spend(super::SLOT_BYTES)?;
            items.push_back(item);
        }
        Ok(items.into_value(false))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Value, A::Error> {
        let mut table = SortedTable::default();
        self.spend(table.size_bytes())?;
        while let Some((key, value)) = object.next_entry_seed(self, self)? {
            self.spend(super::table::ENTRY_BYTES)?;
            table.insert(Value::keyword(key.as_str().unwrap_or_default()), value);
        }
        Ok(Value::Map(Arc::new(table)))
    }
}
