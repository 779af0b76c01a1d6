//! The messages of `COPY … TO STDOUT`. Each row is one message.

use super::RowEncoder;
use crate::encoding::ClientEncoding;
use crate::responses::Responses;
use crate::statements::{CopyFormat, CopyOptions};
use arrow::datatypes::SchemaRef;
use bytes::BufMut;

/// The signature, no flags, and no extension.
const BINARY_HEADER: &[u8] = b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0";

pub(crate) struct CopyWriter {
    options: CopyOptions,
    /// Clients expect the binary header in the message of the first row.
    unsent_header: &'static [u8],
    /// The text of one value.
    text: Vec<u8>,
}

impl CopyWriter {
    pub(crate) fn begin(
        options: CopyOptions,
        columns: &SchemaRef,
        out: &mut Responses,
    ) -> CopyWriter {
        let is_binary = options.format == CopyFormat::Binary;
        out.message(b'H', |body| {
            body.put_u8(is_binary.into());
            body.put_u16(columns.fields().len() as u16);
            columns.fields().iter().for_each(|_| body.put_u16(is_binary.into()));
        });
        if options.has_header && !is_binary {
            let options = CopyOptions { quotes_all: false, ..options.clone() };
            out.text_message(b'd', |body| {
                for (position, field) in columns.fields().iter().enumerate() {
                    body.extend((position > 0).then_some(options.delimiter));
                    write_field(body, field.name().as_bytes(), &options);
                }
                body.push(b'\n');
            });
        }
        CopyWriter {
            options,
            unsent_header: if is_binary { BINARY_HEADER } else { b"" },
            text: Vec::new(),
        }
    }

    /// Returns `None` for a time beyond the calendar.
    pub(super) fn write(
        &mut self,
        rows: &RowEncoder,
        row: usize,
        body: &mut Vec<u8>,
        encoding: ClientEncoding,
    ) -> Option<()> {
        if self.options.format == CopyFormat::Binary {
            body.extend(std::mem::take(&mut self.unsent_header));
            return rows.write_values(body, row, encoding, |_| true);
        }
        let start = body.len();
        for (position, column) in rows.0.iter().enumerate() {
            body.extend((position > 0).then_some(self.options.delimiter));
            if column.is_null(row) {
                body.extend(self.options.null.as_bytes());
            } else {
                self.text.clear();
                column.write_text(&mut self.text, row)?;
                write_field(body, &self.text, &self.options);
            }
        }
        body.push(b'\n');
        encoding.encode(body, start);
        Some(())
    }

    pub(crate) fn finish(self, out: &mut Responses) {
        if self.options.format == CopyFormat::Binary {
            out.message(b'd', |body| {
                body.extend(self.unsent_header);
                body.put_i16(-1);
            });
        }
        out.message(b'c', |_| {});
    }
}

fn write_field(out: &mut Vec<u8>, text: &[u8], options: &CopyOptions) {
    let CopyOptions { delimiter, quote, escape, .. } = *options;
    if options.format == CopyFormat::Text {
        for &byte in text {
            match byte {
                8..=13 => out.extend([b'\\', b"btnvfr"[usize::from(byte - 8)]]),
                _ if byte == b'\\' || byte == delimiter => out.extend([b'\\', byte]),
                _ => out.push(byte),
            }
        }
        return;
    }
    // A line with only `\.` would end the data.
    let needs_quotes = options.quotes_all
        || [options.null.as_bytes(), br"\."].contains(&text)
        || text.iter().any(|byte| [delimiter, quote, b'\n', b'\r'].contains(byte));
    if !needs_quotes {
        return out.extend(text);
    }
    out.push(quote);
    for &byte in text {
        out.extend((byte == quote || byte == escape).then_some(escape));
        out.push(byte);
    }
    out.push(quote);
}
