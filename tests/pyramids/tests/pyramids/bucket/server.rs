//! Carries out the requests of the nodes, with delays and faults.

use super::SimBucket;
use super::contents::{PartitionEntry, parse_path};
use super::invariants::{check_compacted_backup, check_local_starts};
use crate::cluster::Cluster;
use crate::report::count;
use crate::world::{BucketRequest, BucketVerb};
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::task::spawn_local;
use tokio::time::sleep;

/// The requests at which faults aim. All but the first are in the folder of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UploadStep {
    PutCatalog,
    PutObject,
    PutManifest,
    List,
    Delete,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestMoment {
    Before(UploadStep),
    /// The request has taken effect, and its caller does not know that yet.
    After(UploadStep),
}

/// Tells a fault the host of the next request that reaches a moment.
pub struct RequestTrap {
    pub moment: RequestMoment,
    pub caller: oneshot::Sender<TrappedRequest>,
}

pub struct TrappedRequest {
    pub host: usize,
    /// The request goes on with `true`, and is lost with `false`.
    pub release: oneshot::Sender<bool>,
}

#[derive(Debug, Clone, Copy)]
pub enum OutageScope {
    All,
    Host(usize),
    Step(UploadStep),
}

#[derive(Debug)]
pub struct BucketOutage {
    pub scope: OutageScope,
    /// Requests wait for the end of the outage. Otherwise they fail.
    pub hangs: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum RequestFault {
    Error,
    LostAnswer,
    /// The request takes effect late, sometimes after the deadline of its caller.
    Hang,
}

pub async fn serve(cluster: Rc<Cluster>, mut requests: mpsc::UnboundedReceiver<BucketRequest>) {
    while let Some(request) = requests.recv().await {
        spawn_local(answer(cluster.clone(), request));
    }
}

async fn answer(cluster: Rc<Cluster>, BucketRequest { host, verb, path, effect }: BucketRequest) {
    use RequestFault::{Error, Hang, LostAnswer};
    let (bucket, random, place) = (cluster.bucket(), &cluster.random, parse_path(&path));
    let step = match verb {
        BucketVerb::Put if path.as_ref().contains("/catalogs/") => Some(UploadStep::PutCatalog),
        _ => place.and_then(|(_, entry)| step_of(verb, entry)),
    };
    let fault = random
        .chance(bucket.fault_percent.get())
        .then(|| [Error, Error, LostAnswer, LostAnswer, Hang][random.below(5)]);
    random.sleep(0..bucket.latency_ms_max).await;
    if fault == Some(Error) {
        return count("bucket faults: errors");
    }
    if fault == Some(Hang) {
        count("bucket faults: hangs");
        random.sleep(if random.chance(3) { 10_000..13_000 } else { 200..1_500 }).await;
    }
    if !bucket.passes_outages(host, step).await
        || !bucket.passes_traps(host, step.map(RequestMoment::Before)).await
    {
        return;
    }
    if step == Some(UploadStep::PutManifest) {
        // The new manifest would hide a removal that came too early.
        check_local_starts(&cluster);
    }
    let send_answer = effect.await;
    tracing::debug!(target: "pyralog_pyramids", "p{host}: {verb:?} {path}");
    if let Some(id) = bucket.contents.follow(&bucket.store, verb, &path).await {
        check_compacted_backup(&cluster, id).await;
    } else if matches!(verb, BucketVerb::Put) && path.as_ref().contains("/points/") {
        super::points::check_last_point(&cluster).await;
    }
    if !bucket.passes_traps(host, step.map(RequestMoment::After)).await {
        return;
    }
    random.sleep(0..bucket.latency_ms_max).await;
    match fault {
        Some(LostAnswer) => count("bucket faults: lost answers"),
        _ => send_answer(),
    }
}

fn step_of(verb: BucketVerb, entry: PartitionEntry) -> Option<UploadStep> {
    match (verb, entry) {
        (BucketVerb::Get, _) => None,
        (BucketVerb::Put, PartitionEntry::Manifest(_)) => Some(UploadStep::PutManifest),
        (BucketVerb::Put, _) => Some(UploadStep::PutObject),
        (BucketVerb::List, _) => Some(UploadStep::List),
        (BucketVerb::Delete, _) => Some(UploadStep::Delete),
    }
}

impl SimBucket {
    async fn passes_outages(&self, host: usize, step: Option<UploadStep>) -> bool {
        let applies = |outage: &&Rc<BucketOutage>| match outage.scope {
            OutageScope::All => true,
            OutageScope::Host(only) => only == host,
            OutageScope::Step(only) => Some(only) == step,
        };
        loop {
            let outage = self.outages.borrow().iter().find(applies).cloned();
            match outage {
                Some(outage) if outage.hangs => sleep(Duration::from_millis(100)).await,
                other => return other.is_none(),
            }
        }
    }

    async fn passes_traps(&self, host: usize, moment: Option<RequestMoment>) -> bool {
        let applies =
            |trap: &mut RequestTrap| Some(trap.moment) == moment && !trap.caller.is_closed();
        let Some(trap) = self.traps.borrow_mut().extract_if(.., applies).next() else {
            return true;
        };
        let (release, released) = oneshot::channel();
        let _ = trap.caller.send(TrappedRequest { host, release });
        released.await.unwrap_or(true)
    }
}
