//! An open file of the operating system.

use super::mapping::RealMapping;
use crate::{DiskFile, FileMapping, WallMillis};
use rustix::fs::{Advice, FallocateFlags, SeekFrom, fadvise, fallocate, seek};
use rustix::io::{Errno, retry_on_intr};
use std::fs::File;
use std::io::{self, ErrorKind};
use std::num::NonZeroU64;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

/// Implements `DiskFile` for a file descriptor.
#[derive(Debug)]
pub(super) struct RealFile {
    file: File,
}

impl RealFile {
    pub(super) fn new(file: File) -> RealFile {
        RealFile { file }
    }
}

impl DiskFile for RealFile {
    fn map(&self) -> io::Result<Option<Arc<dyn FileMapping>>> {
        let mapping = RealMapping::of(&self.file)?;
        Ok(mapping.map(|mapping| Arc::new(mapping) as Arc<dyn FileMapping>))
    }

    fn modified(&self) -> Option<WallMillis> {
        let modified = self.file.metadata().ok()?.modified().ok()?;
        modified.duration_since(UNIX_EPOCH).ok()?.as_millis().try_into().ok().map(WallMillis)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let mut filled = 0;
        // A read may return fewer bytes than requested, even before the end of the file.
        while filled < buffer.len() {
            match self.file.read_at(&mut buffer[filled..], position + filled as u64) {
                Ok(0) => break,
                Ok(read) => filled += read,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(filled)
    }

    fn write_all_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.file.write_all_at(bytes, position)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    /// Fails with `Unsupported` on file systems without preallocation, such as ZFS.
    fn allocate(&self, bytes: u64) -> io::Result<()> {
        let allocate = || fallocate(&self.file, FallocateFlags::empty(), 0, bytes);
        Ok(retry_on_intr(allocate)?)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn sync_all(&self) -> io::Result<()> {
        self.file.sync_all()
    }

    /// On Linux, `POSIX_FADV_DONTNEED` starts writing dirty pages without waiting for them. It
    /// drops only pages that are already clean.
    fn start_writing(&self, position: u64, bytes: u64) {
        self.release_pages(position, bytes);
    }

    fn release_pages(&self, position: u64, bytes: u64) {
        let Some(bytes) = NonZeroU64::new(bytes) else { return };
        let _ = fadvise(&self.file, position, Some(bytes), Advice::DontNeed);
    }

    fn next_data(&self, position: u64) -> io::Result<Option<u64>> {
        match seek(&self.file, SeekFrom::Data(position)) {
            Ok(data) => Ok(Some(data)),
            // Only a hole follows.
            Err(Errno::NXIO) => Ok(None),
            Err(Errno::INVAL | Errno::OPNOTSUPP) => {
                Ok(Some(position).filter(|position| self.len().is_ok_and(|len| *position < len)))
            }
            Err(error) => Err(error.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn holes_are_skipped() {
        let file = RealFile::new(tempfile::tempfile().unwrap());
        file.set_len(1 << 40).unwrap();
        file.write_all_at(b"far", 1 << 30).unwrap();
        let data = file.next_data(0).unwrap().unwrap();
        // File systems that do not report holes return the position itself.
        assert!(data <= 1 << 30, "{data}");
        assert_eq!(file.next_data((1 << 30) + 1).unwrap(), Some((1 << 30) + 1));
        assert_eq!(file.next_data(1 << 40).unwrap(), None);
    }
}
