//! The limits of transactions, and what happens after days. The simulator tests their faults.

use super::*;
use crate::lost_offsets::{EarlierLosses, committed_offsets};
use crate::settings::TransactionSettings;
use pyralog_model::TransactionOutcome::{self, Abort, Commit};
use pyralog_model::{IdBlocks, Offset, ProducerEpoch, TransactionId};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

impl Fixture {
    /// Carries out the leases and the markers. All participants must be groups.
    fn run_tasks(&mut self) {
        while let Some(task) = self.tasks.pop() {
            match task {
                CoordinatorEffect::LeaseIds(last) => {
                    let block = last.transactions.end + 1
                        ..last.transactions.end + u64::from(IdBlocks::TRANSACTIONS);
                    self.step(CoordinatorInput::IdsLeased(IdBlocks {
                        producers: block.clone(),
                        transactions: block,
                    }));
                }
                CoordinatorEffect::SendMarkers { name, marker, participants } => {
                    for participant in participants {
                        let Participant::Group(group) = participant else {
                            panic!("{participant:?}")
                        };
                        self.call(GroupRequest::Transaction(TransactionRequest::EndOffsets(
                            group, marker,
                        )));
                    }
                    self.step(CoordinatorInput::MarkersWritten {
                        name,
                        transaction: marker.transaction,
                    });
                }
                other => panic!("{other:?}"),
            }
        }
    }

    fn act(&mut self, name: &str, action: ProducerAction) -> TransactionResult {
        self.send(ProducerRequest { name: name.into(), connection: None, action })
    }

    fn send(&mut self, request: ProducerRequest) -> TransactionResult {
        let caller = self.call(GroupRequest::Transaction(TransactionRequest::Producer(request)));
        self.run_tasks();
        match self.take_response(caller) {
            Some(Ok(GroupResponse::Transaction(result))) => result,
            other => panic!("{other:?}"),
        }
    }

    fn init_producer(&mut self, name: &str) -> TransactionResult<ProducerEpoch> {
        self.act(name, ProducerAction::Init { timeout_ms: 60_000, recovering: None })
            .map(producer_in)
    }

    fn add_group(
        &mut self,
        producer: ProducerEpoch,
        group: &str,
    ) -> TransactionResult<TransactionId> {
        match self
            .act("t", ProducerAction::Add(producer, [Participant::Group(group.into())].into()))?
        {
            TransactionResponse::Consent(id) => Ok(id),
            other => panic!("{other:?}"),
        }
    }

    fn send_offsets(
        &mut self,
        producer: ProducerEpoch,
        commit: CommitOffsets,
    ) -> Result<(), GroupError> {
        let transaction = self.add_group(producer, "g").unwrap();
        self.respond_now(GroupRequest::CommitInTransaction {
            commit,
            producer: producer.id,
            transaction,
        })
        .map(drop)
    }

    fn end_transaction(
        &mut self,
        producer: ProducerEpoch,
        outcome: TransactionOutcome,
    ) -> TransactionResult<ProducerEpoch> {
        self.act("t", ProducerAction::End { producer, outcome, raises_epoch: true })
            .map(producer_in)
    }
}

fn producer_in(response: TransactionResponse) -> ProducerEpoch {
    let TransactionResponse::Producer(producer) = response else { panic!("{response:?}") };
    producer
}

#[test]
fn a_producer_gets_a_new_id_after_its_last_epoch() {
    let mut fixture = Fixture::new();
    let last = (0..i16::MAX).map(|_| fixture.init_producer("t").unwrap()).max().unwrap();
    assert_eq!(last.epoch, 32_766);
    fixture.send_offsets(last, commit_without_member(7)).unwrap();
    let next = fixture.end_transaction(last, Commit).unwrap();
    assert!(next.id != last.id && next.epoch == 0);
    assert_eq!((fixture.end_transaction(last, Commit), fixture.committed()), (Ok(next), Some(7)));
    assert_eq!(fixture.add_group(last, "g"), Err(TransactionError::Fenced));
}

#[test]
fn known_producers_go_on_at_the_limits() {
    let transactions =
        TransactionSettings { ids_max: 1, participants_max: 1, ..Default::default() };
    let mut fixture = Fixture::with(GroupSettings { transactions, ..settings() });
    let producer = fixture.init_producer("t").unwrap();
    assert_eq!(fixture.init_producer("other"), Err(TransactionError::Full));
    fixture.add_group(producer, "g").unwrap();
    assert_eq!(fixture.add_group(producer, "other"), Err(TransactionError::Full));
    fixture.end_transaction(producer, Commit).unwrap();
    assert_eq!(fixture.init_producer("t").unwrap().id, producer.id);
}

