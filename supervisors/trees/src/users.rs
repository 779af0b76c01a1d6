//! The supervisor `users`, to which an application adds its own actors.
//!
//! A dynamic supervisor forgets its added children when it restarts. So they are also kept in a
//! list outside of it, and its first child adds them again. They are not part of its specification,
//! because then one child that fails to start would fail the supervisor, and at last the node.

use pyralog_behaviour::{
    ChildSpec, Restart, RestartIntensity, StartChildError, SupervisorMessage, SupervisorSpec,
};
use pyralog_model::{ApiError, ErrorCode};
use ractor::rpc::CallResult;
use ractor::{ActorRef, ActorStatus};
use std::time::Duration;
use tokio::sync::watch;

/// A child is not restarted any more after this many consecutive failures, unless it sets a number.
const QUARANTINE_AFTER: u32 = 20;
/// How long a change waits for the supervisor to restart.
const RESTART_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay before a child that did not start after a restart of the supervisor is tried again.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The children that the application has added. Clones are the same list.
#[derive(Debug, Clone, Default)]
pub struct UserActors(watch::Sender<UserChildren>);

#[derive(Debug, Default)]
struct UserChildren {
    /// The present run of the supervisor.
    supervisor: Option<ActorRef<SupervisorMessage>>,
    /// In the order of their first starts.
    children: Vec<ChildSpec>,
}

impl UserActors {
    /// Starts a child, and returns when it runs.
    ///
    /// # Errors
    /// `actor-exists` if a child has the same id; `actor-failed` if it does not start.
    pub async fn add(&self, mut child: ChildSpec) -> Result<(), ApiError> {
        child.quarantine_after.get_or_insert(QUARANTINE_AFTER);
        loop {
            let supervisor = self.supervisor().await?;
            match start_child(&supervisor, &child).await {
                Some(Ok(())) => {}
                Some(Err(error @ StartChildError::AlreadyExists(_))) => {
                    return Err(ApiError::new(ErrorCode::ActorExists, error.to_string()));
                }
                Some(Err(error)) => {
                    return Err(ApiError::new(ErrorCode::ActorFailed, error.to_string()));
                }
                None => continue,
            }
            // A later run of the supervisor has not seen the child.
            let is_listed = self.0.send_if_modified(|list| {
                let is_present = list.supervisor.as_deref() == Some(&*supervisor);
                if is_present {
                    list.children.retain(|listed| listed.id != child.id);
                    list.children
                        .extend((child.restart != Restart::Temporary).then(|| child.clone()));
                }
                is_present
            });
            if is_listed {
                return Ok(());
            }
        }
    }

    /// Stops and removes a child. Returns when nothing of it is left.
    ///
    /// # Errors
    /// `actor-not-found` if there is no such child.
    pub async fn remove(&self, id: &str) -> Result<(), ApiError> {
        let was_listed = self.0.send_if_modified(|list| {
            list.children.extract_if(.., |child| child.id == id).count() > 0
        });
        let stop = |reply| SupervisorMessage::StopChild(id.to_owned(), reply);
        let stopped = self.supervisor().await?.call(stop, None).await;
        if was_listed || matches!(stopped, Ok(CallResult::Success(true))) {
            return Ok(());
        }
        let message = format!("the application has added no actor {id:?} to this node");
        Err(ApiError::new(ErrorCode::ActorNotFound, message))
    }

    /// Forgets all children, after the node has stopped. They may hold handles of the node.
    pub fn clear(&self) {
        self.0.send_replace(UserChildren::default());
    }

    /// The supervisor.
    pub(crate) fn child(&self) -> ChildSpec {
        let users = self.clone();
        let restore = ChildSpec::task("$restore", "user-restorer", move |context| {
            let restoring = users.clone().restore(context.supervisor().into());
            Ok(async move {
                restoring.await;
                Ok(())
            })
        });
        let children = vec![restore.restart(Restart::Temporary)];
        ChildSpec::supervisor("users", move |_| {
            let spec = SupervisorSpec { children: children.clone(), ..SupervisorSpec::dynamic() };
            spec.intensity(RestartIntensity::unlimited())
        })
    }

    /// Waits until the supervisor runs.
    async fn supervisor(&self) -> Result<ActorRef<SupervisorMessage>, ApiError> {
        let running = |list: &UserChildren| {
            list.supervisor.clone().filter(|it| it.get_status() < ActorStatus::Draining)
        };
        let mut list = self.0.subscribe();
        let waiting =
            async { running(&*list.wait_for(|list| running(list).is_some()).await.ok()?) };
        let supervisor = tokio::time::timeout(RESTART_TIMEOUT, waiting).await.ok().flatten();
        supervisor.ok_or_else(|| ApiError::unavailable("the node"))
    }

    /// Adds the listed children to a new run of the supervisor.
    async fn restore(self, supervisor: ActorRef<SupervisorMessage>) {
        let mut missing = Vec::new();
        self.0.send_modify(|list| {
            list.supervisor = Some(supervisor.clone());
            missing.extend(list.children.iter().map(|child| child.id.clone()));
        });
        for _ in 0..QUARANTINE_AFTER {
            for id in std::mem::take(&mut missing) {
                let listed = self.0.borrow().children.iter().find(|child| child.id == id).cloned();
                let Some(child) = listed else { continue };
                if let Some(Err(StartChildError::Failed { .. })) =
                    start_child(&supervisor, &child).await
                {
                    missing.push(id);
                }
            }
            if missing.is_empty() {
                return;
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }
}

/// `None` if the supervisor has ended.
async fn start_child(
    supervisor: &ActorRef<SupervisorMessage>,
    child: &ChildSpec,
) -> Option<Result<(), StartChildError>> {
    let start = |reply| SupervisorMessage::StartChild(child.clone(), reply);
    match supervisor.call(start, None).await {
        Ok(CallResult::Success(started)) => Some(started.map(drop)),
        _ => None,
    }
}
