//! This node's durable copy of the cluster's directory. The node serves from it at once after a
//! start, with or without an Obelisk, and updates it from an Obelisk when one answers. Otherwise it takes the
//! snapshots that `peer_directory` fetches from other Pyramids.
//!
//! ```text
//!   fetch changes ─┬─ commands ─────▶ store, apply, publish ─▶ fetch changes, wait for the next
//!                  ├─ a snapshot, if this copy is too far behind
//!                  ├─ another directory ─▶ take nothing from it, and try again later
//!                  └─ no answer ─────────▶ try again later
//! ```
//!
//! The copy never goes back. An Obelisk whose directory is shorter than the copy, or another one,
//! was restored from the wrong files; following it would delete logs. The Obelisk compares the
//! directories itself, because each request carries a digest of all commands that the copy
//! contains.

use crate::directory_hub::{DirectoryCopyState, DirectoryHub};
use crate::peer_directory::PeerSnapshot;
use crate::pharaoh::{CALL_TIMEOUT, Pharaoh};
use crate::protocol::{ObeliskRequest, ObeliskResponse, ObeliskResult};
use pyralog_behaviour::{ChildSpec, Vitals};
use pyralog_directory::{Directory, DirectoryCommand, FeatureLevel, HistoryMatch};
use pyralog_disk::{CommandLogError, CommandLogWriter, HealthLatch, LoadedCommands};
use pyralog_env::Disk;
use pyralog_model::{ApiError, ErrorCode};
use ractor::ActorProcessingErr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

/// How long an Obelisk may wait for a change before it answers.
const LONG_POLL_MS: u32 = 20_000;
/// The first and the longest backoff after a failed request.
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(2);
/// How soon a diverged directory is compared again. An operator has to act in between.
const DIVERGED_INTERVAL: Duration = Duration::from_secs(5);
/// How soon a write is tried again after the disk was full.
const DISK_FULL_INTERVAL: Duration = Duration::from_millis(500);
/// The largest snapshot that is accepted.
pub(crate) const SNAPSHOT_BYTES_MAX: u64 = 256 * 1024 * 1024;
/// How many commands the log keeps before a snapshot replaces them.
const SNAPSHOT_INTERVAL: u64 = 512;

/// The arguments of `directory_child`.
#[derive(Clone)]
pub struct DirectoryCopyArguments {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    pharaoh: Pharaoh,
    health: HealthLatch,
}

impl DirectoryCopyArguments {
    /// `path` is the copy's database, `DIR/pyramid/directory.redb`. `health` fails when the
    /// database fails, for the rest of the process.
    pub fn new(
        disk: Arc<dyn Disk>,
        path: PathBuf,
        pharaoh: Pharaoh,
        health: HealthLatch,
    ) -> DirectoryCopyArguments {
        DirectoryCopyArguments { disk, path, pharaoh, health }
    }
}

/// The task that updates this node's copy of the directory, and publishes it in the client's hub.
pub fn directory_child(arguments: DirectoryCopyArguments) -> ChildSpec {
    ChildSpec::task("directory", "directory", move |context| {
        let DirectoryCopyArguments { disk, path, pharaoh, health } = arguments.clone();
        let (log, loaded) = tokio::task::block_in_place(|| {
            if let Some(dir) = path.parent() {
                disk.create_dir_all(dir)?;
                disk.sync_dir(dir.parent().unwrap_or(dir))?;
            }
            CommandLogWriter::start(disk, &path, health)
        })?;
        let (hub, vitals) = (pharaoh.hub().clone(), context.vitals());
        let copy = StoredDirectory::open(log, loaded, hub.clone())?;
        vitals.refresh_with(move |vitals| describe(&hub, vitals));
        Ok(DirectoryFollower { copy, pharaoh, vitals, backoff: BACKOFF_MIN }.run())
    })
}

