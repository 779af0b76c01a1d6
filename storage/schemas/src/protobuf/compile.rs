//! Compiles a file and its imports. No path is ever opened. The limits keep the compiler's stack, memory and time small.

use super::builtin::builtin_text;
use super::options::{without_custom_options, without_option_lists};
use crate::json_text::{Piece, pieces, position_after};
use crate::parsed::SourceFile;
use crate::schema::quoted;
use crate::state::REFERENCES_MAX;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use prost_reflect::prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorProto};
use prost_reflect::{DynamicMessage, FileDescriptor, MessageDescriptor, ReflectMessage};
use protox::file::{File, FileResolver, GoogleFileResolver};
use protox::{Compiler, Error};
use std::collections::{BTreeMap, BTreeSet};

/// The name of the file itself. Clients replace it.
const OWN_NAME: &str = "default";
const NESTING_MAX: usize = 32;
/// Each name repeats those of its package and its outer messages.
const SCOPE_BYTES_MAX: usize = 500;
/// The compiler compares each field of a message with each reserved range.
const MEMBERS_MAX: usize = 10_000;
const RANGES_MAX: usize = 1_000;
/// The compiler searches the whole text for the position of each error that is not one of syntax.
const POSITIONS_BYTES_MAX: usize = 64 << 10;
const EDITIONS: &str = "Protobuf editions are not supported; use the syntax proto2 or proto3";

struct GivenFiles(BTreeMap<String, File>);

impl FileResolver for GivenFiles {
    fn open_file(&self, name: &str) -> Result<File, Error> {
        match (self.0.get(name), builtin_text(name)) {
            (Some(file), _) => Ok(file.clone()),
            (None, Some(text)) => File::from_source(name, &text),
            (None, None) => GoogleFileResolver::new().open_file(name),
        }
    }
}

