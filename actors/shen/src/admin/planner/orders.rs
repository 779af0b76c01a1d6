//! Turns a plan into commands of the directory.

use crate::admin::Administration;
use pyralog_directory::{Directory, DirectoryCommand, ReplicaExchange};
use pyralog_model::{ApiError, NodeNumber, PartitionId};
use pyralog_planner::{Plan, PlannedChange};

/// These fit into one command, with any number of replicas.
const EXCHANGES_PER_COMMAND: usize = 400;

impl Administration {
    /// Tries all parts of a plan for this directory, and returns the first error.
    pub(super) async fn carry_out(
        &self,
        directory: &Directory,
        plan: &Plan,
    ) -> Result<(), ApiError> {
        let change_of = |planned: &PlannedChange| directory.partition_move(planned.partition);
        let (mut ready, moving): (Vec<_>, Vec<_>) = plan
            .changes
            .iter()
            .partition(|planned| change_of(planned).is_none_or(|it| it.has_arrived));
        ready.sort_by_key(|planned| planned.partition);
        let witnesses = Some(plan.witnesses.clone()).filter(|changes| !changes.is_empty());
        let witnesses = witnesses.map(|changes| DirectoryCommand::SetProperties { changes });
        let mut result = Ok(());
        for command in witnesses.into_iter().chain(exchange_commands(&ready, &plan.lost)) {
            result = result.and(self.view.pharaoh.commit(command).await.map(drop));
        }
        if !ready.is_empty() {
            tracing::info!(
                partitions = ready.len(),
                reasons = plan.notes.join("; "),
                "the planner changes partitions"
            );
        }
        // These get their new nodes in a later round, when they are back in their circles.
        let is_stuck =
            |planned: &&PlannedChange| change_of(planned).is_some_and(|it| it.can_be_cancelled());
        let stuck: Vec<PartitionId> =
            moving.into_iter().filter(is_stuck).map(|it| it.partition).collect();
        result = result.and(self.cancel(&stuck).await);
        for node in &plan.removals {
            result = result.and(self.remove_node(*node).await);
        }
        result
    }
}

/// `changes` are sorted by log.
fn exchange_commands(changes: &[&PlannedChange], lost: &[NodeNumber]) -> Vec<DirectoryCommand> {
    let exchange = |change: &&PlannedChange| ReplicaExchange {
        partition: change.partition.partition,
        before: change.before.clone(),
        after: change.after.clone(),
    };
    let command = |chunk: &[&PlannedChange]| DirectoryCommand::ExchangeReplicas {
        number: chunk[0].partition.log,
        exchanges: chunk.iter().map(exchange).collect(),
        lost: lost.to_vec(),
    };
    let logs = changes.chunk_by(|one, next| one.partition.log == next.partition.log);
    logs.flat_map(|of_log| of_log.chunks(EXCHANGES_PER_COMMAND)).map(command).collect()
}
