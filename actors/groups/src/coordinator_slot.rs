//! Connects callers with the actor that coordinates a partition of `__groups`. A slot outlives
//! its actors.

use crate::coordinator::{CoordinatorCall, CoordinatorMessage};
use crate::group_log::GroupLog;
use crate::protocol::GroupError;
use crate::state_machine::{GroupRequest, GroupResponse};
use pyralog_env::MonotonicTime;
use pyralog_model::{ApiError, ErrorCode};
use ractor::ActorRef;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;
use tokio::sync::{Mutex, Semaphore, oneshot, watch};

/// For all requests but JoinGroup and SyncGroup. Those wait for other members, and the state
/// machine limits their time.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Clone)]
pub(crate) enum CoordinatorStatus {
    /// The actor restarts, or the node stops.
    Stopped,
    /// The actor waits until this node leads its log, or replays it.
    Loading,
    /// It answers requests until the log is lost.
    Running(ActorRef<CoordinatorMessage>, Arc<dyn GroupLog>),
}

impl CoordinatorStatus {
    fn running(&self) -> Result<&ActorRef<CoordinatorMessage>, GroupError> {
        match self {
            CoordinatorStatus::Stopped => Err(unavailable()),
            CoordinatorStatus::Running(actor, log) if log.is_led() => Ok(actor),
            CoordinatorStatus::Loading | CoordinatorStatus::Running(..) => Err(GroupError::Loading),
        }
    }
}

#[derive(Debug)]
pub(crate) struct CoordinatorSlot {
    status: watch::Sender<CoordinatorStatus>,
    requests: Arc<Semaphore>,
    /// Held during an append, also after the actor that started it has ended. A new actor takes
    /// it before it replays the log.
    pub(crate) append_lock: Arc<Mutex<()>>,
    /// The idle groups that were deleted because the coordinator was nearly full.
    pub(crate) evictions: AtomicU64,
    /// The time and the name of the last of them.
    pub(crate) last_eviction: watch::Sender<Option<(MonotonicTime, String)>>,
}

impl CoordinatorSlot {
    pub(crate) fn new(requests_max: usize) -> CoordinatorSlot {
        CoordinatorSlot {
            status: watch::Sender::new(CoordinatorStatus::Stopped),
            requests: Arc::new(Semaphore::new(requests_max)),
            append_lock: Arc::default(),
            evictions: AtomicU64::new(0),
            last_eviction: watch::Sender::new(None),
        }
    }

    pub(crate) fn set_status(&self, status: CoordinatorStatus) {
        self.status.send_replace(status);
    }

    pub(crate) async fn wait_until_running(&self, timeout: Duration) -> Result<(), GroupError> {
        let mut status = self.status.subscribe();
        let running = status.wait_for(|status| status.running().is_ok());
        match tokio::time::timeout(timeout, running).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) | Err(_) => Err(GroupError::Loading),
        }
    }

    pub(crate) async fn call(&self, request: GroupRequest) -> Result<GroupResponse, GroupError> {
        let actor = self.status.borrow().running()?.clone();
        let Ok(permit) = Arc::clone(&self.requests).try_acquire_owned() else {
            return Err(overloaded());
        };
        let waits_for_members = matches!(request, GroupRequest::Join(_) | GroupRequest::Sync(_));
        let (sender, response) = oneshot::channel();
        let call = CoordinatorCall { request, response: sender, _permit: permit };
        actor.cast(CoordinatorMessage::Call(call)).map_err(|_| unavailable())?;
        if waits_for_members {
            return response.await.map_err(|_| unavailable())?;
        }
        match tokio::time::timeout(RESPONSE_TIMEOUT, response).await {
            Ok(response) => response.map_err(|_| unavailable())?,
            Err(_) => Err(unavailable()),
        }
    }
}

pub(crate) fn unavailable() -> GroupError {
    GroupError::Unavailable(crate::no_coordinator())
}

pub(crate) fn overloaded() -> GroupError {
    let message = "the group coordinator is overloaded; retry, and send less at a time";
    GroupError::Unavailable(ApiError::new(ErrorCode::Overloaded, message))
}
