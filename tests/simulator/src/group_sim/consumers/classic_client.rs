//! A client's side of the classic protocol, with Kafka's formats for consumers.

use super::client::{Consumer, HEARTBEAT_INTERVAL, Protocol};
use super::{GROUP, LOG, Partitions, Response, TIMEOUT};
use bytes::{Buf, BufMut, Bytes};
use pyralog_env::MonotonicTime;
use pyralog_groups::*;

/// The bytes of a list with one log: the count, and the name with its length.
const LOG_BYTES: usize = 4 + 2 + LOG.len();
/// The position of the partitions in a subscription, after version, logs and user data.
const OWNED_AT: usize = 2 + LOG_BYTES + 4;

impl Consumer {
    pub(super) fn classic_request(&mut self, partitions: u32) -> GroupRequest {
        let (group, member, generation) = (GROUP.into(), self.member.clone(), self.epoch);
        if let Some(joined) = self.joined.take() {
            let assignments = assign(&joined.members, partitions);
            let (instance, protocol_type, protocol) = (None, None, None);
            return GroupRequest::Sync(SyncGroup {
                group,
                generation,
                member,
                instance,
                protocol_type,
                protocol,
                assignments,
            });
        }
        if !self.must_join {
            return GroupRequest::Heartbeat(GroupHeartbeat {
                group,
                generation,
                member,
                instance: None,
            });
        }
        if self.protocol == Protocol::Eager {
            self.release_all();
        }
        // A client completes its last assignment before it joins.
        self.owned.clone_from(&self.assigned);
        self.reported.clone_from(&self.owned);
        let subscription = [vec![0, 1], encode_log(), vec![0; 4], encode(&self.owned)].concat();
        GroupRequest::Join(JoinGroup {
            group,
            member,
            instance: None,
            client_id: "classic".into(),
            client_host: String::new(),
            session_timeout: TIMEOUT,
            rebalance_timeout: TIMEOUT,
            protocol_type: "consumer".into(),
            protocols: vec![("simulated".into(), subscription.into())],
            requires_known_member: true,
            supports_skipping_assignment: false,
        })
    }

    pub(super) fn handle_classic_response(&mut self, now: MonotonicTime, response: Response) {
        self.sends_at = now;
        match response {
            Ok(GroupResponse::Joined(joined)) => {
                self.epoch = joined.generation;
                self.joined = Some(joined);
            }
            Ok(GroupResponse::Synced(synced)) => {
                self.assigned = decode(&synced.assignment[2..]);
                self.must_join = false;
                self.confirm();
            }
            Ok(_) => {
                self.confirm();
                self.sends_at = now + HEARTBEAT_INTERVAL;
            }
            Err(GroupError::MemberIdRequired(member)) => self.member = member,
            Err(GroupError::RebalanceInProgress | GroupError::Unavailable(_)) => {
                self.must_join = true
            }
            Err(GroupError::UnknownMember | GroupError::IllegalGeneration) => {
                self.release_all();
                (self.member, self.epoch, self.must_join) = (String::new(), 0, true);
            }
            Err(error) => panic!("GROUP: a classic member got {error:?}"),
        }
    }
}

/// Assigns round-robin. A partition that another member still owns is left for the next generation.
fn assign(members: &[JoinedMember], partitions: u32) -> Vec<(String, Bytes)> {
    let owned = Vec::from_iter(members.iter().map(|it| decode(&it.metadata[OWNED_AT..])));
    let assignments = members.iter().enumerate().map(|(at, member)| {
        let is_free =
            |it: &u32| owned[at].contains(it) || !owned.iter().any(|set| set.contains(it));
        let share = (at as u32..partitions).step_by(members.len()).filter(is_free).collect();
        (member.member.clone(), [vec![0, 0], encode(&share), vec![0; 4]].concat().into())
    });
    assignments.collect()
}

fn encode_log() -> Vec<u8> {
    [&[0, 0, 0, 1, 0, LOG.len() as u8], LOG.as_bytes()].concat()
}

fn encode(partitions: &Partitions) -> Vec<u8> {
    let mut out = encode_log();
    out.put_u32(partitions.len() as u32);
    partitions.iter().for_each(|partition| out.put_u32(*partition));
    out
}

fn decode(mut bytes: &[u8]) -> Partitions {
    if bytes.starts_with(&[0; 4]) {
        return Partitions::new();
    }
    bytes.advance(LOG_BYTES);
    (0..bytes.get_u32()).map(|_| bytes.get_u32()).collect()
}
