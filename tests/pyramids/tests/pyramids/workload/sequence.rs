//! One client appends to several partitions, each time after the answer to its last append. So a state that existed
//! has a prefix of these appends, and so must each restore point (invariant POINT).

use super::reads::answered;
use crate::bucket::stored_points;
use crate::cluster::Cluster;
use crate::model::LogKind;
use crate::report::{add, note, require};
use pyralog_model::{BatchBuilder, Offset, PartitionId, split_stored_batches};
use pyralog_tier::RestorePoint;
use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

const PARTITIONS: u32 = 3;

/// Runs until the cluster is lost.
pub async fn run(cluster: Rc<Cluster>) {
    let log = cluster.create_unused_log("sequence", LogKind::Plain, PARTITIONS).await.log;
    let appends = RefCell::new(Vec::new());
    let write = async {
        while !cluster.is_ending.get() {
            cluster.random.sleep(1..10).await;
            let id = PartitionId::new(log.0, cluster.random.below(PARTITIONS as usize) as u32);
            if let Some(offset) = append_one(&cluster, id).await {
                appends.borrow_mut().push((id, offset));
            }
        }
    };
    let check = async {
        loop {
            tokio::time::sleep(Duration::from_millis(500)).await;
            let points = stored_points(&cluster).await;
            points.iter().for_each(|point| check_prefix(point, &appends.borrow()));
        }
    };
    delay_one_route(&cluster);
    tokio::select! {
        () = write => {}
        () = check => {}
    }
}

/// The Pyramids then get the requests of a restore point at different times.
fn delay_one_route(cluster: &Cluster) {
    let (nodes, delay) =
        (cluster.random.shuffled(cluster.pyramids()), cluster.random.millis(0..40));
    note(format_args!("the route from {} to {} is delayed by {delay:?}", nodes[0], nodes[1]));
    cluster.network.add_delay(nodes[0].host, nodes[1].host, delay);
}

/// `None` if the append is not acknowledged.
pub async fn append_one(cluster: &Cluster, id: PartitionId) -> Option<Offset> {
    let process = cluster.leader(id).await?.process()?;
    let mut batch = BatchBuilder::new();
    batch.push(0, None, Some(b"any"), &[]);
    let batches = split_stored_batches(batch.finish().expect("it has a record"));
    let appended = process.ask(move |shen| async move {
        shen.records().append(id, batches.expect("it is whole")).await?.await
    });
    answered(appended.await).ok().map(|it| it.base_offset)
}

fn check_prefix(point: &RestorePoint, appends: &[(PartitionId, Offset)]) {
    let is_in_point = |(id, offset): &&(PartitionId, Offset)| {
        point.partitions.get(id).is_some_and(|it| *offset < it.end)
    };
    let mut later = appends.iter().skip_while(is_in_point);
    let Some(missing) = later.next() else { return };
    let found = later.find(is_in_point);
    require!(found.is_none(), "point {} has {found:?}, but not {missing:?}", point.number);
    add("restores: points within a sequence", u64::from(missing != &appends[0]));
}
