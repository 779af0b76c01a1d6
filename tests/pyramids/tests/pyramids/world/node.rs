//! A machine of the cluster: its disk, its backup, and the process that runs on it.

use super::process::ProcessStart;
use super::settings::{ClusterSetup, DATA_DIRECTORY, OBELISK_HOST};
use super::{BucketClient, Network, NodeDisk, NodeProcess, ProcessPhase};
use crate::random::Random;
use crate::report::note;
use pyralog_env::Disk;
use pyralog_log::JournalFolder;
use pyralog_model::{ClusterId, NodeNumber, StartToken, StoreId};
use pyralog_partition::LostReplicas;
use pyralog_pharaoh::NodeMembership;
use std::cell::{Cell, RefCell};
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// A service manager kills a process that has not stopped in this time.
const STOP_TIMEOUT: Duration = Duration::from_secs(12);
/// The most unanswered start tokens that a node remembers.
const TOKENS_MAX: usize = 4;

/// What `bin/pyralog` keeps in `node.toml`.
#[derive(Clone)]
pub struct NodeFile {
    pub store: StoreId,
    pub boot: u64,
    /// The first start after the last crash.
    pub intact_since: u64,
    pub cluster: Option<ClusterId>,
    pub number: Option<NodeNumber>,
    tokens: Vec<StartToken>,
    /// The node is started with `--restored` until the cluster accepts it.
    pub is_restored: bool,
    /// Each one has its own disk.
    pub further_journals: Vec<JournalFolder>,
}

impl NodeFile {
    pub fn accept(&mut self, membership: &NodeMembership, token: StartToken) {
        (self.cluster, self.number) = (Some(membership.cluster), Some(membership.node));
        (self.tokens, self.is_restored) = (vec![token], false);
    }
}

pub struct Node {
    pub host: usize,
    /// A fault controls the process. Other faults leave the process alone.
    pub is_claimed: Cell<bool>,
    /// The machine is gone for good.
    pub is_lost: Cell<bool>,
    network: Network,
    random: Random,
    setup: ClusterSetup,
    bucket: Option<BucketClient>,
    /// The current disk is the last one.
    disks: RefCell<Vec<NodeDisk>>,
    file: Arc<Mutex<NodeFile>>,
    backup: RefCell<Option<(NodeDisk, NodeFile)>>,
    process: RefCell<Option<Arc<NodeProcess>>>,
}

impl Node {
    pub fn new(
        host: usize,
        network: &Network,
        seed: u64,
        setup: ClusterSetup,
        bucket: Option<BucketClient>,
    ) -> Node {
        let random = Random::new(seed);
        let disk = NodeDisk::new(random.seed());
        for directory in [DATA_DIRECTORY, &format!("{DATA_DIRECTORY}/pyramid")].map(Path::new) {
            disk.files.create_dir_all(directory).expect("the disk works");
            disk.files
                .sync_dir(directory.parent().expect("it is no root"))
                .expect("the disk works");
        }
        let journals = if host == OBELISK_HOST { 1 } else { 1 + random.below(4) as u32 };
        let file = NodeFile {
            // Logs show the host in the last digits. The other digits are random.
            store: StoreId(
                (u128::from(random.seed()) << 64 | u128::from(random.seed())) << 8 | host as u128,
            ),
            boot: 0,
            intact_since: 0,
            cluster: (host == OBELISK_HOST).then_some(setup.id),
            number: None,
            tokens: Vec::new(),
            is_restored: false,
            further_journals: (1..journals).map(|number| disk.add_journal(number)).collect(),
        };
        Node {
            host,
            is_claimed: Cell::new(false),
            is_lost: Cell::new(false),
            network: network.clone(),
            random,
            setup,
            bucket,
            disks: RefCell::new(vec![disk]),
            file: Arc::new(Mutex::new(file)),
            backup: RefCell::default(),
            process: RefCell::default(),
        }
    }

    /// `None` until the cluster has accepted the node.
    pub fn number(&self) -> Option<NodeNumber> {
        self.file.lock().unwrap().number
    }

    pub fn disk(&self) -> NodeDisk {
        self.disks.borrow().last().expect("a node has a disk").clone()
    }

    /// The current disk, and those that were replaced.
    pub fn all_disks(&self) -> Vec<NodeDisk> {
        self.disks.borrow().clone()
    }

    pub fn process(&self) -> Option<Arc<NodeProcess>> {
        self.process.borrow().clone()
    }

    pub fn is_ready(&self) -> bool {
        self.process().is_some_and(|process| process.phase() == ProcessPhase::Ready)
    }

