//! Builds the state of a shard from its records. Compaction keeps no order between keys, so parents and children meet at the end.

use super::earlier;
use super::queues::LogQueues;
use super::records::{StateKey, StoredShareGroup, decode, decode_queue};
use super::state::{ShardState, ShareGroup};
use crate::queue::QueueTime;
use pyralog_model::ApiError;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Default)]
pub(crate) struct ShardReplay {
    state: ShardState,
    groups: BTreeMap<String, StoredShareGroup>,
    logs: BTreeSet<(String, String)>,
    queues: BTreeMap<(String, String), LogQueues>,
}

impl ShardReplay {
    pub(crate) fn apply(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), ApiError> {
        match (StateKey::decode(key)?, value) {
            (StateKey::Group(name), Some(value)) => _ = self.groups.insert(name, decode(value)?),
            (StateKey::Group(name), None) => _ = self.groups.remove(&name),
            (StateKey::Log(name, log), Some(_)) => _ = self.logs.insert((name, log)),
            (StateKey::Log(name, log), None) => _ = self.logs.remove(&(name, log)),
            (StateKey::Queue(name, log, partition), value) => {
                let queues = self.queues.entry((name, log)).or_default();
                match value {
                    Some(value) => queues.insert(partition, decode_queue(value)?),
                    None => queues.remove(&partition),
                };
            }
            (StateKey::EarlierQueue(name, log, partition, generation), value) => {
                let key = (name, log, partition, generation);
                match value {
                    Some(value) => self.state.earlier.insert(key, decode_queue(value)?),
                    None => self.state.earlier.remove(&key),
                };
            }
            (StateKey::Parked(generation, offset), value) => {
                self.state.parked.set(generation, offset, value.map(decode).transpose()?)
            }
        }
        Ok(())
    }

    pub(crate) fn finish(self, now: QueueTime) -> Result<ShardState, ApiError> {
        let ShardReplay { mut state, groups, logs, mut queues } = self;
        state.loaded_ms = now.monotonic_ms;
        for (name, stored) in groups {
            state.groups.insert(name, ShareGroup::new(stored)?);
        }
        let mut used =
            BTreeSet::from_iter(queues.values().flat_map(|it| it.values()).map(|it| it.generation));
        for (key, _) in state.earlier.extract_if(.., |key, _| !used.insert(key.3)) {
            state.unsaved.push(earlier::state_key(key).deleted());
        }
        let with_keys = BTreeSet::from_iter(state.parked.by_generation.keys().copied());
        state.parked.last_generation = used.last().max(with_keys.last()).copied().unwrap_or(0);
        let current =
            queues.values().flat_map(|it| it.values()).map(|it| (it.generation, &it.state));
        let all = current.chain(state.earlier.iter().map(|(key, queue)| (key.3, queue)));
        let owners = BTreeSet::from_iter(all.filter(|(_, it)| !it.is_evicted()).map(|it| it.0));
        with_keys.difference(&owners).for_each(|generation| state.parked.abandon(*generation));
        for key in logs {
            let (of_log, (name, log)) = (queues.remove(&key).unwrap_or_default(), key);
            match state.group(&name) {
                Ok(group) => _ = group.logs.insert(log, of_log),
                Err(_) => state.delete_log(&name, log, of_log),
            }
        }
        for ((name, log), orphans) in queues.into_iter().filter(|(_, it)| !it.is_empty()) {
            state.delete_log(&name, log, orphans);
        }
        Ok(state)
    }
}
