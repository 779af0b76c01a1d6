//! The binary encoding of values, for durable state and for messages between nodes.
//!
//! ```text
//! encoded = version u8 (1) | value
//! value   = tag u8 | content
//!
//! tag                      content
//!  0 nil, 1 false, 2 true
//!  3 integer               zigzag varint
//!  4 large integer         blob: two's complement, little-endian
//!  5 ratio                 two such blobs: numerator, denominator
//!  6 float                 8 bytes, little-endian
//!  7 string, 8 bytes       blob
//!  9 keyword, 10 symbol    blob: the name
//! 11 list, 12 vector       varint count | values
//! 13 map                   varint count | key, value, key, value …
//! 14 set                   varint count | values
//! 15 function, definition  blob: its name in the program
//! 16 regular expression    blob: its source
//! 17 actor                 blob: its address
//!
//! blob    = varint length | bytes        varint = LEB128
//! ```
//!
//! If a keyword has the form `a/b` but no namespace, its length ends with a redundant zero byte.
//! Earlier releases read the same length from that.
//!
//! The record or frame around the bytes has the checksum.

use super::pattern::{RegexBudget, RegexPattern};
use super::text::split_namespace;
use super::{DEPTH_MAX, Value, ValueError, number};
use crate::program::Program;
use num_bigint::BigInt;

const VERSION: u8 = 1;

const NIL: u8 = 0;
const FALSE: u8 = 1;
const TRUE: u8 = 2;
const INTEGER: u8 = 3;
const LARGE_INTEGER: u8 = 4;
const RATIO: u8 = 5;
const FLOAT: u8 = 6;
const STRING: u8 = 7;
const BYTES: u8 = 8;
const KEYWORD: u8 = 9;
const SYMBOL: u8 = 10;
const LIST: u8 = 11;
const VECTOR: u8 = 12;
const MAP: u8 = 13;
const SET: u8 = 14;
const NAMED: u8 = 15;
const REGEX: u8 = 16;
const ACTOR: u8 = 17;

impl Value {
    /// Encodes the value. A function is encoded by its name, so it must have one in the program.
    pub fn encode(&self, program: &Program) -> Result<Vec<u8>, ValueError> {
        let mut encoder =
            ValueEncoder { bytes: vec![VERSION], program, regexes: RegexBudget::default() };
        encoder.value(self, 0)?;
        Ok(encoder.bytes)
    }

    /// Decodes the result of [`Value::encode`]. Functions are looked up in `program`, which may be
    /// a later version.
    pub fn decode(bytes: &[u8], program: &Program) -> Result<Value, ValueError> {
        let mut decoder = ValueDecoder { bytes, program, regexes: RegexBudget::default() };
        let version = decoder.take(1)?[0];
        if version != VERSION {
            return Err(ValueError(format!(
                "the value is encoded in version {version}, but this build reads version {VERSION}"
            )));
        }
        let value = decoder.value(0)?;
        if decoder.bytes.is_empty() { Ok(value) } else { Err(damaged("bytes follow its end")) }
    }
}

fn damaged(cause: &str) -> ValueError {
    ValueError(format!("the encoded value is damaged: {cause}"))
}

fn check_depth(depth: u32) -> Result<u32, ValueError> {
    // Allow one extra level, because a host may wrap the variables of an actor in a vector.
    match depth <= DEPTH_MAX {
        true => Ok(depth + 1),
        false => Err(ValueError(format!("the value is nested deeper than {DEPTH_MAX} levels"))),
    }
}

struct ValueEncoder<'a> {
    bytes: Vec<u8>,
    program: &'a Program,
    regexes: RegexBudget,
}

impl ValueEncoder<'_> {
    fn value(&mut self, value: &Value, depth: u32) -> Result<(), ValueError> {
        let (tag, count, items): (_, _, &mut dyn Iterator<Item = &Value>) = match value {
            Value::List(items) => (LIST, items.len(), &mut items.iter()),
            Value::Vector(items) => (VECTOR, items.len(), &mut items.iter()),
            Value::Set(table) => (SET, table.len(), &mut table.keys()),
            Value::Map(table) => {
                (MAP, table.len(), &mut table.iter().flat_map(|(key, value)| [key, value]))
            }
            _ => return self.atom(value),
        };
        let depth = check_depth(depth)?;
        self.bytes.push(tag);
        self.varint(count as u64);
        for item in items {
            self.value(item, depth)?;
        }
        Ok(())
    }

    #[inline(never)]
    fn atom(&mut self, value: &Value) -> Result<(), ValueError> {
        match value {
            Value::Bool(truth) => self.bytes.push(if *truth { TRUE } else { FALSE }),
            Value::Int(number) => {
                self.bytes.push(INTEGER);
                self.varint(((number << 1) ^ (number >> 63)) as u64);
            }
            Value::Big(number) => self.tagged(LARGE_INTEGER, &number.to_signed_bytes_le()),
            Value::Ratio(ratio) => {
                self.tagged(RATIO, &ratio.numer().to_signed_bytes_le());
                self.blob(&ratio.denom().to_signed_bytes_le());
            }
            Value::Float(number) => {
                self.bytes.push(FLOAT);
                self.bytes.extend(number.to_le_bytes());
            }
            Value::Bytes(bytes) => self.tagged(BYTES, bytes),
            Value::Symbol(symbol) => self.tagged(SYMBOL, symbol.name.as_bytes()),
            Value::Regex(pattern) => {
                // Charge the regular expression now, so that decoding cannot exceed its budget.
                self.regexes.spend(pattern.cost()).map_err(ValueError)?;
                self.tagged(REGEX, pattern.as_str().as_bytes());
            }
            Value::Actor(address) => self.tagged(ACTOR, address.as_str().as_bytes()),
            Value::Native(_) | Value::Function(_) | Value::Definition(_) => {
                let name = self.program.name_of(value).ok_or_else(|| {
                    ValueError("a function without a name cannot be stored or sent to another node; define it with `defn`".to_owned())
                })?;
                self.tagged(NAMED, name.as_bytes());
            }
            _ if let Some(text) = value.as_str() => self.tagged(STRING, text.as_bytes()),
            _ if let Some(name) = value.as_keyword() => {
                self.bytes.push(KEYWORD);
                self.varint(name.len() as u64);
                if value.namespace_and_name().is_none() && split_namespace(name).is_some() {
                    *self.bytes.last_mut().expect("a varint has a byte") |= 0x80;
                    self.bytes.push(0);
                }
                self.bytes.extend_from_slice(name.as_bytes());
            }
            _ => self.bytes.push(NIL),
        }
        Ok(())
    }

    fn tagged(&mut self, tag: u8, content: &[u8]) {
        self.bytes.push(tag);
        self.blob(content);
    }

    fn blob(&mut self, content: &[u8]) {
        self.varint(content.len() as u64);
        self.bytes.extend_from_slice(content);
    }

    fn varint(&mut self, mut number: u64) {
        while number >= 0x80 {
            self.bytes.push(number as u8 | 0x80);
            number >>= 7;
        }
        self.bytes.push(number as u8);
    }
}

