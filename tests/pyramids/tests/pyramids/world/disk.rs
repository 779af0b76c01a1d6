//! The disk of a node: a simulated disk that takes time, can hang or be full, and knows which records of the
//! workload were synced on it. It finds their marks in the bytes that are written, so it does not
//! depend on what the node reports.

use pyralog_env::sim::SimDisk;
use pyralog_env::{Disk, DiskEntry, DiskFile};
use pyralog_log::{JournalFolder, has_partition};
use pyralog_model::PartitionId;
use std::collections::BTreeMap;
use std::io::{self, BufRead};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::mpsc;

const MARK_PREFIX: [u8; 6] = *b"\xf7mark\xf6";
const MARK_BYTES: usize = MARK_PREFIX.len() + 7;

/// The bytes that identify a record of the workload. The last one shows that the mark is complete.
pub fn record_mark(partition: PartitionId, offset: u64) -> Vec<u8> {
    let place = [partition.log.0 as u8, partition.partition.0 as u8];
    [&MARK_PREFIX[..], &place, &(offset as u32).to_le_bytes(), b"!"].concat()
}

/// The offset after the last record of each partition.
type RecordEnds = BTreeMap<PartitionId, u64>;

fn raise(ends: &mut RecordEnds, partition: PartitionId, end: u64) {
    let known = ends.entry(partition).or_default();
    *known = end.max(*known);
}

fn find_marks(mut bytes: &[u8], ends: &mut RecordEnds) {
    while bytes.skip_until(MARK_PREFIX[0]).is_ok() && bytes.len() >= MARK_BYTES - 1 {
        if let Some(&[log, partition, a, b, c, d, b'!', ..]) = bytes.strip_prefix(&MARK_PREFIX[1..])
        {
            let end = u64::from(u32::from_le_bytes([a, b, c, d])) + 1;
            raise(ends, PartitionId::new(log.into(), partition.into()), end);
        }
    }
}

/// Clones are the same disk.
#[derive(Debug, Clone)]
pub struct NodeDisk {
    pub files: SimDisk,
    shared: Arc<(Mutex<DiskState>, Condvar)>,
}

#[derive(Debug, Default)]
struct DiskState {
    sync_time: Duration,
    /// The faults that make the disk hang.
    hangs: u32,
    /// No file below this folder can be created or grow.
    full_folder: Option<PathBuf>,
    synced: RecordEnds,
    /// Like `synced`, without the replicas that the node has deleted.
    stored: RecordEnds,
    deletions: Option<mpsc::UnboundedSender<(PartitionId, u64)>>,
}

impl NodeDisk {
    pub fn new(seed: u64) -> NodeDisk {
        let sync_time = Duration::from_micros(200 + seed % 2_000);
        let state = DiskState { sync_time, ..DiskState::default() };
        NodeDisk {
            files: SimDisk::new(seed),
            shared: Arc::new((Mutex::new(state), Condvar::new())),
        }
    }

    /// Another disk with the same files.
    pub fn copy(&self, seed: u64) -> NodeDisk {
        let copy = NodeDisk::new(seed);
        copy_directory(&self.files, &copy.files, Path::new("/")).expect("both disks work");
        copy.state().stored = self.state().stored.clone();
        copy
    }

    /// The end of the records of a partition that were ever synced on this disk.
    pub fn synced_end(&self, partition: PartitionId) -> u64 {
        self.state().synced.get(&partition).copied().unwrap_or(0)
    }

    /// Like `synced_end`, but 0 after the node has deleted its replica.
    pub fn stored_end(&self, partition: PartitionId) -> u64 {
        self.state().stored.get(&partition).copied().unwrap_or(0)
    }

    /// Receives the partitions whose replicas the node deletes, with their ends.
    pub fn watch_deletions(&self) -> mpsc::UnboundedReceiver<(PartitionId, u64)> {
        let (sender, receiver) = mpsc::unbounded_channel();
        self.state().deletions = Some(sender);
        receiver
    }

    /// Writes and syncs wait until [`end_hang`](NodeDisk::end_hang). Reads go on, as on a frozen
    /// file system.
    pub fn hang(&self) {
        self.state().hangs += 1;
    }

    pub fn end_hang(&self) {
        self.state().hangs -= 1;
        self.shared.1.notify_all();
    }

    pub fn set_full_folder(&self, folder: Option<PathBuf>) {
        self.state().full_folder = folder;
    }

    fn check_room(&self, path: &Path) -> io::Result<()> {
        match self.state().full_folder.as_ref().is_some_and(|folder| path.starts_with(folder)) {
            true => Err(io::ErrorKind::StorageFull.into()),
            false => Ok(()),
        }
    }

    pub fn slow_down(&self, time: Duration) {
        self.state().sync_time += time;
    }

    pub fn speed_up(&self, time: Duration) {
        self.state().sync_time -= time;
    }

    fn state(&self) -> MutexGuard<'_, DiskState> {
        self.shared.0.lock().unwrap()
    }

    /// Waits while the disk hangs.
    fn working(&self) -> &SimDisk {
        drop(self.shared.1.wait_while(self.state(), |state| state.hangs > 0));
        &self.files
    }

    fn wait_for_sync(&self) {
        let time = self.state().sync_time;
        std::thread::sleep(time);
        self.working();
    }

    fn wrap(&self, path: &Path, file: Arc<dyn DiskFile>, is_durable: bool) -> Arc<dyn DiskFile> {
        let (disk, path) = (self.clone(), path.to_owned());
        Arc::new(NodeFile { disk, path, file, is_durable, written: Mutex::default() })
    }
}

