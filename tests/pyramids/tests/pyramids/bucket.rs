//! The bucket of a run. `server` answers the requests of the nodes and applies the faults. `contents`
//! and `invariants` check each change, and `points` each restore point. `backups` has the checks at the end of the run.

mod backups;
mod contents;
mod invariants;
mod points;
mod server;

pub use backups::{check_backups, check_restore, wait_for_backup};
pub use invariants::check_compacted_state;
pub use points::{remove_last_uploads, stored_points, take_log_point};
pub use server::{BucketOutage, OutageScope, RequestMoment, RequestTrap, UploadStep};

use crate::cluster::Cluster;
use crate::random::Random;
use crate::report::note;
use crate::world::{BucketClient, BucketRequest, UploadShape};
use contents::BucketContents;
use object_store::memory::InMemory;
use pyralog_bucket::Bucket;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio::task::spawn_local;

pub struct SimBucket {
    pub shape: UploadShape,
    pub contents: BucketContents,
    pub outages: RefCell<Vec<Rc<BucketOutage>>>,
    pub traps: RefCell<Vec<RequestTrap>>,
    /// The share of the requests that get a fault of their own.
    fault_percent: Cell<u64>,
    /// A request and its answer each take up to this time.
    latency_ms_max: u64,
    store: Arc<InMemory>,
    /// The client of the checks. It has no faults and takes no time.
    reader: Bucket,
    requests: mpsc::UnboundedSender<BucketRequest>,
    received: Cell<Option<mpsc::UnboundedReceiver<BucketRequest>>>,
}

impl SimBucket {
    pub fn new(random: &Random) -> SimBucket {
        let shape = UploadShape {
            interval: random.millis(300..1_200),
            delete_delay: random.millis(1_000..3_000),
            object_bytes: [1 << 10, 4 << 10, 8 << 10][random.below(3)],
        };
        let (fault_percent, latency_ms_max) =
            ([0, 2, 6][random.below(3)], [2, 10, 40][random.below(3)]);
        note(format_args!("{shape:?}, {fault_percent} % faults, up to {latency_ms_max} ms"));
        SimBucket::with(shape, fault_percent, latency_ms_max, Arc::new(InMemory::new()))
    }

    /// The same store, with checks for the folder of another cluster.
    pub fn for_new_cluster(&self) -> SimBucket {
        SimBucket::with(
            self.shape,
            self.fault_percent.get(),
            self.latency_ms_max,
            self.store.clone(),
        )
    }

    fn with(
        shape: UploadShape,
        fault_percent: u64,
        latency_ms_max: u64,
        store: Arc<InMemory>,
    ) -> SimBucket {
        let (requests, received) = mpsc::unbounded_channel();
        SimBucket {
            shape,
            contents: BucketContents::new(shape.delete_delay),
            outages: RefCell::default(),
            traps: RefCell::default(),
            fault_percent: Cell::new(fault_percent),
            latency_ms_max,
            reader: Bucket::new(store.clone(), "sim://bucket").expect("threads start"),
            store,
            requests,
            received: Cell::new(Some(received)),
        }
    }

    pub fn client(&self, host: usize) -> BucketClient {
        let (store, requests) = (self.store.clone(), self.requests.clone());
        BucketClient { host, shape: self.shape, store, requests }
    }
}

/// Starts to serve requests and to check the replicas.
pub fn start(cluster: &Rc<Cluster>) {
    let requests = cluster.bucket().received.take().expect("a bucket starts once");
    spawn_local(server::serve(cluster.clone(), requests));
    spawn_local(invariants::watch_local_starts(cluster.clone()));
}
