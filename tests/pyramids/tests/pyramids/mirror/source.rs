//! A Kafka cluster with one broker and one topic. It keeps writing, and has faults of its own.

mod batch;
mod broker;
mod partition;

pub use partition::SourcePartition;

use super::{MIRROR, TOPIC};
use crate::random::Random;
use crate::report::{count, note};
use std::cell::{Cell, Ref, RefCell};
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::rc::Rc;
use tokio::net::TcpListener;
use tokio::sync::Notify;
use tokio::task::spawn_local;

/// The `mirror_sources_dir` of the run with this process id. The length of the path is fixed, because it influences the
/// addresses of a run.
pub fn sources_folder(process: u32) -> PathBuf {
    std::env::temp_dir().join(format!("pyralog-sources-{process:010}"))
}

pub struct Source {
    random: Random,
    partitions: Vec<RefCell<SourcePartition>>,
    is_writing: Cell<bool>,
    /// Wakes the fetches that wait.
    changed: Notify,
    /// Closes all connections.
    closed: Notify,
}

impl Source {
    /// Also writes the file that describes the source.
    pub async fn start(seed: u64) -> Rc<Source> {
        let random = Random::new(seed);
        let source = Rc::new(Source {
            partitions: (0..=random.below(2)).map(|_| RefCell::default()).collect(),
            random,
            is_writing: Cell::new(true),
            changed: Notify::new(),
            closed: Notify::new(),
        });
        (0..source.random.below(40)).for_each(|_| source.write());
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("a free port");
        let address = listener.local_addr().expect("it is bound");
        let folder = sources_folder(std::process::id());
        std::fs::create_dir_all(&folder).expect("a temporary folder");
        let file = folder.join(format!("{MIRROR}.properties"));
        std::fs::write(file, format!("bootstrap.servers={address}\n")).expect("a temporary file");
        spawn_local(broker::serve(source.clone(), listener));
        spawn_local(source.clone().run());
        source
    }

    pub fn partitions(&self) -> u32 {
        self.partitions.len() as u32
    }

    pub fn partition(&self, number: u32) -> Ref<'_, SourcePartition> {
        self.partitions[number as usize].borrow()
    }

    /// Ends the open transactions. The source then has no further writes and no faults.
    pub fn stop_producers(&self) {
        note("the producers of the source stop");
        self.is_writing.set(false);
        self.partitions.iter().for_each(|it| it.borrow_mut().end_transactions());
        self.changed.notify_waiters();
    }

    /// Each partition gets a record at once.
    pub fn start_producers(&self) {
        note("the producers of the source write again");
        self.is_writing.set(true);
        self.partitions.iter().for_each(|it| it.borrow_mut().write_plain(&self.random));
        self.changed.notify_waiters();
    }

    /// An unclean election in one partition.
    pub fn lose_records(&self) {
        let (random, number) = (&self.random, self.random.below(self.partitions.len()));
        let mut partition = self.partitions[number].borrow_mut();
        // No mirror has the batches that are written here.
        let unseen = random.below(4);
        (0..unseen).for_each(|_| partition.write(random));
        let (before, batches) = (partition.end(), unseen + [0, 1, 2, 5, 12][random.below(5)]);
        partition.lose_batches(batches);
        note(format_args!("the source cuts {TOPIC}/{number} from {before} to {}", partition.end()));
        count("source: unclean elections");
        // The new leader may be past the old end before the mirror asks again.
        (0..[0, 0, 30][random.below(3)]).for_each(|_| partition.write(random));
        self.changed.notify_waiters();
    }

    async fn run(self: Rc<Self>) {
        loop {
            self.random.sleep(10..300).await;
            if !self.is_writing.get() {
                continue;
            }
            match self.random.below(40) {
                0 => {
                    note("the source closes its connections");
                    count("source: closed connections");
                    self.closed.notify_waiters();
                }
                1 => {
                    note("a partition of the source begins an epoch");
                    count("source: new epochs");
                    self.any_partition().borrow_mut().begin_epoch();
                }
                _ => (0..=self.random.below(3)).for_each(|_| self.write()),
            }
            self.changed.notify_waiters();
        }
    }

    fn write(&self) {
        self.any_partition().borrow_mut().write(&self.random);
    }

    fn any_partition(&self) -> &RefCell<SourcePartition> {
        &self.partitions[self.random.below(self.partitions.len())]
    }
}