#[test]
fn an_idle_transactional_id_is_forgotten_after_a_week() {
    let mut fixture = Fixture::new();
    let first = fixture.init_producer("t").unwrap();
    fixture.advance(6 * DAY);
    fixture.send_offsets(first, commit_without_member(7)).unwrap();
    let next = fixture.end_transaction(first, Abort).unwrap();
    fixture.advance(8 * DAY);
    assert_eq!(fixture.coordinator.stored().bytes(), 0);
    assert_eq!(fixture.add_group(next, "g"), Err(TransactionError::UnknownProducer));
    assert_ne!(fixture.init_producer("t").unwrap().id, first.id);
}

#[test]
fn a_later_plain_commit_wins_over_a_pending_offset() {
    let mut fixture = Fixture::new();
    let producer = fixture.init_producer("t").unwrap();
    fixture.send_offsets(producer, commit_without_member(7)).unwrap();
    fixture.respond_now(GroupRequest::Commit(commit_without_member(3))).unwrap();
    fixture.restart();
    fixture.end_transaction(producer, Commit).unwrap();
    assert_eq!(fixture.committed(), Some(3));
}

#[test]
fn offsets_in_a_transaction_need_the_current_generation_or_no_member() {
    let mut fixture = Fixture::new();
    let (producer, (member, _)) =
        (fixture.init_producer("t").unwrap(), fixture.two_stable_members());
    let stale = CommitOffsets { generation: member.generation - 1, ..commit(&member, 1) };
    assert_eq!(fixture.send_offsets(producer, stale), Err(GroupError::IllegalGeneration));
    let stranger = CommitOffsets { member: "gone".into(), ..commit(&member, 1) };
    assert_eq!(fixture.send_offsets(producer, stranger), Err(GroupError::UnknownMember));
    assert_eq!(fixture.send_offsets(producer, commit_without_member(2)), Ok(()));
    assert_eq!(fixture.send_offsets(producer, commit(&member, 3)), Ok(()));
}

#[test]
fn a_checkpoint_keeps_an_open_transaction_with_its_offsets() {
    let mut fixture = Fixture::new();
    let producer = fixture.init_producer("t").unwrap();
    fixture.send_offsets(producer, commit_without_member(7)).unwrap();
    let before = fixture.coordinator.stored().clone();
    fixture.log = before.checkpoint().collect();
    fixture.restart();
    assert_eq!((fixture.committed(), fixture.coordinator.stored()), (None, &before));
    fixture.end_transaction(producer, Commit).unwrap();
    assert_eq!(fixture.committed(), Some(7));
}

#[test]
fn a_new_instance_is_not_fenced_by_epochs_that_the_coordinator_has_lost() {
    let mut fixture = Fixture::new();
    let (first, backup) = (fixture.init_producer("t").unwrap(), fixture.log.clone());
    let lost = fixture.init_producer("t").unwrap();
    fixture.log = backup;
    fixture.restart();
    let new = fixture.init_producer("t").unwrap();
    assert!(lost.id == first.id && new.id != first.id && new.epoch > 0);
    assert_eq!(fixture.add_group(lost, "g"), Err(TransactionError::Fenced));
}

#[test]
fn the_offset_that_was_sent_later_wins_whichever_transaction_commits_last() {
    let mut fixture = Fixture::new();
    let (slow, fast) =
        (fixture.init_producer("t").unwrap(), fixture.init_producer("fast").unwrap());
    fixture.send_offsets(slow, commit_without_member(5)).unwrap();
    fixture.advance(Duration::from_secs(1));
    let added =
        fixture.act("fast", ProducerAction::Add(fast, [Participant::Group("g".into())].into()));
    let Ok(TransactionResponse::Consent(transaction)) = added else { panic!("{added:?}") };
    let commit = commit_without_member(10);
    fixture.call(GroupRequest::CommitInTransaction { commit, producer: fast.id, transaction });
    fixture
        .act("fast", ProducerAction::End { producer: fast, outcome: Commit, raises_epoch: true })
        .unwrap();
    fixture.end_transaction(slow, Commit).unwrap();
    assert_eq!(fixture.committed(), Some(10));
}

#[test]
fn a_deletion_takes_the_pending_offsets_too() {
    for deletion in [
        GroupRequest::Delete("g".into()),
        GroupRequest::DeleteOffsets("g".into(), vec![partition("log", 0)]),
    ] {
        let mut fixture = Fixture::new();
        let producer = fixture.init_producer("t").unwrap();
        fixture.send_offsets(producer, commit_without_member(7)).unwrap();
        fixture.respond_now(deletion).unwrap();
        fixture.end_transaction(producer, Commit).unwrap();
        assert_eq!(fixture.committed(), None);
    }
}

