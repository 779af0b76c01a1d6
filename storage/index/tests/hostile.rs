//! Tests with malicious files: all checksums are valid, but other bytes are not. Reading them
//! must not panic or hang, and may only use a small multiple of the file size as memory. This
//! is a single test, because it measures the memory of the whole process.

use peak_alloc::PeakAlloc;
use pyralog_env::Disk;
use pyralog_env::sim::{SeededRandom, SimDisk};
use pyralog_index::inspection::{InspectedKeyManifest, PphmWalk};
use pyralog_index::{
    BlockCache, IndexError, IndexedPartition, KeyEntry, KeyManifest, KeyVersion, Pphm, PphmBuilder,
    PphmSpec, Reducer, hash_key,
};
use pyralog_model::{Offset, PartitionId, StoreId};
use std::path::Path;
use std::sync::Arc;

#[global_allocator]
static MEMORY: PeakAlloc = PeakAlloc;

const DIR: &str = "/keys";
const HEADER_BYTES: usize = 128;
/// Memory limit for reading: a constant and a multiple of the file size.
const BYTES_MAX: usize = 64 << 10;
const TIMES_MAX: usize = 8;

#[test]
fn malicious_files_are_rejected_or_read() {
    let rounds = pyralog_effort::choose(1_000, 10_000, 1_000_000);
    let offset = pyralog_effort::seed_offset();
    files(offset + 1, Reducer::All, rounds);
    files(offset + 2, Reducer::Max, rounds);
    manifests(offset + 3, rounds);
}

fn files(seed: u64, reducer: Reducer, rounds: u64) {
    let (sim, disk) = disk();
    let path = Path::new(DIR).join("a.pphm");
    let hashes: Vec<u64> = (0..40u64).map(|key| hash_key(1, &key.to_le_bytes())).collect();
    build(&disk, &path, reducer);
    let valid = sim.read_file(&path).unwrap();
    let mut random = SeededRandom::new(seed);
    let (mut opened, mut whole) = (0, 0);
    for round in 0..rounds {
        let mut bytes = valid.clone();
        spoil(&mut bytes, &mut random);
        mend(&mut bytes);
        replace(&disk, &path, &bytes);
        MEMORY.reset_peak_usage();
        let before = MEMORY.current_usage();
        let mut is_whole = false;
        if let Ok(pphm) = Pphm::open(&disk, &path, &Arc::new(BlockCache::new(1 << 40))) {
            opened += 1;
            is_whole = read(pphm, &hashes).is_ok();
            whole += u64::from(is_whole);
        }
        // Inspection must report corruption if reading fails.
        let damages = walk(&disk, &path);
        assert!(is_whole || damages > 0, "round {round}: the corruption is not reported");
        let taken = MEMORY.peak_usage() - before;
        assert!(taken <= BYTES_MAX + TIMES_MAX * bytes.len(), "{taken} bytes in round {round}");
    }
    // The rounds must cover valid and invalid files.
    assert!(opened > rounds / 4 && whole < opened, "{whole} whole of {opened} of {rounds}");
}

/// Number of corrupt parts that inspection reports.
fn walk(disk: &Arc<dyn Disk>, path: &Path) -> usize {
    let mut walk = PphmWalk::new(&**disk, path).unwrap();
    let mut damages = walk.header().damage.iter().chain(walk.directory_damage()).count();
    while let Some(part) = walk.step(&mut |_| {}).unwrap() {
        damages += part.damages.len();
    }
    damages + walk.finish().iter().count()
}

/// Reads everything and ignores errors.
fn read(pphm: Pphm, hashes: &[u64]) -> Result<(), IndexError> {
    let pphm = Arc::new(pphm);
    for hash in hashes {
        pphm.newest(*hash).ok();
        pphm.versions(*hash).take(10_000).for_each(drop);
    }
    pphm.newest_batch(hashes).ok();
    pphm.verify()
}

