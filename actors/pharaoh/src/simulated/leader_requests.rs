//! Requests that only a leader answers.

use super::SimObelisk;
use crate::protocol::{
    CreatedObject, LEASES_LISTED_MAX, LaneGrant, LeaseView, NodeStart, ObeliskRequest,
    ObeliskResponse, ObeliskResult, ObeliskRole, ObeliskView,
};
use pyralog_directory::{
    ClusterCommand, ClusterOutcome, DirectoryCommand, DirectoryOutcome, LeaseEntry, LedgerCommand,
    LedgerOutcome,
};
use pyralog_model::{
    ApiError, ErrorCode, Incarnation, LeaseName, LogicalTime, NodeName, NodeNumber,
};

impl SimObelisk {
    pub(super) fn execute_as_leader(&self, request: ObeliskRequest) -> ObeliskResult {
        match request {
            ObeliskRequest::StartNode(start) => self.start(start),
            ObeliskRequest::Propose(command) => self.propose(command),
            ObeliskRequest::LeaseLane { node, incarnation, floor } => {
                self.lease(node, incarnation, floor)
            }
            ObeliskRequest::ReleaseLane { node, incarnation, lane, granted_to, used_to } => {
                let release =
                    DirectoryCommand::ReleaseLane { node, incarnation, lane, granted_to, used_to };
                self.apply(release).map(|_| ObeliskResponse::LaneReleased)
            }
            ObeliskRequest::CreateCounter { name, mode } => {
                match self.apply(DirectoryCommand::CreateCounter { name, mode })? {
                    (index, DirectoryOutcome::CounterCreated(number)) => {
                        Ok(ObeliskResponse::CounterCreated { number, index })
                    }
                    (_, other) => unreachable!("CreateCounter led to {other:?}"),
                }
            }
            ObeliskRequest::AllocateRanges { node, incarnation, requests } => {
                self.record(LedgerCommand::AllocateRanges { node, incarnation, requests })
            }
            ObeliskRequest::RenewToken { node, incarnation, presented, next } => {
                self.record(LedgerCommand::RenewToken { node, incarnation, presented, next })
            }
            ObeliskRequest::AllocateTimestamps(count) => self.strict_timestamps(count),
            ObeliskRequest::AcquireLease { name, holder, term_ms } => {
                let now_ms = self.lease_clock_ms();
                self.record(LedgerCommand::AcquireLease { name, holder, term_ms, now_ms })
            }
            ObeliskRequest::RenewLease { name, fence, term_ms } => {
                let now_ms = self.lease_clock_ms();
                self.record(LedgerCommand::RenewLease { name, fence, term_ms, now_ms })
            }
            ObeliskRequest::ReleaseLease { name, fence } => {
                self.record(LedgerCommand::ReleaseLease { name, fence })
            }
            ObeliskRequest::GetLease(name) => self.lease_held(&name).map(ObeliskResponse::Lease),
            ObeliskRequest::ListLeases { after } => {
                let all: Vec<_> = self.state().cluster.ledger.leases().cloned().collect();
                let later = all.iter().filter(|entry| Some(&entry.name) > after.as_ref());
                let held =
                    later.map(|entry| self.lease_view(entry)).filter(|it| it.remaining_ms > 0);
                Ok(ObeliskResponse::Leases(held.take(LEASES_LISTED_MAX).collect()))
            }
            ObeliskRequest::ConfirmIndex => {
                Ok(ObeliskResponse::Index(self.state().cluster.directory.last_index()))
            }
            ObeliskRequest::CompareTime(_) => Ok(ObeliskResponse::Time(self.now())),
            ObeliskRequest::ListObelisks => Ok(ObeliskResponse::Obelisks(self.obelisks())),
            ObeliskRequest::AddObelisk { name } => {
                let number = self.obelisk_named(&name)?;
                self.state().voters.insert(number);
                Ok(ObeliskResponse::Obelisks(self.obelisks()))
            }
            ObeliskRequest::RemoveObelisk { name } => {
                let number = self.obelisk_named(&name)?;
                self.apply(DirectoryCommand::ForgetNode { number })?;
                self.state().voters.remove(&number);
                Ok(ObeliskResponse::Obelisks(self.obelisks()))
            }
            other => unreachable!("{other:?} needs no leader"),
        }
    }

