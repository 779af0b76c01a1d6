//! A client that takes values of a counter. No restore may give one of them again (invariant COUNTER).

use super::reads::answered;
use crate::cluster::Cluster;
use crate::report::{count, require};
use pyralog_env::{Clock, RealClock};
use pyralog_model::{CounterMode, CounterName};
use pyralog_tier::{BackupCatalog, RestorePoint};
use std::cell::RefCell;
use std::rc::Rc;

/// An Obelisk reserves values ahead. Small requests would stay below the bound of an old catalog.
const TICKETS_PER_REQUEST: u32 = 1_000_000;

#[derive(Default)]
pub struct TicketModel {
    /// The time of each answer in milliseconds since 1970, and its value.
    issued: RefCell<Vec<(i64, u64)>>,
}

impl TicketModel {
    /// The catalog that a restore of the point would use covers each value that its records can have.
    pub fn check_saved(&self, point: &RestorePoint, catalog: &BackupCatalog) {
        let issued = self.issued.borrow();
        let Some((_, value)) = issued.iter().rfind(|(ms, _)| *ms < point.time_ms) else { return };
        let saved = catalog.counters.first().map(|(.., bound)| bound);
        require!(
            saved >= Some(value),
            "point {} follows ticket {value}, but the catalog has {saved:?}",
            point.number
        );
        count("checked counters of restore points");
    }

    pub async fn check_restored(&self, new: &Cluster) {
        let next = new.eventually("a ticket is issued", async || take_some(new).await).await;
        let last = self.issued.borrow().last().map(|(_, value)| *value);
        require!(Some(next) > last, "the restored cluster issues ticket {next} after {last:?}");
    }
}

/// Creates the counter, and takes its values until the cluster is lost.
pub async fn start(cluster: &Rc<Cluster>) {
    let attempt = async || {
        let process = cluster.free_process().ok_or("no node runs")?;
        let created = process.call(|tree| async move {
            tree.pharaoh.create_counter(name(), CounterMode::Exact).await
        });
        answered(created.await)
    };
    cluster.eventually("the counter is created", attempt).await;
    let cluster = cluster.clone();
    tokio::task::spawn_local(async move {
        while !cluster.is_ending.get() {
            if let Ok(value) = take_some(&cluster).await {
                cluster.tickets.issued.borrow_mut().push((RealClock::new().wall().0, value));
            }
            cluster.pause_client(50..400).await;
        }
    });
}

fn name() -> CounterName {
    "tickets".parse().expect("a valid name")
}

async fn take_some(cluster: &Cluster) -> Result<u64, String> {
    let process = cluster.free_process().ok_or("no node runs")?;
    let issued = process
        .call(|tree| async move { tree.pharaoh.next_values(&name(), TICKETS_PER_REQUEST).await });
    answered(issued.await).map(|it| it.first)
}
