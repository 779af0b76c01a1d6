//! Converts Protobuf's wire format to JSON.
//!
//! A field can occur in any order and several times. So a message is first split into occurrences, which are then
//! sorted. No length in the data causes an allocation.

use super::layout::{
    FieldKind, FieldLayout, FieldShape, MessageForm, MessageLayout, ProtobufLayout,
};
use super::wire::{self, WireType};
use crate::limited_json::{DEPTH_MAX, LimitedJson};
use chrono::{DateTime, NaiveDate};
use std::collections::BTreeMap;
use std::ops::Range;

/// The most fields and items of a message and its outer ones. Packed numbers do not count.
const OCCURRENCES_MAX: usize = 1 << 21;

/// Memory that is used again for the next value.
#[derive(Debug, Default)]
pub(crate) struct ProtobufScratch(Vec<Occurrence>);

#[derive(Debug, Clone, Copy)]
struct Occurrence {
    /// The position among the fields of its message.
    field: u32,
    wire: WireType,
    start: u32,
    end: u32,
}

/// Positions in the stack of occurrences.
type Occurrences = Range<usize>;

struct Conversion<'a> {
    layout: &'a ProtobufLayout,
    data: &'a [u8],
    stack: &'a mut Vec<Occurrence>,
    json: LimitedJson<'a>,
}

/// Replaces the content of `json`. Returns `None` if the data does not fit the message or a limit.
pub(crate) fn to_json(
    layout: &ProtobufLayout,
    message: usize,
    data: &[u8],
    scratch: &mut ProtobufScratch,
    json: &mut Vec<u8>,
) -> Option<()> {
    let (stack, json) = (&mut scratch.0, LimitedJson::new(json, data.len(), layout.implied_bytes));
    stack.clear();
    stack.push(Occurrence {
        field: 0,
        wire: WireType::Delimited,
        start: 0,
        end: data.len().try_into().ok()?,
    });
    Conversion { layout, data, stack, json }.message(message, 0..1, DEPTH_MAX)
}

impl<'a> Conversion<'a> {
    /// Several occurrences of a message are merged.
    fn message(&mut self, index: usize, parts: Occurrences, depth_left: usize) -> Option<()> {
        let (message, is_root) = (&self.layout.messages[index], depth_left == DEPTH_MAX);
        let (all, depth_left) = (self.split(message, parts)?, depth_left.checked_sub(1)?);
        match message.form {
            MessageForm::Object | MessageForm::MapEntry => {
                self.object(message, all.clone(), is_root, depth_left)
            }
            MessageForm::Wrapper => self.field(&message.fields[0], all.clone(), depth_left),
            MessageForm::Choice => match self.stack[all.clone()].last().map(|it| it.field) {
                Some(last) => self.field(
                    &message.fields[last as usize],
                    self.of_field(&all, last),
                    depth_left,
                ),
                None => self.json.raw("null"),
            },
            MessageForm::Timestamp => {
                let (seconds, nanos) =
                    (self.last_number(&all, 0)? as i64, self.last_number(&all, 1)? as u32);
                let time =
                    DateTime::from_timestamp(seconds, nanos).filter(|_| nanos < 1_000_000_000);
                self.json.time(seconds, time.map(|time| format!("{time:?}")))
            }
            MessageForm::Duration => {
                let (seconds, nanos) =
                    (self.last_number(&all, 0)? as i64, self.last_number(&all, 1)? as i32);
                let nanos = i128::from(seconds) * 1_000_000_000 + i128::from(nanos);
                let text = crate::limited_json::decimal(&nanos.to_be_bytes(), 9)?;
                self.json
                    .quoted(format_args!("{}s", text.trim_end_matches('0').trim_end_matches('.')))
            }
            MessageForm::Date => {
                let [year, month, day] =
                    [0, 1, 2].map(|field| self.last_number(&all, field).unwrap_or(0) as u32);
                // A part of 0 is not specified.
                match NaiveDate::from_ymd_opt(year as i32, month, day)
                    .filter(|_| (1..=9_999).contains(&year))
                {
                    Some(date) => self.json.quoted(format_args!("{date}")),
                    None => self.object(message, all.clone(), is_root, depth_left),
                }
            }
            MessageForm::Decimal => {
                let digits = self.of_field(&all, 0).last().map_or(&[][..], |at| self.content(at));
                self.json.scaled(digits, (self.last_number(&all, 2)? as i32).into())
            }
        }?;
        self.stack.truncate(all.start);
        Some(())
    }

