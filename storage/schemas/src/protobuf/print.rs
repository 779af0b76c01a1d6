//! Writes a compiled file as text. Messages keep their order, because values name them by their position.

use prost_reflect::prost_types::FieldDescriptorProto;
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::{
    DynamicMessage, EnumDescriptor, ExtensionDescriptor, FieldDescriptor, FileDescriptor, Kind,
    MessageDescriptor, ServiceDescriptor, Syntax, Value,
};
use std::collections::BTreeSet;
use std::fmt::Display;

const FIELD_NUMBER_MAX: u32 = (1 << 29) - 1;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PrintStyle {
    /// A compiler can read it, unless the file has groups or options that are unknown here.
    Source,
    /// Imports and fields are sorted, and the entries of maps are written as messages.
    Canonical,
}

struct Printer {
    style: PrintStyle,
    syntax: Syntax,
    text: String,
    depth: usize,
}

pub(super) fn print(file: &FileDescriptor, style: PrintStyle) -> String {
    let mut printer = Printer { style, syntax: file.syntax(), text: String::new(), depth: 0 };
    printer.file(file);
    printer.text
}

impl Printer {
    fn line(&mut self, line: impl Display) {
        self.text += &format!("{:indent$}{line}\n", "", indent = 2 * self.depth);
    }

    fn block(
        &mut self,
        head: impl Display,
        options: Option<DynamicMessage>,
        body: impl FnOnce(&mut Printer),
    ) {
        if self.depth == 0 {
            self.line("");
        }
        self.line(format_args!("{head} {{"));
        self.depth += 1;
        options
            .iter()
            .flat_map(assignments)
            .for_each(|option| self.line(format_args!("option {option};")));
        body(self);
        self.depth -= 1;
        self.line("}");
    }

    fn file(&mut self, file: &FileDescriptor) {
        self.line(format_args!(
            "syntax = \"proto{}\";",
            if self.syntax == Syntax::Proto3 { 3 } else { 2 }
        ));
        if !file.package_name().is_empty() {
            self.line(format_args!("package {};", file.package_name()));
        }
        let proto = file.file_descriptor_proto();
        let import = |(name, index): (&String, i32)| {
            let kinds = [(&proto.public_dependency, "public "), (&proto.weak_dependency, "weak ")];
            let kind = kinds.iter().find(|(all, _)| all.contains(&index)).map_or("", |it| it.1);
            format!("import {kind}{};", literal(name.as_bytes()))
        };
        let mut imports: Vec<_> = proto.dependency.iter().zip(0..).map(import).collect();
        if self.style == PrintStyle::Canonical {
            imports.sort();
        }
        imports.iter().for_each(|import| self.line(import));
        assignments(&file.options())
            .iter()
            .for_each(|option| self.line(format_args!("option {option};")));
        file.messages().for_each(|message| self.message(&message));
        file.enums().for_each(|it| self.enumeration(&it));
        file.extensions().for_each(|it| self.extension(&it));
        file.services().for_each(|it| self.service(&it));
    }

    fn message(&mut self, message: &MessageDescriptor) {
        self.block(format_args!("message {}", message.name()), Some(message.options()), |this| {
            this.members(message);
            message.child_enums().for_each(|it| this.enumeration(&it));
            message.child_extensions().for_each(|it| this.extension(&it));
            let range = |it: std::ops::Range<u32>| {
                (i64::from(it.start), i64::from(it.end.min(FIELD_NUMBER_MAX + 1)) - 1)
            };
            this.ranges("extensions", message.extension_ranges().map(range));
            this.ranges("reserved", message.reserved_ranges().map(range));
            this.reserved_names(message.reserved_names());
        });
    }

