//! What the planner is doing, as any Pyramid can tell it.

use super::{MAINTENANCE_LEASE, needs_planner, term};
use crate::view::ClusterView;
use futures::future::BoxFuture;
use pyralog_cluster::{CallServiceId, Links, NodeRequest};
use pyralog_model::{ApiError, NodeNumber};
use serde::{Deserialize, Serialize};
use std::future::ready;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// How long another node may take to send its notes.
const NOTES_TIMEOUT: Duration = Duration::from_millis(700);

/// The result of the planner's last round.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PlannerStatus {
    /// The node that plans, if this one knows of any.
    pub node: Option<NodeNumber>,
    /// What it does, how far it is, and why it waits. Empty if there is nothing to do.
    pub notes: Vec<String>,
}

/// The response is `None` if the node does not plan.
#[derive(Debug, Serialize, Deserialize)]
struct NotesRequest;

impl NodeRequest for NotesRequest {
    const SERVICE: CallServiceId = CallServiceId::PlannerStatus;
    type Response = Option<Vec<String>>;
}

#[derive(Debug, Default)]
struct PlannerState {
    /// The notes of the last round, while this node plans.
    notes: Option<Vec<String>>,
    /// The last node that has asked for a report, and when.
    other: Option<(NodeNumber, Instant)>,
    /// Why the last request for the lease has failed.
    lease_error: Option<ApiError>,
}

/// What the planner's task shares with the requests. Clones share everything.
#[derive(Debug, Clone, Default)]
pub(crate) struct SharedPlannerState(Arc<Mutex<PlannerState>>);

impl SharedPlannerState {
    pub(super) fn publish(&self, notes: Vec<String>) {
        *self.lock() = PlannerState { notes: Some(notes), ..PlannerState::default() };
    }

    pub(super) fn stand_by(&self, lease_error: Option<ApiError>) {
        let mut state = self.lock();
        (state.notes, state.lease_error) = (None, lease_error);
    }

    pub(super) fn heard_from(&self, planner: NodeNumber) {
        self.lock().other = Some((planner, Instant::now()));
    }

    /// The node that has asked for a report within this time.
    pub(super) fn other_planner(&self, within: Duration) -> Option<NodeNumber> {
        self.lock().other.filter(|(_, at)| at.elapsed() < within).map(|(node, _)| node)
    }

    fn notes(&self) -> Option<Vec<String>> {
        self.lock().notes.clone()
    }

    fn lock(&self) -> MutexGuard<'_, PlannerState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ClusterView {
    /// Answers the planner, and the questions of other nodes about it.
    pub(crate) fn offer_planner_services(&self, links: &Links) {
        self.offer_reports(links);
        self.offer_disks(links);
        let state = self.planner.clone();
        links.answer(move |NotesRequest| ready(state.notes()));
    }

    /// What the planner is doing. `None` if the cluster has one Pyramid, or has never had a log.
    pub fn planner_status(&self) -> BoxFuture<'_, Option<PlannerStatus>> {
        Box::pin(async move {
            let directory = self.directory();
            let without_planner =
                |note: &str| PlannerStatus { node: None, notes: vec![note.to_owned()] };
            if !needs_planner(&directory) {
                let is_off =
                    directory.pyramids().nth(1).is_some() && directory.logs().next().is_some();
                return is_off.then(|| {
                    without_planner(
                        "repair and balancing are off; when all nodes run this release, turn them on with \
                         `pyralog cluster set repair_after=15m auto_balance=on`",
                    )
                });
            }
            if let Some(notes) = self.planner.notes() {
                return Some(PlannerStatus { node: Some(self.node()), notes });
            }
            let node = self.planner.other_planner(term(&directory));
            if let Some(link) = node.and_then(|node| self.pharaoh.pyramid_link(node))
                && let Ok(Some(notes)) = link.request(NotesRequest, NOTES_TIMEOUT).await
            {
                return Some(PlannerStatus { node, notes });
            }
            Some(match &self.planner.lock().lease_error {
                Some(error) => without_planner(&format!(
                    "nothing moves without the Obelisks: {}",
                    error.message
                )),
                None => without_planner(&format!(
                    "no Pyramid plans until the lease {MAINTENANCE_LEASE} is free"
                )),
            })
        })
    }
}
