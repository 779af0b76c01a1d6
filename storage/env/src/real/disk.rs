//! The file system of the operating system.
//!
//! Files have mode 0600 and directories 0700, so that other users cannot read records.

use super::file::RealFile;
use crate::{Disk, DiskEntry, DiskFile};
use rustix::fs::{AtFlags, StatxFlags, statx};
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::Path;
use std::sync::Arc;

/// On tested disks, 16 parallel syncs take a third of the time of sequential ones. More threads
/// bring no further gain.
const PARALLELISM: usize = 16;
/// With fewer, a disk counts as full. A new partition takes several.
const FREE_INODES_MIN: u64 = 32;

/// The file system of the operating system.
#[derive(Debug, Clone, Copy, Default)]
pub struct RealDisk;

impl RealDisk {
    fn options() -> OpenOptions {
        let mut options = OpenOptions::new();
        options.read(true).write(true).mode(0o600);
        options
    }
}

impl Disk for RealDisk {
    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(path)
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let file = RealDisk::options().create_new(true).open(path)?;
        Ok(Arc::new(RealFile::new(file)))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let file = RealDisk::options().open(path)?;
        Ok(Arc::new(RealFile::new(file)))
    }

    fn open_durable(&self, path: &Path) -> io::Result<Option<Arc<dyn DiskFile>>> {
        match open_with_durable_writes(path, libc::O_DIRECT) {
            Ok(file) if aligns(&file) => Ok(Some(Arc::new(RealFile::new(file)))),
            Ok(_) => Ok(None),
            // Error of file systems without direct I/O: some FUSE and network file systems, and
            // tmpfs before Linux 6.6.
            Err(error) if unsupported(&error) => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        path.try_exists()
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DiskEntry>> {
        let mut entries = Vec::new();
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            let metadata = entry.metadata()?;
            let is_dir = metadata.is_dir();
            let name = entry.file_name().to_string_lossy().into_owned();
            entries.push(DiskEntry { name, is_dir, len: if is_dir { 0 } else { metadata.len() } });
        }
        entries.sort();
        Ok(entries)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        fs::remove_dir_all(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        File::open(dir)?.sync_all()
    }

    fn parallelism(&self) -> usize {
        PARALLELISM
    }

    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        let stat = rustix::fs::statvfs(path)?;
        // `f_bavail` excludes the space that is reserved for root.
        let bytes = stat.f_bavail.saturating_mul(stat.f_frsize);
        Ok(if lacks_inodes(stat.f_files, stat.f_favail) { 0 } else { bytes })
    }

    fn total_bytes(&self, path: &Path) -> Option<u64> {
        rustix::fs::statvfs(path).ok().map(|stat| stat.f_blocks.saturating_mul(stat.f_frsize))
    }
}

/// rustix defines `OFlags::DSYNC` as `O_SYNC`, with which each write also commits the journal of the file system.
fn open_with_durable_writes(path: &Path, more_flags: i32) -> io::Result<File> {
    RealDisk::options().custom_flags(libc::O_DSYNC | more_flags).open(path)
}

/// A file system without a fixed number of inodes reports a total of 0.
fn lacks_inodes(total: u64, free: u64) -> bool {
    total > 0 && free < FREE_INODES_MIN
}

/// Returns false if the kernel reports that direct I/O is unavailable or needs a larger
/// alignment than 4,096 bytes. Kernels before Linux 6.1 do not report it; the successful open
/// must suffice then.
fn aligns(file: &File) -> bool {
    match statx(file, c"", AtFlags::EMPTY_PATH, StatxFlags::DIOALIGN) {
        Ok(stat) if stat.stx_mask & StatxFlags::DIOALIGN.bits() != 0 => {
            let fits = |align: u32| (1..=4096).contains(&align);
            fits(stat.stx_dio_mem_align) && fits(stat.stx_dio_offset_align)
        }
        _ => true,
    }
}

fn unsupported(error: &io::Error) -> bool {
    let code = error.raw_os_error().map(rustix::io::Errno::from_raw_os_error);
    matches!(code, Some(rustix::io::Errno::INVAL | rustix::io::Errno::OPNOTSUPP))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn only_a_disk_with_a_number_of_inodes_can_lack_them() {
        let lacks = [(128, 31), (128, 32), (0, 0)].map(|(total, free)| lacks_inodes(total, free));
        assert_eq!(lacks, [true, false, false]);
    }

    #[test]
    fn a_durable_write_syncs_its_data_and_no_other_metadata() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let durable = open_with_durable_writes(file.path(), 0).unwrap();
        let flags = rustix::fs::fcntl_getfl(&durable).unwrap().bits() as i32;
        // `O_SYNC` is `O_DSYNC` and one more bit.
        assert_eq!(flags & libc::O_SYNC, libc::O_DSYNC);
    }

    #[test]
    fn other_users_cannot_read_files() {
        let dir = tempfile::tempdir().unwrap();
        let inner = dir.path().join("a/b");
        RealDisk.create_dir_all(&inner).unwrap();
        RealDisk.create(&inner.join("f")).unwrap();
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!(mode(&dir.path().join("a")), 0o700);
        assert_eq!(mode(&inner), 0o700);
        assert_eq!(mode(&inner.join("f")), 0o600);
    }
}
