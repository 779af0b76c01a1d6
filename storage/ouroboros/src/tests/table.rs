//! Each command of the configuration table, and when it changes nothing.

use crate::table::{Activation, ChainMember, CircleNumber, Destination};
use crate::{Assignment, ConfigurationTable, MemberIncarnation, TableCommand, TableError};
use pyralog_model::{BootNumber, LeaderEpoch, LogNumber, Offset, PartitionId, StoreId};

const PARTITION: PartitionId =
    PartitionId { log: LogNumber(1), partition: pyralog_model::PartitionNumber(0) };

fn incarnation(boot: u64) -> MemberIncarnation {
    MemberIncarnation { boot: BootNumber(boot), generation: 1 }
}

fn activation(epoch: u32, stores: &[u128]) -> Activation {
    let member = |store: &u128| ChainMember { store: StoreId(*store), incarnation: incarnation(1) };
    Activation {
        partition: PARTITION,
        generation: 1,
        epoch: LeaderEpoch(epoch),
        start: Offset(0),
        chain: stores.iter().map(member).collect(),
        min_in_sync: 1,
    }
}

fn boot(store: u128, boot: u64) -> TableCommand {
    TableCommand::Boot { store: StoreId(store), boot: BootNumber(boot) }
}

fn enter(generation: u64, epoch: u32, stores: &[u128]) -> TableCommand {
    let eligible = stores.iter().copied().map(StoreId).collect();
    TableCommand::Enter { partition: PARTITION, generation, epoch: LeaderEpoch(epoch), eligible }
}

fn leave(generation: u64, stores: &[u128]) -> TableCommand {
    let stores = stores.iter().copied().map(StoreId).collect();
    let destination = Destination::Circle { number: CircleNumber(2), stores };
    TableCommand::Leave { partition: PARTITION, generation, destination }
}

/// True if the command changes the row.
fn changes(table: &mut ConfigurationTable, command: &TableCommand) -> bool {
    let before = table.clone();
    let changed = table.apply(command).unwrap();
    assert!(!changed.is_empty() || before.row(PARTITION) == table.row(PARTITION));
    assert_eq!(table.version(), before.version() + 1);
    !changed.is_empty()
}

fn activate(table: &mut ConfigurationTable, activation: Activation) -> bool {
    TableCommand::activate([activation]).iter().any(|command| changes(table, command))
}

/// A table in which stores 1 to 3 have started and replicate a partition in epoch 1.
fn active_table() -> ConfigurationTable {
    let mut table = ConfigurationTable::default();
    for store in 1..=3 {
        table.apply(&boot(store, 1)).unwrap();
    }
    assert!(changes(&mut table, &enter(1, 1, &[1, 2, 3])));
    assert!(activate(&mut table, activation(1, &[1, 2, 3])));
    table
}

fn assignment(table: &ConfigurationTable, store: u128, boot: u64) -> Option<Assignment> {
    table.assignment(PARTITION, StoreId(store), incarnation(boot))
}

#[test]
fn an_epoch_begins_once() {
    let mut table = active_table();
    assert!(!activate(&mut table, activation(1, &[1, 2])), "epoch 1 has begun");
    assert!(!activate(&mut table, activation(2, &[1, 2])), "epoch 2 is not prepared");
    let seal = |epoch| {
        let partitions = vec![(PARTITION, LeaderEpoch(epoch))];
        TableCommand::SealPartitions { partitions }
    };
    assert!(!changes(&mut table, &seal(0)), "an earlier epoch");
    assert!(changes(&mut table, &seal(1)));
    assert!(!changes(&mut table, &seal(1)), "sealed already");
    assert!(!activate(&mut table, activation(3, &[1, 2])));
    assert!(!activate(&mut table, Activation { generation: 2, ..activation(2, &[1]) }));
    assert!(!activate(&mut table, activation(2, &[])));
    assert!(!activate(&mut table, activation(2, &[1, 1])));
    assert!(activate(&mut table, activation(2, &[2, 1])));
    assert_eq!(table.row(PARTITION).unwrap().configuration().unwrap().head(), StoreId(2));
}