    /// Pushes the known fields in their order, without the members of a oneof that a later one has replaced.
    fn split(&mut self, message: &MessageLayout, parts: Occurrences) -> Option<Occurrences> {
        let (first, mut expected) = (self.stack.len(), 0);
        for part in parts {
            let mut rest = self.content(part);
            while !rest.is_empty() {
                let (number, wire, content) = wire::field(&mut rest)?;
                let next =
                    message.fields.get(expected).filter(|it| it.number == number).map(|_| expected);
                let Some(position) = next
                    .or_else(|| message.fields.binary_search_by_key(&number, |it| it.number).ok())
                else {
                    continue;
                };
                let field = &message.fields[position];
                let is_packed = wire == WireType::Delimited
                    && matches!(field.shape, FieldShape::List)
                    && field.wire != WireType::Group;
                if wire != field.wire && !is_packed || self.stack.len() >= OCCURRENCES_MAX {
                    return None;
                }
                let start = (content.as_ptr().addr() - self.data.as_ptr().addr()) as u32;

                self.stack.push(Occurrence {
                    field: position as u32,
                    wire,
                    start,
                    end: start + content.len() as u32,
                });
                expected = position + 1;
            }
        }
        if message.oneofs > 0 {
            self.drop_replaced_members(message, first);
        }
        if !self.stack[first..].is_sorted_by_key(|it| it.field) {
            self.stack[first..].sort_by_key(|it| it.field);
        }
        Some(first..self.stack.len())
    }

    fn drop_replaced_members(&mut self, message: &MessageLayout, first: usize) {
        // For each oneof, the last member, or `None` once another one has come before it.
        let mut members: BTreeMap<usize, Option<u32>> = BTreeMap::new();
        let mut kept = self.stack.split_off(first);
        kept.reverse();
        kept.retain(|it| {
            message.fields[it.field as usize].oneof.is_none_or(|oneof| {
                let member = members.entry(oneof).or_insert(Some(it.field));
                *member = member.filter(|last| *last == it.field);
                member.is_some()
            })
        });
        self.stack.extend(kept.into_iter().rev());
    }

    fn of_field(&self, all: &Occurrences, field: u32) -> Occurrences {
        let end_of =
            |field| all.start + self.stack[all.clone()].partition_point(|it| it.field < field);
        end_of(field)..end_of(field + 1)
    }