fn describe(hub: &DirectoryHub, vitals: &Vitals) {
    let directory = hub.directory();
    vitals.set_state(match hub.state() {
        DirectoryCopyState::Stored => "kept",
        DirectoryCopyState::Following => "following",
        DirectoryCopyState::Waiting(_) => "waiting",
        DirectoryCopyState::Diverged(_) => "diverged",
    });
    vitals.set_detail("index", directory.last_index().to_string());
    vitals.set_detail("logs", directory.logs().count().to_string());
}

/// Why an update failed.
#[derive(Debug, thiserror::Error)]
enum SyncError {
    /// No Obelisk has answered as expected.
    #[error(transparent)]
    Call(ApiError),
    /// The Obelisk's directory does not continue the copy. An operator has to act.
    #[error("{0}")]
    Diverged(String),
    #[error(transparent)]
    CommandLog(#[from] CommandLogError),
}

impl From<ApiError> for SyncError {
    fn from(error: ApiError) -> SyncError {
        match error.code {
            ErrorCode::DirectoryDiverged => SyncError::Diverged(error.message),
            _ => SyncError::Call(error),
        }
    }
}

/// Updates the copy from the Obelisks.
struct DirectoryFollower {
    copy: StoredDirectory,
    pharaoh: Pharaoh,
    vitals: Vitals,
    backoff: Duration,
}

impl DirectoryFollower {
    /// Returns only if the database fails.
    async fn run(self) -> Result<(), ActorProcessingErr> {
        let (sender, snapshots) = mpsc::channel(1);
        tokio::select! {
            never = self.pharaoh.clone().follow_neighbours(sender) => match never {},
            result = self.follow(snapshots) => result,
        }
    }

    async fn follow(
        mut self,
        mut of_neighbours: mpsc::Receiver<PeerSnapshot>,
    ) -> Result<(), ActorProcessingErr> {
        // After a start and after an error the Obelisk answers at once, to show that it is there.
        let (mut pause, mut wait_ms) = (None, 0);
        loop {
            self.vitals.handled();
            let result = tokio::select! {
                response = self.fetch_changes(pause, wait_ms) => self.update(response).await,
                Some(snapshot) = of_neighbours.recv() => {
                    let Err(error) = self.take_from_neighbour(snapshot).await else {
                        (pause, wait_ms) = (None, 0);
                        continue;
                    };
                    Err(error)
                }
            };
            match result {
                Ok(()) => (pause, wait_ms, self.backoff) = (None, LONG_POLL_MS, BACKOFF_MIN),
                Err(error) => (pause, wait_ms) = (Some(self.on_error(error)?), 0),
            }
        }
    }

    fn fetch_changes(
        &self,
        pause: Option<Duration>,
        wait_ms: u32,
    ) -> impl Future<Output = ObeliskResult> + use<> {
        let request = ObeliskRequest::FetchChanges { after: self.copy.index(), wait_ms };
        let timeout = CALL_TIMEOUT + Duration::from_millis(u64::from(wait_ms));
        let pharaoh = self.pharaoh.clone();
        async move {
            if let Some(pause) = pause {
                tokio::time::sleep(pause).await;
            }
            pharaoh.call(request, timeout).await
        }
    }

    /// Stores the changes that an Obelisk has sent.
    async fn update(&mut self, response: ObeliskResult) -> Result<(), SyncError> {
        match response? {
            ObeliskResponse::Commands(commands) if commands.is_empty() => {}
            ObeliskResponse::Commands(commands) => self.copy.append(commands).await?,
            ObeliskResponse::SnapshotAvailable { index, bytes } => {
                return self.fetch_snapshot(index, bytes).await;
            }
            other => return Err(Pharaoh::unexpected(&other).into()),
        }
        self.copy.hub.set_state(DirectoryCopyState::Following);
        Ok(())
    }

