//! The messages of a file and those that they use, with all that the conversion of a value needs.

use super::compatibility::{Encoding, encoding};
use super::wire::WireType;
use crate::limited_json::LimitedJson;
use crate::schema::quoted;
use prost_reflect::{FieldDescriptor, FileDescriptor, Kind, MessageDescriptor, Value};
use pyralog_model::{ColumnKind, SchemaColumn};
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(crate) struct ProtobufLayout {
    pub(super) messages: Vec<MessageLayout>,
    /// The JSON of each number.
    pub(super) enums: Vec<BTreeMap<i32, String>>,
    /// The messages at the top of the file.
    top: Vec<usize>,
    /// The most JSON for a message without data.
    pub(super) implied_bytes: usize,
}

#[derive(Debug)]
pub(super) struct MessageLayout {
    pub(super) name: String,
    /// By number.
    pub(super) fields: Vec<FieldLayout>,
    /// The JSON for each key that only later versions have.
    pub(super) later_defaults: BTreeMap<String, Vec<u8>>,
    pub(super) oneofs: usize,
    pub(super) form: MessageForm,
    nested: Vec<usize>,
}

/// Some well-known messages have a JSON form of their own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MessageForm {
    Object,
    MapEntry,
    /// The JSON of the only field that it has.
    Wrapper,
    /// The JSON of the field that is set.
    Choice,
    Timestamp,
    Duration,
    Decimal,
    Date,
}

#[derive(Debug)]
pub(super) struct FieldLayout {
    pub(super) number: u32,
    pub(super) name: String,
    /// The name in JSON, with the colon.
    pub(super) key: String,
    /// The keys of its names in other versions.
    pub(super) other_keys: Vec<String>,
    /// A later version lacks it. A field that then has its number and a new name is another one.
    pub(super) is_removed: bool,
    pub(super) encoding: Encoding,
    pub(super) kind: FieldKind,
    pub(super) wire: WireType,
    pub(super) shape: FieldShape,
    pub(super) oneof: Option<usize>,
    /// Its position in the file.
    position: i32,
}

#[derive(Debug)]
pub(super) enum FieldShape {
    /// With the JSON for a value that lacks the field.
    Single(Vec<u8>),
    List,
    Map,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FieldKind {
    Bool,
    Int32,
    Int64,
    Uint32,
    Uint64,
    Sint32,
    Sint64,
    Float,
    Double,
    String,
    Bytes,
    Enum(usize),
    Message(usize),
}

/// Numbers the types in the order in which they are met.
#[derive(Default)]
struct LayoutBuilder {
    layout: ProtobufLayout,
    numbers: BTreeMap<String, usize>,
    met: Vec<MessageDescriptor>,
}

impl ProtobufLayout {
    pub(super) fn new(file: &FileDescriptor) -> ProtobufLayout {
        // A file without messages stands for its public import, as in Confluent's deserializer.
        let file = file
            .public_dependencies()
            .next()
            .filter(|_| file.messages().len() == 0)
            .unwrap_or_else(|| file.clone());
        let mut builder = LayoutBuilder::default();
        builder.layout.top = file.messages().map(|message| builder.number(message)).collect();
        while let Some(message) = builder.met.get(builder.layout.messages.len()).cloned() {
            let message = builder.message(&message);
            // Later names can double it.
            builder.layout.implied_bytes = builder
                .layout
                .implied_bytes
                .max(2 * message.fields.iter().map(FieldLayout::absent_bytes).sum::<usize>());
            builder.layout.messages.push(message);
        }
        builder.layout
    }

    /// The message that the indexes in a framing name.
    pub(crate) fn message_at(&self, indexes: impl IntoIterator<Item = usize>) -> Option<usize> {
        let within =
            |outer: Option<usize>| outer.map_or(&self.top, |outer| &self.messages[outer].nested);
        let found = indexes
            .into_iter()
            .try_fold(None, |outer, index| Some(Some(*within(outer).get(index)?)))?;
        found.filter(|it| self.messages[*it].form != MessageForm::MapEntry)
    }

    /// The first message, or the one with this name. The package can be left out.
    pub(crate) fn message_named(&self, name: Option<&str>) -> Option<usize> {
        let Some(name) = name.map(|name| name.trim_start_matches('.')) else {
            return self.top.first().copied();
        };
        let ends_with =
            |it: &MessageLayout| it.name.strip_suffix(name).is_some_and(|rest| rest.ends_with('.'));
        self.messages
            .iter()
            .position(|it| it.name == name)
            .or_else(|| self.messages.iter().position(ends_with))
    }

