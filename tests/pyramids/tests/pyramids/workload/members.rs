//! Members of the consumer protocol that join and leave. No partition may have two owners.
//!
//! Sessions last longer than a run. So a coordinator must know each member until that leaves.

use super::groups::GroupModel;
use super::kafka::{self, MemberAssignment};
use crate::cluster::Cluster;
use crate::report::{count, require};
use std::rc::Rc;

const GROUP: &str = "members";
const LOGS: [&str; 3] = ["events", "states", "recent"];
const LEAVE: i32 = -1;
const UNKNOWN_MEMBER_ID: i16 = 25;
const FENCED_MEMBER_EPOCH: i16 = 110;

#[derive(Default)]
struct Member {
    /// Counts the starts of the member. Each has another member id.
    start: u32,
    state: MemberAssignment,
}

pub async fn join_and_leave(cluster: Rc<Cluster>) {
    let mut members: [Member; 3] = Default::default();
    while !cluster.is_ending.get() {
        cluster.pause_client(20..150).await;
        let coordinator = GroupModel::coordinator_of(&cluster, GROUP).await;
        let Some(process) = coordinator.and_then(|node| node.process()) else { continue };
        let at = cluster.random.below(members.len());
        let member = &mut members[at];
        if member.state.epoch > 0 && cluster.random.chance(10) {
            member.state = MemberAssignment { epoch: LEAVE, partitions: Vec::new() };
        }
        let id = format!("member-{at}-{}", member.start);
        match kafka::consumer_heartbeat(&process, GROUP, &id, &LOGS, &member.state).await {
            Ok(_) | Err(UNKNOWN_MEMBER_ID) if member.state.epoch == LEAVE => {
                *member = Member { start: member.start + 1, ..Member::default() };
            }
            Ok(state) => {
                require!(state.epoch >= member.state.epoch, "the epoch of {id} has decreased");
                member.state = state;
            }
            Err(code) => {
                let is_fenced = matches!(code, UNKNOWN_MEMBER_ID | FENCED_MEMBER_EPOCH);
                require!(!is_fenced, "the coordinator has forgotten {id}: error {code}");
                continue;
            }
        }
        for partition in &members[at].state.partitions {
            let owners = members.iter().filter(|it| it.state.partitions.contains(partition));
            require!(owners.count() == 1, "{id} has got {partition:?}, which has an owner");
            count("checked assignments");
        }
    }
}