    fn content(&self, at: usize) -> &'a [u8] {
        &self.data[self.stack[at].start as usize..self.stack[at].end as usize]
    }

    fn last_number(&self, all: &Occurrences, field: u32) -> Option<u64> {
        self.of_field(all, field)
            .last()
            .map_or(Some(0), |at| number(self.stack[at].wire, self.content(at)))
    }

    fn object(
        &mut self,
        message: &MessageLayout,
        mut rest: Occurrences,
        is_root: bool,
        depth_left: usize,
    ) -> Option<()> {
        self.json.raw("{")?;
        let mut separator = "";
        for (field, position) in message.fields.iter().zip(0..) {
            let count =
                self.stack[rest.clone()].iter().take_while(|it| it.field == position).count();
            let own = rest.start..rest.start + count;
            rest.start = own.end;
            for key in [&field.key].into_iter().chain(field.other_keys.iter().filter(|_| is_root)) {
                self.json.raw(std::mem::replace(&mut separator, ","))?;
                self.json.raw(key)?;
                self.field(field, own.clone(), depth_left)?;
            }
        }
        for (key, default) in message.later_defaults.iter().filter(|_| is_root) {
            self.json.raw(std::mem::replace(&mut separator, ","))?;
            self.json.raw(key)?;
            self.json.raw(default)?;
        }
        self.json.raw("}")
    }

    fn field(&mut self, field: &FieldLayout, own: Occurrences, depth_left: usize) -> Option<()> {
        match (&field.shape, field.kind) {
            (FieldShape::Single(absent), _) if own.is_empty() => self.json.raw(absent),
            (FieldShape::Single(_), FieldKind::Message(index)) => {
                self.message(index, own, depth_left)
            }
            (FieldShape::Single(_), _) => self.scalar(field, self.content(own.end - 1)),
            (FieldShape::Map, FieldKind::Message(entry)) => {
                self.map(&self.layout.messages[entry], own, depth_left)
            }
            (FieldShape::List | FieldShape::Map, _) => self.list(field, own, depth_left),
        }
    }

    fn list(&mut self, field: &FieldLayout, own: Occurrences, depth_left: usize) -> Option<()> {
        self.json.raw("[")?;
        let mut separator = "";
        for at in own {
            let mut content = self.content(at);
            if self.stack[at].wire == field.wire {
                self.json.raw(std::mem::replace(&mut separator, ","))?;
                match field.kind {
                    FieldKind::Message(index) => self.message(index, at..at + 1, depth_left)?,
                    _ => self.scalar(field, content)?,
                }
                continue;
            }
            while !content.is_empty() {
                self.json.raw(std::mem::replace(&mut separator, ","))?;
                self.scalar(field, wire::content(field.wire, &mut content)?)?;
            }
        }
        self.json.raw("]")
    }

    /// The keys are sorted, because writers use any order. Of equal keys, the last one counts.
    fn map(&mut self, entry: &MessageLayout, own: Occurrences, depth_left: usize) -> Option<()> {
        let (key, value, mut entries) = (&entry.fields[0], &entry.fields[1], BTreeMap::new());
        for at in own {
            let (all, mut name) = (self.split(entry, at..at + 1)?, Vec::new());
            let (of_key, json) =
                (self.of_field(&all, 0), LimitedJson::new(&mut name, self.content(at).len(), 0));
            Conversion { layout: self.layout, data: self.data, stack: self.stack, json }
                .field(key, of_key, depth_left)?;
            self.stack.truncate(all.start);
            entries.insert(name, at);
        }
        self.json.raw("{")?;
        let mut separator = "";
        for (name, at) in entries {
            let quote: &[u8] = if name.starts_with(b"\"") { b"" } else { b"\"" };
            [std::mem::replace(&mut separator, ",").as_bytes(), quote, &name, quote, b":"]
                .iter()
                .try_for_each(|it| self.json.raw(it))?;
            let all = self.split(entry, at..at + 1)?;
            match value.kind {
                FieldKind::Message(index) => {
                    self.message(index, self.of_field(&all, 1), depth_left)?
                }
                _ => self.field(value, self.of_field(&all, 1), depth_left)?,
            }
            self.stack.truncate(all.start);
        }
        self.json.raw("}")
    }

    fn scalar(&mut self, field: &FieldLayout, content: &[u8]) -> Option<()> {
        let (json, number) = (&mut self.json, || number(field.wire, content));
        match field.kind {
            FieldKind::Bool => json.raw(if number()? == 0 { "false" } else { "true" }),
            FieldKind::Int32 => json.integer(number()? as i32),
            FieldKind::Int64 => json.integer(number()? as i64),
            FieldKind::Uint32 => json.integer(number()? as u32),
            FieldKind::Uint64 => json.integer(number()?),
            FieldKind::Sint32 => json.integer(wire::zigzag((number()? as u32).into())),
            FieldKind::Sint64 => json.integer(wire::zigzag(number()?)),
            FieldKind::Float => json.float(f32::from_bits(number()? as u32)),
            FieldKind::Double => json.float(f64::from_bits(number()?)),
            FieldKind::String => json.text(str::from_utf8(content).ok()?),
            FieldKind::Bytes => json.base64(content),
            FieldKind::Enum(index) => {
                let number = number()? as i32;
                match self.layout.enums[index].get(&number) {
                    Some(name) => json.raw(name),
                    None => json.integer(number),
                }
            }
            FieldKind::Message(_) => None,
        }
    }
}

fn number(wire: WireType, mut content: &[u8]) -> Option<u64> {
    match wire {
        WireType::Varint => wire::varint(&mut content),
        WireType::Fixed32 => Some(u32::from_le_bytes(content.try_into().ok()?).into()),
        WireType::Fixed64 => Some(u64::from_le_bytes(content.try_into().ok()?)),
        WireType::Delimited | WireType::Group => None,
    }
}