    /// The entry of a map is a nested message at the position of its field.
    fn members(&mut self, message: &MessageDescriptor) {
        let declared = message
            .descriptor_proto()
            .field
            .iter()
            .filter_map(|it| message.get_field(it.number() as u32));
        let mut fields: Vec<FieldDescriptor> = declared.collect();
        if self.style == PrintStyle::Canonical {
            fields.sort_by_key(FieldDescriptor::number);
        }
        let (mut nested, mut printed) = (message.child_messages(), BTreeSet::new());
        for field in &fields {
            match (field.containing_oneof().filter(|it| !it.is_synthetic()), field.kind()) {
                (Some(oneof), _) if printed.insert(oneof.name().to_owned()) => {
                    let mut members: Vec<_> = oneof.fields().collect();
                    members.sort_by_key(FieldDescriptor::number);
                    self.block(
                        format_args!("oneof {}", oneof.name()),
                        Some(oneof.options()),
                        |this| {
                            members.iter().for_each(|it| this.field(it, ""));
                        },
                    );
                }
                (Some(_), _) => {}
                (None, Kind::Message(entry))
                    if field.is_map() && self.style == PrintStyle::Source =>
                {
                    nested.by_ref().take_while(|it| *it != entry).for_each(|it| self.message(&it));
                    let [key, value] = [entry.map_entry_key_field(), entry.map_entry_value_field()]
                        .map(|it| type_name(&it.kind()));
                    let rest = definition(
                        field.field_descriptor_proto(),
                        &field.kind(),
                        None,
                        &field.options(),
                    );
                    self.line(format_args!("map<{key}, {value}> {rest}"));
                }
                (None, _) => self.field(field, self.label(field.field_descriptor_proto())),
            }
        }
        nested.for_each(|it| self.message(&it));
    }

    fn label(&self, field: &FieldDescriptorProto) -> &'static str {
        match field.label() {
            Label::Repeated => "repeated ",
            Label::Required => "required ",
            Label::Optional if self.syntax == Syntax::Proto2 || field.proto3_optional() => {
                "optional "
            }
            Label::Optional => "",
        }
    }

    fn field(&mut self, field: &FieldDescriptor, label: &str) {
        let proto = field.field_descriptor_proto();
        let default = proto.default_value.as_ref().map(|_| field.default_value());
        self.typed(
            label,
            proto,
            &field.kind(),
            definition(proto, &field.kind(), default, &field.options()),
        );
    }

    fn typed(
        &mut self,
        label: &str,
        proto: &FieldDescriptorProto,
        kind: &Kind,
        definition: String,
    ) {
        let group = if proto.r#type() == Type::Group { "group " } else { "" };
        self.line(format_args!("{label}{group}{} {definition}", type_name(kind)));
    }

    fn extension(&mut self, extension: &ExtensionDescriptor) {
        let (proto, kind) = (extension.field_descriptor_proto(), extension.kind());
        let default = proto.default_value.as_ref().map(|_| extension.default_value());
        self.block(
            format_args!("extend .{}", extension.containing_message().full_name()),
            None,
            |this| {
                this.typed(
                    this.label(proto),
                    proto,
                    &kind,
                    definition(proto, &kind, default, &extension.options()),
                );
            },
        );
    }

    fn enumeration(&mut self, enumeration: &EnumDescriptor) {
        self.block(
            format_args!("enum {}", enumeration.name()),
            Some(enumeration.options()),
            |this| {
                // The first value is the default, and the first name of a number is the one in SQL.
                let mut values: Vec<_> = enumeration.values().collect();
                values.sort_by_key(|value| value.path().last().copied());
                for value in values {
                    this.line(format_args!(
                        "{} = {}{};",
                        value.name(),
                        value.number(),
                        bracketed(&assignments(&value.options()))
                    ));
                }
                this.ranges(
                    "reserved",
                    enumeration
                        .reserved_ranges()
                        .map(|it| (i64::from(*it.start()), i64::from(*it.end()))),
                );
                this.reserved_names(enumeration.reserved_names());
            },
        );
    }

    fn ranges(&mut self, keyword: &str, ranges: impl Iterator<Item = (i64, i64)>) {
        for (first, last) in BTreeSet::from_iter(ranges) {
            let end = if first == last { String::new() } else { format!(" to {last}") };
            self.line(format_args!("{keyword} {first}{end};"));
        }
    }

    fn reserved_names<'a>(&mut self, names: impl Iterator<Item = &'a str>) {
        BTreeSet::from_iter(names)
            .iter()
            .for_each(|name| self.line(format_args!("reserved {};", literal(name.as_bytes()))));
    }

    fn service(&mut self, service: &ServiceDescriptor) {
        self.block(format_args!("service {}", service.name()), Some(service.options()), |this| {
            for method in service.methods() {
                let [input, output] = [
                    (method.is_client_streaming(), method.input()),
                    (method.is_server_streaming(), method.output()),
                ]
                .map(|(is_stream, it)| {
                    format!("({}.{})", if is_stream { "stream " } else { "" }, it.full_name())
                });
                this.block(
                    format_args!("rpc {}{input} returns {output}", method.name()),
                    Some(method.options()),
                    |_| {},
                );
            }
        });
    }
}

