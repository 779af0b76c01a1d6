//! The data directory: its lock, its identity and its boot number.
//!
//! ```text
//! DIR/LOCK         locked (flock) by the process that uses the directory
//! DIR/node.toml    identity, see `node_file`
//! DIR/MOVED        the operator says that this copy of an Obelisk is its newest state; the next start removes it
//! DIR/pyramid/…    data of the Pyramid
//! DIR/obelisk/…    data of the Obelisk
//! DIR/journals/…   further journals of the Pyramid
//! DISK/…           a further disk: `LOCK`, `disk.toml` and `journals`
//! ```
//!
//! Opening takes the lock, reads or creates the identity, and durably increments the boot number
//! before anything else starts. Everything that carries a boot number can therefore be attributed
//! to one start.

mod checked_file;
mod disk_file;
mod disk_plan;
mod disk_room;
mod disk_table;
mod error;
mod mounted_disk;
mod node_file;
mod temporary;

pub use disk_plan::{DiskPlan, DiskRequest};
pub use disk_table::{DISKS_MAX, DiskTable};
pub use error::DataDirectoryError;
pub use node_file::NodeFile;
pub use node_file::host_name;
pub use temporary::TemporaryDirectory;

use disk_file::DiskFile;
use mounted_disk::MountedDisk;
use pyralog_directory::{FeatureLevel, Roles};
use pyralog_env::{DirectoryLock, Disk, Entropy, LockError};
use pyralog_log::JournalFolder;
use pyralog_model::{BootNumber, ClusterId, NodeNumber, StartToken, StoreId};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const MOVED_FILE: &str = "MOVED";

/// An open data directory. It is locked until this value is dropped.
#[derive(Debug)]
pub struct DataDirectory {
    path: PathBuf,
    disk: Arc<dyn Disk>,
    node: NodeFile,
    was_clean: bool,
    was_accepted_here: bool,
    /// `None` for a node without the Pyramid role.
    disks: Option<DiskPlan>,
    locks: Vec<DirectoryLock>,
}

/// What the configuration says about the node. A data directory must agree with it.
#[derive(Debug, Default, Clone)]
pub struct ExpectedIdentity {
    /// The configured name.
    pub name: Option<String>,
    /// Roles of the node. They determine its default name.
    pub roles: Roles,
    /// The configured cluster.
    pub cluster: Option<ClusterId>,
    /// Create a new cluster if none is configured.
    pub creates_cluster: bool,
    /// The directory was restored from a backup, and the original is lost.
    pub is_restored: bool,
    /// `None` for a node without the Pyramid role, which leaves its disks alone.
    pub disks: Option<DiskRequest>,
}

