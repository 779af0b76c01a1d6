//! Simulates memory-mapped files. The process sees its writes at once. A dirty sector reaches the
//! disk at a random time.

use crate::rng::SimRng;
use pyralog_counter::slots::{CounterSlots, SlotSource, SlotView};
use pyralog_env::DiskFile;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::{fmt, io};

const PAGE_BYTES: usize = 4096;
const PAGE_WORDS: usize = PAGE_BYTES / 8;
const SECTOR_BYTES: usize = 512;

type Page = Box<[AtomicU64; PAGE_WORDS]>;

/// The page cache of one mapped file. Clones share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct PageCache {
    file: Arc<Mutex<Option<Arc<MappedFile>>>>,
}

struct MappedFile {
    file: Arc<dyn DiskFile>,
    pages: Vec<OnceLock<Page>>,
}

impl PageCache {
    /// After a power cut the cache is empty.
    pub(crate) fn forget(&self) {
        *self.file.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }

    /// After a kill the file contains everything that was written.
    pub(crate) fn survive_kill(&self) -> io::Result<()> {
        let result = self.mapped().map_or(Ok(()), |file| file.flush());
        self.forget();
        result
    }

    /// Writes one sector of a used page back. Returns true if there was one.
    pub(crate) fn write_back(&self, rng: &SimRng) -> bool {
        let Some(file) = self.mapped() else { return false };
        let touched: Vec<usize> =
            (0..file.pages.len()).filter(|&page| file.pages[page].get().is_some()).collect();
        let Some(page) = rng.pick(&touched) else { return false };
        let bytes = file.bytes(page);
        let at = rng.below((PAGE_BYTES / SECTOR_BYTES) as u64) as usize * SECTOR_BYTES;
        let position = (page * PAGE_BYTES + at) as u64;
        // Without power the write fails, and no error is reported.
        let _ = file.file.write_all_at(&bytes[at..at + SECTOR_BYTES], position);
        true
    }

    fn mapped(&self) -> Option<Arc<MappedFile>> {
        self.file.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl SlotSource for PageCache {
    fn open(&self, _path: &Path, file: &Arc<dyn DiskFile>) -> io::Result<Arc<dyn CounterSlots>> {
        let pages = file.len()? as usize / PAGE_BYTES;
        let pages = (0..pages).map(|_| OnceLock::new()).collect();
        let mapped = Arc::new(MappedFile { file: Arc::clone(file), pages });
        let cells = PageCacheSlots { mapped: Arc::clone(&mapped) };
        *self.file.lock().unwrap_or_else(PoisonError::into_inner) = Some(mapped);
        Ok(Arc::new(cells))
    }
}

impl MappedFile {
    fn page(&self, number: usize) -> &Page {
        self.pages[number].get_or_init(|| {
            let mut bytes = [0; PAGE_BYTES];
            // An unreadable page would cause a SIGBUS. This happens only without power.
            let _ = self.file.read_at(&mut bytes, (number * PAGE_BYTES) as u64);
            let (words, _) = bytes.as_chunks();
            Box::new(std::array::from_fn(|at| AtomicU64::new(u64::from_le_bytes(words[at]))))
        })
    }

    fn bytes(&self, page: usize) -> Vec<u8> {
        let words = self.page(page).iter();
        words.flat_map(|word| word.load(Ordering::Relaxed).to_le_bytes()).collect()
    }

    fn flush(&self) -> io::Result<()> {
        let touched = (0..self.pages.len()).filter(|&page| self.pages[page].get().is_some());
        for page in touched {
            self.file.write_all_at(&self.bytes(page), (page * PAGE_BYTES) as u64)?;
        }
        Ok(())
    }
}

impl fmt::Debug for MappedFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "MappedFile({} pages)", self.pages.len())
    }
}

#[derive(Debug)]
struct PageCacheSlots {
    mapped: Arc<MappedFile>,
}

impl CounterSlots for PageCacheSlots {
    fn view(&self, position: u64, bytes: usize) -> io::Result<Arc<dyn SlotView>> {
        let first_page = position as usize / PAGE_BYTES;
        assert!(first_page + bytes / PAGE_BYTES <= self.mapped.pages.len());
        Ok(Arc::new(PageCacheView { mapped: Arc::clone(&self.mapped), first_page }))
    }

    fn flush(&self) -> io::Result<()> {
        self.mapped.flush()
    }

    fn kind(&self) -> &'static str {
        "simulated"
    }
}

#[derive(Debug)]
struct PageCacheView {
    mapped: Arc<MappedFile>,
    first_page: usize,
}

impl SlotView for PageCacheView {
    fn word(&self, index: usize) -> &AtomicU64 {
        &self.mapped.page(self.first_page + index / PAGE_WORDS)[index % PAGE_WORDS]
    }
}
