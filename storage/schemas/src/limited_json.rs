//! Writes the JSON of a binary value, within a limit that follows the size of the value.

use base64::display::Base64Display;
use base64::prelude::BASE64_STANDARD;
use chrono::{DateTime, NaiveDateTime};
use num_bigint::BigInt;
use std::fmt::Display;
use std::io::Write;

/// The most levels of a value.
pub(crate) const DEPTH_MAX: usize = 100;
/// The JSON repeats the names of the fields, and an Avro field that is `null` takes one byte of data.
const JSON_BYTES_PER_BYTE: usize = 512;
const JSON_BYTES_MIN: usize = 16 << 10;
const JSON_BYTES_MAX: usize = 48 << 20;
const DECIMAL_BYTES_MAX: usize = 32;

/// Each method returns `None` at the limit.
pub(crate) struct LimitedJson<'a> {
    bytes: &'a mut Vec<u8>,
    bytes_max: usize,
}

impl Write for LimitedJson<'_> {
    fn write(&mut self, more: &[u8]) -> std::io::Result<usize> {
        self.raw(more).map(|()| more.len()).ok_or_else(|| std::io::ErrorKind::OutOfMemory.into())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

impl LimitedJson<'_> {
    /// Replaces the content of `bytes`. `implied_bytes` is the most JSON for a record that takes no data.
    pub(crate) fn new(
        bytes: &mut Vec<u8>,
        data_bytes: usize,
        implied_bytes: usize,
    ) -> LimitedJson<'_> {
        bytes.clear();
        let wanted = data_bytes
            .saturating_mul(JSON_BYTES_PER_BYTE.max(implied_bytes))
            .saturating_add(implied_bytes);
        LimitedJson { bytes, bytes_max: wanted.clamp(JSON_BYTES_MIN, JSON_BYTES_MAX) }
    }

    pub(crate) fn raw(&mut self, json: impl AsRef<[u8]>) -> Option<()> {
        let json = json.as_ref();
        (self.bytes.len() + json.len() <= self.bytes_max)
            .then(|| self.bytes.extend_from_slice(json))
    }

    pub(crate) fn bare(&mut self, value: impl Display) -> Option<()> {
        write!(self, "{value}").ok()
    }

    pub(crate) fn integer(&mut self, number: impl itoa::Integer) -> Option<()> {
        self.raw(itoa::Buffer::new().format(number))
    }

    /// The value must not need escapes.
    pub(crate) fn quoted(&mut self, value: impl Display) -> Option<()> {
        write!(self, "\"{value}\"").ok()
    }

    pub(crate) fn text(&mut self, text: &str) -> Option<()> {
        serde_json::to_writer(self, text).ok()
    }

    pub(crate) fn base64(&mut self, bytes: &[u8]) -> Option<()> {
        self.quoted(Base64Display::new(bytes, &BASE64_STANDARD))
    }

    pub(crate) fn name(&mut self, separator: &str, name: &str) -> Option<()> {
        self.raw(separator)?;
        self.text(name)?;
        self.raw(":")
    }

    pub(crate) fn float<F: Copy + Display + Into<f64> + serde::Serialize>(
        &mut self,
        number: F,
    ) -> Option<()> {
        match number.into().is_finite() {
            true => serde_json::to_writer(self, &number).ok(),
            false => self.quoted(number),
        }
    }

    /// A decimal whose scale comes with the value, and can be any number.
    pub(crate) fn scaled(&mut self, digits: &[u8], scale: i64) -> Option<()> {
        match u8::try_from(scale) {
            Ok(scale) => self.raw(decimal(digits, scale.into())?),
            Err(_) => self.bare(format_args!("{}e{}", decimal(digits, 0)?, scale.checked_neg()?)),
        }
    }

    /// A time beyond the calendar becomes a text that no column of times accepts.
    pub(crate) fn time(&mut self, ticks: i64, time: Option<impl Display>) -> Option<()> {
        match time {
            Some(time) => self.quoted(time),
            None => self.quoted(format_args!("out of range: {ticks}")),
        }
    }
}

pub(crate) fn time(ticks: i64, per_second: i64) -> Option<NaiveDateTime> {
    let nanos = ticks.rem_euclid(per_second) * (1_000_000_000 / per_second);
    Some(DateTime::from_timestamp(ticks.div_euclid(per_second), nanos as u32)?.naive_utc())
}

/// The text of a big-endian integer of at most 256 bits, with `scale` digits after the point.
pub(crate) fn decimal(bytes: &[u8], scale: usize) -> Option<String> {
    let number = (bytes.len() <= DECIMAL_BYTES_MAX)
        .then(|| BigInt::from_signed_bytes_be(bytes))?
        .to_string();
    let (sign, digits) = number.split_at(usize::from(number.starts_with('-')));
    let mut text = format!("{sign}{digits:0>width$}", width = scale + 1);
    if scale > 0 {
        text.insert(text.len() - scale, '.');
    }
    Some(text)
}