impl DataDirectory {
    /// Opens or creates a data directory and increments its boot number.
    ///
    /// # Errors
    /// Fails if another process uses the directory, if its format is too new, if it belongs to
    /// another node or cluster, if its disks are not the known ones, if it is an unexplained copy of
    /// an Obelisk, or on I/O errors.
    pub fn open(
        disk: Arc<dyn Disk>,
        path: &Path,
        expected: &ExpectedIdentity,
        entropy: &dyn Entropy,
    ) -> Result<DataDirectory, DataDirectoryError> {
        let fail = DataDirectoryError::io("open", path);
        create_durably(&*disk, path).map_err(|error| match error.kind() {
            // The path is a file. "Already exists" would be a confusing message.
            io::ErrorKind::AlreadyExists => fail(io::ErrorKind::NotADirectory.into()),
            _ => fail(error),
        })?;
        if path.join(disk_file::NAME).exists() {
            let problem =
                "is a further disk of a node, and no data directory; correct --data-dir".into();
            return Err(DataDirectoryError::WrongDisk { path: path.to_owned(), problem });
        }
        // Check this before taking the lock, which rewrites the lock file.
        let lock_is_original = DirectoryLock::is_original(path);
        let lock = DirectoryLock::acquire(path).map_err(|error| match error {
            LockError::Io { source, .. } if source.kind() == io::ErrorKind::PermissionDenied => {
                fail(source)
            }
            error => error.into(),
        })?;
        let found = NodeFile::read(&*disk, path)?;
        let was_clean = found.as_ref().is_none_or(|node| node.clean);
        let mut node = match found {
            Some(node) => node.check_identity(path, expected)?,
            None => NodeFile::create(expected, entropy),
        };
        let marker = path.join(MOVED_FILE);
        let was_moved = disk.exists(&marker).map_err(DataDirectoryError::io("read", &marker))?;
        // The Obelisks vouch for the files of a Pyramid. But all Obelisks can be copies, with old counters.
        if was_moved || !expected.roles.obelisk {
            node.copied_from = None;
        } else if node.copied_from.is_some() && !expected.is_restored {
            return Err(DataDirectoryError::Copied { path: path.to_owned(), marker });
        }
        let plan = |request| DiskPlan::new(&*disk, path, &node, request);
        let disks = expected.disks.as_ref().map(plan).transpose()?;
        // Earlier versions did not store the identity of the file. Use the lock file instead.
        let was_accepted_here = *node.accepted_here.get_or_insert(lock_is_original);
        if node.cluster.is_none() && expected.creates_cluster {
            node.cluster = Some(ClusterId(entropy.next_u128()));
        }
        if !std::mem::replace(&mut node.knows_epoch_floors, true) {
            remove_epoch_floors(&*disk, path)?;
        }
        node.boot = BootNumber(node.boot.0 + 1);
        // A copy can be older than its original, also after a clean stop.
        if !was_clean || node.number.is_some() && !was_accepted_here {
            node.intact_since = node.boot;
        }
        node.clean = false;
        node.write(&*disk, path)?;
        if was_moved {
            let removed = disk.remove_file(&marker).and_then(|()| disk.sync_dir(path));
            removed.map_err(DataDirectoryError::io("remove", &marker))?;
        }
        let path = path.to_owned();
        Ok(DataDirectory {
            path,
            disk,
            node,
            was_clean,
            was_accepted_here,
            disks,
            locks: vec![lock],
        })
    }

    /// The journals of the disks that this start gives up.
    pub fn lost_journals(&self) -> &[u32] {
        self.disks.as_ref().map_or(&[], |plan| &plan.lost_journals)
    }

    /// The journals other than the first one.
    pub fn further_journals(&self) -> Vec<JournalFolder> {
        self.disks.iter().flat_map(|plan| plan.table.further_journals(&self.path)).collect()
    }

    /// Locks the further disks, creates new journals, and forgets the lost ones. Call it after the loss of their
    /// replicas is recorded, and before the store starts. Returns the disk through which the node must use its files.
    ///
    /// # Errors
    /// Another process uses a disk, or it cannot be written.
    pub fn attach_disks(&mut self) -> Result<Arc<dyn Disk>, DataDirectoryError> {
        let create = |path: &Path| {
            create_durably(&*self.disk, path).map_err(DataDirectoryError::io("create", path))
        };
        let paths = Vec::from_iter(self.disks.iter().flat_map(|plan| plan.table.disk_paths()));
        for path in &paths {
            let lock = create(path).and_then(|()| Ok(DirectoryLock::acquire(path)?));
            self.locks.push(lock.map_err(|error| error.of_further_disk(path))?);
        }
        let journals = self.further_journals();
        journals.iter().try_for_each(|journal| create(&journal.path()))?;
        for path in
            paths.iter().filter(|it| journals.iter().any(|of| of.shares_space && of.disk == **it))
        {
            tracing::warn!(path = %path.display(), "this disk is on the file system of another one; is it mounted?");
        }
        let mut node = self.node.clone();
        if let Some(table) = node.storage.as_mut().filter(|_| self.disks.is_some()) {
            table.accepted_boot = node.boot.0;
        }
        self.replace(node)?;
        self.mark(false)?;
        let mounted = MountedDisk::new(Arc::clone(&self.disk), &self.locks);
        self.disk = Arc::new(mounted.map_err(DataDirectoryError::io("open", &self.path))?);
        Ok(Arc::clone(&self.disk))
    }

