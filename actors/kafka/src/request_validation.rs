//! Validates a request body before it is decoded.
//!
//! A decoder that reserves memory by the counts in a request could be made to allocate
//! gigabytes by thirty bytes that claim two billion topics. So every request body is first
//! walked along the schema of its API, which allocates nothing, and
//!
//! - every length and count is compared with the bytes that remain,
//! - the decoded elements must fit into [`DECODED_FACTOR`] × the bytes received
//!   + [`DECODED_SLACK_BYTES`].
//!
//! The second rule refuses requests with thousands of three-byte elements, which no client
//! sends. The number of elements has no other limit: admin tools ask about all topics at
//! once.

pub(crate) mod schemas;

use crate::wire::{MalformedMessage, WireReader};

/// Decoded elements may take this many times the bytes received, plus
/// [`DECODED_SLACK_BYTES`].
pub(crate) const DECODED_FACTOR: usize = 3;

/// See [`DECODED_FACTOR`].
pub(crate) const DECODED_SLACK_BYTES: usize = 40 * 1024;

/// The most tagged fields in a request. Kafka defines a handful, and the codec allocates a
/// map for the unknown ones of each structure.
const TAGGED_FIELDS_MAX: usize = 16;

/// The encoding of a field.
enum FieldType {
    /// A number, a flag or an id of this many bytes.
    FixedSize(usize),
    String,
    NullableString,
    NullableBytes,
    /// An array of structures, and the bytes that each takes once decoded.
    Array(usize, &'static [FieldSchema]),
    /// As `Array`, or null.
    NullableArray(usize, &'static [FieldSchema]),
    /// A structure after a byte that is negative for null.
    NullableStruct(&'static [FieldSchema]),
    StringArray,
    NullableStringArray,
    I32Array,
    NullableI32Array,
    I64Array,
}

/// A field and the versions that have it, both included.
pub(crate) struct FieldSchema {
    min_version: i16,
    max_version: i16,
    field_type: FieldType,
}

/// Validates the body of a request. A body that fails must not be decoded.
pub(crate) fn validate_body(
    schema: &'static [FieldSchema],
    version: i16,
    body: &[u8],
    flexible: bool,
) -> Result<(), MalformedMessage> {
    let mut validator = RequestValidator {
        reader: WireReader::new(body, flexible),
        version,
        decoded_bytes: 0,
        decoded_bytes_max: DECODED_FACTOR * body.len() + DECODED_SLACK_BYTES,
        tagged_fields: 0,
    };
    validator.validate_struct(schema)
}

struct RequestValidator<'a> {
    reader: WireReader<'a>,
    version: i16,
    decoded_bytes: usize,
    decoded_bytes_max: usize,
    tagged_fields: usize,
}

impl RequestValidator<'_> {
    fn validate_struct(&mut self, fields: &'static [FieldSchema]) -> Result<(), MalformedMessage> {
        for field in fields {
            if (field.min_version..=field.max_version).contains(&self.version) {
                self.validate_field(&field.field_type)?;
            }
        }
        self.tagged_fields += self.reader.skip_tagged_fields()?;
        if self.tagged_fields > TAGGED_FIELDS_MAX {
            return Err(MalformedMessage("too many tagged fields"));
        }
        Ok(())
    }

    fn validate_field(&mut self, field_type: &FieldType) -> Result<(), MalformedMessage> {
        match field_type {
            FieldType::FixedSize(bytes) => drop(self.reader.take(*bytes)?),
            FieldType::String => drop(self.reader.string()?),
            FieldType::NullableString => drop(self.reader.nullable_string()?),
            FieldType::NullableBytes => drop(self.reader.nullable_bytes()?),
            FieldType::Array(element_bytes, fields) => {
                let count = self.reader.count()?;
                self.validate_array(count, *element_bytes, fields)?;
            }
            FieldType::NullableArray(element_bytes, fields) => {
                let count = self.reader.nullable_count()?.unwrap_or(0);
                self.validate_array(count, *element_bytes, fields)?;
            }
            FieldType::NullableStruct(fields) => {
                if self.reader.i8()? >= 0 {
                    self.validate_struct(fields)?;
                }
            }
            FieldType::StringArray => {
                let count = self.reader.count()?;
                self.validate_strings(count)?;
            }
            FieldType::NullableStringArray => {
                let count = self.reader.nullable_count()?.unwrap_or(0);
                self.validate_strings(count)?;
            }
            FieldType::I32Array => {
                let count = self.reader.count()?;
                self.validate_numbers(count)?;
            }
            FieldType::I64Array => {
                let count = self.reader.count()?;
                self.validate_numbers(count.saturating_mul(2))?;
            }
            FieldType::NullableI32Array => {
                let count = self.reader.nullable_count()?.unwrap_or(0);
                self.validate_numbers(count)?;
            }
        }
        Ok(())
    }

    fn validate_numbers(&mut self, count: usize) -> Result<(), MalformedMessage> {
        self.count_elements(count, size_of::<i32>())?;
        self.reader.take(4 * count).map(drop)
    }

    fn validate_strings(&mut self, count: usize) -> Result<(), MalformedMessage> {
        self.count_elements(count, size_of::<&str>())?;
        (0..count).try_for_each(|_| self.reader.string().map(drop))
    }

    fn validate_array(
        &mut self,
        count: usize,
        element_bytes: usize,
        fields: &'static [FieldSchema],
    ) -> Result<(), MalformedMessage> {
        self.count_elements(count, element_bytes)?;
        (0..count).try_for_each(|_| self.validate_struct(fields))
    }

    fn count_elements(
        &mut self,
        count: usize,
        element_bytes: usize,
    ) -> Result<(), MalformedMessage> {
        // Every element has at least one byte on the wire.
        if count > self.reader.remaining() {
            return Err(MalformedMessage("more elements than bytes"));
        }
        self.decoded_bytes += count * element_bytes;
        if self.decoded_bytes > self.decoded_bytes_max {
            return Err(MalformedMessage("too many tiny elements"));
        }
        Ok(())
    }
}
