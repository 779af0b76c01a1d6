//! The faults and operations of runs with a bucket.

use super::machines::{Outage, OutageKind};
use super::operations::{grow_all, move_to};
use super::overlap;
use super::planner::start_node;
use crate::bucket::{BucketOutage, OutageScope, RequestMoment, RequestTrap, UploadStep};
use crate::cluster::Cluster;
use crate::expectations::{check_all_reads, wait_until_whole};
use crate::model::LogKind;
use crate::report::{count, note};
use crate::workload::reads::answered;
use std::rc::Rc;
use tokio::sync::oneshot;
use tokio::time::timeout;

/// Every run with a bucket begins with this round.
pub async fn run_tier_round(cluster: &Rc<Cluster>) {
    let random = &cluster.random;
    let outage = async {
        random.sleep(500..2_000).await;
        stop_bucket(cluster).await;
    };
    let interruption = async {
        random.sleep(500..3_000).await;
        interrupt_request(cluster).await;
    };
    tokio::join!(begin_tiering(cluster), outage, interruption);
    if random.chance(40) {
        move_to_new_leader(cluster).await;
    }
}

async fn begin_tiering(cluster: &Cluster) {
    let model = cluster.partitions().into_iter().find(|model| model.kind == LogKind::TieredLater);
    let Some(log) = model.map(|model| model.id.log) else { return };
    cluster.random.sleep(500..3_000).await;
    let attempt = async || {
        let process = cluster.free_process().ok_or("no node runs")?;
        let change = ("remote.storage.enable".to_owned(), Some("true".to_owned()));
        let changed = process.ask(move |shen| async move {
            shen.admin().alter_settings(log, vec![change], false).await.map(drop)
        });
        answered(changed.await)
    };
    cluster.eventually(format_args!("log {} is tiered", log.0), attempt).await;
    note(format_args!("log {} is tiered", log.0));
    count("operations: later tiering");
}

fn random_step(cluster: &Cluster) -> UploadStep {
    use UploadStep::{Delete, List, PutManifest, PutObject};
    [PutObject, PutManifest, PutManifest, List, Delete][cluster.random.below(5)]
}

/// The outage lasts longer than `local.retention.ms` and `delete.retention.ms`.
pub async fn stop_bucket(cluster: &Cluster) {
    let (random, outages) = (&cluster.random, &cluster.bucket().outages);
    let scope = match random.below(6) {
        0..=1 => OutageScope::All,
        2 => OutageScope::Host(random.pick(&cluster.pyramids()).expect("there are Pyramids").host),
        3 => OutageScope::Step(UploadStep::PutManifest),
        _ => OutageScope::Step(random_step(cluster)),
    };
    let outage = Rc::new(BucketOutage { scope, hangs: random.chance(50) });
    note(format_args!("{outage:?} begins"));
    count("bucket faults: outages");
    outages.borrow_mut().push(outage.clone());
    random.sleep(if random.chance(4) { 10_000..13_000 } else { 800..3_500 }).await;
    note(format_args!("{outage:?} ends"));
    outages.borrow_mut().retain(|other| !Rc::ptr_eq(other, &outage));
}

/// Takes a node out just before or after one of its requests takes effect.
pub async fn interrupt_request(cluster: &Rc<Cluster>) {
    use OutageKind::{Isolation, Kill, Pause, PowerCut};
    let (random, bucket) = (&cluster.random, cluster.bucket());
    let moment = match random.chance(50) {
        true => RequestMoment::Before(random_step(cluster)),
        false => RequestMoment::After(random_step(cluster)),
    };
    let (caller, trapped) = oneshot::channel();
    bucket.traps.borrow_mut().push(RequestTrap { moment, caller });
    let Ok(Ok(request)) = timeout(bucket.shape.delete_delay, trapped).await else { return };
    let node = cluster.pyramids().into_iter().find(|node| node.host == request.host);
    let Some(node) = node.filter(|node| !node.is_claimed.get()) else { return };
    note(format_args!("{node} is at {moment:?}"));
    count("bucket faults: interrupted requests");
    let kind = [Kill, PowerCut, Pause, Pause, Isolation][random.below(5)];
    let outage = Outage::begin_as(cluster, node, kind).await;
    // The next leader may commit and sweep meanwhile.
    random.sleep(0..2 * bucket.shape.delete_delay.as_millis() as u64).await;
    // Even the request of a dead process may still arrive.
    let _ = request.release.send(matches!(kind, Pause | Isolation) || random.chance(30));
    outage.end(cluster).await;
}

/// Prefers a leader for a tiered partition that has never had its cold records.
async fn move_to_new_leader(cluster: &Rc<Cluster>) {
    if cluster.pyramids().len() == 3 {
        start_node(cluster).await;
    }
    grow_all(cluster).await;
    let model = cluster.random.pick(&cluster.tiered_partitions()).expect("a log is tiered");
    let Some(old) = cluster.replicas(model.id).await.map(|replicas| replicas.nodes) else { return };
    let mut numbers = cluster.pyramids().into_iter().filter_map(|node| node.number());
    let Some(new) = numbers.find(|number| !old.contains(number)) else { return };
    move_to(cluster, &model, [new].into_iter().chain(old.into_iter().skip(1)).collect()).await;
    if cluster.random.chance(50) {
        overlap(cluster).await;
    }
    wait_until_whole(cluster).await;
    let attempt = async || check_all_reads(cluster, &model).await;
    cluster.eventually(format_args!("{model} serves all reads"), attempt).await;
    if cluster.replicas(model.id).await.is_some_and(|replicas| replicas.leader == Some(new)) {
        count("checks of new leaders of tiered logs");
    }
}