#[test]
fn an_abort_after_a_commit_succeeds_only_if_its_client_has_tried_to_begin_again() {
    let mut fixture = Fixture::new();
    let producer = fixture.init_producer("t").unwrap();
    let mut send = |port: u16, action| {
        let connection = Some(([127, 0, 0, 1], port).into());
        fixture.send(ProducerRequest { name: "t".into(), connection, action }).err()
    };
    let add = || ProducerAction::Add(producer, [Participant::Group("g".into())].into());
    let end = |outcome| ProducerAction::End { producer, outcome, raises_epoch: false };
    assert_eq!(
        [send(1, add()), send(1, add()), send(1, end(Commit))],
        [Some(TransactionError::Concurrent), None, None]
    );
    assert_eq!(send(1, end(Abort)), Some(TransactionError::InvalidState));
    assert_eq!(send(2, add()), Some(TransactionError::Concurrent));
    assert_eq!(send(1, end(Abort)), Some(TransactionError::InvalidState));
    assert_eq!(send(2, end(Abort)), None);
}

#[test]
fn a_new_coordinator_refuses_the_abort_of_a_commit() {
    let mut fixture = Fixture::new();
    let producer = fixture.init_producer("t").unwrap();
    let end = |outcome| ProducerAction::End { producer, outcome, raises_epoch: false };
    fixture.send_offsets(producer, commit_without_member(7)).unwrap();
    fixture.act("t", end(Commit)).unwrap();
    fixture.restart();
    // The first timer sends the markers again.
    fixture.advance(Duration::ZERO);
    let (name, connection) = ("t".into(), Some(([127, 0, 0, 1], 1).into()));
    let aborted = fixture.send(ProducerRequest { name, connection, action: end(Abort) });
    assert_eq!(aborted.err(), Some(TransactionError::InvalidState));
    assert_eq!(fixture.committed(), Some(7));
    fixture.add_group(producer, "g").unwrap();
}

fn recovered_end(end: u64) -> RecoveredEnd {
    let (lost_before_ms, earlier_logs) = Default::default();
    RecoveredEnd { log: LOG, end: Offset(end), lost_before_ms, earlier_logs }
}