    pub(crate) fn columns(&self, name: Option<&str>) -> Result<Vec<SchemaColumn>, String> {
        let missing = || {
            format!(
                "it has no message{}",
                name.map(|it| format!(" {}", quoted(it))).unwrap_or_default()
            )
        };
        let mut fields =
            Vec::from_iter(&self.messages[self.message_named(name).ok_or_else(missing)?].fields);
        fields.sort_by_key(|field| field.position);
        Ok(fields
            .into_iter()
            .map(|field| SchemaColumn { name: field.name.clone(), kind: self.column_kind(field) })
            .collect())
    }

    fn column_kind(&self, field: &FieldLayout) -> ColumnKind {
        match field.kind {
            _ if !matches!(field.shape, FieldShape::Single(_)) => ColumnKind::Text,
            FieldKind::Bool => ColumnKind::Boolean,
            FieldKind::Int32 | FieldKind::Sint32 => ColumnKind::Integer,
            FieldKind::Int64 | FieldKind::Sint64 | FieldKind::Uint32 => ColumnKind::BigInt,
            FieldKind::Uint64 => ColumnKind::Decimal { precision: 20, scale: 0 },
            FieldKind::Float => ColumnKind::Real,
            FieldKind::Double => ColumnKind::Double,
            FieldKind::Message(index) => match &self.messages[index] {
                MessageLayout { form: MessageForm::Timestamp, .. } => ColumnKind::TimestampTz,
                MessageLayout { form: MessageForm::Date, .. } => ColumnKind::Date,
                MessageLayout { form: MessageForm::Wrapper, fields, .. }
                    if !matches!(fields[0].kind, FieldKind::Message(_)) =>
                {
                    self.column_kind(&fields[0])
                }
                _ => ColumnKind::Text,
            },
            FieldKind::String | FieldKind::Bytes | FieldKind::Enum(_) => ColumnKind::Text,
        }
    }
}

impl FieldLayout {
    /// The size of its JSON if the value lacks it.
    pub(super) fn absent_bytes(&self) -> usize {
        match &self.shape {
            FieldShape::Single(json) => self.key.len() + json.len() + 1,
            FieldShape::List | FieldShape::Map => self.key.len() + 3,
        }
    }
}

impl LayoutBuilder {
    fn number(&mut self, message: MessageDescriptor) -> usize {
        *self.numbers.entry(message.full_name().to_owned()).or_insert_with(|| {
            self.met.push(message);
            self.met.len() - 1
        })
    }

    fn message(&mut self, message: &MessageDescriptor) -> MessageLayout {
        let mut fields: Vec<_> = message.fields().map(|field| self.field(&field)).collect();
        fields.sort_by_key(|field| field.number);
        MessageLayout {
            name: message.full_name().to_owned(),
            form: form_of(message, &fields),
            oneofs: fields.iter().filter_map(|field| Some(field.oneof? + 1)).max().unwrap_or(0),
            nested: message.child_messages().map(|nested| self.number(nested)).collect(),
            later_defaults: BTreeMap::new(),
            fields,
        }
    }