    /// Only an Obelisk can tell that the copy is current, or that it has diverged.
    async fn take_from_neighbour(&mut self, snapshot: PeerSnapshot) -> Result<(), SyncError> {
        let PeerSnapshot { index, bytes, .. } = snapshot;
        if index <= self.copy.index() {
            return Ok(());
        }
        if matches!(
            self.copy.hub.state(),
            DirectoryCopyState::Stored | DirectoryCopyState::Following
        ) {
            let cause = "no Obelisk has sent the last changes".to_owned();
            self.copy.hub.set_state(DirectoryCopyState::Waiting(cause));
        }
        match self.copy.install_snapshot(index, bytes).await {
            Ok(()) => {
                tracing::info!(index, "another Pyramid has sent changes of the directory");
                Ok(())
            }
            Err(SyncError::Diverged(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    async fn fetch_snapshot(&mut self, index: u64, bytes: u64) -> Result<(), SyncError> {
        if index < self.copy.index() || bytes > SNAPSHOT_BYTES_MAX {
            return Err(SyncError::Diverged(format!(
                "the Obelisk's snapshot of index {index} with {bytes} bytes is not accepted; this \
                 node's copy is at index {}",
                self.copy.index()
            )));
        }
        let mut snapshot = Vec::new();
        while (snapshot.len() as u64) < bytes {
            let from = snapshot.len() as u64;
            let request = ObeliskRequest::FetchSnapshot { index, from };
            let chunk = match self.pharaoh.call(request, CALL_TIMEOUT).await? {
                ObeliskResponse::SnapshotChunk(chunk) => chunk,
                other => return Err(Pharaoh::unexpected(&other).into()),
            };
            if chunk.is_empty() || from + chunk.len() as u64 > bytes {
                // The Obelisk has replaced the snapshot. The next update fetches the new one.
                return Ok(());
            }
            snapshot.extend_from_slice(&chunk);
            self.backoff = BACKOFF_MIN;
        }
        self.copy.install_snapshot(index, snapshot).await?;
        self.copy.hub.set_state(DirectoryCopyState::Following);
        Ok(())
    }

    /// Reports the error and returns the time until the next update. After a full disk the copy
    /// continues. Any other failure of the database is final.
    fn on_error(&mut self, error: SyncError) -> Result<Duration, CommandLogError> {
        let (message, state, wait) = match error {
            SyncError::Call(ApiError { message, .. }) => {
                let wait = self.pharaoh.jittered(self.backoff);
                self.backoff = (self.backoff * 2).min(BACKOFF_MAX);
                (message.clone(), DirectoryCopyState::Waiting(message), wait)
            }
            SyncError::Diverged(cause) => {
                let state = DirectoryCopyState::Diverged(cause.clone());
                if self.copy.hub.state() != state {
                    tracing::error!(
                        cause,
                        "this node does not follow the Obelisk's directory any more"
                    );
                }
                (cause, state, DIVERGED_INTERVAL)
            }
            SyncError::CommandLog(
                error @ (CommandLogError::DiskFull | CommandLogError::OutcomeUnknown),
            ) => {
                let message = error.to_string();
                (message.clone(), DirectoryCopyState::Waiting(message), DISK_FULL_INTERVAL)
            }
            SyncError::CommandLog(error) => return Err(error),
        };
        self.vitals.set_last_error(&message);
        self.copy.hub.set_state(state);
        Ok(wait)
    }
}

impl Pharaoh {
    /// Waits until this node's copy has all changes that were committed before this call. A copy that follows an
    /// Obelisk can still be behind, for example while its disk hangs, or if that Obelisk is cut off from the others.
    ///
    /// # Errors
    /// `obelisk-away`; `unavailable` if the copy stays behind.
    pub async fn wait_for_current_directory(&self, timeout: Duration) -> Result<(), ApiError> {
        let directory = self.hub().directory();
        let after = directory.last_index();
        let request = match directory.supported_level() >= FeatureLevel::CONFIRMED_INDEX {
            true => ObeliskRequest::ConfirmIndex,
            false => ObeliskRequest::FetchChanges { after, wait_ms: 0 },
        };
        let index = match self.call(request, timeout).await? {
            ObeliskResponse::Commands(commands) => after + commands.len() as u64,
            ObeliskResponse::Index(index) | ObeliskResponse::SnapshotAvailable { index, .. } => {
                index
            }
            other => return Err(Pharaoh::unexpected(&other)),
        };
        let message = "this node's copy of the directory is behind; try again";
        let reached = self.hub().wait_for_index(index, timeout).await;
        reached.map(drop).map_err(|_| ApiError::new(ErrorCode::Unavailable, message))
    }
}

/// The directory and the log of its commands.
struct StoredDirectory {
    directory: Arc<Directory>,
    log: CommandLogWriter,
    hub: DirectoryHub,
}

/// Reads the copy at `path` without changing it, for parts of the node that start before the task.
///
/// # Errors
/// When the file is missing or cannot be read.
pub fn read_directory_copy(disk: &dyn Disk, path: &Path) -> Result<Directory, ActorProcessingErr> {
    restore(CommandLogWriter::read(disk, path)?)
}

fn restore((snapshot, commands): LoadedCommands) -> Result<Directory, ActorProcessingErr> {
    let mut directory = match snapshot {
        Some((_, bytes)) => Directory::restore(&bytes)?,
        None => Directory::default(),
    };
    for (index, bytes) in commands {
        let command = DirectoryCommand::decode(&bytes)?;
        directory.apply(index, &command)?;
    }
    Ok(directory)
}

impl StoredDirectory {
    fn open(
        log: CommandLogWriter,
        loaded: LoadedCommands,
        hub: DirectoryHub,
    ) -> Result<StoredDirectory, ActorProcessingErr> {
        let copy = StoredDirectory { directory: Arc::new(restore(loaded)?), log, hub };
        copy.hub.publish(Arc::clone(&copy.directory));
        Ok(copy)
    }

    fn index(&self) -> u64 {
        self.directory.last_index()
    }

    /// Stores the next commands, then publishes the result.
    async fn append(&mut self, commands: Vec<DirectoryCommand>) -> Result<(), SyncError> {
        let (before, first) = (self.index(), self.index() + 1);
        let mut next = Directory::clone(&self.directory);
        for (index, command) in (first..).zip(&commands) {
            next.apply(index, command).map_err(|error| {
                SyncError::Diverged(format!(
                    "command {index} of the Obelisk's directory does not fit this node's copy: \
                     {error}"
                ))
            })?;
        }
        self.log.append_all(first, commands.iter().map(DirectoryCommand::encode).collect()).await?;
        let index = next.last_index();
        if index / SNAPSHOT_INTERVAL != before / SNAPSHOT_INTERVAL {
            self.log.save_snapshot(index, next.snapshot()).await?;
        }
        self.publish(next);
        Ok(())
    }

    /// Stores a snapshot in place of commands that the Obelisk does not have any more.
    async fn install_snapshot(&mut self, index: u64, bytes: Vec<u8>) -> Result<(), SyncError> {
        let diverged = |what: String| Err(SyncError::Diverged(what));
        let next = match Directory::restore(&bytes) {
            Ok(next) => next,
            Err(error) => return diverged(format!("the Obelisk's snapshot is damaged: {error}")),
        };
        if next.last_index() != index || index < self.index() {
            return diverged(format!(
                "the Obelisk's snapshot ends at {}, this node's copy at {}",
                next.last_index(),
                self.index()
            ));
        }
        if self.directory.cluster().is_some() && next.cluster() != self.directory.cluster() {
            return diverged("the Obelisk's snapshot belongs to another cluster".to_owned());
        }
        if matches!(
            next.compare_history(&self.directory.version()),
            HistoryMatch::Diverged | HistoryMatch::Behind
        ) {
            return diverged(
                "the Obelisk's snapshot does not contain the commands of this node's copy"
                    .to_owned(),
            );
        }
        self.log.install_snapshot(index, bytes).await?;
        self.publish(next);
        Ok(())
    }

    fn publish(&mut self, next: Directory) {
        self.directory = Arc::new(next);
        self.hub.publish(Arc::clone(&self.directory));
    }
}
