//! Arrays of a request that are read in place: an element takes no memory, so that a request
//! with ten thousand topics costs little more than its bytes.

use super::{MalformedMessage, WireReader};
use std::marker::PhantomData;

/// An element of a [`WireArray`].
pub(crate) trait WireElement<'a>: Sized {
    /// Reads an element of a request in `version`.
    fn read(reader: &mut WireReader<'a>, version: i16) -> Result<Self, MalformedMessage>;
}

/// An iterator over the elements of an array. A clone continues from the same element.
pub(crate) struct WireArray<'a, T> {
    reader: WireReader<'a>,
    version: i16,
    remaining: usize,
    element: PhantomData<T>,
}

impl<T> Clone for WireArray<'_, T> {
    fn clone(&self) -> Self {
        WireArray { reader: self.reader.clone(), ..*self }
    }
}

impl<'a, T: WireElement<'a>> WireArray<'a, T> {
    /// Reads an array; `None` for null.
    pub(crate) fn read_nullable(
        reader: &mut WireReader<'a>,
        version: i16,
    ) -> Result<Option<WireArray<'a, T>>, MalformedMessage> {
        match reader.nullable_count()? {
            Some(count) => WireArray::read_elements(reader, version, count).map(Some),
            None => Ok(None),
        }
    }

    /// Reads `count` elements. Each is read once here, so that the iterator cannot fail.
    pub(crate) fn read_elements(
        reader: &mut WireReader<'a>,
        version: i16,
        count: usize,
    ) -> Result<WireArray<'a, T>, MalformedMessage> {
        let array =
            WireArray { reader: reader.clone(), version, remaining: count, element: PhantomData };
        for _ in 0..count {
            T::read(reader, version)?;
        }
        Ok(array)
    }
}

impl<'a, T: WireElement<'a>> WireElement<'a> for WireArray<'a, T> {
    /// Reads an array that must not be null.
    fn read(reader: &mut WireReader<'a>, version: i16) -> Result<Self, MalformedMessage> {
        let count = reader.count()?;
        WireArray::read_elements(reader, version, count)
    }
}

impl<'a, T: WireElement<'a>> Iterator for WireArray<'a, T> {
    type Item = T;

    fn next(&mut self) -> Option<T> {
        self.remaining = self.remaining.checked_sub(1)?;
        let element = T::read(&mut self.reader, self.version);
        Some(element.expect("the element was read once before"))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.remaining, Some(self.remaining))
    }
}

impl<'a, T: WireElement<'a>> ExactSizeIterator for WireArray<'a, T> {}

impl WireElement<'_> for i32 {
    fn read(reader: &mut WireReader<'_>, _: i16) -> Result<i32, MalformedMessage> {
        reader.i32()
    }
}

impl<'a> WireElement<'a> for &'a str {
    fn read(reader: &mut WireReader<'a>, _: i16) -> Result<&'a str, MalformedMessage> {
        reader.string()
    }
}

/// A topic of a request, with its partitions.
pub(crate) struct TopicPartitions<'a, P> {
    pub name: &'a str,
    pub partitions: WireArray<'a, P>,
}

impl<'a, P: WireElement<'a>> WireElement<'a> for TopicPartitions<'a, P> {
    fn read(reader: &mut WireReader<'a>, version: i16) -> Result<Self, MalformedMessage> {
        let topic = TopicPartitions {
            name: reader.string()?,
            partitions: WireArray::read(reader, version)?,
        };
        reader.skip_tagged_fields()?;
        Ok(topic)
    }
}
