//! The changes of a Protobuf file after which a reader would fail, or lose or misread a field.

use super::print::type_name;
use crate::parsed::Obstacles;
use crate::schema::quoted;
use prost_reflect::{FieldDescriptor, FileDescriptor, Kind, MessageDescriptor, OneofDescriptor};
use std::collections::BTreeSet;

/// Types with the same encoding can replace each other.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Encoding {
    Varint,
    ZigZag,
    Fixed32,
    Fixed64,
    Float,
    Double,
    Bytes,
    Message,
    Group,
}

impl Encoding {
    /// A list of such values has another encoding than a single one.
    pub(super) fn can_be_packed(&self) -> bool {
        !matches!(self, Encoding::Bytes | Encoding::Message | Encoding::Group)
    }
}

pub(super) fn compare(reader: &FileDescriptor, writer: &FileDescriptor, obstacles: &mut Obstacles) {
    if reader.package_name() != writer.package_name() {
        let (own, written) = (quoted(reader.package_name()), quoted(writer.package_name()));
        return obstacles
            .add("", format!("the reader has the package {own}, and the writer {written}"));
    }
    let (mut open, mut visited) = (Vec::new(), BTreeSet::new());
    let messages = writer
        .parent_pool()
        .all_messages()
        .filter(|it| it.parent_file() == *writer && !it.is_map_entry());
    for written in messages {
        match reader.parent_pool().get_message_by_name(written.full_name()) {
            Some(own) => open.push((own, written)),
            None => obstacles
                .add("", format!("the reader lacks the message {}", quoted(written.full_name()))),
        }
    }
    while let Some((own, written)) = open.pop() {
        let is_new = visited.insert((own.full_name().to_owned(), written.full_name().to_owned()));
        if is_new && obstacles.spend(1 + own.fields().len() + written.fields().len()) {
            compare_presence(&own, &written, obstacles);
            for (own, written) in
                own.fields().filter_map(|it| Some((it.clone(), written.get_field(it.number())?)))
            {
                open.extend(compare_types(&own, &written, obstacles));
            }
        }
    }
}

fn compare_presence(
    own: &MessageDescriptor,
    written: &MessageDescriptor,
    obstacles: &mut Obstacles,
) {
    for field in own.fields().filter(FieldDescriptor::is_required) {
        if !written.get_field(field.number()).is_some_and(|it| it.is_required()) {
            obstacles.add(field.full_name(), "the reader requires it, and the writer does not");
        }
    }
    // A oneof that is renamed still has some of its members.
    let members = own.fields().filter(|it| oneof_of(it).is_some());
    let renamed = members.filter_map(|it| oneof_of(&written.get_field(it.number())?));
    let oneofs = BTreeSet::from_iter(own.oneofs().chain(renamed).map(|it| it.name().to_owned()));
    for field in written.fields().filter(|it| own.get_field(it.number()).is_none()) {
        if field.is_required() {
            obstacles.add(field.full_name(), "the writer requires it, and the reader lacks it");
        } else if oneof_of(&field).is_some_and(|it| oneofs.contains(it.name())) {
            obstacles.add(field.full_name(), "the reader's oneof lacks it");
        }
    }
    for oneof in own.oneofs() {
        let mut members = oneof.fields().filter_map(|it| written.get_field(it.number()));
        let Some(first) = members.next() else { continue };
        if let Some(other) =
            members.find(|it| oneof_of(it).is_none() || oneof_of(it) != oneof_of(&first))
        {
            let cause = format!(
                "the writer can set it together with {}, but the reader has both in a oneof",
                quoted(first.name())
            );
            obstacles.add(other.full_name(), cause);
        }
    }
}

/// Returns the messages that the two fields contain.
fn compare_types(
    own: &FieldDescriptor,
    written: &FieldDescriptor,
    obstacles: &mut Obstacles,
) -> Option<(MessageDescriptor, MessageDescriptor)> {
    let messages = own.kind().as_message().cloned().zip(written.kind().as_message().cloned());
    let is_renamed = messages.as_ref().is_some_and(|(a, b)| {
        a.full_name() != b.full_name() && !a.is_map_entry() && !b.is_map_entry()
    });
    if encoding(own) != encoding(written) || is_renamed {
        let (from, to) = (type_name(&written.kind()), type_name(&own.kind()));
        obstacles.add(own.full_name(), format!("the type {from} cannot be read as {to}"));
        return None;
    } else if encoding(own).can_be_packed() && own.is_list() != written.is_list() {
        obstacles.add(own.full_name(), "it is repeated in only one of the versions");
    }
    messages
}

fn oneof_of(field: &FieldDescriptor) -> Option<OneofDescriptor> {
    field.containing_oneof().filter(|it| !it.is_synthetic())
}

pub(super) fn encoding(field: &FieldDescriptor) -> Encoding {
    match field.kind() {
        Kind::Int32 | Kind::Int64 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => {
            Encoding::Varint
        }
        Kind::Sint32 | Kind::Sint64 => Encoding::ZigZag,
        Kind::Fixed32 | Kind::Sfixed32 => Encoding::Fixed32,
        Kind::Fixed64 | Kind::Sfixed64 => Encoding::Fixed64,
        Kind::Float => Encoding::Float,
        Kind::Double => Encoding::Double,
        Kind::String | Kind::Bytes => Encoding::Bytes,
        Kind::Message(_) if field.is_group() => Encoding::Group,
        Kind::Message(_) => Encoding::Message,
    }
}
