//! The entries of a map or a set, sorted by key. The values of a set are `nil`.
//!
//! A sorted tree is slower than a hash table, but iterates in the same order on every node.

use super::{Extent, Value};
use crate::source::Span;
use imbl::OrdMap;
use imbl::shared_ptr::DefaultSharedPtr;
use std::{mem, slice};

/// A table with more entries is a persistent tree, whose smallest node takes 0.5 KiB.
const FLAT_MAX: usize = 24;
/// The memory that is charged for an empty table.
const EMPTY_BYTES: usize = 96;
/// The memory that is charged for an entry. It allows for tree nodes that are half empty.
pub(crate) const ENTRY_BYTES: usize = 64;

/// A persistent sorted map.
#[derive(Clone, Default)]
pub struct SortedTable {
    /// The entries while there is no tree.
    flat: Vec<(Value, Value)>,
    tree: Option<OrdMap<Value, Value>>,
    pub(super) extent: Extent,
    pub(crate) span: Span,
}

impl SortedTable {
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.tree.as_ref().map_or(self.flat.len(), OrdMap::len)
    }

    #[inline]
    pub(crate) fn size_bytes(&self) -> usize {
        (EMPTY_BYTES + ENTRY_BYTES * self.len()).saturating_add(self.extent.bytes)
    }

    fn position(&self, key: &Value) -> Result<usize, usize> {
        self.flat.binary_search_by(|(present, _)| present.cmp(key))
    }

    pub(crate) fn get(&self, key: &Value) -> Option<&Value> {
        match &self.tree {
            Some(tree) => tree.get(key),
            None => self.position(key).ok().map(|index| &self.flat[index].1),
        }
    }

    /// Sets the value of a key. Returns whether the key is new.
    pub(crate) fn insert(&mut self, key: Value, value: Value) -> bool {
        self.extent.add(&value);
        let position = self.position(&key);
        let present = match &mut self.tree {
            Some(tree) => tree.get_mut(&key),
            None => position.ok().map(|index| &mut self.flat[index].1),
        };
        if let Some(slot) = present {
            self.extent.remove(&mem::replace(slot, value));
            return false;
        }
        self.extent.add(&key);
        match position {
            Err(index) if self.tree.is_none() && self.flat.len() < FLAT_MAX => {
                self.flat.insert(index, (key, value));
            }
            _ => {
                let flat = &mut self.flat;
                let tree = self.tree.get_or_insert_with(|| mem::take(flat).into_iter().collect());
                tree.insert(key, value);
            }
        }
        true
    }

    pub(crate) fn remove(&mut self, key: &Value) {
        let position = self.position(key);
        let removed = match &mut self.tree {
            Some(tree) => tree.remove_with_key(key),
            None => position.ok().map(|index| self.flat.remove(index)),
        };
        if let Some((key, value)) = removed {
            self.extent.remove(&key);
            self.extent.remove(&value);
        }
        if let Some(tree) = self.tree.take_if(|tree| tree.len() < FLAT_MAX / 2) {
            self.flat = tree.into_iter().collect();
        }
        super::sequence::shrink(&mut self.flat);
    }

    pub(crate) fn iter(&self) -> TableIter<'_> {
        match &self.tree {
            Some(tree) => TableIter::Tree(Box::new(tree.iter())),
            None => TableIter::Flat(self.flat.iter()),
        }
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &Value> {
        self.iter().map(|(key, _)| key)
    }
}

impl FromIterator<(Value, Value)> for SortedTable {
    fn from_iter<I: IntoIterator<Item = (Value, Value)>>(entries: I) -> SortedTable {
        let entries = entries.into_iter();
        let flat = Vec::with_capacity(entries.size_hint().0.min(FLAT_MAX));
        let mut table = SortedTable { flat, ..SortedTable::default() };
        for (key, value) in entries {
            table.insert(key, value);
        }
        table
    }
}

pub(crate) enum TableIter<'a> {
    Flat(slice::Iter<'a, (Value, Value)>),
    /// Boxed, because functions that recurse over values keep their iterators on the stack.
    Tree(Box<imbl::ordmap::Iter<'a, Value, Value, DefaultSharedPtr>>),
}

impl<'a> Iterator for TableIter<'a> {
    type Item = (&'a Value, &'a Value);

    fn next(&mut self) -> Option<Self::Item> {
        match self {
            TableIter::Flat(entries) => entries.next().map(|(key, value)| (key, value)),
            TableIter::Tree(entries) => entries.next(),
        }
    }
}
