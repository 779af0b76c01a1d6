//! Converts Avro's binary encoding to JSON.
//!
//! No length or count of the data causes an allocation. Each value writes at least one byte, so the
//! limit of the output also limits the time.

use super::schema::{AvroRecord, AvroSchema, AvroType};
use crate::limited_json::{DEPTH_MAX, LimitedJson, decimal, time};

/// Replaces the content of `json`. Returns `None` if the data does not fit the schema or a limit.
pub(crate) fn to_json(
    schema: &AvroSchema,
    kind: usize,
    data: &[u8],
    json: &mut Vec<u8>,
) -> Option<()> {
    let mut conversion = Conversion { schema, data, json: LimitedJson::new(json, data.len(), 0) };
    conversion.value(kind, DEPTH_MAX)?;
    conversion.data.is_empty().then_some(())
}

struct Conversion<'a> {
    schema: &'a AvroSchema,
    /// The data that is not read yet.
    data: &'a [u8],
    json: LimitedJson<'a>,
}

impl Conversion<'_> {
    fn value(&mut self, index: usize, depth_left: usize) -> Option<()> {
        let (depth_left, data) = (depth_left.checked_sub(1)?, &mut self.data);
        let json = &mut self.json;
        match &self.schema.types[index] {
            AvroType::Null => json.bare("null"),
            AvroType::Boolean => {
                json.bare([false, true].get(usize::from(*data.split_off_first()?))?)
            }
            AvroType::Int => json.integer(i32::try_from(long(data)?).ok()?),
            AvroType::Long => json.integer(long(data)?),
            AvroType::Float => {
                json.float(f32::from_le_bytes(data.split_off(..4)?.try_into().ok()?))
            }
            AvroType::Double => {
                json.float(f64::from_le_bytes(data.split_off(..8)?.try_into().ok()?))
            }
            AvroType::String => json.text(str::from_utf8(bytes(data, None)?).ok()?),
            AvroType::Bytes { size } => json.base64(bytes(data, *size)?),
            AvroType::Decimal { size, scale, .. } => {
                json.bare(decimal(bytes(data, *size)?, usize::from(*scale))?)
            }
            AvroType::BigDecimal => {
                let parts = &mut bytes(data, None)?;
                json.scaled(bytes(parts, None)?, long(parts)?)
            }
            AvroType::Uuid => json.quoted(uuid::Uuid::from_slice(data.split_off(..16)?).ok()?),
            AvroType::Duration => {
                let mut part = || data.split_off(..4)?.try_into().ok().map(u32::from_le_bytes);
                let (months, days, ms) = (part()?, part()?, part()?);
                json.quoted(format_args!("P{months}M{days}DT{}.{:03}S", ms / 1_000, ms % 1_000))
            }
            AvroType::Date => {
                let days = long(data)?;
                json.time(days, time(days.saturating_mul(86_400), 1).map(|time| time.date()))
            }
            AvroType::Time { ticks_per_second } => {
                let ticks = long(data)?;
                let time = time(ticks, *ticks_per_second).map(|time| time.time());
                json.time(ticks, time.filter(|_| (0..86_400 * ticks_per_second).contains(&ticks)))
            }
            AvroType::Timestamp { ticks_per_second, is_local } => {
                let (ticks, zone) = (long(data)?, if *is_local { "" } else { "Z" });
                json.time(
                    ticks,
                    time(ticks, *ticks_per_second).map(|time| format!("{time:?}{zone}")),
                )
            }
            AvroType::Enum(symbols) => json.text(symbols.get(count(data)?)?),
            AvroType::Union(branches) => {
                let branch = *branches.get(count(data)?)?;
                self.value(branch, depth_left)
            }
            AvroType::Array(item) => self.items(['[', ']'], |this| this.value(*item, depth_left)),
            AvroType::Map(value) => self.items(['{', '}'], |this| {
                let name = str::from_utf8(bytes(&mut this.data, None)?).ok()?;
                this.json.name("", name)?;
                this.value(*value, depth_left)
            }),
            AvroType::Record(record) => self.record(record, depth_left),
        }
    }

    fn record(&mut self, record: &AvroRecord, depth_left: usize) -> Option<()> {
        self.json.bare('{')?;
        let mut separator = "";
        for field in &record.fields {
            self.json.name(std::mem::replace(&mut separator, ","), &field.name)?;
            let data = self.data;
            self.value(field.kind, depth_left)?;
            for name in &field.other_names {
                self.json.name(separator, name)?;
                self.data = data;
                self.value(field.kind, depth_left)?;
            }
        }
        for (name, default) in &record.defaults {
            self.json.name(std::mem::replace(&mut separator, ","), name)?;
            self.json.bare(default)?;
        }
        self.json.bare('}')
    }

    /// Converts the blocks of an array or a map.
    fn items(
        &mut self,
        [open, close]: [char; 2],
        item: impl Fn(&mut Self) -> Option<()>,
    ) -> Option<()> {
        self.json.bare(open)?;
        let mut separator = "";
        loop {
            let items = long(&mut self.data)?;
            if items == 0 {
                return self.json.bare(close);
            } else if items < 0 {
                // The size of the block follows a negative count.
                long(&mut self.data)?;
            }
            for _ in 0..items.unsigned_abs() {
                self.json.bare(std::mem::replace(&mut separator, ","))?;
                item(self)?;
            }
        }
    }
}

/// Reads a varint in zigzag encoding.
fn long(data: &mut &[u8]) -> Option<i64> {
    let length = data.iter().take(10).position(|byte| *byte < 0x80)? + 1;
    let digits = data.split_off(..length)?.iter().rev();
    let number =
        u64::try_from(digits.fold(0, |sum, byte| sum << 7 | u128::from(byte & 0x7f))).ok()?;
    Some((number >> 1) as i64 ^ -((number & 1) as i64))
}

fn count(data: &mut &[u8]) -> Option<usize> {
    long(data)?.try_into().ok()
}

fn bytes<'a>(data: &mut &'a [u8], size: Option<usize>) -> Option<&'a [u8]> {
    let size = size.or_else(|| count(data))?;
    data.split_off(..size)
}
