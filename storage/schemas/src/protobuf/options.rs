//! Custom options that other registries accept, and the compiler does not.

use crate::json_text::{Piece, pieces};
use prost_reflect::prost_types::{FileDescriptorProto, UninterpretedOption};
use prost_reflect::{DynamicMessage, ReflectMessage, Value};
use protox::file::File;

/// Confluent's serializer prints a repeated option as a list, which `protoc` refuses. This makes it a message that fits no option.
pub(super) fn without_option_lists(text: &str) -> String {
    let (mut changed, mut last, mut depth) = (String::with_capacity(text.len()), ' ', 0_usize);
    for (kind, piece) in pieces(text, &['"', '\'']) {
        for character in piece.chars() {
            let is_code = kind == Piece::Code;
            match character {
                '[' if is_code && (last == '=' || depth > 0) => {
                    changed.push_str(if depth == 0 { "{_:[" } else { "[" });
                    depth += 1;
                }
                ']' if is_code && depth > 0 => {
                    depth -= 1;
                    changed.push_str(if depth == 0 { "]}" } else { "]" });
                }
                other => changed.push(other),
            }
            if kind != Piece::Comment && !character.is_whitespace() {
                last = character;
            }
        }
    }
    changed
}

/// Also returns bytes that differ with the removed options. A descriptor has none that a compiler must resolve, and stays whole.
pub(super) fn without_custom_options(file: File) -> (File, Vec<u8>) {
    let (mut message, mut removed) =
        (file.file_descriptor_proto().transcode_to_dynamic(), Vec::new());
    remove_options(&mut message, "", &mut removed);
    removed.sort_by(|one, other| one.0.cmp(&other.0));
    match message.transcode_to::<FileDescriptorProto>() {
        Ok(without) if !removed.is_empty() => (without.into(), format!("{removed:?}").into()),
        _ => (file, Vec::new()),
    }
}

/// The removed options come with the name of their place.
fn remove_options(
    message: &mut DynamicMessage,
    outer: &str,
    removed: &mut Vec<(String, Vec<UninterpretedOption>)>,
) {
    let name = message.get_field_by_name("name").or_else(|| message.get_field_by_name("start"));
    let place = format!("{outer}.{}", name.map(|it| it.to_string()).unwrap_or_default());
    for (field, value) in message.fields_mut() {
        match value {
            Value::List(options) if field.name() == "uninterpreted_option" => {
                let custom = Vec::from_iter(options.iter().filter_map(custom_option));
                options.retain(|it| custom_option(it).is_none());
                removed.extend((!custom.is_empty()).then(|| (place.clone(), custom)));
            }
            Value::List(items) => {
                for item in items.iter_mut().filter_map(Value::as_message_mut) {
                    remove_options(item, &place, removed);
                }
            }
            Value::Message(inner) => remove_options(inner, &place, removed),
            _ => {}
        }
    }
}

/// The separators in its value are optional, so they are left out.
fn custom_option(option: &Value) -> Option<UninterpretedOption> {
    let mut option = option.as_message()?.transcode_to::<UninterpretedOption>().ok()?;
    option.aggregate_value = option.aggregate_value.map(|text| {
        let tokens = pieces(&text, &['"', '\'']).flat_map(|(kind, piece)| {
            piece.split(move |it| kind == Piece::Code && matches!(it, ' ' | ',' | ';' | ':'))
        });
        Vec::from_iter(tokens.filter(|it| !it.is_empty())).join(" ")
    });
    option.name.first()?.is_extension.then_some(option)
}
