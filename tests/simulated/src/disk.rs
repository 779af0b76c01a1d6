//! The disks of the nodes. Their files are real, so tests and commands can read, copy and damage them.
//! A sync takes simulated time. Each folder can hang or be full, as if it were a file system of its own.

use crate::files::files_below;
use crate::hold::{Hold, Holds};
use pyralog_env::{Disk, DiskEntry, DiskFile, FileMapping, RealDisk, WallMillis};
use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::time::Duration;

/// The size of a folder without a limit. Half of it is free, because the free space of the real disk must not change a test.
const CAPACITY_BYTES: u64 = 100 << 30;
const BLOCK_BYTES: u64 = 4_096;
static ZEROS: [u8; BLOCK_BYTES as usize] = [0; BLOCK_BYTES as usize];

/// What a request does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskVerb {
    /// Creates a file or a folder.
    Create,
    /// Reads from a file that is not mapped.
    Read,
    /// Writes to a file, or sets its length.
    Write,
    /// Syncs a file or a folder.
    Sync,
    /// The path is the new name.
    Rename,
    /// Removes a file or a folder.
    Remove,
}

/// A request of a node to its disk.
#[derive(Debug, Clone)]
pub struct DiskCall {
    /// What it does.
    pub verb: DiskVerb,
    /// An open file keeps the name under which it was opened.
    pub path: PathBuf,
}

/// Clones are the same disks.
#[derive(Clone)]
pub struct Disks(Arc<SharedDisks>);

struct SharedDisks {
    sync_time: Duration,
    folders: Mutex<BTreeMap<PathBuf, FolderFaults>>,
    has_resumed: Condvar,
    holds: Holds<DiskCall, ErrorKind>,
}

#[derive(Debug, Default, Clone, Copy)]
struct FolderFaults {
    hangs: bool,
    sync_delay: Duration,
    capacity_bytes: Option<u64>,
}

impl Disks {
    pub(crate) fn new(seed: u64) -> Disks {
        Disks(Arc::new(SharedDisks {
            sync_time: Duration::from_micros(200 + seed.wrapping_mul(617) % 2_000),
            folders: Mutex::default(),
            has_resumed: Condvar::new(),
            holds: Holds::new(),
        }))
    }

    /// Holds the next request that `is_chosen` accepts.
    pub fn hold(
        &self,
        is_chosen: impl Fn(&DiskCall) -> bool + Send + 'static,
    ) -> Hold<DiskCall, ErrorKind> {
        self.0.holds.add(Box::new(is_chosen))
    }

    /// While a folder hangs, its writes and syncs wait. Reads go on, as on a frozen file system.
    pub fn set_hanging(&self, folder: &Path, hangs: bool) {
        self.folders().entry(folder.to_owned()).or_default().hangs = hangs;
        self.0.has_resumed.notify_all();
    }

    /// Each sync below a folder takes this much longer.
    pub fn set_sync_delay(&self, folder: &Path, delay: Duration) {
        self.folders().entry(folder.to_owned()).or_default().sync_delay = delay;
    }

    /// Limits the space for the files below a folder. `None` ends the limit.
    pub fn set_capacity(&self, folder: &Path, bytes: Option<u64>) {
        self.folders().entry(folder.to_owned()).or_default().capacity_bytes = bytes;
    }

    /// The space that the files below a folder take.
    pub fn used_bytes(&self, folder: &Path) -> u64 {
        // The counters of an Obelisk are in a sparse file.
        let bytes = |file: std::fs::Metadata| {
            file.len().next_multiple_of(BLOCK_BYTES).min(file.blocks() * 512)
        };
        files_below(folder).iter().filter_map(|path| path.metadata().ok()).map(bytes).sum()
    }

    /// Limits a folder to the space that it takes now, and `spare_bytes` more.
    pub fn fill(&self, folder: &Path, spare_bytes: u64) {
        self.set_capacity(folder, Some(self.used_bytes(folder) + spare_bytes));
    }

