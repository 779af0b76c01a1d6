//! The share session of a connection: its worker and its partitions. Its locks end with it.

use super::request::{SessionPartition, ShareRequest};
use super::{coordinator_error, session_for};
use crate::context::KafkaContext;
use crate::kafka_errors::{
    INVALID_REQUEST, INVALID_SHARE_SESSION_EPOCH, KafkaError, SHARE_SESSION_LIMIT_REACHED,
    SHARE_SESSION_NOT_FOUND,
};
use crate::request::KafkaRequest;
use pyralog_shares::ShareWorker;
use std::collections::BTreeSet;
use tokio::sync::OwnedSemaphorePermit;

const FIRST_EPOCH: i32 = 0;
pub(super) const FINAL_EPOCH: i32 = -1;
const MEMBER_BYTES_MAX: usize = 255;
/// The approximate memory of a partition in a session.
const PARTITION_BYTES: usize = 48;

pub(crate) struct ShareFetchSession {
    group: String,
    member: String,
    next_epoch: i32,
    pub(super) worker: ShareWorker,
    pub(super) partitions: BTreeSet<SessionPartition>,
    memory: Option<OwnedSemaphorePermit>,
}

impl ShareFetchSession {
    /// Begins or continues the session of a request, and changes its partitions.
    pub(super) fn of_request<'a>(
        slot: &'a mut Option<ShareFetchSession>,
        context: &KafkaContext,
        request: &KafkaRequest,
        body: &ShareRequest<'_>,
    ) -> Result<&'a mut ShareFetchSession, KafkaError> {
        let shares = session_for(context, request, body.group)?;
        let is_own = |it: &ShareFetchSession| it.group == body.group && it.member == body.member;
        if !(1..=MEMBER_BYTES_MAX).contains(&body.member.len()) {
            return Err((
                INVALID_REQUEST,
                format!("a member id has 1 to {MEMBER_BYTES_MAX} bytes"),
            ));
        } else if body.session_epoch == FIRST_EPOCH {
            if body.fetch.is_none() {
                return Err((
                    INVALID_SHARE_SESSION_EPOCH,
                    "only ShareFetch begins a session".to_owned(),
                ));
            } else if body.partitions().any(|(_, batches)| batches.len() > 0) {
                return Err((
                    INVALID_REQUEST,
                    "the first request of a session cannot acknowledge records".to_owned(),
                ));
            } else if !slot.as_ref().is_some_and(is_own) {
                *slot = Some(ShareFetchSession {
                    group: body.group.to_owned(),
                    member: body.member.to_owned(),
                    next_epoch: FIRST_EPOCH,
                    worker: shares.worker(body.group).map_err(coordinator_error)?,
                    partitions: BTreeSet::new(),
                    memory: None,
                });
            }
        }
        let missing = || {
            (SHARE_SESSION_NOT_FOUND, "this connection has no session of this member".to_owned())
        };
        let session = slot.as_mut().filter(|it| is_own(it)).ok_or_else(missing)?;
        if body.session_epoch == FIRST_EPOCH {
            session.partitions.clear();
        } else if ![session.next_epoch, FINAL_EPOCH].contains(&body.session_epoch) {
            return Err((
                INVALID_SHARE_SESSION_EPOCH,
                format!("the session expects the epoch {}", session.next_epoch),
            ));
        }
        session.next_epoch = body.session_epoch.checked_add(1).unwrap_or(1);
        if body.fetch.is_some() {
            session.change_partitions(context, body)?;
        }
        Ok(session)
    }

    fn change_partitions(
        &mut self,
        context: &KafkaContext,
        body: &ShareRequest<'_>,
    ) -> Result<(), KafkaError> {
        let bytes = PARTITION_BYTES * (self.partitions.len() + body.partitions().count());
        if self.memory.as_ref().is_none_or(|it| it.num_permits() < bytes) {
            self.memory = None;
            self.memory = context.try_acquire_session_memory(bytes);
        }
        if self.memory.is_none() {
            self.partitions.clear();
            return Err((
                SHARE_SESSION_LIMIT_REACHED,
                "the memory for sessions is used up".to_owned(),
            ));
        }
        self.partitions.extend(body.partitions().map(|(partition, _)| partition));
        body.forgotten().for_each(|partition| _ = self.partitions.remove(&partition));
        Ok(())
    }
}

impl Drop for ShareFetchSession {
    fn drop(&mut self) {
        self.worker.release_all();
    }
}
