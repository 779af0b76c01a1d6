//! Publishes this node's copy of the directory to the other parts of the node. It outlives the
//! actor that updates the copy.

use pyralog_directory::Directory;
use pyralog_model::{ApiError, ErrorCode};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// How long a node that starts waits for the changes that it has missed. Its disk may be full, or the
/// Obelisks may have failed just after its registration.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);

/// Whether the copy is up to date.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum DirectoryCopyState {
    /// Read from disk; no Obelisk has answered since the start.
    #[default]
    Stored,
    /// An Obelisk sends every change.
    Following,
    /// No Obelisk answers, or the disk is full. The copy may be outdated.
    Waiting(String),
    /// The Obelisk's directory is another one, or older than the copy. The copy stays as it is, and
    /// an operator has to act.
    Diverged(String),
}

/// The current directory of a node. Clones share it.
#[derive(Debug, Clone)]
pub struct DirectoryHub {
    directory: Arc<watch::Sender<Arc<Directory>>>,
    state: Arc<watch::Sender<DirectoryCopyState>>,
    opened: Arc<watch::Sender<bool>>,
    may_serve: Arc<AtomicBool>,
    /// The index at which this start was registered, and until when the node waits for it.
    registration: Arc<OnceLock<(u64, Instant)>>,
}

impl Default for DirectoryHub {
    fn default() -> DirectoryHub {
        DirectoryHub {
            directory: Arc::new(watch::Sender::new(Arc::default())),
            state: Arc::new(watch::Sender::new(DirectoryCopyState::default())),
            opened: Arc::new(watch::Sender::new(false)),
            may_serve: Arc::new(AtomicBool::new(true)),
            registration: Arc::default(),
        }
    }
}

impl DirectoryHub {
    /// For a node whose start is not registered yet: it serves no partitions before
    /// `allow_serving`.
    pub fn not_serving() -> DirectoryHub {
        DirectoryHub { may_serve: Arc::default(), ..DirectoryHub::default() }
    }

    /// Whether this node may serve its partitions.
    pub fn may_serve(&self) -> bool {
        self.may_serve.load(Ordering::Acquire)
    }

    /// Lets this node serve its partitions, and notifies the tasks that watch the directory.
    pub fn allow_serving(&self) {
        if !self.may_serve.swap(true, Ordering::AcqRel) {
            self.directory.send_modify(|_| ());
        }
    }

    /// An Obelisk has registered this start with the command of this index.
    pub(crate) fn set_registered(&self, index: u64) {
        self.registration.get_or_init(|| (index, Instant::now() + CATCH_UP_TIMEOUT));
        self.allow_serving();
    }

    /// The index of the command that has registered this start.
    pub fn registration_index(&self) -> Option<u64> {
        self.registration.get().map(|(index, _)| *index)
    }

    /// Waits until this node may serve, and its copy has the changes that were made while it was down.
    /// If no Obelisk sends them, the stored copy counts.
    pub async fn wait_until_caught_up(&self) {
        // The sender lives as long as this hub.
        if !self.may_serve() {
            let _ = self.watch().wait_for(|_| self.may_serve()).await;
        }
        if let Some(&(index, deadline)) = self.registration.get()
            && self.directory.borrow().last_index() < index
        {
            let _ = self.wait_for_index(index, deadline.duration_since(Instant::now())).await;
        }
    }

    /// The current directory. It is empty, with index 0, until the copy has been read.
    pub fn directory(&self) -> Arc<Directory> {
        Arc::clone(&self.directory.borrow())
    }

    /// Changes with the directory.
    pub fn watch(&self) -> watch::Receiver<Arc<Directory>> {
        self.directory.subscribe()
    }

    /// Whether the copy is up to date.
    pub fn state(&self) -> DirectoryCopyState {
        self.state.borrow().clone()
    }

    /// Changes with `state`.
    pub fn watch_state(&self) -> watch::Receiver<DirectoryCopyState> {
        self.state.subscribe()
    }

