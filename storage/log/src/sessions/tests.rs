//! Compares the table with a simple model that keeps every batch, and tests damaged files.

use super::snapshot::{decode, encode};
use super::*;
use crate::FrameHeader;
use proptest::prelude::*;
use pyralog_model::{Lsn, PartitionId, StoreId};
use std::collections::{HashMap, HashSet};

const WRAP: i64 = 1 << 31;
/// Number of sessions in the model.
const SESSIONS: i64 = 3;

fn batch(session: i64, epoch: i16, base_sequence: i64, records: u32) -> SessionBatch {
    let base_sequence = base_sequence.rem_euclid(WRAP) as i32;
    SessionBatch { session, epoch, base_sequence, records, base_offset: Offset(0) }
}

fn at() -> SnapshotIdentity {
    SnapshotIdentity {
        store: StoreId(5),
        partition: PartitionId::new(3, 1),
        next_offset: Offset(77),
        last_lsn: Lsn(12),
    }
}

/// All batches, and the rules as they are defined.
#[derive(Default)]
struct ReferenceModel {
    stored: Vec<SessionBatch>,
    /// For each session, the number of batches before it expired.
    begins: HashMap<i64, usize>,
}

impl ReferenceModel {
    /// The batches of a session since it expired, the newest first.
    fn of(&self, session: i64) -> impl Iterator<Item = &SessionBatch> {
        let begin = self.begins.get(&session).copied().unwrap_or(0);
        self.stored[begin..].iter().rev().filter(move |b| b.session == session)
    }

    fn last(&self, session: i64) -> Option<&SessionBatch> {
        self.of(session).next()
    }

    /// Lets all other sessions expire.
    fn expire_all_except(&mut self, kept_session: i64) {
        for session in (0..SESSIONS).filter(|session| *session != kept_session) {
            self.begins.insert(session, self.stored.len());
        }
    }

    /// True if the log has a record of this batch, stored since the session expired. The sequence
    /// numbers must not wrap in between.
    fn has(&self, batch: &SessionBatch) -> bool {
        let of_epoch = self.of(batch.session).filter(|b| b.epoch == batch.epoch);
        let stored: HashSet<i64> = of_epoch.flat_map(sequences).collect();
        sequences(batch).iter().any(|sequence| stored.contains(sequence))
    }

    fn check(&self, batch: &SessionBatch) -> SequenceCheck {
        let Some(last) = self.last(batch.session) else { return SequenceCheck::Next };
        let of_session = || self.of(batch.session);
        if batch.epoch < last.epoch {
            return SequenceCheck::Fenced { epoch: last.epoch };
        }
        if batch.epoch > last.epoch {
            let begins = batch.base_sequence == 0;
            return if begins {
                SequenceCheck::Next
            } else {
                SequenceCheck::OutOfOrder { expect: 0 }
            };
        }
        let run: Vec<&SessionBatch> = of_session().take_while(|b| b.epoch == batch.epoch).collect();
        let expect = (sequences(last).last().unwrap() + 1) % WRAP;
        let same = |b: &&&SessionBatch| {
            b.base_sequence == batch.base_sequence && b.records == batch.records
        };
        if i64::from(batch.base_sequence) == expect {
            SequenceCheck::Next
        } else if let Some(kept) = run.iter().take(5).find(same) {
            SequenceCheck::Duplicate { base_offset: kept.base_offset }
        } else {
            let stored: HashSet<i64> = run.iter().copied().flat_map(sequences).collect();
            match sequences(batch).iter().all(|sequence| stored.contains(sequence)) {
                true => SequenceCheck::DuplicateOld,
                false => SequenceCheck::OutOfOrder { expect: expect as i32 },
            }
        }
    }
}

fn sequences(batch: &SessionBatch) -> Vec<i64> {
    let base = i64::from(batch.base_sequence);
    (0..i64::from(batch.records)).map(|n| (base + n) % WRAP).collect()
}