fn manifests(seed: u64, rounds: u64) {
    let (_, disk) = disk();
    let path = Path::new(DIR).join("keys.manifest");
    disk.create(&path).unwrap();
    let mut random = SeededRandom::new(seed);
    let mut read = 0;
    for _ in 0..rounds {
        let files = random.below(4) as usize;
        let mut bytes = vec![0; 64 + 40 * files + random.below(2) as usize * 7];
        bytes[..8].copy_from_slice(b"PYRAKEYS");
        bytes[12] = 1;
        bytes[44] = if random.below(5) > 0 { files as u8 } else { random.next_u64() as u8 };
        for byte in &mut bytes[48..] {
            *byte = if random.below(7) > 0 { 0 } else { random.below(3) as u8 };
        }
        seal(&mut bytes, 12);
        replace(&disk, &path, &bytes);
        let looked = InspectedKeyManifest::read(&bytes);
        let found = KeyManifest::read(&*disk, Path::new(DIR));
        assert_eq!(found.is_ok(), looked.damage.is_none(), "{found:?} {looked:?}");
        if let Ok(Some(manifest)) = found {
            read += 1;
            assert_eq!((manifest.files.len(), &manifest.files), (files, &looked.files));
        }
    }
    assert!(read > rounds / 100, "{read} of {rounds} were read");
}

fn disk() -> (SimDisk, Arc<dyn Disk>) {
    let disk = SimDisk::new(1);
    disk.create_dir_all(Path::new(DIR)).unwrap();
    (disk.clone(), Arc::new(disk))
}

/// Two partitions. Most keys have one version, a few have many.
fn build(disk: &Arc<dyn Disk>, path: &Path, reducer: Reducer) {
    let source = IndexedPartition { store: StoreId(1), partition: PartitionId::new(1, 0) };
    let spec = PphmSpec { source, range: Offset(0)..Offset(3_000), hash_seed: 1 };
    let mut builder = PphmBuilder::new(disk, path, spec, Arc::new(reducer), 1 << 20);
    for offset in 0..3_000u64 {
        let key = if offset < 2_500 { offset } else { offset % 3 };
        let hash = hash_key(1, &key.to_le_bytes());
        let version =
            KeyVersion { rank: key as i64, ..KeyVersion::at(Offset(offset), key % 9 == 0) };
        builder.push(KeyEntry { hash, version }).unwrap();
    }
    builder.finish().unwrap();
}

fn spoil(bytes: &mut [u8], random: &mut SeededRandom) {
    for _ in 0..=random.below(4) {
        // Prefer the header and the directory.
        let within = match random.below(4) {
            0 => HEADER_BYTES,
            1 => HEADER_BYTES + 64,
            _ => bytes.len(),
        };
        let at = random.below(within as u64) as usize;
        bytes[at] = match random.below(4) {
            0 => 0,
            1 => 0xff,
            2 => bytes[at] ^ (1 << random.below(8)),
            _ => random.next_u64() as u8,
        };
    }
}

/// Corrects every checksum that the file refers to.
fn mend(bytes: &mut [u8]) {
    let end = HEADER_BYTES + (16 << bytes[46].min(20));
    let directory = HEADER_BYTES..end.min(bytes.len());
    for entry in directory.clone().step_by(16).filter(|at| at + 16 <= directory.end) {
        let position = u64::from_le_bytes(bytes[entry..entry + 8].try_into().unwrap());
        let len = u32::from_le_bytes(bytes[entry + 8..entry + 12].try_into().unwrap());
        let begin = position as usize;
        if let Some(block) = bytes.get(begin..begin.saturating_add(len as usize)) {
            let crc = crc_fast::crc32_iscsi(block);
            bytes[entry + 12..entry + 16].copy_from_slice(&crc.to_le_bytes());
        }
    }
    let crc = crc_fast::crc32_iscsi(&bytes[directory]);
    bytes[96..100].copy_from_slice(&crc.to_le_bytes());
    seal(&mut bytes[..HEADER_BYTES], 12);
}

/// Writes the CRC of `bytes[from..]` in front of it.
fn seal(bytes: &mut [u8], from: usize) {
    let crc = crc_fast::crc32_iscsi(&bytes[from..]);
    bytes[from - 4..from].copy_from_slice(&crc.to_le_bytes());
}

fn replace(disk: &Arc<dyn Disk>, path: &Path, bytes: &[u8]) {
    let file = disk.open(path).unwrap();
    file.set_len(bytes.len() as u64).unwrap();
    file.write_all_at(bytes, 0).unwrap();
}
