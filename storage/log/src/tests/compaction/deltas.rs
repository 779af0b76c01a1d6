//! The invariant FOLD: in a log with deltas, a key keeps its last snapshot and all deltas after it.

use super::CompactedPartition;
use crate::LogMutation;
use crate::tests::test_store::P;
use pyralog_env::sim::SeededRandom;
use pyralog_model::BatchBuilder;
use std::collections::BTreeMap;

/// The offsets of the records of each key.
type OffsetsByKey = BTreeMap<u8, Vec<u64>>;

/// Writes snapshots and deltas between runs of compaction. Returns the offsets from the last
/// snapshot of each key on, and the offsets that remain.
fn run(seed: u64, has_deltas: bool, mutation: Option<LogMutation>) -> (OffsetsByKey, OffsetsByKey) {
    let (mut partition, mut random) = (CompactedPartition::new(mutation), SeededRandom::new(seed));
    partition.log().set_has_deltas(has_deltas);
    let mut needed = OffsetsByKey::new();
    for step in 1..=200 {
        let (key, mut builder) = (random.below(8) as u8, BatchBuilder::new());
        let offsets = needed.entry(key).or_default();
        if offsets.is_empty() || random.chance(20) {
            builder.push(partition.now, Some(&[key]), Some(b"snapshot"), &[]);
            offsets.clear();
        } else {
            builder.push_delta(partition.now, &[key], b"delta");
        }
        offsets.push(partition.store.append(P, &builder.finish().unwrap()).unwrap().base.0);
        if step % 40 == 0 {
            partition.seal();
            partition.compact().unwrap();
        }
    }
    let mut remaining = OffsetsByKey::new();
    for (offset, record) in partition.visible().unwrap() {
        remaining.entry(record.key.unwrap()[0]).or_default().push(offset);
    }
    (needed, remaining)
}

#[test]
fn a_key_keeps_its_last_snapshot_and_the_deltas_after_it() {
    for seed in 0..5 {
        let (needed, remaining) = run(seed, true, None);
        assert_eq!(remaining, needed, "seed {seed}");
    }
}

#[test]
fn the_delta_bit_has_no_meaning_in_other_logs() {
    let (needed, remaining) = run(1, false, None);
    let last = needed.iter().map(|(key, offsets)| (*key, offsets[offsets.len() - 1..].to_vec()));
    assert_eq!(remaining, last.collect());
}

#[test]
fn deltas_that_supersede_their_snapshot_are_caught() {
    let (needed, remaining) = run(1, true, Some(LogMutation::DeltasSupersede));
    assert_ne!(remaining, needed);
}