proptest! {
    #[test]
    fn sequence_checks_match_the_model(
        from in prop_oneof![Just(0), (WRAP - 40)..WRAP],
        steps in proptest::collection::vec(
            (0..SESSIONS, -1i16..=1, -14i64..4, 1u32..5, 0u8..10, 0u8..20), 1..120),
    ) {
        let (mut table, mut model) = (SessionTable::default(), ReferenceModel::default());
        let mut end = 0;
        let mut store = |table: &mut SessionTable, model: &mut ReferenceModel, batch: SessionBatch| {
            let stored = SessionBatch { base_offset: Offset(end), ..batch };
            end += u64::from(stored.records);
            table.apply(&stored);
            model.stored.push(stored);
        };
        // A session with a high sequence number, as if earlier segments had been removed.
        store(&mut table, &mut model, batch(0, 3, from, 2));
        for (session, newer, delta, records, kind, expire) in steps {
            if expire == 0 {
                expire_all_except(&mut table, session);
                model.expire_all_except(session);
            }
            let last = model.stored.iter().rev().find(|b| b.session == session);
            let (epoch, next) = last.map_or((0, 0), |b| {
                (b.epoch, i64::from(b.base_sequence) + i64::from(b.records))
            });
            let probe = match kind {
                // Most batches continue the session.
                0..4 => batch(session, epoch, next, records),
                // The retry of a stored batch.
                4 => last.map_or(batch(session, 0, 0, records), |stored| *stored),
                5 => batch(session, epoch + newer.max(0), 0, records),
                // A negative epoch means that there is no session.
                6 => batch(session, (epoch + newer).max(0), next + delta, records),
                _ => batch(session, epoch, next + delta, records),
            };
            let result = table.check(&probe);
            prop_assert_eq!(result, model.check(&probe), "{:?}", probe);
            prop_assert_eq!(table.state(session).check(&probe), result);
            if result == SequenceCheck::Next {
                prop_assert!(!model.has(&probe), "{probe:?} is stored twice");
                store(&mut table, &mut model, probe);
            }
        }
        // Recovery reads the whole log and restores expired sessions.
        let mut read_again = SessionTable::default();
        model.stored.iter().for_each(|batch| read_again.apply(batch));
        model.begins.clear();
        for (session, delta) in (0..SESSIONS).flat_map(|s| (-20..3).map(move |d| (s, d))) {
            let Some(last) = model.last(session) else { continue };
            prop_assert_eq!(
                read_again.check(last), SequenceCheck::Duplicate { base_offset: last.base_offset });
            let probe = batch(session, last.epoch, i64::from(last.base_sequence) + delta, 1);
            let result = read_again.check(&probe);
            let is_called_stored =
                matches!(result, SequenceCheck::Duplicate { .. } | SequenceCheck::DuplicateOld);
            prop_assert!(!is_called_stored || model.has(&probe), "{probe:?} is not stored");
        }
        prop_assert_eq!(decode(&encode(&table, &at()), &at()), Some(table));
    }

    #[test]
    fn a_damaged_session_file_is_rejected(
        sessions in 0i64..6, bit in any::<proptest::sample::Index>(), cut in any::<proptest::sample::Index>(),
    ) {
        let mut table = SessionTable::with_max(5);
        (0..sessions).for_each(|id| table.apply(&batch(id, 0, 0, 2)));
        let bytes = encode(&table, &at());
        let mut flipped = bytes.clone();
        let bit = bit.index(bytes.len() * 8);
        flipped[bit / 8] ^= 1 << (bit % 8);
        prop_assert_eq!(decode(&flipped, &at()), None);
        prop_assert_eq!(decode(&bytes[..cut.index(bytes.len())], &at()), None);
        prop_assert_eq!(decode(&bytes, &SnapshotIdentity { store: StoreId(6), ..at() }), None);
        prop_assert_eq!(decode(&bytes, &SnapshotIdentity { next_offset: Offset(78), ..at() }), None);
    }

    #[test]
    fn hostile_bytes_never_panic(
        mut bytes in proptest::collection::vec(any::<u8>(), 0..300), count in any::<u64>(),
    ) {
        // Keep a valid identity and checksum, and vary the rest.
        let valid = encode(&SessionTable::default(), &at());
        if bytes.len() >= valid.len() {
            bytes[..28].copy_from_slice(&valid[..28]);
            bytes[32..48].copy_from_slice(&valid[32..48]);
            let count = if count % 2 == 0 { count % 8 } else { count };
            bytes[56..64].copy_from_slice(&count.to_le_bytes());
            let crc = crate::keyed_crc::keyed_crc(at().store, &[&bytes[12..]]);
            bytes[8..12].copy_from_slice(&crc.to_le_bytes());
        }
        let _ = decode(&bytes, &at());
    }
}

#[test]
fn a_retry_after_six_newer_batches_is_a_duplicate_without_an_offset() {
    let mut table = SessionTable::default();
    for n in 0..7 {
        table.apply(&SessionBatch { base_offset: Offset(10 + n), ..batch(1, 0, n as i64, 1) });
    }
    assert_eq!(table.check(&batch(1, 0, 0, 1)), SequenceCheck::DuplicateOld);
    let fifth = SequenceCheck::Duplicate { base_offset: Offset(12) };
    assert_eq!(table.check(&batch(1, 0, 2, 1)), fifth);
    assert_eq!(table.check(&batch(1, 0, 9, 1)), SequenceCheck::OutOfOrder { expect: 7 });
    // This batch was never stored. The sequence numbers have not wrapped yet.
    assert_eq!(table.check(&batch(1, 0, -3, 1)), SequenceCheck::OutOfOrder { expect: 7 });
}

