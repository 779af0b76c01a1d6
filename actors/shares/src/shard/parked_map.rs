//! The parked records of one queue, by offset. They are in sorted pages, which take half the memory of a `BTreeMap`.

use crate::memory::PerBudget;
use crate::queue::stored::Parked;

/// A longer page is split. A shorter one joins its neighbour, if it has one.
const PAGE_LENGTH_MAX: usize = 256;
const PAGE_LENGTH_MIN: usize = PAGE_LENGTH_MAX / 4;
/// The most unused entries of a page.
const SPARE_MAX: usize = 16;
/// The most memory of a record in a large map: 16 bytes, and its share of the shortest page.
const PARKED_BYTES: usize = 21;

type Page = Vec<(u64, Parked)>;

#[derive(Debug, Default)]
pub(super) struct ParkedMap {
    /// The offsets ascend through all pages. No page is empty.
    pages: Vec<Page>,
    bytes: PerBudget<usize>,
}

impl ParkedMap {
    pub(super) fn is_empty(&self) -> bool {
        self.pages.is_empty()
    }

    /// The records from this offset on.
    pub(super) fn iter_from(&self, from: u64) -> impl Iterator<Item = (u64, Parked)> {
        let entries = self.pages[self.page_of(from)..].iter().flatten().copied();
        entries.skip_while(move |(offset, _)| *offset < from)
    }

    pub(super) fn bytes(&self) -> PerBudget<usize> {
        self.bytes
    }

    /// `None` removes the record. Returns its previous value.
    pub(super) fn set(&mut self, offset: u64, parked: Option<Parked>) -> Option<Parked> {
        let old = self.replace(offset, parked);
        count_change(&mut self.bytes, old, parked);
        old
    }

    fn replace(&mut self, offset: u64, parked: Option<Parked>) -> Option<Parked> {
        let at = self.page_of(offset);
        let Some(page) = self.pages.get_mut(at) else {
            self.pages.extend(parked.map(|it| vec![(offset, it)]));
            return None;
        };
        let old = match (page.binary_search_by_key(&offset, |(offset, _)| *offset), parked) {
            (Ok(index), Some(parked)) => Some(std::mem::replace(&mut page[index].1, parked)),
            (Ok(index), None) => Some(page.remove(index).1),
            (Err(index), Some(parked)) => {
                if page.len() == page.capacity() {
                    page.reserve_exact(SPARE_MAX);
                }
                page.insert(index, (offset, parked));
                None
            }
            (Err(_), None) => None,
        };
        self.rebalance(at);
        old
    }

    /// The last page that begins at or before the offset, or else the first page.
    fn page_of(&self, offset: u64) -> usize {
        self.pages.partition_point(|page| page[0].0 <= offset).saturating_sub(1)
    }

    /// Restores the limits of a page that has changed.
    fn rebalance(&mut self, mut at: usize) {
        if self.pages[at].len() < PAGE_LENGTH_MIN && self.pages.len() > 1 {
            at = at.saturating_sub(1);
            let next = self.pages.remove(at + 1);
            self.pages[at].extend(next);
        }
        let page = &mut self.pages[at];
        if page.len() > PAGE_LENGTH_MAX {
            let (lower, upper) = page.split_at(page.len() / 2);
            let halves = [lower.to_vec(), upper.to_vec()];
            self.pages.splice(at..=at, halves);
        } else if page.is_empty() {
            self.pages.remove(at);
        } else if page.capacity() - page.len() > SPARE_MAX {
            // An allocator may keep the whole block of a vector that shrinks.
            *page = page.to_vec();
        }
    }
}

/// Updates a sum of memory after a record has changed.
pub(super) fn count_change(bytes: &mut PerBudget<usize>, old: Option<Parked>, new: Option<Parked>) {
    let dead = |parked: Option<Parked>| usize::from(parked == Some(Parked::DEAD)) * PARKED_BYTES;
    let delayed =
        |parked: Option<Parked>| usize::from(parked.is_some()) * PARKED_BYTES - dead(parked);
    bytes.unfinished = bytes.unfinished + delayed(new) - delayed(old);
    bytes.dead = bytes.dead + dead(new) - dead(old);
}

#[cfg(test)]
mod tests {
    use super::*;
    use pyralog_env::sim::SeededRandom;
    use std::collections::BTreeMap;

    #[test]
    fn it_agrees_with_a_b_tree_and_takes_no_more_than_the_counted_memory() {
        for seed in pyralog_effort::seeds(3, 30, 300) {
            let mut random = SeededRandom::new(seed);
            let (mut map, mut model) = (ParkedMap::default(), BTreeMap::new());
            for round in 0..12 {
                let inserted_percent = [100, 50, 10, 90, 2, 0][round % 6];
                let order = random.below(3) as usize;
                for step in 0..6_000 {
                    let offset = [step, 5_999 - step, random.below(6_000)][order];
                    let parked = Parked::delayed(step as i64, round as u16);
                    let parked = (random.below(100) < inserted_percent).then_some(parked);
                    let old = match parked {
                        Some(parked) => model.insert(offset, parked),
                        None => model.remove(&offset),
                    };
                    assert_eq!(map.set(offset, parked), old, "seed {seed}");
                }
                for from in [0, random.below(6_000), u64::MAX] {
                    let expected = model.range(from..).map(|(offset, it)| (*offset, *it));
                    assert!(map.iter_from(from).eq(expected), "seed {seed}");
                }
                assert_eq!(map.is_empty(), model.is_empty(), "seed {seed}");
                let bytes = |page: &Page| size_of::<Page>() + page.capacity() * 16;
                let is_counted = |page: &Page| bytes(page) <= page.len() * PARKED_BYTES;
                assert!(map.pages.len() == 1 || map.pages.iter().all(is_counted), "seed {seed}");
            }
        }
    }
}
