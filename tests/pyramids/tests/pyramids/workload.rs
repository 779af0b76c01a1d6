//! The clients of a run. Each checks every answer that it gets.

mod access;
mod actors;
pub mod bank;
mod groups;
pub mod kafka;
mod members;
pub mod messages;
mod parking;
mod producer;
mod queues;
pub mod reads;
mod schemas;
pub mod sequence;
pub mod session;
pub mod tickets;
mod transfers;

pub use access::AccessModel;
pub use actors::{Account, ActorModel};
pub use groups::{GroupModel, commit_offset, committed_offset};
pub use producer::{produce, produce_at_least};
pub use queues::QueueModel;
pub use schemas::SchemaModel;
pub use transfers::TransferModel;

use crate::cluster::Cluster;
use crate::model::PartitionModel;
use crate::world::NodeProcess;
use std::rc::Rc;
use std::sync::Arc;
use tokio::task::spawn_local;

/// Starts the clients other than the producers.
pub fn start(cluster: &Rc<Cluster>) {
    spawn_local(read_randomly(cluster.clone()));
    if cluster.shape.has_bucket {
        spawn_local(read_tiered_logs(cluster.clone()));
    }
    if cluster.shape.has_transactions {
        spawn_local(transfers::transfer_and_read(cluster.clone()));
    }
    if cluster.shape.has_schemas {
        schemas::start(cluster);
    }
    if cluster.shape.has_queues {
        queues::start(cluster);
    }
    if cluster.shape.has_logins {
        spawn_local(access::change_rules(cluster.clone()));
        spawn_local(access::use_rights(cluster.clone()));
    }
    if cluster.shape.has_groups {
        spawn_local(groups::commit_offsets(cluster.clone()));
        spawn_local(members::join_and_leave(cluster.clone()));
    }
    if cluster.shape.has_actors {
        parking::use_in_some_runs(cluster);
        spawn_local(parking::release(cluster.clone()));
        spawn_local(actors::deposit(cluster.clone()));
        spawn_local(actors::split_shards(cluster.clone()));
    }
}

async fn read_randomly(cluster: Rc<Cluster>) {
    while !cluster.is_ending.get() {
        cluster.pause_client(20..300).await;
        if let Some(process) = cluster.any_process() {
            start_read(&cluster, &process);
        }
    }
}

/// Only leaders read from the bucket.
async fn read_tiered_logs(cluster: Rc<Cluster>) {
    while !cluster.is_ending.get() {
        cluster.pause_client(20..300).await;
        if let Some(model) = cluster.random.pick(&cluster.tiered_partitions())
            && let Some(leader) = cluster.leader(model.id).await.and_then(|node| node.process())
        {
            start_read_of(cluster.clone(), leader, model);
        }
    }
}

/// Starts a random read at this process, whether it leads or not.
pub fn start_read(cluster: &Rc<Cluster>, process: &Arc<NodeProcess>) {
    if let Some(model) = cluster.random.pick(&cluster.partitions()) {
        start_read_of(cluster.clone(), process.clone(), model);
    }
}

fn start_read_of(cluster: Rc<Cluster>, process: Arc<NodeProcess>, model: Rc<PartitionModel>) {
    spawn_local(async move {
        let (random, shape) = (&cluster.random, cluster.shape);
        let key = random.below(crate::model::KEYS);
        // A read that gets an error proves nothing.
        let _ = match random.below(16) {
            0 if shape.has_sql => reads::query(&process, &model, key, random.chance(50)).await,
            1..=3 if shape.has_groups => cluster.group.read(&cluster, &process).await,
            4..=6 if shape.has_actors => cluster.actors.read(&process, key).await,
            7..=8 => reads::list_offsets(&process, &model).await,
            9..=11 => {
                let from = random.below(model.acknowledged.get() as usize + 1) as u64;
                reads::fetch(&process, &model, from).await.map(drop)
            }
            _ => reads::get(&process, &model, key).await,
        };
    });
}