fn copy_directory(from: &SimDisk, to: &SimDisk, directory: &Path) -> io::Result<()> {
    for entry in from.list(directory)? {
        let path = directory.join(&entry.name);
        if entry.is_dir {
            to.create_dir_all(&path)?;
            copy_directory(from, to, &path)?;
        } else {
            let file = to.create(&path)?;
            file.write_all_at(&from.read_file(&path)?, 0)?;
            file.sync_all()?;
        }
    }
    to.sync_dir(directory)
}

/// The partition of `…/logs/LOG/PARTITION`.
fn partition_of_directory(path: &Path) -> Option<PartitionId> {
    let mut names = path.iter().rev().filter_map(|name| name.to_str());
    let (partition, log) = (names.next()?.parse().ok()?, names.next()?.parse().ok()?);
    Some(PartitionId::new(log, partition))
}

impl Disk for NodeDisk {
    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        if !self.files.exists(path)? {
            self.check_room(path)?;
        }
        self.working().create_dir_all(path)
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.check_room(path)?;
        Ok(self.wrap(path, self.working().create(path)?, false))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.wrap(path, self.files.open(path)?, false))
    }

    fn open_durable(&self, path: &Path) -> io::Result<Option<Arc<dyn DiskFile>>> {
        Ok(self.files.open_durable(path)?.map(|file| self.wrap(path, file, true)))
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.files.exists(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DiskEntry>> {
        self.files.list(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.working().rename(from, to)?;
        // The store renames the directory of a partition only to delete it.
        if let Some(partition) = partition_of_directory(from) {
            let mut state = self.state();
            let end = state.stored.remove(&partition).unwrap_or(0);
            state.deletions.iter().for_each(|deletions| _ = deletions.send((partition, end)));
        }
        Ok(())
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.working().remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.working().remove_dir_all(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.wait_for_sync();
        self.files.sync_dir(dir)
    }

    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        self.check_room(path).map_or(Ok(0), |()| self.files.free_bytes(path))
    }
}

impl NodeDisk {
    /// Creates the folder of a journal. The folders of all disks of a node are in one simulated disk.
    pub fn add_journal(&self, number: u32) -> JournalFolder {
        let disk = format!("/disk{number}").into();
        let journal = JournalFolder { number, disk, shares_space: true };
        self.files.create_dir_all(&journal.path()).expect("the disk works");
        journal
            .path()
            .ancestors()
            .for_each(|dir| self.files.sync_dir(dir).expect("the disk works"));
        journal
    }

    pub fn destroy_journal(&self, journal: &JournalFolder) {
        let is_lost = |id| has_partition(&self.files, &journal.path(), id).expect("the disk works");
        self.state().stored.retain(|id, _| !is_lost(*id));
        self.files.remove_dir_all(&journal.disk).expect("the disk works");
        self.files.sync_dir(Path::new("/")).expect("the disk works");
    }

    /// The files of the sealed segments of a partition, with their lengths.
    pub fn sealed_segments(&self, partition: PartitionId) -> Vec<(PathBuf, u64)> {
        let disks = self.files.list(Path::new("/")).unwrap_or_default();
        let mut directories = disks.iter().map(|disk| match disk.name.strip_prefix("disk") {
            Some(number) => {
                PathBuf::from(format!("/disk{number}/journals/{number}/logs/{partition}"))
            }
            None => PathBuf::from(format!("/data/pyramid/logs/{partition}")),
        });
        let found = directories.find_map(|it| Some((self.files.list(&it).ok()?, it)));
        let Some((mut entries, directory)) = found else { return Vec::new() };
        entries.retain(|entry| entry.name.ends_with(".segment"));
        entries.pop();
        entries.into_iter().map(|entry| (directory.join(entry.name), entry.len)).collect()
    }
}

#[derive(Debug)]
struct NodeFile {
    disk: NodeDisk,
    path: PathBuf,
    file: Arc<dyn DiskFile>,
    /// A write is durable when it returns.
    is_durable: bool,
    /// The records that wait for a sync.
    written: Mutex<RecordEnds>,
}

impl NodeFile {
    fn check_room_up_to(&self, end: u64) -> io::Result<()> {
        if end > self.file.len()? { self.disk.check_room(&self.path) } else { Ok(()) }
    }

    fn on_synced(&self) {
        let mut state = self.disk.state();
        for (partition, end) in std::mem::take(&mut *self.written.lock().unwrap()) {
            raise(&mut state.synced, partition, end);
            raise(&mut state.stored, partition, end);
        }
    }
}

impl DiskFile for NodeFile {
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.file.read_at(buffer, position)
    }

    fn write_all_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        match self.is_durable {
            true => self.disk.wait_for_sync(),
            false => _ = self.disk.working(),
        }
        self.check_room_up_to(position + bytes.len() as u64)?;
        self.file.write_all_at(bytes, position)?;
        find_marks(bytes, &mut self.written.lock().unwrap());
        if self.is_durable {
            self.on_synced();
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.disk.working();
        self.check_room_up_to(len)?;
        self.file.set_len(len)
    }

    fn next_data(&self, position: u64) -> io::Result<Option<u64>> {
        self.file.next_data(position)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.disk.wait_for_sync();
        self.file.sync_data().map(|()| self.on_synced())
    }

    fn sync_all(&self) -> io::Result<()> {
        self.disk.wait_for_sync();
        self.file.sync_all().map(|()| self.on_synced())
    }
}
