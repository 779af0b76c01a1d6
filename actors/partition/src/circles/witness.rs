//! The witness of two replicas: a third store that votes in their circle and keeps no records.
//!
//! A circle of two stores has no majority without either of them. With a witness, the other store goes
//! on. The circle keeps its number and its table, so no partition moves when the witness changes.
//!
//! The planner chooses the witness and stores it in the directory. The leader of the circle then makes
//! the members of the Raft group match.

use super::circle::member;
use super::{Circle, Circles};
use pyralog_bugs::ClusterBug;
use pyralog_consensus::RaftGroupError;
use pyralog_directory::Directory;
use pyralog_model::{NodeNumber, StoreId};
use pyralog_pharaoh::DirectoryCopyState;
use ractor::ActorProcessingErr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// How long one change of the members may take. The next attempt continues it.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(2);
/// A witness leads for this many election timeouts, so that it can complete a failover.
const LEADING_FACTOR: u32 = 4;
/// After this time, a new circle goes on without the vote of its witness, which may be down.
const FIRST_VOTE_TIMEOUT: Duration = Duration::from_secs(10);

/// The store that is to be the witness of these stores.
pub(super) fn witness_of(directory: &Directory, stores: &[StoreId]) -> Option<StoreId> {
    let number = |store: &StoreId| Some(directory.node_of_store(*store)?.number);
    let nodes: Vec<NodeNumber> = stores.iter().map(number).collect::<Option<_>>()?;
    Some(directory.node(directory.witness_of(&nodes)?)?.store)
}

impl Circles {
    /// Keeps the witness of a circle of two stores. Returns only errors.
    pub(super) async fn keep_witness(self, circle: Arc<Circle>) -> Result<(), ActorProcessingErr> {
        let (mut states, mut directories) = (circle.group.watch(), self.hub().watch());
        let timeout = self.timing().election_timeout;
        loop {
            states.wait_for(|state| state.ready).await?;
            directories.mark_unchanged();
            if circle.is_witness() {
                // Only the replicas know the epochs with which partitions enter the circle.
                sleep(timeout * LEADING_FACTOR).await;
                circle.group.resign().await;
            } else if self.hub().state() != DirectoryCopyState::Following {
                sleep(timeout * LEADING_FACTOR).await;
            } else if let Err(error) = self.change_witness(&circle).await {
                tracing::debug!(circle = circle.number.0, %error, "the witness is not changed yet");
                sleep(timeout).await;
            } else {
                tokio::select! {
                    changed = directories.changed() => changed?,
                    changed = states.changed() => changed?,
                }
            }
        }
    }

    /// True if a new circle is about to get its third vote. Until then, the death of either store stops it.
    pub(super) fn awaits_witness(&self, circle: &Circle) -> bool {
        self.now().since(circle.started_at) < FIRST_VOTE_TIMEOUT
            && witness_of(&self.hub().directory(), &circle.stores).is_some()
            && circle.group.state().members.iter().filter(|it| it.voter).count()
                <= circle.stores.len()
    }

    /// The previous witness votes until the next one does.
    async fn change_witness(&self, circle: &Circle) -> Result<(), RaftGroupError> {
        let wanted = witness_of(&self.hub().directory(), &circle.stores);
        let wanted = wanted.filter(|_| !ClusterBug::WitnessNeverVotes.is_planted());
        let mut current = circle.group.state().members;
        current.retain(|state| !circle.stores.contains(&state.member.store));
        let votes = |store| current.iter().any(|state| state.voter && state.member.store == store);
        if let Some(witness) = wanted.filter(|witness| !votes(*witness)) {
            circle.group.add_member(member(witness), CHANGE_TIMEOUT).await?;
            tracing::info!(node = self.node_name(witness), "a witness votes for two copies");
        }
        for previous in current.iter().filter(|state| Some(state.member.store) != wanted) {
            circle.group.remove_member(previous.member.store, CHANGE_TIMEOUT).await?;
        }
        Ok(())
    }
}
