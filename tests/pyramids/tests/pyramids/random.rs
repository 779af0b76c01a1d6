//! The random choices of a run.

use pyralog_env::sim::SeededRandom;
use std::cell::RefCell;
use std::ops::Range;
use std::time::Duration;

/// A generator that the tasks of one thread can share.
pub struct Random(RefCell<SeededRandom>);

impl Random {
    pub fn new(seed: u64) -> Random {
        Random(RefCell::new(SeededRandom::new(seed)))
    }

    pub fn seed(&self) -> u64 {
        self.0.borrow_mut().next_u64()
    }

    pub fn below(&self, bound: usize) -> usize {
        self.0.borrow_mut().below(bound as u64) as usize
    }

    pub fn chance(&self, percent: u64) -> bool {
        self.0.borrow_mut().chance(percent)
    }

    pub fn pick<T: Clone>(&self, items: &[T]) -> Option<T> {
        (!items.is_empty()).then(|| items[self.below(items.len())].clone())
    }

    pub fn shuffled<T>(&self, mut items: Vec<T>) -> Vec<T> {
        (1..items.len()).for_each(|last| items.swap(last, self.below(last + 1)));
        items
    }

    pub fn millis(&self, range: Range<u64>) -> Duration {
        Duration::from_millis(range.start + self.0.borrow_mut().below(range.end - range.start))
    }

    pub async fn sleep(&self, millis: Range<u64>) {
        tokio::time::sleep(self.millis(millis)).await;
    }
}
