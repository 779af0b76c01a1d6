//! Starts and stops the children of a dynamic supervisor, for the sibling that decides which ones run.
//!
//! The two belong under a `one_for_all` supervisor, so that the sibling always begins without children.

use crate::{ChildContext, ChildSpec, SupervisorMessage};
use futures::future::try_join_all;
use ractor::{ActorProcessingErr, ActorRef, call};

/// The children of a dynamic supervisor.
#[derive(Debug)]
pub struct DynamicChildren(ActorRef<SupervisorMessage>);

impl DynamicChildren {
    /// The children of the sibling with this id.
    ///
    /// # Errors
    /// That supervisor has ended.
    pub fn beside(
        context: &ChildContext,
        supervisor: &str,
    ) -> Result<DynamicChildren, ActorProcessingErr> {
        Ok(DynamicChildren(
            context.sibling(supervisor).ok_or("the supervisor of the workers has ended")?,
        ))
    }

    /// Stops the children with these ids, and then starts the new ones.
    ///
    /// # Errors
    /// The supervisor has ended, or a child does not start.
    pub async fn replace(
        &self,
        ended: Vec<String>,
        new: Vec<ChildSpec>,
    ) -> Result<(), ActorProcessingErr> {
        let stop = |id| async move {
            call!(self.0, SupervisorMessage::StopChild, id).map_err(|it| it.to_string())
        };
        try_join_all(ended.into_iter().map(stop)).await?;
        for child in new {
            call!(self.0, SupervisorMessage::StartChild, child).map_err(|it| it.to_string())??;
        }
        Ok(())
    }
}
