//! Commands that change the configuration table.
//!
//! Commands are stored and sent between nodes, so variants can only be added at the end. A test
//! checks the bytes of each variant.

use super::ChainMember;
use crate::MemberIncarnation;
use crate::codec::{self, ReplicationDecodeError};
use pyralog_model::{BootNumber, LeaderEpoch, LogNumber, Offset, PartitionId, StoreId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Maximum length of an encoded command in bytes.
const COMMAND_BYTES_MAX: usize = 64 * 1024;
/// `TableCommand::activate` begins a new command when the rows and chains have this length.
const ACTIVATION_BYTES_MAX: usize = COMMAND_BYTES_MAX - 2 * 1024;
/// Maximum number of stores in a circle.
pub(crate) const CHAIN_MAX: usize = 16;

/// The number of a circle: a set of stores that never changes and that replicates one table.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct CircleNumber(pub u64);

impl CircleNumber {
    /// The number of the circle with these stores, in any order. Store ids are random, so two circles
    /// of a cluster do not have the same number. 0 is never used.
    pub fn of(stores: &[StoreId]) -> CircleNumber {
        let all = stores.iter().fold(0, |all, store| all ^ store.0);
        CircleNumber((all >> 64) as u64 ^ all as u64 | 1 << 63)
    }
}

/// Where a partition goes when it leaves a circle.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Destination {
    /// Another circle. It gets the partition by `Enter`.
    Circle {
        /// Its number.
        number: CircleNumber,
        /// Its stores.
        stores: Vec<StoreId>,
    },
    /// A single store, which has the only replica from then on. It continues with the epoch that
    /// the row seals.
    Store(StoreId),
}

/// The new configuration of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Activation {
    /// The partition.
    pub partition: PartitionId,
    /// Its placement generation.
    pub generation: u64,
    /// The epoch that the row seals.
    pub epoch: LeaderEpoch,
    /// The end of the head's log.
    pub start: Offset,
    /// The members, from head to tail.
    pub chain: Vec<ChainMember>,
    /// The commit offset advances only if the chain has at least this many members.
    pub min_in_sync: u8,
}

/// New configurations with the same stores. Naming the stores once keeps commands small.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActivationGroup {
    chain: Vec<(StoreId, BootNumber)>,
    min_in_sync: u8,
    rows: Vec<ActivationRow>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct ActivationRow {
    partition: PartitionId,
    generation: u64,
    epoch: LeaderEpoch,
    start: Offset,
    /// The append generation of each member.
    append_generations: Vec<u64>,
}

impl ActivationGroup {
    /// The configurations. Leaves out malformed rows.
    pub(super) fn activations(&self) -> impl Iterator<Item = Activation> {
        let is_valid = |row: &&ActivationRow| row.append_generations.len() == self.chain.len();
        self.rows.iter().filter(is_valid).map(|row| {
            let members = self.chain.iter().zip(&row.append_generations);
            let chain = members.map(|((store, boot), generation)| ChainMember {
                store: *store,
                incarnation: MemberIncarnation { boot: *boot, generation: *generation },
            });
            Activation {
                partition: row.partition,
                generation: row.generation,
                epoch: row.epoch,
                start: row.start,
                chain: chain.collect(),
                min_in_sync: self.min_in_sync,
            }
        })
    }
}

/// A change of the configuration table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TableCommand {
    /// A store has started. Seals the rows whose chain names an earlier start of it.
    Boot {
        /// The store.
        store: StoreId,
        /// The number of the start.
        boot: BootNumber,
    },
    /// Seals all rows whose chain names the store.
    SealStore {
        /// The store.
        store: StoreId,
    },
    /// Seals these partitions, if they are still in these epochs.
    SealPartitions {
        /// The partitions with their epochs.
        partitions: Vec<(PartitionId, LeaderEpoch)>,
    },
    /// Begins new epochs. See [`TableCommand::activate`].
    Activate {
        /// The new configurations.
        groups: Vec<ActivationGroup>,
    },
    /// Adds a partition, which seals `epoch` at first.
    Enter {
        /// The partition.
        partition: PartitionId,
        /// Its placement generation. A repeated `Enter` with the same generation has no effect.
        generation: u64,
        /// The first epoch in this circle.
        epoch: LeaderEpoch,
        /// The stores that have all committed records.
        eligible: Vec<StoreId>,
    },
    /// Seals a partition for good, because it moves to another place. Refused if no store of the new
    /// place has all committed records.
    Leave {
        /// The partition.
        partition: PartitionId,
        /// The placement generation of the new place.
        generation: u64,
        /// The new place.
        destination: Destination,
    },
    /// Forgets the configuration of a partition that has left. The placement generation is kept.
    Tombstone {
        /// The partition.
        partition: PartitionId,
        /// Its placement generation in this circle.
        generation: u64,
    },
    /// Removes everything about a deleted log.
    Delete {
        /// The log.
        log: LogNumber,
    },
    /// Stores the numbers that an Obelisk gave to epochs. The protocol does not use them.
    Label {
        /// The partitions with their epochs and labels.
        labels: Vec<(PartitionId, LeaderEpoch, u64)>,
    },
    /// Turns the row of a partition into a tombstone, although it has not left: an operator has given
    /// the partition to a single store. No store may lead it by this row any more.
    Abandon {
        /// The partition.
        partition: PartitionId,
        /// Its placement generation in this circle.
        generation: u64,
    },
}

impl TableCommand {
    /// Commands that begin new epochs. Each of them fits into an entry of the Raft log.
    pub fn activate(activations: impl IntoIterator<Item = Activation>) -> Vec<TableCommand> {
        let mut commands = Vec::new();
        let mut groups = RowsByChain::new();
        let mut bytes = 0;
        for activation in activations {
            let Activation { partition, generation, epoch, start, chain, min_in_sync } = activation;
            let append_generations = chain.iter().map(|member| member.incarnation.generation);
            let append_generations = append_generations.collect();
            let stores = chain.iter().map(|member| (member.store, member.incarnation.boot));
            let stores: Vec<(StoreId, BootNumber)> = stores.collect();
            let row = ActivationRow { partition, generation, epoch, start, append_generations };
            let bytes_added = codec::encode(&row).len() + codec::encode(&stores).len();
            if bytes + bytes_added > ACTIVATION_BYTES_MAX {
                commands.push(activate_groups(std::mem::take(&mut groups)));
                bytes = 0;
            }
            let key = (stores, min_in_sync);
            bytes += match groups.contains_key(&key) {
                true => codec::encode(&row).len(),
                false => bytes_added,
            };
            groups.entry(key).or_default().push(row);
        }
        if !groups.is_empty() {
            commands.push(activate_groups(groups));
        }
        commands
    }

    /// Encodes the command for storage and for other nodes.
    pub fn encode(&self) -> Vec<u8> {
        codec::encode(self)
    }

    /// Decodes a command from untrusted bytes.
    ///
    /// # Errors
    /// `TooLong` if there are too many bytes; otherwise the first problem of the encoding.
    pub fn decode(bytes: &[u8]) -> Result<TableCommand, ReplicationDecodeError> {
        codec::decode(bytes, COMMAND_BYTES_MAX)
    }
}

/// The rows with the same chain and the same `min_in_sync`.
type RowsByChain = BTreeMap<(Vec<(StoreId, BootNumber)>, u8), Vec<ActivationRow>>;

fn activate_groups(groups: RowsByChain) -> TableCommand {
    let groups = groups.into_iter().map(|((chain, min_in_sync), rows)| ActivationGroup {
        chain,
        min_in_sync,
        rows,
    });
    TableCommand::Activate { groups: groups.collect() }
}
