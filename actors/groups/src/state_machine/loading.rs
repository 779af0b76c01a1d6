//! Creates a coordinator from its stored state. The sessions of all members start anew, so that no
//! member is removed because the coordinator was down.

use super::GroupCoordinator;
use super::context::CoordinatorContext;
use super::group::Group;
use super::input::CoordinatorTime;
use super::member::{GroupMemberState, ProtocolBytes};
use super::timers::{Timer, Timers};
use super::transactions::TransactionCoordinator;
use crate::mutation::PlantedMutation;
use crate::protocol::GroupState;
use crate::settings::GroupSettings;
use crate::stored_state::{StoredGroup, StoredState};
use pyralog_env::{Entropy, WallMillis};
use pyralog_model::IdBlocks;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

impl GroupCoordinator {
    /// Creates the coordinator of the groups in `stored`.
    pub fn new(
        settings: Arc<GroupSettings>,
        entropy: Arc<dyn Entropy>,
        stored: StoredState,
        now: CoordinatorTime,
    ) -> GroupCoordinator {
        let mut context = CoordinatorContext {
            now,
            settings,
            entropy,
            timers: Timers::default(),
            pending_writes: BTreeMap::new(),
            pending_records: 0,
            protocol_bytes: ProtocolBytes::default(),
            consumer_bytes: 0,
            catalog: Arc::default(),
            next_write: 0,
            effects: Vec::new(),
            mutation: PlantedMutation::default(),
        };
        let load = |(name, stored): (&String, &StoredGroup)| {
            let mut group = Group::load(name, stored, &context.protocol_bytes);
            group.resume(&mut context);
            group.load_consumers(&mut context, stored);
            (name.clone(), group)
        };
        let groups: BTreeMap<String, Group> = stored.groups().map(load).collect();
        context.set_timer(Timer::Retention, context.settings.retention_check_interval);
        if stored.transactions.ids != IdBlocks::default() {
            context.set_timer(Timer::ResumeTransactions, Duration::ZERO);
        }
        let transactions = TransactionCoordinator::default();
        let waiting_fetches = VecDeque::new();
        let (timers_fired, counts_paused_until) = (0, BTreeMap::new());
        GroupCoordinator {
            groups,
            transactions,
            stored,
            waiting_fetches,
            context,
            timers_fired,
            counts_paused_until,
        }
    }

    /// Plants a bug.
    #[cfg(any(test, debug_assertions))]
    pub fn with_mutation(mut self, mutation: Option<crate::GroupMutation>) -> GroupCoordinator {
        self.context.mutation = PlantedMutation::new(mutation);
        self
    }
}

impl Group {
    fn load(name: &str, stored: &StoredGroup, protocol_bytes: &ProtocolBytes) -> Group {
        let mut group = Group::new(name, WallMillis(0));
        let Some(generation) = &stored.generation else { return group };
        group.since = WallMillis(generation.since_ms);
        group.generation = generation.generation;
        group.protocol_type = generation.protocol_type.clone();
        group.protocol = generation.protocol.clone();
        group.leader = generation.leader.clone();
        for member in &generation.members {
            if let Some(instance) = &member.instance {
                group.instances.insert(instance.clone(), member.member.clone());
            }
            group
                .members
                .insert(member.member.clone(), GroupMemberState::load(member, protocol_bytes));
        }
        group.state = match (generation.members.is_empty(), generation.assigned) {
            (true, _) => GroupState::Empty,
            (false, true) => GroupState::Stable,
            (false, false) => GroupState::CompletingRebalance,
        };
        group
    }

    fn resume(&mut self, context: &mut CoordinatorContext) {
        let ids: Vec<String> = self.members.keys().cloned().collect();
        for id in &ids {
            self.start_session(context, id);
        }
        match self.state {
            GroupState::CompletingRebalance => {
                let timeout = self.rebalance_timeout(context);
                context.set_timer(Timer::Sync(self.name.clone()), timeout);
            }
            // It was not stored which members had sent SyncGroup. Treat all as synced, so that none
            // is removed.
            GroupState::Stable => self.members.values_mut().for_each(|m| m.has_synced = true),
            _ => {}
        }
    }
}
