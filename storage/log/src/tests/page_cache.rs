//! Which records the key index need not read, and which pages a follower releases.

use super::test_store::{P, TestStore, batch, small};
use crate::*;
use pyralog_model::{BatchBuilder, Offset};

#[test]
fn only_new_records_without_keys_need_no_read() {
    let mut store = TestStore::new(small());
    let ends = |store: &TestStore| [0, 2, 3].map(|from| store.logs[&P].keyless_end(Offset(from)));
    let mut keyed = BatchBuilder::new();
    keyed.push(0, Some(b"key"), None, &[]);
    store.append(P, &batch(2, 10, 0)).unwrap();
    assert_eq!(ends(&store)[0], Some(Offset(2)));
    store.append(P, &keyed.finish().unwrap()).unwrap();
    store.append(P, &batch(2, 10, 0)).unwrap();
    assert_eq!(ends(&store), [None, None, Some(Offset(5))]);
    assert_eq!(ends(&store.reboot(1)), [None; 3]);
}

#[test]
fn only_a_follower_without_readers_releases_its_older_pages() {
    let options = LogOptions { wal_file_bytes: 4 << 20, segment_bytes: 16 << 20, ..small() };
    let mut store = TestStore::new(LogOptions { sole_direct_write_bytes_min: 1, ..options });
    let (log, sent) = (store.logs[&P].clone(), batch(1, 1_000_000, 0));
    let mut append = |count| (0..count).for_each(|_| _ = store.append(P, &sent).unwrap());
    let released_mebibytes = |end| log.release_pages_before(Offset(end)) >> 20;
    append(15);
    assert_eq!(released_mebibytes(15), 0, "a leader");
    log.set_follower(true);
    assert_eq!([3, 15, 15].map(released_mebibytes), [2, 4, 0]);
    append(3);
    assert_eq!([18, 18].map(released_mebibytes), [9, 0], "the rest of a sealed segment");
    log.note_reader();
    append(13);
    assert_eq!(released_mebibytes(31), 0);
}