fn announce(fixture: &mut Fixture, end: RecoveredEnd) -> Vec<i64> {
    let ends = [(partition("log", 0), end)].into();
    let request = TransactionRequest::AnnounceRecovery(RecoveredEnds { ends });
    match fixture.respond_now(GroupRequest::Transaction(request)) {
        Ok(GroupResponse::Transaction(Ok(TransactionResponse::Lowered(lowered)))) => {
            lowered.iter().map(|it| it.from).collect()
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_recovery_lowers_only_the_offsets_after_its_end() {
    let mut fixture = Fixture::new();
    fixture.respond_now(GroupRequest::Commit(commit_without_member(9))).unwrap();
    let producer = fixture.init_producer("t").unwrap();
    fixture.send_offsets(producer, commit_without_member(12)).unwrap();
    assert!(announce(&mut fixture, recovered_end(12)).is_empty());
    assert_eq!(announce(&mut fixture, recovered_end(4)), [9, 12]);
    fixture.restart();
    assert_eq!(fixture.committed(), Some(4));
    fixture.end_transaction(producer, Commit).unwrap();
    assert_eq!(fixture.committed(), Some(4));
}

#[test]
fn a_coordinator_that_has_gone_back_lowers_only_the_commits_before_a_loss() {
    let mut fixture = Fixture::new();
    fixture.respond_now(GroupRequest::Commit(commit_without_member(9))).unwrap();
    let at_ms = committed_offsets(fixture.coordinator.stored()).next().unwrap().1.at_ms;
    let ends =
        [(2, at_ms - 1), (4, at_ms), (6, at_ms + 1)].map(|(end, ms)| (recovered_end(end), ms));
    let losses = EarlierLosses([(partition("log", 0), ends.into())].into());
    fixture.log.extend(losses.lower_again(fixture.coordinator.stored()).records);
    fixture.restart();
    assert_eq!(fixture.committed(), Some(4));
}

#[test]
fn an_inherited_offset_is_lowered_only_after_a_further_loss() {
    let mut fixture = Fixture::new();
    fixture.respond_now(GroupRequest::Commit(commit_without_member(9))).unwrap();
    let restored = |end| RecoveredEnd {
        log: pyralog_model::LogNumber(LOG.0 + 1),
        earlier_logs: [(LOG, Offset(6))].into(),
        ..recovered_end(end)
    };
    assert!(announce(&mut fixture, restored(6)).is_empty());
    assert_eq!(announce(&mut fixture, restored(4)), [9]);
}

#[test]
fn a_recovered_coordinator_aborts_and_fences_all_instances() {
    let mut fixture = Fixture::new();
    let (open, idle) =
        (fixture.init_producer("t").unwrap(), fixture.init_producer("idle").unwrap());
    fixture.send_offsets(open, commit_without_member(7)).unwrap();
    let fences: Vec<_> = fixture.coordinator.stored().fences().collect();
    fixture.log.extend(fences);
    fixture.restart();
    fixture.advance(Duration::ZERO);
    for epoch in [open.epoch, open.epoch + 1] {
        let ended = fixture.end_transaction(ProducerEpoch { epoch, ..open }, Commit);
        assert_eq!(ended, Err(TransactionError::Fenced), "the coordinator may have lost an epoch");
    }
    let add = ProducerAction::Add(idle, [Participant::Group("g".into())].into());
    assert_eq!(fixture.act("idle", add), Err(TransactionError::Fenced));
    assert_ne!(fixture.init_producer("t").unwrap().id, open.id);
    assert_eq!(fixture.committed(), None);
}

#[test]
fn a_coordinator_knows_the_last_abort_of_an_epoch_unless_a_checkpoint_hides_it() {
    let mut fixture = Fixture::new();
    let producer = fixture.init_producer("t").unwrap();
    let [aborted, committed] = [Abort, Commit].map(|outcome| {
        let id = fixture.add_group(producer, "g").unwrap();
        fixture.act("t", ProducerAction::End { producer, outcome, raises_epoch: false }).unwrap();
        id
    });
    fixture.add_group(producer, "g").unwrap();
    let last_abort_max = |fixture: &mut Fixture| {
        fixture.restart();
        let aborts = fixture.coordinator.stored().transactions.aborts.of("t");
        ["g", "other"].map(|group| aborts.max_in(&Participant::Group(group.to_owned())))
    };
    assert_eq!(last_abort_max(&mut fixture), [aborted, TransactionId::default()]);
    fixture.log = fixture.coordinator.stored().checkpoint().collect();
    assert_eq!(last_abort_max(&mut fixture), [committed; 2]);
}

#[test]
fn no_snapshot_of_a_recovered_coordinator_hides_a_commit_that_it_has_lost() {
    for was_open in [false, true] {
        let mut fixture = Fixture::new();
        let producer = fixture.init_producer("t").unwrap();
        let before = fixture.log.len();
        let id = fixture.add_group(producer, "g").unwrap();
        let kept = if was_open { fixture.log.len() } else { before };
        fixture.end_transaction(producer, Commit).unwrap();
        fixture.log.truncate(kept);
        fixture.restart();
        let fences: Vec<_> = fixture.coordinator.stored().fences().collect();
        fixture.log.extend(fences);
        fixture.restart();
        fixture.advance(Duration::ZERO);
        let is_hidden = |fixture: &mut Fixture| {
            let request = GroupRequest::Transaction(TransactionRequest::Snapshot);
            let Ok(GroupResponse::Transaction(result)) = fixture.respond_now(request) else {
                panic!()
            };
            let TransactionResponse::Snapshot(snapshot) = result.ok()? else { panic!() };
            Some(snapshot.hides(0, id))
        };
        assert_eq!(is_hidden(&mut fixture), None, "before the lease");
        let markers = fixture.tasks.split_off(1);
        fixture.run_tasks();
        assert_eq!(is_hidden(&mut fixture), (!was_open).then_some(false), "before the markers");
        fixture.tasks = markers;
        fixture.run_tasks();
        assert_eq!(is_hidden(&mut fixture), Some(false));
    }
}

#[test]
fn a_commit_without_its_markers_is_answered_after_all_consents_have_expired() {
    let mut fixture = Fixture::new();
    let producer = fixture.init_producer("t").unwrap();
    fixture.add_group(producer, "g").unwrap();
    fixture.completes_writes = false;
    let action = ProducerAction::End { producer, outcome: Commit, raises_epoch: false };
    let end = ProducerRequest { name: "t".into(), connection: None, action };
    let caller = fixture.call(GroupRequest::Transaction(TransactionRequest::Producer(end)));
    fixture.advance(Duration::from_secs(2));
    fixture.act("t", ProducerAction::Verify(producer, [].into())).unwrap();
    fixture.complete_writes(true);
    fixture.advance(crate::CONSENT_LIFETIME);
    assert!(fixture.is_waiting(caller));
    fixture.advance(Duration::from_secs(1));
    assert!(!fixture.is_waiting(caller));
}