    pub fn start(&self) -> Arc<NodeProcess> {
        assert!(self.process().is_none(), "{self} runs already");
        note(format_args!("{self} starts"));
        let mut file = self.file.lock().unwrap();
        let earlier_tokens = file.tokens.clone();
        if file.tokens.len() < TOKENS_MAX {
            file.tokens.push(StartToken(self.random.seed().into()));
        }
        file.boot += 1;
        let process = NodeProcess::start(ProcessStart {
            name: self.to_string(),
            host: self.host,
            seed: self.random.seed(),
            disk: self.disk(),
            network: self.network.attach(self.host),
            file: self.file.clone(),
            earlier_tokens,
            token: *file.tokens.last().expect("one was added"),
            setup: self.setup,
            bucket: self.bucket.clone(),
        });
        self.process.replace(Some(process.clone()));
        process
    }

    pub fn kill(&self) {
        note(format_args!("{self} is killed"));
        self.end_process(true);
        self.disk().files.kill_process();
        self.record_crash();
    }

    pub fn cut_power(&self) {
        note(format_args!("{self} loses its power"));
        self.end_process(false);
        self.disk().files.crash(self.random.seed());
        self.record_crash();
    }

    fn record_crash(&self) {
        let mut file = self.file.lock().unwrap();
        file.intact_since = file.boot + 1;
    }

    /// Stops the process cleanly.
    pub async fn stop(&self) {
        note(format_args!("{self} is told to stop"));
        let process = self.process().expect("it runs");
        process.request_stop();
        let _ = tokio::time::timeout(STOP_TIMEOUT, process.reached(ProcessPhase::Ended)).await;
        note(format_args!("{self} has stopped"));
        self.end_process(true);
        self.disk().files.kill_process();
    }

    pub fn pause(&self) {
        note(format_args!("{self} is paused"));
        self.process().expect("it runs").threads.get().expect("it has started").pause();
    }

    pub fn resume(&self) {
        note(format_args!("{self} goes on"));
        self.process().expect("it runs").threads.get().expect("it has started").resume();
    }

    pub fn has_backup(&self) -> bool {
        self.backup.borrow().is_some()
    }

    /// Copies the data directory. The process must have ended.
    pub fn back_up(&self) {
        note(format_args!("{self} is backed up"));
        let file = self.file.lock().unwrap().clone();
        self.backup.replace(Some((self.disk().copy(self.random.seed()), file)));
    }

    /// Replaces the disk by one with the backup. The process must have ended.
    pub fn restore(&self) {
        note(format_args!("{self} is restored from its backup"));
        let (disk, file) = self.backup.borrow().clone().expect("there is a backup");
        self.disks.borrow_mut().push(disk.copy(self.random.seed()));
        *self.file.lock().unwrap() = NodeFile { is_restored: true, ..file };
    }

    pub fn has_further_disk(&self) -> bool {
        !self.file.lock().unwrap().further_journals.is_empty()
    }

    /// The folder of one of the further disks.
    pub fn any_further_disk(&self) -> Option<PathBuf> {
        self.random.pick(&self.file.lock().unwrap().further_journals).map(|journal| journal.disk)
    }

    /// Replaces a further disk by an empty one, as `--lost-disk` does. The process must have ended. Returns false, without a
    /// change, if that needs `--accept-data-loss`.
    pub fn lose_disk(&self) -> bool {
        let (mut file, disk) = (self.file.lock().unwrap(), self.disk());
        let mut remaining = file.further_journals.clone();
        let next_number =
            remaining.iter().map(|it| it.number + 1).max().expect("it has a further disk");
        let lost = remaining.remove(self.random.below(remaining.len()));
        let pyramid = Path::new(DATA_DIRECTORY).join("pyramid");
        let replicas =
            LostReplicas::find(&disk.files, &pyramid, file.store, &[lost.number], &remaining);
        let replicas = replicas.expect("the other disks work");
        if !replicas.only_copies.is_empty() {
            return false;
        }
        note(format_args!(
            "{self} loses {} with {} replicas",
            lost.disk.display(),
            replicas.count()
        ));
        replicas.record(&disk.files).expect("the other disks work");
        disk.destroy_journal(&lost);
        remaining.push(disk.add_journal(next_number));
        file.further_journals = remaining;
        true
    }

    fn end_process(&self, has_power: bool) {
        self.process.take().inspect(|process| process.kill());
        self.network.detach(self.host, has_power);
    }
}

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host {
            OBELISK_HOST => f.write_str("obelisk"),
            host => write!(f, "p{host}"),
        }
    }
}
