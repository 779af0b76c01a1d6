//! Gives the records of a writer's schema the defaults and the new names of a later schema.
//!
//! Unlike Avro's own resolution, this removes no field, because a log keeps all its columns.

use super::datum::to_json;
use super::encoding::{put_bytes, put_long};
use super::schema::{AvroRecord, AvroSchema, AvroType};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The most steps and bytes for all additions. A default may use further defaults, each several times.
const WORK_MAX: usize = 4 << 20;
const DEPTH_MAX: usize = 50;

/// Returns a description of all that it has added.
pub(super) fn resolve(writer: &mut AvroSchema, reader: &AvroSchema) -> Result<String, String> {
    let records = reader.types.iter().filter_map(|kind| match kind {
        AvroType::Record(record) => Some(record),
        _ => None,
    });
    // A full name comes last, and so replaces an alias or a name without its namespace.
    let others = records.clone().flat_map(|record| {
        record.aliases.iter().chain([&record.name]).map(move |name| (unqualified(name), record))
    });
    let by_name: BTreeMap<_, _> = others.chain(records.map(|it| (&*it.name, it))).collect();
    let mut resolution = Resolution { reader, work_left: WORK_MAX, added: String::new() };
    for kind in &mut writer.types {
        if let AvroType::Record(record) = kind
            && let Some(later) =
                by_name.get(&*record.name).or(by_name.get(unqualified(&record.name)))
        {
            resolution.extend(record, later);
        }
        if resolution.work_left == 0 {
            return Err("the defaults of its newest version are too large".to_owned());
        }
    }
    Ok(resolution.added)
}

struct Resolution<'a> {
    reader: &'a AvroSchema,
    work_left: usize,
    added: String,
}

impl Resolution<'_> {
    fn extend(&mut self, record: &mut AvroRecord, later: &AvroRecord) -> Option<()> {
        let written: BTreeMap<_, _> =
            record.fields.iter().map(|field| field.name.clone()).zip(0_usize..).collect();
        let kept: BTreeSet<_> = later.fields.iter().map(|field| &field.name).collect();
        for field in &later.fields {
            self.spend(1 + field.name.len() + field.aliases.len())?;
            if written.contains_key(&field.name) {
                continue;
            }
            let mut aliases = field.aliases.iter().filter(|alias| !kept.contains(alias));
            if let Some(position) = aliases.find_map(|alias| written.get(alias)) {
                record.fields[*position].later_name = Some(field.name.clone());
                self.added += &format!("{} is {position};", field.name);
            } else if let Some(json) = self.default_json(field.kind, &field.default) {
                self.added += &format!("{} = {json};", field.name);
                record.defaults.push((field.name.clone(), json));
            }
        }
        Some(())
    }

    /// The default as a written value would give it, with its logical types. `None` if it is NULL or invalid.
    fn default_json(&mut self, kind: usize, default: &Value) -> Option<String> {
        if default.is_null() {
            return None;
        }
        let (mut data, mut json) = (Vec::new(), Vec::new());
        self.encode(kind, default, DEPTH_MAX, &mut data)?;
        let converted = to_json(self.reader, kind, &data, &mut json);
        self.spend(json.len()).and(converted)?;
        String::from_utf8(json).ok()
    }

    fn encode(
        &mut self,
        kind: usize,
        value: &Value,
        depth_left: usize,
        out: &mut Vec<u8>,
    ) -> Option<()> {
        use AvroType as T;
        self.spend(1 + value.as_str().map_or(0, str::len))?;
        let depth_left = depth_left.checked_sub(1)?;
        // Each character of a default stands for one byte.
        let bytes = || -> Option<Vec<u8>> {
            value.as_str()?.chars().map(|character| character.try_into().ok()).collect()
        };
        match &self.reader.types[kind] {
            T::Null => value.as_null()?,
            T::Boolean => out.push(value.as_bool()?.into()),
            T::Int | T::Long | T::Date | T::Time { .. } | T::Timestamp { .. } => {
                put_long(out, value.as_i64()?)
            }
            T::Float => out.extend((value.as_f64()? as f32).to_le_bytes()),
            T::Double => out.extend(value.as_f64()?.to_le_bytes()),
            T::String => put_bytes(out, value.as_str()?),
            T::Bytes { size: None } | T::Decimal { size: None, .. } | T::BigDecimal => {
                put_bytes(out, bytes()?)
            }
            T::Bytes { .. } | T::Decimal { .. } | T::Uuid | T::Duration => out.extend(bytes()?),
            T::Enum(symbols) => {
                self.spend(symbols.len())?;
                put_long(out, symbols.iter().position(|symbol| value == symbol)? as i64)
            }
            T::Union(branches) => {
                let start = out.len();
                branches.iter().zip(0..).find_map(|(branch, number)| {
                    out.truncate(start);
                    put_long(out, number);
                    self.encode(*branch, value, depth_left, out)
                })?
            }
            T::Array(kind) => {
                for item in value.as_array()? {
                    put_long(out, 1);
                    self.encode(*kind, item, depth_left, out)?;
                }
                put_long(out, 0);
            }
            T::Map(kind) => {
                for (name, item) in value.as_object()? {
                    self.spend(name.len())?;
                    put_long(out, 1);
                    put_bytes(out, name);
                    self.encode(*kind, item, depth_left, out)?;
                }
                put_long(out, 0);
            }
            T::Record(record) => {
                for field in &record.fields {
                    let item = value.as_object()?.get(&field.name).unwrap_or(&field.default);
                    self.encode(field.kind, item, depth_left, out)?;
                }
            }
        }
        Some(())
    }

    fn spend(&mut self, work: usize) -> Option<()> {
        self.work_left = self.work_left.saturating_sub(work);
        (self.work_left > 0).then_some(())
    }
}

fn unqualified(name: &str) -> &str {
    name.rsplit_once('.').map_or(name, |(_, last)| last)
}
