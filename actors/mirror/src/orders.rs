//! The requests about a mirror that Pyramids send to each other.

use crate::group_offsets::list_groups;
use crate::mirror::{LedState, Mirror};
use crate::mirrors::Mirrors;
use crate::source::lock;
use futures::future::{BoxFuture, join_all};
use pyralog_api::MirroredPartition;
use pyralog_cluster::{CallServiceId, NodeRequest};
use pyralog_directory::MirrorStage;
use pyralog_model::{ApiError, ErrorCode, LogNumber, NodeNumber, Offset, PartitionId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
const ORDER_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Debug, Clone, Serialize, Deserialize)]
struct MirrorRequest {
    mirror: String,
    order: MirrorOrder,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum MirrorOrder {
    Report,
    /// Lets stopped partitions try again. Those of `lossy` go on without the records that they lack, and only
    /// they are checked again after a divergence.
    Resume {
        lossy: Vec<LogNumber>,
    },
    CopyGroups,
    /// Asks for the ends of those of these partitions whose source has passed its checks.
    CheckedEnds(Vec<PartitionId>),
    /// Confirms the ends of the partitions that are being promoted.
    Seal,
}

/// The answer of one Pyramid, or those of all.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct MirrorReport {
    pub(crate) partitions: Vec<PartitionReport>,
    pub(crate) sealed: Vec<SealedPartition>,
    pub(crate) checked_ends: Vec<(PartitionId, Offset)>,
    pub(crate) problems: Vec<String>,
    /// Why a node has not carried out the order.
    pub(crate) errors: Vec<ApiError>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct PartitionReport {
    pub(crate) id: PartitionId,
    pub(crate) complete_ms: i64,
    pub(crate) status: MirroredPartition,
}

/// A partition that takes no further batch of its source in this stage.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SealedPartition {
    pub(crate) id: PartitionId,
    pub(crate) stage: MirrorStage,
    pub(crate) end: Offset,
}

impl NodeRequest for MirrorRequest {
    const SERVICE: CallServiceId = CallServiceId::Mirrors;
    type Response = Result<MirrorReport, ApiError>;
}

impl Mirrors {
    pub(crate) fn offer_orders(self: &Arc<Self>) {
        let mirrors = Arc::downgrade(self);
        self.node.shen.answer(move |MirrorRequest { mirror, order }| {
            let mirror = mirrors.upgrade().and_then(|mirrors| mirrors.mirror(&mirror).ok());
            async move {
                mirror.ok_or_else(|| ApiError::unavailable("the mirror"))?.carry_out(order).await
            }
        });
    }
}

impl Mirror {
    /// Gives an order to all Pyramids that are up.
    pub(crate) async fn ask_all(&self, order: MirrorOrder) -> MirrorReport {
        self.ask(
            self.node
                .shen
                .view()
                .pyramids_up()
                .into_iter()
                .map(|node| (node, order.clone()))
                .collect(),
        )
        .await
    }

    /// The ends of the partitions whose offsets mean the same at the source, as far as their leaders know.
    pub(crate) async fn checked_ends(&self, ids: Vec<PartitionId>) -> Vec<(PartitionId, Offset)> {
        let (view, mut by_leader) = (self.node.shen.view(), BTreeMap::<_, Vec<_>>::new());
        for id in ids {
            by_leader.entry(view.served_elsewhere(id).unwrap_or(view.node())).or_default().push(id);
        }
        self.ask(
            by_leader
                .into_iter()
                .map(|(node, ids)| (node, MirrorOrder::CheckedEnds(ids)))
                .collect(),
        )
        .await
        .checked_ends
    }

    fn checked_end(&self, id: PartitionId) -> Option<(PartitionId, Offset)> {
        let is_copied = self.node.directory().mirrored_log(id.log)?.stage == MirrorStage::Mirroring;
        let is_current =
            |led: &LedState| led.current_until.is_some_and(|until| Instant::now() < until);
        let end = self.node.shen.records().watermarks(id).ok()?.high;
        (!is_copied || lock(&self.partitions).get(&id).is_some_and(is_current)).then_some((id, end))
    }

    /// The box ends a cycle of types: an order can lead to further ones.
    fn ask(&self, orders: Vec<(NodeNumber, MirrorOrder)>) -> BoxFuture<'_, MirrorReport> {
        Box::pin(self.collect_answers(orders))
    }

    async fn collect_answers(&self, orders: Vec<(NodeNumber, MirrorOrder)>) -> MirrorReport {
        let (shen, mut calls) = (&self.node.shen, Vec::new());
        for (node, order) in orders {
            let is_quick = matches!(order, MirrorOrder::Report | MirrorOrder::CheckedEnds(_));
            let limit = if is_quick { REPORT_TIMEOUT } else { ORDER_TIMEOUT };
            let request = MirrorRequest { mirror: self.name.clone(), order };
            let answer = async move {
                match node == shen.view().node() {
                    true => self.carry_out(request.order).await,
                    false => shen.ask(node, request).await.flatten(),
                }
            };
            calls.push(async move {
                let answer = timeout(limit, answer).await;
                answer
                    .unwrap_or_else(|_| {
                        Err(ApiError::new(ErrorCode::Unavailable, "no answer in time"))
                    })
                    .map_err(|error| {
                        let name = self
                            .node
                            .directory()
                            .node(node)
                            .map(|it| it.name.to_string())
                            .unwrap_or_default();
                        ApiError::new(error.code, format!("node {name}: {error}"))
                    })
            });
        }
        let mut all = MirrorReport::default();
        for answer in join_all(calls).await {
            match answer {
                Ok(report) => {
                    all.partitions.extend(report.partitions);
                    all.sealed.extend(report.sealed);
                    all.checked_ends.extend(report.checked_ends);
                    all.problems.extend(report.problems);
                    all.errors.extend(report.errors);
                }
                Err(error) => all.errors.push(error),
            }
        }
        all
    }

    async fn carry_out(&self, order: MirrorOrder) -> Result<MirrorReport, ApiError> {
        match order {
            MirrorOrder::Report => return Ok(self.own_report()),
            MirrorOrder::CheckedEnds(ids) => {
                let checked_ends = ids.into_iter().filter_map(|id| self.checked_end(id)).collect();
                return Ok(MirrorReport { checked_ends, ..MirrorReport::default() });
            }
            MirrorOrder::Seal => return Ok(self.seal().await),
            MirrorOrder::Resume { lossy } => self.resume_partitions(&lossy),
            MirrorOrder::CopyGroups => {
                let metadata = self.metadata(Duration::from_secs(1)).await?;
                let mut listing = list_groups(&self.source, &metadata, &self.entry.groups).await;
                listing.errors.retain(|error| error.code != ErrorCode::NotSupported);
                self.copy_groups(&metadata, &listing).await?;
            }
        }
        Ok(MirrorReport::default())
    }

    fn resume_partitions(&self, lossy: &[LogNumber]) {
        let (directory, view) = (self.node.directory(), self.node.shen.view());
        for (log, _) in self.logs(&directory) {
            let is_lossy = lossy.contains(&log.number);
            for id in log.partition_ids().filter(|id| view.leads(*id)) {
                self.change(id, |led| {
                    led.has_consent |= is_lossy && !led.has_diverged();
                    if is_lossy || !led.has_diverged() {
                        led.stop = None;
                    }
                });
            }
        }
        self.leaders_changed.notify_one();
    }
}

impl MirrorReport {
    /// Fails if a node has not carried out the order.
    pub(crate) fn check(&self) -> Result<(), ApiError> {
        self.errors.first().cloned().map_or(Ok(()), Err)
    }
}