    /// Replaces the directory if the new one is later. For the actor that updates the copy.
    pub fn publish(&self, directory: Arc<Directory>) {
        self.directory.send_if_modified(|present| {
            // After a restart the actor publishes a directory that it published before.
            let later = directory.last_index() > present.last_index();
            if later {
                *present = directory;
            }
            later
        });
        self.opened.send_if_modified(|opened| !std::mem::replace(opened, true));
    }

    /// Returns when the copy has been read from disk.
    ///
    /// # Errors
    /// `unavailable` if that takes longer than `timeout`.
    pub(crate) async fn opened(&self, timeout: Duration) -> Result<(), ApiError> {
        let mut opened = self.opened.subscribe();
        let opened = opened.wait_for(|opened| *opened);
        match tokio::time::timeout(timeout, opened).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) | Err(_) => Err(ApiError::unavailable("this node's copy of the directory")),
        }
    }

    /// For the actor that updates the copy.
    pub fn set_state(&self, state: DirectoryCopyState) {
        self.state.send_if_modified(|present| {
            let other = *present != state;
            if other {
                *present = state;
            }
            other
        });
    }

    /// Returns when the directory contains the command of this index, so that a client reads its
    /// own change.
    ///
    /// # Errors
    /// `timeout`: the change is made, but this node does not show it yet.
    pub async fn wait_for_index(
        &self,
        index: u64,
        timeout: Duration,
    ) -> Result<Arc<Directory>, ApiError> {
        let mut changes = self.watch();
        let reached = changes.wait_for(|directory| directory.last_index() >= index);
        match tokio::time::timeout(timeout, reached).await {
            Ok(Ok(directory)) => Ok(Arc::clone(&directory)),
            // The sender lives as long as this hub.
            Ok(Err(_)) | Err(_) => Err(ApiError::new(
                ErrorCode::Timeout,
                format!(
                    "the change is made (index {index}), but this node's copy of the directory \
                     does not show it yet; it is at {}",
                    self.directory().last_index()
                ),
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use pyralog_directory::DirectoryCommand;
    use pyralog_model::ClusterId;

    fn founded() -> Arc<Directory> {
        let mut directory = Directory::default();
        directory.apply(1, &DirectoryCommand::FoundCluster { cluster: ClusterId(1) }).unwrap();
        Arc::new(directory)
    }

    #[tokio::test]
    async fn watchers_are_notified_when_the_node_may_serve() {
        let hub = DirectoryHub::not_serving();
        hub.publish(founded());
        assert!(!hub.may_serve());
        let mut changes = hub.watch();
        hub.clone().allow_serving();
        changes.changed().await.unwrap();
        assert!(hub.may_serve());
        assert_eq!(hub.directory().last_index(), 1);
    }

    #[pyralog_scheduler::test]
    async fn a_node_that_starts_waits_for_the_changes_that_it_has_missed() {
        let has_caught_up =
            |hub: &DirectoryHub| hub.wait_until_caught_up().now_or_never().is_some();
        let hub = DirectoryHub::not_serving();
        assert!(!has_caught_up(&hub));
        hub.set_registered(1);
        assert!(!has_caught_up(&hub));
        hub.publish(founded());
        assert!(has_caught_up(&hub));

        let stuck = DirectoryHub::default();
        stuck.registration.set((1, Instant::now())).unwrap();
        tokio::time::timeout(CATCH_UP_TIMEOUT, stuck.wait_until_caught_up()).await.unwrap();
    }

    #[pyralog_scheduler::test]
    async fn the_directory_never_goes_back_and_waiters_are_notified() {
        let hub = DirectoryHub::default();
        let waiting = hub.clone();
        let waiting = tokio::spawn(async move {
            waiting.wait_for_index(1, Duration::from_secs(10)).await.unwrap()
        });
        hub.publish(founded());
        hub.publish(Arc::default());
        assert_eq!(waiting.await.unwrap().last_index(), 1);
        assert_eq!(hub.directory().last_index(), 1);
        let late = hub.wait_for_index(2, Duration::from_millis(1)).await.unwrap_err();
        assert_eq!(late.code, ErrorCode::Timeout);
    }
}
