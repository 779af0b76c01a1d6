//! Starts the circles that the directory names, and stops the others.

use super::{ReconcilerState, START_TIMEOUT_MS};
use crate::circles::{circle_child_id, circles_of};
use pyralog_behaviour::{StartChildError, SupervisorMessage};
use pyralog_directory::Directory;
use pyralog_model::StoreId;
use pyralog_ouroboros::CircleNumber;
use ractor::{ActorProcessingErr, call_t};
use std::time::Duration;
use tokio::time::Instant;

/// A circle runs for this long after its last partition. Meanwhile the other stores learn its last
/// commands, and a new witness takes over from the previous one.
const UNUSED_TIME: Duration = Duration::from_secs(3);

impl ReconcilerState {
    /// Returns true if a circle still has to be started or stopped.
    pub(super) async fn reconcile_circles(
        &mut self,
        directory: &Directory,
    ) -> Result<bool, ActorProcessingErr> {
        let Some(replication) = self.arguments.replication.clone() else { return Ok(false) };
        let wanted = circles_of(directory, self.arguments.store_id);
        for (number, stores) in &wanted {
            if !self.running_circles.contains(number) {
                self.start_circle(stores).await?;
            }
        }
        self.unused_circles.retain(|number, _| !wanted.contains_key(number));
        for number in
            replication.circles.started().into_iter().filter(|it| !wanted.contains_key(it))
        {
            if self.unused_circles.entry(number).or_insert_with(Instant::now).elapsed()
                >= UNUSED_TIME
            {
                let id = circle_child_id(number);
                call_t!(
                    replication.supervisor,
                    SupervisorMessage::StopChild,
                    START_TIMEOUT_MS,
                    id
                )?;
                replication.circles.set_stopped(number);
                self.running_circles.remove(&number);
                self.unused_circles.remove(&number);
            }
        }
        let all_run = wanted.keys().all(|number| self.running_circles.contains(number));
        Ok(!all_run || !self.unused_circles.is_empty())
    }

    /// True if the circle of these stores runs, or this node needs none for a partition with them.
    pub(super) fn has_circle(&self, stores: &[StoreId]) -> bool {
        self.arguments.replication.is_none()
            || stores.len() < 2
            || !stores.contains(&self.arguments.store_id)
            || self.running_circles.contains(&CircleNumber::of(stores))
    }

    async fn start_circle(&mut self, stores: &[StoreId]) -> Result<(), ActorProcessingErr> {
        let number = CircleNumber::of(stores);
        let Some(replication) = &self.arguments.replication else { return Ok(()) };
        let started = match replication.circles.circle_child(stores).await {
            Ok(spec) => {
                let circles = &replication.supervisor;
                let started =
                    call_t!(circles, SupervisorMessage::StartChild, START_TIMEOUT_MS, spec)?;
                match started {
                    Ok(_) | Err(StartChildError::AlreadyExists(_)) => Ok(()),
                    Err(error) => Err(error.to_string()),
                }
            }
            Err(error) => Err(error.to_string()),
        };
        match started {
            Ok(()) => drop(self.running_circles.insert(number)),
            Err(error) => {
                self.arguments.vitals.set_last_error(&error);
                tracing::warn!(error, "partitions with several copies are not started; retrying");
            }
        }
        Ok(())
    }
}