    fn start(&self, start: NodeStart) -> ObeliskResult {
        let NodeStart { name, store, roles, presented, next, advertised } = start;
        let command =
            DirectoryCommand::StartNode { name, store, roles, presented, next, advertised };
        match self.apply(command)? {
            (index, DirectoryOutcome::NodeStarted { number, incarnation }) => {
                let cluster = self.directory().cluster().expect("the cluster was founded");
                Ok(ObeliskResponse::NodeStarted { cluster, node: number, incarnation, index })
            }
            (_, other) => unreachable!("StartNode led to {other:?}"),
        }
    }

    fn propose(&self, command: DirectoryCommand) -> ObeliskResult {
        let (index, outcome) = self.apply(command)?;
        let created = match outcome {
            DirectoryOutcome::LogCreated(number) => CreatedObject::Log(number),
            DirectoryOutcome::CounterCreated(number) => CreatedObject::Counter(number),
            _ => CreatedObject::Nothing,
        };
        Ok(ObeliskResponse::Committed { index, created })
    }

    fn lease(
        &self,
        node: NodeNumber,
        incarnation: Incarnation,
        floor: LogicalTime,
    ) -> ObeliskResult {
        let (now, term_ms) = (self.now(), self.state().lease_term_ms);
        let command = DirectoryCommand::LeaseLane { node, incarnation, floor, now, term_ms };
        match self.apply(command)? {
            (_, DirectoryOutcome::LaneLeased { lane, from, to }) => {
                Ok(ObeliskResponse::LaneLeased(LaneGrant { lane, from, to, now }))
            }
            (_, other) => unreachable!("LeaseLane led to {other:?}"),
        }
    }

    fn strict_timestamps(&self, count: u32) -> ObeliskResult {
        let window_ms = count / LogicalTime::IDS_PER_MS as u32 + 1;
        self.record(LedgerCommand::AllocateTimestamps { now: self.now(), window_ms })
    }

    fn record(&self, command: LedgerCommand) -> ObeliskResult {
        let ClusterOutcome::Ledger(outcome) = self.commit(ClusterCommand::Ledger(command))? else {
            unreachable!("a ledger command changed the directory")
        };
        Ok(match outcome {
            LedgerOutcome::Ranges(given) => ObeliskResponse::Ranges(given),
            LedgerOutcome::Renewed => ObeliskResponse::TokenRenewed,
            LedgerOutcome::Timestamps { from, .. } => ObeliskResponse::StrictTimestamps(from),
            LedgerOutcome::Lease(entry) => ObeliskResponse::Lease(self.lease_view(&entry)),
            LedgerOutcome::LeaseReleased => ObeliskResponse::LeaseReleased,
        })
    }

    fn lease_held(&self, name: &LeaseName) -> Result<LeaseView, ApiError> {
        let held = self.state().cluster.ledger.leases().find(|e| e.name == *name).cloned();
        let view = held.map(|entry| self.lease_view(&entry)).filter(|view| view.remaining_ms > 0);
        view.ok_or_else(|| ApiError::new(ErrorCode::LeaseLost, "the lease has no holder"))
    }

    fn lease_view(&self, entry: &LeaseEntry) -> LeaseView {
        let remaining_ms = entry.until_ms.saturating_sub(self.lease_clock_ms());
        LeaseView { name: entry.name.clone(), fence: entry.fence, remaining_ms }
    }

    fn lease_clock_ms(&self) -> u64 {
        self.replicated.clock.monotonic().0 / 1_000_000
    }

    fn obelisk_named(&self, name: &NodeName) -> Result<NodeNumber, ApiError> {
        let directory = self.directory();
        let found = directory.nodes().find(|node| node.name == *name && node.roles.obelisk);
        found.map(|node| node.number).ok_or_else(|| {
            let message = format!("no Obelisk '{}' has joined the cluster", name.0);
            ApiError::new(ErrorCode::RequestInvalid, message)
        })
    }

    fn obelisks(&self) -> Vec<ObeliskView> {
        let state = self.state();
        let leader = state.voters.first().copied();
        let nodes = state.cluster.directory.nodes().filter(|node| node.roles.obelisk);
        let view = |node: &pyralog_directory::NodeEntry| ObeliskView {
            name: node.name.clone(),
            node: Some(node.number),
            endpoint: node.link().unwrap_or_default().to_owned(),
            role: match state.voters.contains(&node.number) {
                true if leader == Some(node.number) => ObeliskRole::Leader,
                true => ObeliskRole::Voter,
                false => ObeliskRole::Joined,
            },
            up: true,
            lag: 0,
        };
        let mut obelisks: Vec<_> = nodes.map(view).collect();
        obelisks.sort_by(|a, b| a.name.0.cmp(&b.name.0));
        obelisks
    }
}
