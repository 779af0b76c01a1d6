//! Protocol Buffers. A schema is one file, as text or as a `FileDescriptorProto` in Base64.
//!
//! - `compile`: parses a file and its imports within limits. `builtin` has the imports that need no reference.
//! - `options`: removes the custom options that no file defines. `public_imports` shortens chains of imports.
//! - `print`: the text of a descriptor, and the form in which schemas are compared.
//! - `compatibility`: which changes keep the wire format.
//! - `layout`: the messages in a form that is quick to read. `resolution` adds what later versions say.
//! - `datum`: converts one value to JSON with a layout.

mod builtin;
mod compatibility;
mod compile;
mod datum;
mod layout;
mod options;
mod print;
mod public_imports;
mod resolution;
#[cfg(test)]
mod tests;
pub(crate) mod wire;

pub use builtin::is_builtin_import;
pub use compile::protobuf_imports;
pub(crate) use datum::{ProtobufScratch, to_json};
pub(crate) use layout::ProtobufLayout;

use crate::parsed::{Obstacles, SchemaSource};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use print::PrintStyle;
use prost_reflect::FileDescriptor;

/// The file, and the options that it lacks because they are not defined.
pub(crate) struct ProtobufSchema(FileDescriptor, Vec<u8>);

impl ProtobufSchema {
    pub(crate) fn parse(source: &SchemaSource<'_>) -> Result<ProtobufSchema, String> {
        compile::compile(source.text, &source.files)
            .map(|(file, options)| ProtobufSchema(file, options))
    }

    pub(crate) fn serialized(&self) -> String {
        BASE64_STANDARD.encode(self.0.encode_to_vec())
    }

    /// A text keeps its comments. A descriptor becomes a text, unless that would mean another schema.
    pub(crate) fn text_to_store(&self, source: &SchemaSource<'_>) -> String {
        if !compile::is_descriptor(source.text) {
            return source.text.trim_start_matches('\u{feff}').to_owned();
        }
        let text = print::print(&self.0, PrintStyle::Source);
        let again = compile::compile(&text, &source.files)
            .map(|(file, options)| ProtobufSchema(file, options));
        match again.is_ok_and(|again| again.canonical_form() == self.canonical_form()) {
            true => text,
            false => source.text.to_owned(),
        }
    }

    pub(crate) fn canonical_form(&self) -> Vec<u8> {
        [print::print(&self.0, PrintStyle::Canonical).as_bytes(), &self.1].concat()
    }

    pub(crate) fn compare(&self, writer: &ProtobufSchema, obstacles: &mut Obstacles) {
        compatibility::compare(&self.0, &writer.0, obstacles);
    }

    pub(crate) fn layout(&self) -> ProtobufLayout {
        ProtobufLayout::new(&self.0)
    }
}