struct ValueDecoder<'a> {
    bytes: &'a [u8],
    program: &'a Program,
    regexes: RegexBudget,
}

impl<'a> ValueDecoder<'a> {
    fn value(&mut self, depth: u32) -> Result<Value, ValueError> {
        let tag = self.take(1)?[0];
        if !(LIST..=SET).contains(&tag) {
            return self.atom(tag);
        }
        let depth = check_depth(depth)?;
        let count = self.varint()?.saturating_mul(if tag == MAP { 2 } else { 1 });
        // Do not preallocate, because the count is untrusted.
        let mut items = Vec::new();
        for _ in 0..count {
            items.push(self.value(depth)?);
        }
        Ok(collection(tag, items))
    }

    #[inline(never)]
    fn atom(&mut self, tag: u8) -> Result<Value, ValueError> {
        let invalid = |raised: crate::machine::meter::Raised| damaged(raised.message());
        Ok(match tag {
            NIL => Value::Nil,
            FALSE | TRUE => Value::Bool(tag == TRUE),
            INTEGER => {
                let zigzag = self.varint()?;
                Value::Int((zigzag >> 1) as i64 ^ -((zigzag & 1) as i64))
            }
            LARGE_INTEGER => number::from_big(self.integer()?).map_err(invalid)?,
            RATIO => number::from_fraction(self.integer()?, self.integer()?).map_err(invalid)?,
            FLOAT => Value::Float(f64::from_le_bytes(self.take(8)?.try_into().expect("8 bytes"))),
            STRING => Value::string(self.text()?),
            BYTES => Value::bytes(self.blob()?),
            KEYWORD => match self.bytes.iter().find(|byte| **byte < 0x80) {
                Some(0) => Value::keyword(self.text()?),
                _ => Value::source_keyword(self.text()?),
            },
            SYMBOL => Value::symbol(self.text()?),
            NAMED => {
                let name = self.text()?;
                self.program.named(name).ok_or_else(|| {
                    let name = Value::symbol(name).shown();
                    ValueError(format!(
                        "the value refers to `{name}`, which the program does not define"
                    ))
                })?
            }
            REGEX => RegexPattern::compile(self.text()?, &mut self.regexes).map_err(ValueError)?,
            ACTOR => Value::actor(self.text()?),
            _ => return Err(damaged(&format!("the tag {tag} is unknown"))),
        })
    }

    fn take(&mut self, length: usize) -> Result<&'a [u8], ValueError> {
        self.bytes.split_off(..length).ok_or_else(|| damaged("it ends too early"))
    }

    fn varint(&mut self) -> Result<u64, ValueError> {
        let mut number = 0;
        for shift in (0..64).step_by(7) {
            let byte = self.take(1)?[0];
            if shift == 63 && byte > 1 {
                break;
            }
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(number);
            }
        }
        Err(damaged("a number has more than 64 bits"))
    }

    fn blob(&mut self) -> Result<&'a [u8], ValueError> {
        let length = self.varint()?;
        self.take(usize::try_from(length).unwrap_or(usize::MAX))
    }

    fn text(&mut self) -> Result<&'a str, ValueError> {
        str::from_utf8(self.blob()?).map_err(|_| damaged("a text is not UTF-8"))
    }

    fn integer(&mut self) -> Result<BigInt, ValueError> {
        self.blob().map(BigInt::from_signed_bytes_le)
    }
}

#[inline(never)]
fn collection(tag: u8, items: Vec<Value>) -> Value {
    match tag {
        LIST => Value::list(items),
        VECTOR => Value::vector(items),
        SET => Value::set(items),
        _ => {
            Value::map(items.as_chunks().0.iter().map(|[key, value]| (key.clone(), value.clone())))
        }
    }
}
