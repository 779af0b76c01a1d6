//! The elements of a list or a vector.
//!
//! Both ends are plain `Vec`s, and full chunks between them are in a persistent vector. A short
//! sequence is therefore as small as a `Vec`, and appending to a sequence with one owner is a
//! `Vec::push`. The persistent vector alone takes 1 KiB for four elements.

use super::{Extent, SLOT_BYTES, Value};
use crate::source::Span;
use std::{mem, slice};
use triomphe::Arc;

const CHUNK: usize = 32;
/// The memory that is charged for an empty sequence.
const EMPTY_BYTES: usize = 112;

type Chunk = Arc<[Value; CHUNK]>;

/// A persistent double-ended sequence. A clone copies at most 64 elements.
#[derive(Clone, Default)]
pub struct Sequence {
    head: Vec<Value>,
    body: Option<Box<imbl::Vector<Chunk>>>,
    tail: Vec<Value>,
    length: usize,
    pub(super) extent: Extent,
    pub(crate) span: Span,
}

impl Sequence {
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.length
    }

    #[inline]
    pub(crate) fn size_bytes(&self) -> usize {
        (EMPTY_BYTES + SLOT_BYTES * self.length).saturating_add(self.extent.bytes)
    }

    #[inline]
    pub(crate) fn get(&self, index: usize) -> Option<&Value> {
        if let Some(in_tail) = index.checked_sub(self.length - self.tail.len()) {
            return self.tail.get(in_tail);
        }
        match index.checked_sub(self.head.len()) {
            Some(in_body) => Some(&self.body.as_ref()?.get(in_body / CHUNK)?[in_body % CHUNK]),
            None => self.head.get(index),
        }
    }

    /// Replaces an element. The index must exist.
    pub(crate) fn set(&mut self, index: usize, value: Value) {
        self.extent.add(&value);
        let in_tail = index.checked_sub(self.length - self.tail.len());
        let slot = match (in_tail, index.checked_sub(self.head.len()), &mut self.body) {
            (Some(in_tail), ..) => &mut self.tail[in_tail],
            (None, Some(in_body), Some(body)) => {
                &mut Arc::make_mut(&mut body[in_body / CHUNK])[in_body % CHUNK]
            }
            _ => &mut self.head[index],
        };
        self.extent.remove(&mem::replace(slot, value));
    }

    #[inline(always)]
    pub(crate) fn push_back(&mut self, value: Value) {
        self.extent.add(&value);
        mem::forget(mem::replace(self.push_nil(), value));
    }

    /// Appends a value and leaves one that owns nothing in its place.
    #[inline(always)]
    pub(crate) fn push_taken(&mut self, value: &mut Value) {
        match value {
            Value::Int(number) => self.push_back(Value::Int(*number)),
            _ => self.push_back(mem::take(value)),
        }
    }

    #[inline(always)]
    fn push_nil(&mut self) -> &mut Value {
        if self.tail.len() == CHUNK {
            self.seal_tail();
        }
        self.length += 1;
        self.tail.push_mut(Value::Nil)
    }

    #[inline(never)]
    fn seal_tail(&mut self) {
        let chunk = seal(&mut self.tail);
        self.body.get_or_insert_default().push_back(chunk);
    }

    pub(crate) fn push_front(&mut self, value: Value) {
        if self.head.len() == CHUNK {
            let chunk = seal(&mut self.head);
            self.body.get_or_insert_default().push_front(chunk);
        }
        self.extent.add(&value);
        self.length += 1;
        self.head.insert(0, value);
    }

    /// Removes the first `count` elements, or all if there are fewer.
    pub(crate) fn drop_front(&mut self, count: usize) {
        let mut count = count.min(self.length);
        self.length -= count;
        while count > 0 {
            if self.head.is_empty() {
                self.head = match self.body.as_mut().and_then(|body| body.pop_front()) {
                    Some(chunk) => Arc::unwrap_or_clone(chunk).into(),
                    None => mem::take(&mut self.tail),
                };
            }
            let here = count.min(self.head.len());
            self.head.drain(..here).for_each(|value| self.extent.remove(&value));
            count -= here;
        }
        // Shrink the buffers, because the size of the sequence does not count unused capacity.
        shrink(&mut self.head);
        shrink(&mut self.tail);
        self.body.take_if(|body| body.is_empty());
        if let Some(body) = self.body.as_mut().filter(|body| body.len() < 8 && !body.is_inline()) {
            **body = body.iter().cloned().collect();
        }
    }

    pub(crate) fn iter(&self) -> SequenceIter<'_> {
        SequenceIter { sequence: self, part: self.head.iter(), next_chunk: 0 }
    }

    pub(crate) fn to_vec(&self) -> Vec<Value> {
        let mut items = Vec::with_capacity(self.length);
        items.extend(self.iter().cloned());
        items
    }

    /// The sequence as a list or as a vector.
    pub(crate) fn into_value(self, is_list: bool) -> Value {
        if is_list { Value::List(Arc::new(self)) } else { Value::Vector(Arc::new(self)) }
    }
}

