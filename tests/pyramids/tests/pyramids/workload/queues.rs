//! Workers of a share group on the log `events`, at any node (invariant SHARE).

use crate::cluster::Cluster;
use crate::model::{PartitionModel, decode_batches};
use crate::report::{count, require};
use crate::workload::reads::answered;
use pyralog_access::Caller;
use pyralog_model::{ApiError, ErrorCode, PartitionId};
use pyralog_scheduler::elapsed;
use pyralog_shares::{LockOutcome, ShareSession};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use tokio::task::spawn_local;

const GROUP: &str = "workers";
const LOG: &str = "events";
const TIMEOUT: Duration = Duration::from_secs(8);
const WORKERS: usize = 3;
const SETTINGS: [(&str, &str); 4] = [
    ("share.record.lock.duration.ms", "1500"),
    ("share.delivery.count.limit", "10000"),
    ("pyralog.backoff.ms", "100"),
    ("pyralog.backoff.max.ms", "400"),
];

#[derive(Default)]
pub struct QueueModel {
    accepted: RefCell<BTreeMap<(PartitionId, u64), Acceptances>>,
}

/// What the workers know about the acceptances of one record.
#[derive(Default)]
struct Acceptances {
    /// How many were sent, and not refused for certain.
    possible: u32,
    /// When this cluster confirmed one.
    confirmed_at: Option<Duration>,
}

impl QueueModel {
    /// Work can repeat after a restore. The offsets after the restored end get new records.
    pub fn continue_from(&self, lost: &QueueModel, restored: &PartitionModel) {
        let mut kept = lost.accepted.take();
        kept.retain(|(_, offset), _| *offset < restored.sent());
        kept.values_mut().for_each(|it| it.confirmed_at = None);
        self.accepted.replace(kept);
    }

    /// Does the remaining work. Then each record must have been accepted.
    pub async fn check_end(&self, cluster: &Cluster) -> Result<(), String> {
        while self.work(cluster, false).await? > 0 {}
        let group = ask(cluster, async |session| session.describe(GROUP, false).await).await?;
        if let Some(busy) =
            group.partitions.iter().find(|it| it.waiting != Some(0) || it.locked + it.delayed > 0)
        {
            return Err(format!("{busy:?}"));
        }
        for model in cluster.partitions().iter().filter(|it| it.log == LOG) {
            let accepted = self.accepted.borrow();
            let skipped = (0..model.sent()).find(|offset| {
                accepted.get(&(model.id, *offset)).is_none_or(|it| it.possible == 0)
            });
            require!(
                skipped.is_none(),
                "the queue is empty, but has skipped offset {skipped:?} of {model}"
            );
        }
        count("checked queues");
        Ok(())
    }

    /// Takes records and ends their locks. Returns their number.
    async fn work(&self, cluster: &Cluster, may_fail: bool) -> Result<usize, String> {
        let (began, records_max) =
            (elapsed(), if may_fail { 1 + cluster.random.below(40) } else { 500 });
        let batch = ask(cluster, async move |session| {
            let take = || {
                session.take(
                    GROUP,
                    LOG,
                    records_max,
                    1 << 20,
                    Duration::from_millis(200),
                    std::future::pending(),
                )
            };
            match take().await {
                Err(error) if error.code == ErrorCode::GroupNotFound => {
                    session
                        .create(
                            GROUP,
                            SETTINGS.map(|(key, value)| (key.to_owned(), value.to_owned())).into(),
                            &[],
                        )
                        .await?;
                    take().await
                }
                taken => taken,
            }
        });
        let (batch, mut taken) = (batch.await?, Vec::new());
        for (id, records) in &batch.partitions {
            let model = cluster
                .partitions()
                .into_iter()
                .find(|it| it.id == *id)
                .ok_or("the log is not known yet")?;
            for record in decode_batches(records.batches.concat().into()).0 {
                let offset = record.offset;
                model.check_range("a take", offset, offset + 1, &[record]);
                let confirmed =
                    self.accepted.borrow().get(&(*id, offset)).and_then(|it| it.confirmed_at);
                require!(
                    confirmed.is_none_or(|at| at >= began),
                    "offset {offset} of {model} is offered after its acceptance"
                );
                taken.push((*id, offset));
            }
        }
        let outcome = match if may_fail { cluster.random.below(8) } else { 2 } {
            _ if taken.is_empty() => return Ok(0),
            0 => return Err("the worker has died".to_owned()),
            1 => LockOutcome::Release(None),
            _ => LockOutcome::Accept,
        };
        let accepted = if outcome == LockOutcome::Accept { &taken[..] } else { &[] };
        for record in accepted {
            self.accepted.borrow_mut().entry(*record).or_default().possible += 1;
        }
        let receipts = Vec::from_iter(taken.iter().map(|(id, offset)| batch.receipt(*id, *offset)));
        let failed =
            ask(cluster, async move |session| session.acknowledge(GROUP, &receipts, outcome).await)
                .await?;
        let mut known = self.accepted.borrow_mut();
        for (position, record) in accepted.iter().enumerate() {
            // The model of a restored cluster may have taken the entry.
            let Some(known) = known.get_mut(record) else { continue };
            match failed.as_ref().filter(|it| it.positions.contains(&position)) {
                Some(failed) => {
                    known.possible -= u32::from(failed.error.code != ErrorCode::Timeout)
                }
                None => {
                    let earlier = known.confirmed_at.replace(elapsed());
                    require!(earlier.is_none(), "two acceptances of {record:?} are confirmed");
                    count("queues: accepted records");
                }
            }
        }
        failed.map_or(Ok(()), |it| Err(it.error.message))?;
        Ok(taken.len())
    }
}

pub fn start(cluster: &Rc<Cluster>) {
    for cluster in std::iter::repeat_n(cluster.clone(), WORKERS) {
        spawn_local(async move {
            while !cluster.is_ending.get() {
                cluster.pause_client(0..600).await;
                // A request that gets an error proves nothing.
                let _ = cluster.queues.work(&cluster, true).await;
            }
        });
    }
}

async fn ask<T: Send + 'static, F: Future<Output = Result<T, ApiError>> + Send + 'static>(
    cluster: &Cluster,
    request: impl FnOnce(ShareSession) -> F,
) -> Result<T, String> {
    let process = cluster.any_process().ok_or("no node runs")?;
    answered(
        process
            .call_within(TIMEOUT, |tree| {
                request(tree.shares.expect("a Pyramid").for_caller(&Caller::node()))
            })
            .await,
    )
}
