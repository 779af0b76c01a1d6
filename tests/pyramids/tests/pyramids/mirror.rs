//! A mirror of a simulated source. `operator` gives the commands, and `clients` read and write the log. `model` checks
//! each answer against the invariants MIRROR and PROMOTE, and `ending` has the checks at the end of the run.

mod clients;
mod ending;
mod model;
mod operator;
mod source;

pub use ending::check_end;
pub use operator::{create, resume_after_restore, start_changes};
pub use source::sources_folder;

use crate::model::{LogKind, PartitionModel};
use crate::random::Random;
use model::MirroredModel;
use pyralog_model::{LogNumber, PartitionId};
use source::Source;
use std::cell::Cell;
use std::rc::Rc;

/// The name of the mirror, and of the file of its source.
const MIRROR: &str = "old";
/// The name of the source's only topic, and of its log.
const TOPIC: &str = "orders";
/// One of this many seeds has a mirror.
const SEEDS_PER_MIRROR: u64 = 5;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Promotion {
    Planned,
    Forced,
}

#[derive(Debug, Clone, Copy)]
pub struct MirrorShape {
    /// The choices of the source and of the mirror's clients have their own generator.
    seed: u64,
    promotion: Option<Promotion>,
    /// An unclean election takes the last records of one partition of the source.
    loses_records: bool,
}

impl MirrorShape {
    /// The kinds of runs take turns, so that a short series has each of them.
    pub fn of(seed: u64) -> Option<MirrorShape> {
        const KINDS: [(Option<Promotion>, bool); 6] = [
            (Some(Promotion::Planned), false),
            (Some(Promotion::Forced), false),
            (None, true),
            (None, false),
            (Some(Promotion::Forced), true),
            (None, true),
        ];
        let (promotion, loses_records) = KINDS[(seed / SEEDS_PER_MIRROR) as usize % KINDS.len()];
        let shape = MirrorShape { seed: seed.reverse_bits(), promotion, loses_records };
        (seed % SEEDS_PER_MIRROR == 2).then_some(shape)
    }
}

/// The mirror of one cluster. Its source outlives the cluster.
pub struct MirrorRun {
    shape: MirrorShape,
    random: Random,
    source: Rc<Source>,
    partitions: Vec<MirroredModel>,
    /// The loss and the promotion of this run have happened.
    is_changed: Cell<bool>,
    /// The clients begin nothing new.
    is_ending: Cell<bool>,
    has_writer: Cell<bool>,
}

impl MirrorRun {
    fn new(shape: MirrorShape, source: Rc<Source>, log: LogNumber, seed: u64) -> Rc<MirrorRun> {
        let model = |number| MirroredModel::new(&source, PartitionId::new(log.0, number));
        Rc::new(MirrorRun {
            shape,
            random: Random::new(seed),
            partitions: (0..source.partitions()).map(model).collect(),
            source,
            is_changed: Cell::new(false),
            is_ending: Cell::new(false),
            has_writer: Cell::new(true),
        })
    }

    /// Names the partitions for moves. These models have no records.
    pub fn movable_partitions(&self) -> impl Iterator<Item = Rc<PartitionModel>> {
        self.partitions.iter().map(|it| Rc::new(PartitionModel::new(TOPIC, it.id, LogKind::Plain)))
    }

    fn any_partition(&self) -> &MirroredModel {
        &self.partitions[self.random.below(self.partitions.len())]
    }
}
