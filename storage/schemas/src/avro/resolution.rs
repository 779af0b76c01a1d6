//! Gives the records of a writer's schema the defaults and the new names of later schemas, and the old names of earlier ones.
//!
//! Unlike Avro's own resolution, this removes no field, because a log keeps all its columns.

use super::datum::to_json;
use super::encoding::{put_bytes, put_long};
use super::schema::{AvroRecord, AvroSchema, AvroType, unqualified};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The most steps and bytes for all additions. A default may use further defaults, each several times.
const WORK_MAX: usize = 4 << 20;
const DEPTH_MAX: usize = 50;

/// Applies the later versions in their order. Returns the added defaults and aliases as text, for the digest.
pub(crate) fn resolve(
    writer: &mut AvroSchema,
    later: impl Iterator<Item = AvroSchema>,
    columns: &BTreeSet<String>,
) -> Result<String, String> {
    let mut work_left = WORK_MAX;
    for reader in later {
        let mut resolution = Resolution { reader: &reader, work_left };
        resolution.extend_all(writer).ok_or("the defaults of its later versions are too large")?;
        work_left = resolution.work_left;
    }
    let mut added = String::new();
    for (index, kind) in writer.types.iter_mut().enumerate() {
        let AvroType::Record(record) = kind else { continue };
        // A new field that is no column must not outdate the column files.
        let is_seen = |name: &String| index != writer.root || columns.contains(name);
        record.defaults.retain(|name, _| is_seen(name));
        added
            .extend(record.defaults.iter().map(|(name, json)| format!("{index}.{name} = {json};")));
        for (position, field) in record.fields.iter_mut().enumerate() {
            field.other_names.retain(is_seen);
            added.extend(
                field.other_names.iter().map(|name| format!("{index}.{name} is {position};")),
            );
        }
    }
    Ok(added)
}

/// Follows the aliases of the top fields back through the earlier versions, which come newest first. A field gets each
/// name that is a column, unless another field has it. Returns the added names as text, for the digest.
pub(crate) fn add_earlier_names(
    writer: &mut AvroSchema,
    earlier: impl Iterator<Item = AvroSchema>,
    columns: &BTreeSet<String>,
) -> String {
    let AvroType::Record(record) = &mut writer.types[writer.root] else { return String::new() };
    let mut unused = columns.clone();
    // The position of the writer's field for each name that it may have in the next earlier version.
    let mut positions = BTreeMap::new();
    for (position, field) in record.fields.iter().enumerate() {
        for name in field.other_names.iter().chain([&field.name]) {
            unused.remove(name);
        }
        positions.insert(field.name.clone(), position);
    }
    unused.retain(|name| !record.defaults.contains_key(name));
    let (mut names, mut earlier) = (follow_aliases(record, &mut positions), earlier);
    while names.iter().filter(|(name, _)| unused.contains(name)).count() < unused.len()
        && let Some(version) = earlier.next()
    {
        if let AvroType::Record(older) = &version.types[version.root] {
            names.extend(follow_aliases(older, &mut positions));
        }
    }
    let mut added = String::new();
    for (name, position) in names.into_iter().filter(|(name, _)| unused.remove(name)) {
        added += &format!("{name} was {position};");
        record.fields[position].other_names.push(name);
    }
    added
}

/// Adds the aliases of the fields that `positions` knows, and returns them. No field has a name of another one.
fn follow_aliases(
    record: &AvroRecord,
    positions: &mut BTreeMap<String, usize>,
) -> Vec<(String, usize)> {
    let kept: BTreeSet<_> = record.fields.iter().map(|field| &field.name).collect();
    let mut found = Vec::new();
    for field in &record.fields {
        let Some(&position) = positions.get(&field.name) else { continue };
        for alias in field.aliases.iter().filter(|alias| !kept.contains(alias)) {
            if positions.insert(alias.clone(), position).is_none() {
                found.push((alias.clone(), position));
            }
        }
    }
    found
}

struct Resolution<'a> {
    reader: &'a AvroSchema,
    work_left: usize,
}

impl Resolution<'_> {
    /// Walks both schemas from their roots. Returns `None` if that is too much work.
    fn extend_all(&mut self, writer: &mut AvroSchema) -> Option<()> {
        use AvroType::{Array, Map, Record, Union};
        let (mut pairs, mut extended) = (vec![(writer.root, self.reader.root)], BTreeSet::new());
        while let Some((own, later)) = pairs.pop() {
            match (&mut writer.types[own], &self.reader.types[later]) {
                (Union(branches), _) => pairs.extend(branches.iter().map(|it| (*it, later))),
                (kind, Union(branches)) => {
                    pairs.extend(branches.iter().rev().map(|it| (own, *it)));
                    // A branch with the same namespace is tried first.
                    let is_exact = |it: &&usize| matches!((&*kind, &self.reader.types[**it]), (Record(a), Record(b)) if a.name == b.name);
                    pairs.extend(branches.iter().find(is_exact).map(|it| (own, *it)));
                }
                (Array(own), Array(later)) | (Map(own), Map(later)) => pairs.push((*own, *later)),
                (Record(record), Record(later)) => {
                    let mut names = later.aliases.iter().chain([&later.name]);
                    if names.any(|name| unqualified(name) == unqualified(&record.name))
                        && extended.insert(own)
                    {
                        pairs.extend(self.extend(record, later)?);
                    }
                }
                _ => {}
            }
            self.spend(1)?;
        }
        Some(())
    }

    /// Returns the types of the fields that both have.
    fn extend(
        &mut self,
        record: &mut AvroRecord,
        later: &AvroRecord,
    ) -> Option<Vec<(usize, usize)>> {
        let (mut written, mut pairs) = (BTreeMap::new(), Vec::new());
        for (position, field) in record.fields.iter().enumerate() {
            written.extend(
                field.other_names.iter().chain([&field.name]).map(|it| (it.clone(), position)),
            );
        }
        let kept: BTreeSet<_> = later.fields.iter().map(|field| &field.name).collect();
        for field in &later.fields {
            self.spend(1 + field.name.len() + field.aliases.len())?;
            let mut aliases = field.aliases.iter().filter(|alias| !kept.contains(alias));
            if let Some(position) = written.get(&field.name) {
                pairs.push((record.fields[*position].kind, field.kind));
            } else if let Some(position) = aliases.clone().find_map(|alias| written.get(alias)) {
                record.defaults.remove(&field.name);
                record.fields[*position].other_names.push(field.name.clone());
                pairs.push((record.fields[*position].kind, field.kind));
            } else if let Some(json) = self
                .default_json(field.kind, field.default.as_ref())
                .or_else(|| aliases.find_map(|it| record.defaults.get(it).cloned()))
            {
                self.spend(json.len())?;
                record.defaults.insert(field.name.clone(), json);
            }
        }
        record.name.clone_from(&later.name);
        Some(pairs)
    }

    /// The default as a written value would give it, with its logical types. `None` if it is NULL or invalid.
    fn default_json(&mut self, kind: usize, default: Option<&Value>) -> Option<String> {
        let default = default.filter(|it| !it.is_null())?;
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
                    let item = value.as_object()?.get(&field.name).or(field.default.as_ref());
                    let item = item.unwrap_or(&Value::Null);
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