/// A field from its name on.
fn definition(
    field: &FieldDescriptorProto,
    kind: &Kind,
    default: Option<Value>,
    options: &DynamicMessage,
) -> String {
    let default = default.map(|value| format!("default = {}", value_text(&value, kind)));
    let json_name =
        field.json_name.as_ref().filter(|name| **name != default_json_name(field.name()));
    let json_name = json_name.map(|name| format!("json_name = {}", literal(name.as_bytes())));
    let all = Vec::from_iter(default.into_iter().chain(json_name).chain(assignments(options)));
    format!("{} = {}{};", field.name(), field.number(), bracketed(&all))
}

fn default_json_name(name: &str) -> String {
    let capital = |word: &str| {
        word.char_indices()
            .map(|(at, it)| if at == 0 { it.to_ascii_uppercase() } else { it })
            .collect::<String>()
    };
    let mut words = name.split('_');
    words.next().into_iter().map(str::to_owned).chain(words.map(capital)).collect()
}

fn bracketed(options: &[String]) -> String {
    if options.is_empty() { String::new() } else { format!(" [{}]", options.join(", ")) }
}

pub(super) fn type_name(kind: &Kind) -> String {
    match kind {
        Kind::Message(message) => format!(".{}", message.full_name()),
        Kind::Enum(enumeration) => format!(".{}", enumeration.full_name()),
        scalar => format!("{scalar:?}"),
    }
}

fn assignments(options: &DynamicMessage) -> Vec<String> {
    members(options, ['(', ')'], " = ")
}

/// Each item of a list or a map is a member of its own.
fn members(message: &DynamicMessage, [open, close]: [char; 2], separator: &str) -> Vec<String> {
    let fields =
        message.fields().map(|(field, value)| (field.name().to_owned(), field.kind(), value));
    let extensions = message
        .extensions()
        .map(|(it, value)| (format!("{open}{}{close}", it.full_name()), it.kind(), value));
    let mut members = Vec::new();
    for (name, kind, value) in fields.chain(extensions) {
        let texts = match (value, &kind) {
            (Value::List(items), _) => items.iter().map(|item| value_text(item, &kind)).collect(),
            (Value::Map(entries), Kind::Message(entry)) => {
                let kinds =
                    (entry.map_entry_key_field().kind(), entry.map_entry_value_field().kind());
                let entries = entries.iter().map(|(key, value)| {
                    format!(
                        "{{ key: {} value: {} }}",
                        value_text(&key.clone().into(), &kinds.0),
                        value_text(value, &kinds.1)
                    )
                });
                Vec::from_iter(BTreeSet::from_iter(entries))
            }
            _ => vec![value_text(value, &kind)],
        };
        members.extend(texts.iter().map(|text| format!("{name}{separator}{text}")));
    }
    members.extend(message.unknown_fields().map(|unknown| format!("{unknown:?}")));
    members
}

fn value_text(value: &Value, kind: &Kind) -> String {
    match value {
        Value::Bool(truth) => truth.to_string(),
        Value::I32(number) => number.to_string(),
        Value::I64(number) => number.to_string(),
        Value::U32(number) => number.to_string(),
        Value::U64(number) => number.to_string(),
        Value::F32(number) => format!("{number:?}").to_lowercase(),
        Value::F64(number) => format!("{number:?}").to_lowercase(),
        Value::String(text) => literal(text.as_bytes()),
        Value::Bytes(bytes) => literal(bytes),
        Value::EnumNumber(number) => kind
            .as_enum()
            .and_then(|it| it.get_value(*number))
            .map_or(number.to_string(), |it| it.name().to_owned()),
        Value::Message(message) => {
            format!("{{ {} }}", members(message, ['[', ']'], ": ").join(" "))
        }
        Value::List(_) | Value::Map(_) => "[]".to_owned(),
    }
}

fn literal(bytes: &[u8]) -> String {
    format!("\"{}\"", bytes.escape_ascii())
}