/// If the custom options had to be left out, this also returns bytes that differ with them.
pub(super) fn compile(
    text: &str,
    imports: &[SourceFile<'_>],
) -> Result<(FileDescriptor, Vec<u8>), String> {
    let mut files = Vec::new();
    for SourceFile { name, text } in imports {
        let in_import = |cause| format!("in the import {}: {cause}", quoted(name));
        files.push(without_positions(parse_file(name, text).map_err(in_import)?));
    }
    let own = parse_file(OWN_NAME, text)?;
    files.extend(stand_ins(&files, &own));
    files = super::public_imports::flatten(&files, &own)?;
    let link = |imports: &[File], own: File| {
        // Two versions of an import cannot both be loaded. Direct references come after those of other files.
        let files = imports.iter().cloned().chain([own]).map(|it| (it.name().to_owned(), it));
        let mut compiler = Compiler::with_file_resolver(GivenFiles(files.collect()));
        compiler.open_file(OWN_NAME).map(|compiler| compiler.descriptor_pool())
    };
    // Other registries accept options that no file defines.
    let (bare, mut unresolved) = (without_positions(own.clone()), Vec::new());
    let linked = link(&files, bare.clone()).or_else(|_| {
        files = files.drain(..).map(|it| without_custom_options(it).0).collect();
        link(&files, bare.clone()).or_else(|error| {
            let without;
            (without, unresolved) = without_custom_options(bare);
            link(&files, without).or(Err(error))
        })
    });
    let pool = linked.map_err(|error| match text.len() <= POSITIONS_BYTES_MAX {
        true => describe(&link(&files, own).err().unwrap_or(error)),
        false => describe(&error),
    })?;
    match pool.all_messages().find(|message| message.is_map_entry() && !is_valid_entry(message)) {
        Some(entry) => Err(format!("{} is no entry of a map", quoted(entry.full_name()))),
        None => Ok((pool.get_file_by_name(OWN_NAME).expect("it was compiled"), unresolved)),
    }
}

/// Other registries accept a reference whose name is not the path of its import. A file with that path then imports it.
fn stand_ins(imports: &[File], own: &File) -> Vec<File> {
    let all = || imports.iter().chain([own]).map(File::file_descriptor_proto);
    let imported = BTreeSet::from_iter(all().flat_map(|it| &it.dependency).map(String::as_str));
    let mut known = BTreeSet::from_iter(all().map(FileDescriptorProto::name));
    let (mut misnamed, mut stand_ins) = (BTreeSet::new(), Vec::new());
    // A file comes after its references, so no stand-in imports the file that needs it.
    for file in all() {
        for path in file.dependency.iter().filter(|it| !super::is_builtin_import(it)) {
            if !misnamed.is_empty() && stand_ins.len() < REFERENCES_MAX && known.insert(path) {
                stand_ins.push(File::from(FileDescriptorProto {
                    name: Some(path.clone()),
                    dependency: misnamed.iter().cloned().collect(),
                    public_dependency: (0..misnamed.len() as i32).collect(),
                    ..FileDescriptorProto::default()
                }));
            }
        }
        if !imported.contains(file.name()) {
            misnamed.insert(file.name().to_owned());
        }
    }
    stand_ins
}

/// The paths that the text of a file imports.
///
/// # Errors
/// The syntax is wrong. The message names line and column.
pub fn protobuf_imports(text: &str) -> Result<Vec<String>, String> {
    Ok(parse_file(OWN_NAME, text)?.file_descriptor_proto().dependency.clone())
}

pub(super) fn is_descriptor(text: &str) -> bool {
    text.trim().bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+/=".contains(&byte))
}

fn parse_file(name: &str, text: &str) -> Result<File, String> {
    let text = text.trim_start_matches('\u{feff}');
    let file = if text.trim().is_empty() {
        return Err("it is empty".to_owned());
    } else if is_descriptor(text) {
        decode_file(name, text.trim())?
    } else {
        check_text(text)?;
        File::from_source(name, &without_option_lists(text)).map_err(|error| {
            match describe(&error) {
                cause if cause.ends_with("end of file") => {
                    format!("{cause} {}", position_after(text))
                }
                cause => cause,
            }
        })?
    };
    check_limits(file.file_descriptor_proto())?;
    Ok(file)
}

fn decode_file(name: &str, text: &str) -> Result<File, String> {
    let invalid =
        || "it is neither the text of a .proto file nor its descriptor in Base64".to_owned();
    let bytes = BASE64_STANDARD.decode(text).map_err(|_| invalid())?;
    let decoded = DynamicMessage::decode(FileDescriptorProto::default().descriptor(), &bytes[..]);
    let mut decoded = decoded.map_err(|_| invalid())?;
    if has_uninterpreted_options(&decoded) {
        return Err("its descriptor has options that no compiler has resolved".to_owned());
    }
    decoded.clear_field_by_name("source_code_info");
    decoded.set_field_by_name("name", prost_reflect::Value::String(name.to_owned()));
    File::decode_file_descriptor_proto(&prost::Message::encode_to_vec(&decoded)[..])
        .map_err(|_| invalid())
}

fn has_uninterpreted_options(message: &DynamicMessage) -> bool {
    message.fields().any(|(field, value)| {
        let mut inner = value
            .as_list()
            .unwrap_or(std::slice::from_ref(value))
            .iter()
            .filter_map(|it| it.as_message());
        field.name() == "uninterpreted_option" || inner.any(has_uninterpreted_options)
    })
}

fn without_positions(file: File) -> File {
    match file.source() {
        Some(_) => FileDescriptorProto { source_code_info: None, ..file.into() }.into(),
        None => file,
    }
}

/// The parser follows brackets by recursion, and the compiler the dots in the name of an option.
fn check_text(text: &str) -> Result<(), String> {
    let code = || {
        pieces(text, &['"', '\'']).filter(|(kind, _)| *kind == Piece::Code).map(|(_, code)| code)
    };
    if code()
        .find(|it| !it.trim().is_empty())
        .is_some_and(|it| it.trim_start().starts_with("edition"))
    {
        return Err(EDITIONS.to_owned());
    }
    let (mut depth, mut dots) = (0_usize, 0);
    for byte in code().flat_map(str::bytes) {
        match byte {
            b'{' | b'[' | b'<' => depth += 1,
            b'}' | b']' | b'>' => depth = depth.saturating_sub(1),
            b'.' => dots += 1,
            b';' | b'=' | b',' | b':' => dots = 0,
            _ => {}
        }
        if depth.max(dots) > NESTING_MAX {
            return Err(format!("its brackets or names are nested more than {NESTING_MAX} times"));
        }
    }
    Ok(())
}

fn check_limits(file: &FileDescriptorProto) -> Result<(), String> {
    if file.syntax() == "editions" {
        return Err(EDITIONS.to_owned());
    }
    let scope = file.package().len();
    check_scope(file.package(), scope, 0, 0)?;
    file.service
        .iter()
        .try_for_each(|it| check_scope(it.name(), scope + it.name().len(), it.method.len(), 0))?;
    check_types(&file.message_type, &file.enum_type, scope, NESTING_MAX)
}

fn check_types(
    messages: &[DescriptorProto],
    enums: &[EnumDescriptorProto],
    scope: usize,
    depth_left: usize,
) -> Result<(), String> {
    for it in enums {
        check_scope(
            it.name(),
            scope + it.name().len(),
            it.value.len(),
            it.reserved_range.len() + it.reserved_name.len(),
        )?;
    }
    messages.iter().try_for_each(|it| {
        let depth_left = depth_left
            .checked_sub(1)
            .ok_or(format!("its messages are nested more than {NESTING_MAX} times"))?;
        let (scope, ranges) =
            (scope + 1 + it.name().len(), it.reserved_range.len() + it.extension_range.len());
        check_scope(it.name(), scope, it.field.len() + it.reserved_name.len(), ranges)?;
        check_types(&it.nested_type, &it.enum_type, scope, depth_left)
    })
}

fn check_scope(name: &str, name_bytes: usize, members: usize, ranges: usize) -> Result<(), String> {
    let limits = [
        (name_bytes, SCOPE_BYTES_MAX, "bytes in its full name"),
        (members, MEMBERS_MAX, "members"),
        (ranges, RANGES_MAX, "reserved ranges"),
    ];
    let exceeded = limits.into_iter().find(|(count, limit, _)| count > limit);
    exceeded.map_or(Ok(()), |(_, limit, what)| {
        Err(format!("{} has more than {limit} {what}", quoted(name)))
    })
}

fn is_valid_entry(entry: &MessageDescriptor) -> bool {
    let is_single = |number| entry.get_field(number).filter(|it| !it.is_list() && !it.is_map());
    is_single(1).is_some_and(|key| key.kind().as_message().is_none()) && is_single(2).is_some()
}

/// Only the debug form of an error has its position, as `FILE:LINE:COLUMN: CAUSE`.
fn describe(error: &Error) -> String {
    let (debug, file) = (format!("{error:?}"), error.file().unwrap_or(OWN_NAME));
    let mut numbers =
        debug.strip_prefix(file).unwrap_or_default().split(':').skip(1).map(str::parse::<usize>);
    let position = match (numbers.next(), numbers.next()) {
        (Some(Ok(line)), Some(Ok(column))) => format!(" at line {line} column {column}"),
        _ => String::new(),
    };
    let place = if file == OWN_NAME { String::new() } else { format!(" in {}", quoted(file)) };
    let remedy =
        if error.is_file_not_found() { "; an import needs a reference with that name" } else { "" };
    format!("{:.300}{position}{place}{remedy}", error.to_string().replace(char::is_control, " "))
}
