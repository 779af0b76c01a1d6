//! Pages keep the manifest of a large partition small. A *page* is a part of the list of objects that is stored once,
//! and that all later manifests name until one of its objects changes.
//!
//! ```text
//!  objects   ├─ in the manifest ─┼─ page ─┼─ page ───┼─ page ─┼─ in the manifest ─┤
//! ```
//!
//! The random names of the objects decide where pages end. So the pages stay the same while retention removes the first
//! objects and uploads add further ones.

use crate::document::{TierFormatError, from_postcard, require};
use crate::manifest::{ObjectEntry, ObjectName, PAGED_OBJECTS_MAX, TierManifest};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use twox_hash::XxHash3_64;

/// The pages of a manifest.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Paging {
    /// In the order of their offsets. The random part of a name is the hash of the page.
    pub pages: Vec<ObjectName>,
    /// The number of objects before the first page.
    head: usize,
    /// The number of objects in the pages.
    paged: usize,
}

/// Checks the bytes of a page.
///
/// # Errors
/// They do not have the hash in its name.
pub fn check_page(name: &ObjectName, bytes: &[u8]) -> Result<(), TierFormatError> {
    require(XxHash3_64::oneshot(bytes) == name.random, "the hash of the page is wrong")
}

impl TierManifest {
    /// Moves all but the first and last objects to pages of about `page_objects` each. Keeps those of its pages that
    /// still have the right content. Returns the new ones, which must be stored before the manifest.
    pub fn divide(&mut self, page_objects: u64) -> Vec<(ObjectName, Vec<u8>)> {
        let stored = std::mem::take(&mut self.paging).pages.into_iter();
        let stored: BTreeMap<_, _> = stored.map(|name| ((name.base, name.random), name)).collect();
        let ends_page = |object: &ObjectEntry| object.name.random.is_multiple_of(page_objects);
        let (mut parts, mut new) = (self.objects.split_inclusive(ends_page), Vec::new());
        let head = parts.next().map_or(0, <[ObjectEntry]>::len);
        // A merge can replace the last objects, also one that ends a page.
        parts.next_back();
        for objects in parts {
            let bytes = postcard::to_vec(objects).expect("plain data can always be encoded");
            let (base, random) = (objects[0].offsets.start, XxHash3_64::oneshot(&bytes));
            let name = stored.get(&(base, random)).copied().unwrap_or_else(|| {
                let name = ObjectName { manifest: self.number, base, random };
                new.push((name, bytes));
                name
            });
            self.paging.pages.push(name);
            (self.paging.head, self.paging.paged) = (head, self.paging.paged + objects.len());
        }
        new
    }

    /// Its pages with their content, so that they can be stored again.
    pub fn encode_pages(&self) -> impl Iterator<Item = (ObjectName, Vec<u8>)> {
        let mut rest = &self.objects[self.paging.head..][..self.paging.paged];
        let pages = self.paging.pages.iter().enumerate();
        pages.map(move |(at, name)| {
            let next = self.paging.pages.get(at + 1);
            let count =
                rest.partition_point(|it| next.is_none_or(|next| it.offsets.start < next.base));
            let objects = rest.split_off(..count).expect("they are a part of it");
            (*name, postcard::to_vec(objects).expect("plain data can always be encoded"))
        })
    }

    /// Those of the listed pages that neither this manifest nor any later one names.
    pub fn unused_pages(&self, listed: impl IntoIterator<Item = ObjectName>) -> Vec<ObjectName> {
        let is_unused =
            |name: &ObjectName| name.manifest <= self.number && !self.paging.pages.contains(name);
        listed.into_iter().filter(is_unused).collect()
    }

    pub(crate) fn without_paged_objects(&self) -> TierManifest {
        let (head, rest) = self.objects.split_at(self.paging.head);
        let objects = [head, &rest[self.paging.paged..]].concat();
        TierManifest { objects, paging: self.paging.clone(), directory: self.directory, ..*self }
    }

    pub(crate) fn insert_paged_objects(&mut self, pages: &[Bytes]) -> Result<(), TierFormatError> {
        let (Paging { pages: names, head, paged }, mut objects) = (&self.paging, Vec::new());
        for (name, bytes) in names.iter().zip(pages) {
            check_page(name, bytes)?;
            objects.extend(from_postcard::<Vec<ObjectEntry>>(bytes)?);
            require(objects.len() <= PAGED_OBJECTS_MAX, "its pages have too many objects")?;
        }
        require(objects.len() == *paged && *head <= self.objects.len(), "its pages do not fit")?;
        self.objects.splice(*head..*head, objects);
        Ok(())
    }
}
