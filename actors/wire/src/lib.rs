//! Reads the primitive types of Kafka's protocol: requests of clients, and responses of a mirror's source.
//! The reader checks every length against the bytes that remain.

use thiserror::Error;

/// The bytes are not a valid message; the field says why.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("malformed message: {0}")]
pub struct MalformedMessage(pub &'static str);

/// The tag of an empty field in Fetch with which a mirror asks for the batches that have an idempotency key and no records.
/// Kafka's own tags are far below, and its brokers ignore unknown ones.
pub const EMPTIED_KEYS_TAG: u32 = 20_569;
/// The longest string in bytes. The encoding of the older versions allows no more.
const STRING_BYTES_MAX: i64 = i16::MAX as i64;

/// A cursor over a message.
#[derive(Clone)]
pub struct WireReader<'a> {
    rest: &'a [u8],
    /// Lengths are variable-length integers, as in flexible versions.
    compact: bool,
}

impl<'a> WireReader<'a> {
    /// `compact` is true for a flexible version.
    #[inline]
    pub fn new(bytes: &'a [u8], compact: bool) -> WireReader<'a> {
        WireReader { rest: bytes, compact }
    }

    /// The number of unread bytes.
    #[inline]
    pub fn remaining(&self) -> usize {
        self.rest.len()
    }

    /// The next `length` bytes.
    #[inline]
    pub fn take(&mut self, length: usize) -> Result<&'a [u8], MalformedMessage> {
        let (taken, rest) =
            self.rest.split_at_checked(length).ok_or(MalformedMessage("cut short"))?;
        self.rest = rest;
        Ok(taken)
    }

    fn bytes<const N: usize>(&mut self) -> Result<[u8; N], MalformedMessage> {
        Ok(self.take(N)?.try_into().expect("take gave N bytes"))
    }

    /// An INT8.
    #[inline]
    pub fn i8(&mut self) -> Result<i8, MalformedMessage> {
        Ok(i8::from_be_bytes(self.bytes()?))
    }

    /// A BOOLEAN.
    #[inline]
    pub fn bool(&mut self) -> Result<bool, MalformedMessage> {
        Ok(self.i8()? != 0)
    }

    /// An INT16.
    #[inline]
    pub fn i16(&mut self) -> Result<i16, MalformedMessage> {
        Ok(i16::from_be_bytes(self.bytes()?))
    }

    /// An INT32.
    #[inline]
    pub fn i32(&mut self) -> Result<i32, MalformedMessage> {
        Ok(i32::from_be_bytes(self.bytes()?))
    }

    /// An INT64.
    #[inline]
    pub fn i64(&mut self) -> Result<i64, MalformedMessage> {
        Ok(i64::from_be_bytes(self.bytes()?))
    }

    /// A UUID.
    #[inline]
    pub fn uuid(&mut self) -> Result<[u8; 16], MalformedMessage> {
        self.bytes()
    }

    fn unsigned_varint(&mut self) -> Result<u32, MalformedMessage> {
        let mut value = 0_u64;
        for shift in [0, 7, 14, 21, 28] {
            let byte = self.bytes::<1>()?[0];
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return u32::try_from(value)
                    .map_err(|_| MalformedMessage("a variable integer over 32 bits"));
            }
        }
        Err(MalformedMessage("a variable integer of more than five bytes"))
    }

    /// A string, or null.
    #[inline]
    pub fn nullable_string(&mut self) -> Result<Option<&'a str>, MalformedMessage> {
        let length = match self.compact {
            true => i64::from(self.unsigned_varint()?) - 1,
            false => i64::from(self.i16()?),
        };
        if length > STRING_BYTES_MAX {
            return Err(MalformedMessage("a string of more than 32,767 bytes"));
        }
        let bytes = match nullable_length(length, "a negative string length")? {
            Some(length) => self.take(length)?,
            None => return Ok(None),
        };
        std::str::from_utf8(bytes)
            .map(Some)
            .map_err(|_| MalformedMessage("a string that is not UTF-8"))
    }

    /// A string.
    #[inline]
    pub fn string(&mut self) -> Result<&'a str, MalformedMessage> {
        self.nullable_string()?.ok_or(MalformedMessage("a string that must not be null is null"))
    }

    /// Bytes, or null.
    #[inline]
    pub fn nullable_bytes(&mut self) -> Result<Option<&'a [u8]>, MalformedMessage> {
        let length = self.i32_or_compact()?;
        match nullable_length(length, "a negative byte length")? {
            Some(length) => self.take(length).map(Some),
            None => Ok(None),
        }
    }

    /// The number of elements of an array; `None` for null.
    #[inline]
    pub fn nullable_count(&mut self) -> Result<Option<usize>, MalformedMessage> {
        nullable_length(self.i32_or_compact()?, "a negative element count")
    }

    /// The number of elements of an array.
    #[inline]
    pub fn count(&mut self) -> Result<usize, MalformedMessage> {
        self.nullable_count()?.ok_or(MalformedMessage("an array that must not be null is null"))
    }

    /// An array of strings.
    #[inline]
    pub fn strings(&mut self) -> Result<Vec<&'a str>, MalformedMessage> {
        let count = self.count()?;
        // Every string has at least one byte on the wire.
        let mut strings = Vec::with_capacity(count.min(self.remaining()));
        for _ in 0..count {
            strings.push(self.string()?);
        }
        Ok(strings)
    }

    /// Skips the tagged fields of a structure and returns their number.
    #[inline]
    pub fn skip_tagged_fields(&mut self) -> Result<usize, MalformedMessage> {
        self.read_tags(drop)
    }

    /// Like `skip_tagged_fields`, and passes each tag to `found`.
    #[inline]
    pub fn read_tags(&mut self, mut found: impl FnMut(u32)) -> Result<usize, MalformedMessage> {
        if !self.compact {
            return Ok(0);
        }
        let count = self.unsigned_varint()? as usize;
        if count > self.rest.len() / 2 {
            return Err(MalformedMessage("more tagged fields than bytes"));
        }
        for _ in 0..count {
            found(self.unsigned_varint()?);
            let length = self.unsigned_varint()? as usize;
            self.take(length)?;
        }
        Ok(count)
    }

    fn i32_or_compact(&mut self) -> Result<i64, MalformedMessage> {
        match self.compact {
            true => Ok(i64::from(self.unsigned_varint()?) - 1),
            false => Ok(i64::from(self.i32()?)),
        }
    }
}

/// A length where −1 stands for null.
fn nullable_length(length: i64, negative: &'static str) -> Result<Option<usize>, MalformedMessage> {
    match length {
        -1 => Ok(None),
        0.. => Ok(Some(length as usize)),
        _ => Err(MalformedMessage(negative)),
    }
}