    /// Writes the boot number and `clean` to the disks, and then to `node.toml`.
    fn mark(&mut self, clean: bool) -> Result<(), DataDirectoryError> {
        let mut node = NodeFile { clean, ..self.node.clone() };
        let table = self.disks.as_ref().map(|plan| plan.table.clone());
        if let Some(mut table) = table.filter(|table| *table != DiskTable::default()) {
            table.accepted_boot = node.boot.0;
            for entry in &mut table.disks {
                (entry.boot, entry.clean) = (node.boot.0, clean);
                let (store_id, number) = (node.store.to_string(), entry.number());
                DiskFile { store_id, number, boot: entry.boot, clean }
                    .write(&*self.disk, &entry.path)
                    .map_err(|error| error.of_further_disk(&entry.path))?;
            }
            node.storage = Some(table);
            node.format_version =
                node.format_version.max(node_file::format_version(FeatureLevel::JOURNALS));
        }
        self.replace(node)
    }

    /// The directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The contents of its `node.toml`.
    pub fn node(&self) -> &NodeFile {
        &self.node
    }

    /// Returns true after a clean shutdown, and for a new directory.
    pub fn was_clean(&self) -> bool {
        self.was_clean
    }

    /// Returns true if the cluster has accepted an earlier start from this directory at its
    /// current place. Returns false for a new directory, and for one that was copied, moved to
    /// another disk or machine, or restored from a backup.
    pub fn was_accepted_here(&self) -> bool {
        self.was_accepted_here
    }

    /// Number of starts.
    pub fn boot(&self) -> BootNumber {
        self.node.boot
    }

    /// The id of this data directory.
    pub fn store(&self) -> StoreId {
        self.node.store
    }

    /// Stores the membership that the cluster returned when it accepted this start.
    pub fn record_membership(
        &mut self,
        cluster: ClusterId,
        number: NodeNumber,
        token: StartToken,
    ) -> Result<(), DataDirectoryError> {
        let mut node = self.node.clone().with_cluster(&self.path, Some(cluster))?;
        node.number = Some(number);
        node.start_tokens = vec![token];
        (node.accepted_here, node.copied_from) = (Some(true), None);
        self.replace(node)
    }

    /// Records the feature level of the cluster, so that a release without it refuses this directory.
    pub fn record_level(&mut self, level: FeatureLevel) -> Result<(), DataDirectoryError> {
        let format_version = self.node.format_version.max(node_file::format_version(level));
        self.replace(NodeFile { format_version, ..self.node.clone() })
    }

    /// Records that the cluster rejected this start. The next start must wait until an Obelisk
    /// accepts it.
    pub fn record_refusal(&mut self) -> Result<(), DataDirectoryError> {
        self.replace(NodeFile { accepted_here: Some(false), ..self.node.clone() })
    }

    /// Stores a start token before it is sent, so that the next start knows it if the response is
    /// lost. Returns the token to send: `drawn`, or the last one if too many tokens were never
    /// answered.
    pub fn add_start_token(&mut self, drawn: StartToken) -> Result<StartToken, DataDirectoryError> {
        let mut node = self.node.clone();
        let token = node.add_start_token(drawn);
        self.replace(node)?;
        Ok(token)
    }

    fn replace(&mut self, node: NodeFile) -> Result<(), DataDirectoryError> {
        if self.node != node {
            node.write(&*self.disk, &self.path)?;
            self.node = node;
        }
        Ok(())
    }

    /// Marks a clean shutdown. This must be the last write.
    pub fn mark_clean(&mut self) -> Result<(), DataDirectoryError> {
        self.mark(true)
    }
}

/// An earlier release gives all partitions the node's epoch floor. The file would lower their epochs again.
fn remove_epoch_floors(disk: &dyn Disk, dir: &Path) -> Result<(), DataDirectoryError> {
    let pyramid = dir.join("pyramid");
    let file = pyramid.join("epoch-floors");
    match disk.remove_file(&file).and_then(|()| disk.sync_dir(&pyramid)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.map_err(DataDirectoryError::io("remove", &file)),
    }
}

/// Creates a directory and syncs all of its new parents. Otherwise a power failure could remove
/// the directory with all its contents.
fn create_durably(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    let here = |path: &'_ Path| {
        if path.as_os_str().is_empty() { PathBuf::from(".") } else { path.to_owned() }
    };
    let mut changed = Vec::new();
    for (name, parent) in path.ancestors().zip(path.ancestors().skip(1)) {
        if disk.exists(name)? {
            break;
        }
        changed.push(here(parent));
    }
    disk.create_dir_all(path)?;
    changed.iter().try_for_each(|parent| disk.sync_dir(parent))
}

#[cfg(test)]
mod disk_tests;
#[cfg(test)]
mod tests;
