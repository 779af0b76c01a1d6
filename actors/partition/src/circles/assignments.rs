//! Tells the partitions of this node their roles, and when this node has lost its circle.

use super::circle::leader_of;
use super::{Circle, Circles};
use crate::replication::ReplicaEvent;
use pyralog_ouroboros::MemberEvent;
use ractor::ActorProcessingErr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Follows the table of a circle. Returns only errors.
pub(super) async fn assign_roles(
    circles: Circles,
    circle: Arc<Circle>,
) -> Result<(), ActorProcessingErr> {
    let timeout = circles.timing().election_timeout;
    let mut versions = circle.table.watch();
    let mut raft = circle.group.watch();
    let (mut leader, mut isolated_at) = (None, None::<Instant>);
    let mut last_delay = Duration::ZERO;
    loop {
        versions.mark_unchanged();
        circles.assign_changed(&circle);
        let present = leader_of(&raft.borrow_and_update());
        if present.is_some() && std::mem::replace(&mut leader, present) != present {
            // The next controller has none of the reports.
            circles.for_each_sealing(&circle, || ReplicaEvent::Member(MemberEvent::Retry));
        }
        // The other stores begin a new epoch after one timeout, and this node cannot know it.
        let current_timeout = circles.timeout_of(&circle);
        if circles.check_disk()
            || circle.group.is_isolated(current_timeout + timeout + circles.patience())
        {
            isolated_at = Some(Instant::now());
        }
        // After a first message the newer commands of the table are still missing.
        let is_isolated = isolated_at.is_some_and(|at| at.elapsed() < timeout / 2);
        circles.set_isolated(&circle, is_isolated);
        let due = Instant::now()
            + circles.until_next_tick(if is_isolated { timeout } else { current_timeout } / 4);
        tokio::select! {
            changed = versions.changed() => changed?,
            changed = raft.changed() => changed?,
            () = tokio::time::sleep_until(due) => {}
        }
        // One late timer is a pause of the process. Two in a row are overload.
        let delay = due.elapsed();
        if delay >= timeout {
            *circles.lock_resumed_at() = Some(circles.now());
        }
        let lasting = delay.min(std::mem::replace(&mut last_delay, delay));
        circles.lock_patience().add_delay(circles.now(), lasting);
    }
}

/// Sends the reports of this node's members to the leader. Returns only errors.
pub(super) async fn send_reports(
    circles: Circles,
    circle: Arc<Circle>,
) -> Result<(), ActorProcessingErr> {
    let timing = circles.timing();
    loop {
        let reports = circle.outbox.take();
        if reports.is_empty() {
            circle.outbox.added().await;
            continue;
        }
        let leader = leader_of(&circle.group.state());
        let is_received = match leader {
            Some(leader) if leader == circle.store => {
                circle.receive_reports(reports.iter().copied())
            }
            Some(leader) => {
                let sent = circles.send_reports(&circle, leader, &reports);
                circle.while_leader(leader, sent).await.unwrap_or(false)
            }
            None => false,
        };
        if !is_received {
            circle.outbox.put_back(reports);
            tokio::time::sleep(timing.heartbeat_interval / 10).await;
        }
    }
}