    fn field(&mut self, field: &FieldDescriptor) -> FieldLayout {
        use {FieldKind as F, WireType::*};
        let (kind, wire) = match field.kind() {
            Kind::Bool => (F::Bool, Varint),
            Kind::Int32 => (F::Int32, Varint),
            Kind::Int64 => (F::Int64, Varint),
            Kind::Uint32 => (F::Uint32, Varint),
            Kind::Uint64 => (F::Uint64, Varint),
            Kind::Sint32 => (F::Sint32, Varint),
            Kind::Sint64 => (F::Sint64, Varint),
            Kind::Fixed32 => (F::Uint32, Fixed32),
            Kind::Sfixed32 => (F::Int32, Fixed32),
            Kind::Float => (F::Float, Fixed32),
            Kind::Fixed64 => (F::Uint64, Fixed64),
            Kind::Sfixed64 => (F::Int64, Fixed64),
            Kind::Double => (F::Double, Fixed64),
            Kind::String => (F::String, Delimited),
            Kind::Bytes => (F::Bytes, Delimited),
            Kind::Message(inner) => {
                (F::Message(self.number(inner)), if field.is_group() { Group } else { Delimited })
            }
            Kind::Enum(enumeration) => (F::Enum(self.enumeration(&enumeration)), Varint),
        };
        let proto = field.field_descriptor_proto();
        let has_default = !field.supports_presence()
            || proto.default_value.is_some()
            || field.parent_message().is_map_entry();
        let is_in_oneof = field.containing_oneof().is_some_and(|it| !it.is_synthetic());
        let shape = match (field.is_map(), field.is_list()) {
            (true, _) => FieldShape::Map,
            (_, true) => FieldShape::List,
            _ => FieldShape::Single(
                self.default_json(field, kind)
                    .filter(|_| has_default && !is_in_oneof)
                    .unwrap_or(b"null".into()),
            ),
        };
        FieldLayout {
            number: field.number(),
            name: field.name().to_owned(),
            key: format!("{}:", serde_json::Value::from(field.name())),
            other_keys: Vec::new(),
            is_removed: false,
            encoding: encoding(field),
            kind,
            wire,
            shape,
            oneof: proto.oneof_index.filter(|_| is_in_oneof).map(|index| index as usize),
            position: field.path().last().copied().unwrap_or(0),
        }
    }

    fn enumeration(&mut self, enumeration: &prost_reflect::EnumDescriptor) -> usize {
        let enums = &mut self.layout.enums;
        *self.numbers.entry(enumeration.full_name().to_owned()).or_insert_with(|| {
            let json = |name: &str| match enumeration.full_name() {
                "google.protobuf.NullValue" => "null".to_owned(),
                _ => serde_json::Value::from(name).to_string(),
            };
            // Of several names, the first one counts.
            let values = enumeration.enum_descriptor_proto().value.iter().rev();
            enums.push(values.map(|value| (value.number(), json(value.name()))).collect());
            enums.len() - 1
        })
    }

    fn default_json(&self, field: &FieldDescriptor, kind: FieldKind) -> Option<Vec<u8>> {
        let mut bytes = Vec::new();
        let mut json =
            LimitedJson::new(&mut bytes, field.field_descriptor_proto().default_value().len(), 0);
        match (field.default_value(), kind) {
            (Value::Bool(truth), _) => json.bare(truth),
            (Value::I32(number), _) => json.integer(number),
            (Value::I64(number), _) => json.integer(number),
            (Value::U32(number), _) => json.integer(number),
            (Value::U64(number), _) => json.integer(number),
            (Value::F32(number), _) => json.float(number),
            (Value::F64(number), _) => json.float(number),
            (Value::String(text), _) => json.text(&text),
            (Value::Bytes(bytes), _) => json.base64(&bytes),
            (Value::EnumNumber(number), FieldKind::Enum(index)) => {
                json.raw(self.layout.enums[index].get(&number)?)
            }
            _ => None,
        }?;
        Some(bytes)
    }
}

/// A schema can define a message with a well-known name and other fields.
fn form_of(message: &MessageDescriptor, fields: &[FieldLayout]) -> MessageForm {
    use FieldKind::{Bytes, Int32, Int64, Uint32};
    let has = |kinds: &[FieldKind]| {
        let singles =
            fields.iter().map(|it| (it.number, it.kind, matches!(it.shape, FieldShape::Single(_))));
        singles.eq(kinds.iter().zip(1..).map(|(kind, number)| (number, *kind, true)))
    };
    match (message.package_name(), message.name()) {
        _ if message.is_map_entry() => MessageForm::MapEntry,
        ("google.protobuf", "Timestamp") if has(&[Int64, Int32]) => MessageForm::Timestamp,
        ("google.protobuf", "Duration") if has(&[Int64, Int32]) => MessageForm::Duration,
        ("google.protobuf", "Value") => MessageForm::Choice,
        ("google.protobuf", name)
            if fields.len() == 1 && (name == "Struct" || name.ends_with("Value")) =>
        {
            MessageForm::Wrapper
        }
        ("google.type", "Date") if has(&[Int32, Int32, Int32]) => MessageForm::Date,
        ("confluent.type", "Decimal") if has(&[Bytes, Uint32, Int32]) => MessageForm::Decimal,
        _ => MessageForm::Object,
    }
}