#[test]
fn an_unknown_session_may_continue_at_any_sequence_number() {
    let (hour, day) = (Duration::from_secs(3_600), Duration::from_secs(86_400));
    let mut table = SessionTable::default();
    let start = MonotonicTime(0);
    table.apply(&batch(7, 0, 0, 1));
    assert_eq!(table.expire_idle(start, day), 0, "the idle time begins with the first call");
    table.apply(&batch(4, 0, 0, 1));
    assert_eq!(table.expire_idle(start + hour, day), 0);
    assert_eq!(table.expire_idle(start + day, day), 1);
    assert_eq!((table.len(), table.state(7)), (1, SessionState::Unknown));
    for (session, epoch, sequence) in [(7, 0, 0), (7, 0, 5), (7, 1, 5), (8, 0, 3)] {
        let result = table.check(&batch(session, epoch, sequence, 1));
        assert_eq!(result, SequenceCheck::Next, "{session} {epoch} {sequence}");
    }
    // A session that was used again is not idle.
    table.apply(&batch(4, 0, 1, 1));
    assert_eq!(table.expire_idle(start + day + hour, day), 0);
    // The session is known again from its next batch on.
    table.apply(&SessionBatch { base_offset: Offset(30), ..batch(7, 3, 5, 2) });
    for (epoch, sequence, result) in [
        (3, 5, SequenceCheck::Duplicate { base_offset: Offset(30) }),
        (3, 7, SequenceCheck::Next),
        (3, 8, SequenceCheck::OutOfOrder { expect: 7 }),
        (3, 0, SequenceCheck::OutOfOrder { expect: 7 }),
        (2, 7, SequenceCheck::Fenced { epoch: 3 }),
    ] {
        assert_eq!(table.check(&batch(7, epoch, sequence, 2)), result, "{epoch} {sequence}");
    }
    assert_eq!(decode(&encode(&table, &at()), &at()), Some(table));
}

#[test]
fn batches_in_a_gap_of_a_session_are_not_duplicates() {
    let mut table = SessionTable::default();
    (0..9).for_each(|n| table.apply(&batch(7, 0, n, 1)));
    // The session expired and continued later. Recovery reads both batches.
    table.apply(&batch(7, 0, 12, 1));
    for sequence in 9..12 {
        let result = table.check(&batch(7, 0, sequence, 1));
        assert_eq!(result, SequenceCheck::OutOfOrder { expect: 13 }, "{sequence}");
    }
}

/// Lets all other sessions expire.
fn expire_all_except(table: &mut SessionTable, kept_session: i64) {
    let day = Duration::from_secs(86_400);
    for (id, entry) in &mut table.entries {
        entry.idle_since = (*id != kept_session).then_some(MonotonicTime(0));
    }
    table.expire_idle(MonotonicTime(0) + day, day);
}

#[test]
fn the_longest_idle_sessions_expire_when_there_are_too_many() {
    let mut table = SessionTable::with_max(16);
    let apply = |table: &mut SessionTable, id, sequence, offset| {
        table.apply(&SessionBatch { base_offset: Offset(offset), ..batch(id, 0, sequence, 1) });
    };
    (0..16).for_each(|id| apply(&mut table, id, 0, id as u64));
    apply(&mut table, 0, 1, 16);
    apply(&mut table, 16, 0, 17);
    assert_eq!(table.len(), 15);
    assert_eq!((table.state(1), table.state(2)), (SessionState::Unknown, SessionState::Unknown));
    assert!(matches!(table.state(0), SessionState::Known(_)), "the session has written again");
    assert!(matches!(table.state(3), SessionState::Known(_)));
}

#[test]
fn the_table_keeps_as_many_hashed_sessions_as_its_capacity() {
    for (producers, capacity) in [(0, 14), (3, 11), (12, 6)] {
        let mut table = SessionTable::with_max(16);
        (0..producers).for_each(|id| table.apply(&batch(id, 0, 0, 1)));
        assert_eq!(table.hashed_capacity(), capacity);
        let ids = Vec::from_iter((0..40).map(|number| HASHED_PRODUCER_ID_MIN + number));
        for (count, id) in (1..).zip(&ids) {
            table
                .apply(&SessionBatch { base_offset: Offset(1_000 + count), ..batch(*id, 0, 0, 1) });
            let mut recent = ids[..count as usize].iter().rev().take(capacity);
            assert!(recent.all(|id| table.state(*id) != SessionState::Unknown), "{producers}");
        }
    }
}

#[test]
fn batches_without_a_session_have_no_session_batch() {
    let header = FrameHeader {
        kind: crate::FrameKind::Append,
        batch_bytes: 61,
        lsn: Lsn(1),
        partition: at().partition,
        epoch: pyralog_model::LeaderEpoch(1),
        base_offset: Offset(4),
        offset_count: 2,
        base_sequence: -1,
        producer_id: -1,
        scarab_base: 0,
        synced_before: 0,
    };
    assert_eq!(SessionBatch::from_frame(&header, -1), None);
    let header = FrameHeader { producer_id: 0, base_sequence: 0, ..header };
    let expect = SessionBatch { base_offset: Offset(4), ..batch(0, 2, 0, 2) };
    assert_eq!(SessionBatch::from_frame(&header, 2), Some(expect));
}