/// Frees the unused part of a buffer that is less than half full.
pub(super) fn shrink<T>(buffer: &mut Vec<T>) {
    if buffer.capacity() > 2 * buffer.len() + 2 {
        buffer.shrink_to_fit();
    }
}

/// Moves the elements of a full end into a chunk.
fn seal(end: &mut Vec<Value>) -> Chunk {
    let full: Result<[Value; CHUNK], _> = mem::replace(end, Vec::with_capacity(CHUNK)).try_into();
    Arc::new(full.expect("the end is full"))
}

impl FromIterator<Value> for Sequence {
    fn from_iter<I: IntoIterator<Item = Value>>(items: I) -> Sequence {
        let items = items.into_iter();
        let tail = Vec::with_capacity(items.size_hint().0.min(CHUNK));
        let mut sequence = Sequence { tail, ..Sequence::default() };
        items.for_each(|item| sequence.push_back(item));
        sequence
    }
}

pub(crate) struct SequenceIter<'a> {
    sequence: &'a Sequence,
    part: slice::Iter<'a, Value>,
    /// `usize::MAX` in the tail.
    next_chunk: usize,
}

impl<'a> Iterator for SequenceIter<'a> {
    type Item = &'a Value;

    #[inline]
    fn next(&mut self) -> Option<&'a Value> {
        if self.part.len() == 0 && self.next_chunk != usize::MAX {
            let body = self.sequence.body.as_ref();
            (self.part, self.next_chunk) = match body.and_then(|body| body.get(self.next_chunk)) {
                Some(chunk) => (chunk.iter(), self.next_chunk + 1),
                None => (self.sequence.tail.iter(), usize::MAX),
            };
        }
        self.part.next()
    }
}

/// An iterator that owns its sequence, so that a suspended machine can keep it.
pub(crate) struct SequenceCursor {
    sequence: Arc<Sequence>,
    /// The number of elements that `advance` has returned.
    passed: usize,
    /// The chunk of the current element, if that is in the body.
    chunk: Option<Chunk>,
}

impl SequenceCursor {
    pub(crate) fn new(sequence: Arc<Sequence>) -> SequenceCursor {
        SequenceCursor { sequence, passed: 0, chunk: None }
    }

    /// Goes to the next element and returns it.
    #[inline(always)]
    pub(crate) fn advance(&mut self) -> Option<&Value> {
        let in_body = self.passed.checked_sub(self.sequence.head.len());
        if let Some(in_body) = in_body.filter(|in_body| in_body.is_multiple_of(CHUNK)) {
            self.load_chunk(in_body / CHUNK);
        }
        self.passed += 1;
        self.current()
    }

    #[inline(never)]
    fn load_chunk(&mut self, index: usize) {
        self.chunk = self.sequence.body.as_ref().and_then(|body| body.get(index)).cloned();
    }

    /// The element that `advance` returned last.
    #[inline(always)]
    pub(crate) fn current(&self) -> Option<&Value> {
        let index = self.passed.checked_sub(1)?;
        match &self.chunk {
            Some(chunk) => Some(&chunk[(index - self.sequence.head.len()) % CHUNK]),
            None => self.sequence.get(index),
        }
    }

    pub(crate) fn source(&self) -> Value {
        Value::Vector(self.sequence.clone())
    }
}