    fn folders(&self) -> MutexGuard<'_, BTreeMap<PathBuf, FolderFaults>> {
        self.0.folders.lock().unwrap()
    }

    /// The folder with a limit that contains `path`, and that limit.
    fn limit_of(&self, path: &Path) -> Option<(PathBuf, u64)> {
        let folders = self.folders();
        let mut around = folders.iter().rev().filter(|(folder, _)| path.starts_with(folder));
        around.find_map(|(folder, faults)| Some((folder.clone(), faults.capacity_bytes?)))
    }

    fn free_bytes_at(&self, path: &Path) -> u64 {
        let free =
            |(folder, capacity): (PathBuf, u64)| capacity.saturating_sub(self.used_bytes(&folder));
        self.limit_of(path).map_or(CAPACITY_BYTES / 2, free)
    }

    /// Applies the faults of a request before it takes effect.
    fn begin(&self, verb: DiskVerb, path: &Path) -> io::Result<()> {
        if let Some(fault) = self.0.holds.pass(&DiskCall { verb, path: path.to_owned() }) {
            return Err(fault.into());
        }
        let applies = |(folder, _): &(&PathBuf, &FolderFaults)| path.starts_with(folder);
        if verb == DiskVerb::Sync {
            let delay: Duration =
                self.folders().iter().filter(applies).map(|(_, faults)| faults.sync_delay).sum();
            std::thread::sleep(self.0.sync_time + delay);
        }
        if verb != DiskVerb::Read {
            let hangs = |folders: &mut BTreeMap<_, _>| {
                folders.iter().filter(applies).any(|(_, faults)| faults.hangs)
            };
            drop(self.0.has_resumed.wait_while(self.folders(), hangs));
        }
        Ok(())
    }

    fn wrap(&self, path: &Path, file: Arc<dyn DiskFile>, is_durable: bool) -> Arc<dyn DiskFile> {
        Arc::new(OpenFile { disks: self.clone(), path: path.to_owned(), file, is_durable })
    }
}

impl fmt::Debug for Disks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Disks")
    }
}

impl Disk for Disks {
    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.begin(DiskVerb::Create, path)?;
        // A folder takes a block, and an empty file takes none.
        if !path.exists() && self.free_bytes_at(path) < BLOCK_BYTES {
            return Err(ErrorKind::StorageFull.into());
        }
        RealDisk.create_dir_all(path)
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.begin(DiskVerb::Create, path)?;
        Ok(self.wrap(path, RealDisk.create(path)?, false))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.wrap(path, RealDisk.open(path)?, false))
    }

    fn open_durable(&self, path: &Path) -> io::Result<Option<Arc<dyn DiskFile>>> {
        Ok(Some(self.wrap(path, RealDisk.open(path)?, true)))
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        RealDisk.exists(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DiskEntry>> {
        RealDisk.list(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.begin(DiskVerb::Rename, to).and_then(|()| RealDisk.rename(from, to))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.begin(DiskVerb::Remove, path).and_then(|()| RealDisk.remove_file(path))
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.begin(DiskVerb::Remove, path).and_then(|()| RealDisk.remove_dir_all(path))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.begin(DiskVerb::Sync, dir).and_then(|()| RealDisk.sync_dir(dir))
    }

    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        path.metadata().map(|_| self.free_bytes_at(path))
    }

    fn total_bytes(&self, path: &Path) -> Option<u64> {
        Some(self.limit_of(path).map_or(CAPACITY_BYTES, |(_, capacity)| capacity))
    }
}

#[derive(Debug)]
struct OpenFile {
    disks: Disks,
    path: PathBuf,
    file: Arc<dyn DiskFile>,
    /// Each write includes a sync.
    is_durable: bool,
}

impl OpenFile {
    /// Fails unless the disk has the new blocks for the bytes from `start` to `end`.
    fn begin_write(&self, start: u64, end: u64) -> io::Result<()> {
        self.disks.begin(DiskVerb::Write, &self.path)?;
        let allocated =
            self.file.len()?.next_multiple_of(BLOCK_BYTES).max(start - start % BLOCK_BYTES);
        let growth = end.next_multiple_of(BLOCK_BYTES).saturating_sub(allocated);
        match growth > 0 && growth > self.disks.free_bytes_at(&self.path) {
            true => Err(ErrorKind::StorageFull.into()),
            false => Ok(()),
        }
    }
}

impl DiskFile for OpenFile {
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.disks.begin(DiskVerb::Read, &self.path)?;
        self.file.read_at(buffer, position)
    }

    fn write_all_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        let end = position + bytes.len() as u64;
        self.begin_write(position, end)?;
        // A node fills each file of its WAL with zeros. Allocating them is much faster.
        let appends_zeros =
            position == self.file.len()? && bytes.chunks(ZEROS.len()).all(|block| block == ZEROS);
        if !appends_zeros || self.file.allocate(end).is_err() {
            self.file.write_all_at(bytes, position)?;
        }
        if self.is_durable { self.sync_data() } else { Ok(()) }
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.disks.begin(DiskVerb::Write, &self.path).and_then(|()| self.file.set_len(len))
    }

    fn allocate(&self, bytes: u64) -> io::Result<()> {
        self.begin_write(0, bytes).and_then(|()| self.file.allocate(bytes))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.disks.begin(DiskVerb::Sync, &self.path)
    }

    fn sync_all(&self) -> io::Result<()> {
        self.sync_data()
    }

    fn modified(&self) -> Option<WallMillis> {
        self.file.modified()
    }

    fn map(&self) -> io::Result<Option<Arc<dyn FileMapping>>> {
        self.file.map()
    }

    fn next_data(&self, position: u64) -> io::Result<Option<u64>> {
        self.file.next_data(position)
    }
}
