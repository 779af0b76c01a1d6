//! The requests of the consumer protocol (KIP-848).

use super::{GroupResult, Groups, check_group_name, unexpected_response};
use crate::protocol::*;
use crate::state_machine::{GroupRequest, GroupResponse};

impl Groups {
    /// Handles a heartbeat. Returns when the assignment in the result is durable. The first member
    /// that joins raises the feature level of the cluster.
    pub async fn consumer_heartbeat(
        &self,
        heartbeat: ConsumerHeartbeat,
    ) -> GroupResult<ConsumerHeartbeatResult> {
        let group = heartbeat.group.clone();
        check_group_name(&group)?;
        if heartbeat.epoch == ConsumerHeartbeat::JOIN {
            heartbeat.check()?;
            self.ensure_coordinator(&group).await?;
            self.logs().enable_consumer_protocol().await.map_err(GroupError::Unavailable)?;
        }
        // A coordinator that was replaced must neither confirm an assignment nor fence a member. It
        // still gets the heartbeat, so that no session expires if it turns out to be the leader.
        let confirmed = self.logs().confirm_leader(self.coordinator_of(&group)).await;
        let response =
            self.call(&group, GroupRequest::ConsumerHeartbeat(Box::new(heartbeat))).await;
        confirmed.map_err(GroupError::Unavailable)?;
        match response? {
            GroupResponse::Reconciled(result) => Ok(result),
            other => Err(unexpected_response(&other)),
        }
    }

    /// Describes a group of the type `consumer`. Any other group is `NotFound`.
    pub async fn describe_consumers(&self, group: &str) -> GroupResult<ConsumerGroupDescription> {
        self.check_log_exists(group)?;
        let request = GroupRequest::DescribeConsumers(group.to_owned());
        match self.call_when_running(group, request).await? {
            GroupResponse::ConsumersDescribed(description) => Ok(description),
            other => Err(unexpected_response(&other)),
        }
    }

    /// Checks the epoch of a member that fetches offsets. A classic group accepts every member.
    pub async fn check_fetching_member(&self, member: FetchingMember) -> GroupResult<()> {
        if !self.log_exists()? {
            return Ok(());
        }
        let group = member.group.clone();
        self.call_when_running(&group, GroupRequest::CheckFetchingMember(member)).await.map(drop)
    }
}