#[test]
fn a_restart_ends_the_epochs_of_a_store() {
    let mut table = active_table();
    assert!(!changes(&mut table, &boot(1, 1)), "the same start");
    assert!(changes(&mut table, &boot(1, 2)));
    let sealing = |eligible| Some(Assignment::Sealing { epoch: LeaderEpoch(2), eligible });
    assert_eq!(assignment(&table, 1, 2), sealing(true));
    assert_eq!(assignment(&table, 1, 1), None, "the earlier start has no role");
    assert!(!activate(&mut table, activation(2, &[1, 2])), "store 1 has restarted since");
    assert!(activate(&mut table, activation(2, &[2])));
    assert!(changes(&mut table, &TableCommand::SealStore { store: StoreId(2) }));
    assert_eq!(
        assignment(&table, 1, 2),
        sealing(false).map(|_| Assignment::Sealing { epoch: LeaderEpoch(3), eligible: false })
    );
    let version = table.version();
    let restored = table.apply(&boot(1, 1));
    let (known, found) = (BootNumber(2), BootNumber(1));
    assert_eq!(restored, Err(TableError::StoreRestored { store: StoreId(1), known, found }));
    assert_eq!(table.version(), version + 1, "a refused command counts");
}

#[test]
fn a_store_has_no_role_after_its_actors_have_restarted() {
    let table = active_table();
    let incarnation = MemberIncarnation { generation: 2, ..incarnation(1) };
    let replaced = table.assignment(PARTITION, StoreId(2), incarnation);
    assert_eq!(replaced, Some(Assignment::Replaced { epoch: LeaderEpoch(1) }));
}

#[test]
fn a_partition_moves_once_for_each_placement() {
    let (mut old, mut new) = (active_table(), ConfigurationTable::default());
    for store in 2..=4 {
        new.apply(&boot(store, 1)).unwrap();
    }
    assert!(!changes(&mut old, &leave(2, &[4, 5, 6])), "no store has the records");
    assert!(!changes(&mut old, &leave(1, &[2, 3, 4])), "an earlier placement");
    assert!(changes(&mut old, &leave(2, &[2, 3, 4])));
    assert!(!changes(&mut old, &leave(3, &[1, 2, 4])), "it has left already");
    assert!(!activate(&mut old, activation(2, &[1])));
    assert_eq!(assignment(&old, 2, 1), Some(Assignment::Idle));
    assert!(!changes(&mut old, &enter(1, 2, &[1])), "the same placement");

    let command = old.row(PARTITION).unwrap().enter(PARTITION).unwrap();
    assert_eq!(command, enter(2, 2, &[2, 3]));
    assert!(changes(&mut new, &command));
    let latest =
        ConfigurationTable::latest_assignment([&old, &new], PARTITION, StoreId(2), incarnation(1));
    assert_eq!(latest, Some(Assignment::Sealing { epoch: LeaderEpoch(2), eligible: true }));
    assert!(activate(&mut new, Activation { generation: 2, ..activation(2, &[2, 3]) }));
    assert!(!changes(&mut new, &command), "a repeated command");
    assert!(!changes(&mut new, &enter(3, 9, &[4])), "the row is in use");

    let tombstone = |generation| TableCommand::Tombstone { partition: PARTITION, generation };
    assert!(!changes(&mut new, &tombstone(2)), "the partition has not left");
    assert!(changes(&mut old, &tombstone(1)));
    assert!(!changes(&mut old, &enter(1, 2, &[1])), "the tombstone has this placement");
    assert!(changes(&mut old, &enter(3, 5, &[2])));
    assert!(changes(&mut old, &TableCommand::Delete { log: LogNumber(1) }));
    assert_eq!(old.rows().count(), 0);
}

#[test]
fn labels_belong_to_epochs() {
    let mut table = active_table();
    let label = |epoch| TableCommand::Label { labels: vec![(PARTITION, LeaderEpoch(epoch), 7)] };
    assert!(!changes(&mut table, &label(2)));
    assert!(changes(&mut table, &label(1)));
    assert_eq!(table.row(PARTITION).unwrap().label, Some(7));
    table.apply(&boot(1, 2)).unwrap();
    assert!(activate(&mut table, activation(2, &[2])));
    assert_eq!(table.row(PARTITION).unwrap().label, None);
}

#[test]
fn an_abandoned_partition_has_no_leader_until_it_enters_again() {
    let abandon = |generation| TableCommand::Abandon { partition: PARTITION, generation };
    let mut table = active_table();
    assert!(!changes(&mut table, &enter(9, 9, &[2])), "the row is still in use");
    assert!(!changes(&mut table, &abandon(2)));
    assert!(changes(&mut table, &abandon(1)));
    assert_eq!(table.assignment(PARTITION, StoreId(1), incarnation(1)), None);
    assert!(!changes(&mut table, &enter(1, 1, &[1, 2, 3])), "a late command");
    assert!(changes(&mut table, &enter(9, 9, &[2])));
    assert!(!changes(&mut table, &abandon(1)), "a late command");
    // Its new circle needs a row that has left.
    assert!(changes(&mut table, &leave(10, &[2, 4])));
    assert!(!changes(&mut table, &abandon(9)));
}
