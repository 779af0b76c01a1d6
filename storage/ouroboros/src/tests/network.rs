//! Simulated connections between stores. Messages of one connection arrive in order. Messages of a
//! broken connection may be lost, or arrive late and repeatedly.

use super::replica::Message;
use pyralog_env::sim::SeededRandom;
use pyralog_model::StoreId;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

#[derive(Default)]
pub struct Network {
    queues: BTreeMap<(StoreId, StoreId), VecDeque<Message>>,
    late: Vec<(StoreId, StoreId, Message)>,
    cut: BTreeSet<(StoreId, StoreId)>,
}

fn pair(a: StoreId, b: StoreId) -> (StoreId, StoreId) {
    (a.min(b), a.max(b))
}

impl Network {
    pub fn is_connected(&self, a: StoreId, b: StoreId) -> bool {
        !self.cut.contains(&pair(a, b))
    }

    pub fn send(&mut self, from: StoreId, to: StoreId, message: Message) {
        if self.is_connected(from, to) {
            self.queues.entry((from, to)).or_default().push_back(message);
        }
    }

    /// Ends the connection between two stores.
    pub fn cut(&mut self, a: StoreId, b: StoreId, random: &mut SeededRandom) {
        self.cut.insert(pair(a, b));
        for (from, to) in [(a, b), (b, a)] {
            for message in self.queues.remove(&(from, to)).unwrap_or_default() {
                if random.chance(50) {
                    self.late.push((from, to, message));
                }
            }
        }
        self.late.truncate(40);
    }

    /// Connects two stores again. Returns false if they were connected.
    pub fn connect(&mut self, a: StoreId, b: StoreId) -> bool {
        self.cut.remove(&pair(a, b))
    }

    /// The next message of a random connection, or a late one.
    pub fn deliver(&mut self, random: &mut SeededRandom) -> Option<(StoreId, StoreId, Message)> {
        if !self.late.is_empty() && random.chance(10) {
            let next = random.below(self.late.len() as u64) as usize;
            return Some(match random.chance(50) {
                true => self.late[next].clone(),
                false => self.late.swap_remove(next),
            });
        }
        self.queues.retain(|_, queue| !queue.is_empty());
        let count = self.queues.len() as u64;
        if count == 0 {
            return None;
        }
        let next = random.below(count) as usize;
        let ((from, to), queue) = self.queues.iter_mut().nth(next)?;
        Some((*from, *to, queue.pop_front()?))
    }

    /// The next message of one connection.
    pub fn deliver_from(&mut self, from: StoreId, to: StoreId) -> Option<Message> {
        self.queues.get_mut(&(from, to))?.pop_front()
    }

    /// The messages that are on their way from one store to another one.
    pub fn sent(&self, from: StoreId, to: StoreId) -> Vec<Message> {
        self.queues.get(&(from, to)).into_iter().flatten().cloned().collect()
    }

    /// Drops the messages of broken connections.
    pub fn forget_late(&mut self) {
        self.late.clear();
    }
}
