//! Leases of applications. Their times come from the leader's lease clock.

use crate::handle::ObeliskShared;
use pyralog_directory::{LeaseEntry, LedgerCommand, LedgerOutcome};
use pyralog_model::{ApiError, ErrorCode, FencingToken, LeaseHolderId, LeaseName};
use pyralog_pharaoh::{LEASES_LISTED_MAX, LeaseView, ObeliskResponse, ObeliskResult};

impl ObeliskShared {
    pub(super) async fn acquire_lease(
        &self,
        name: LeaseName,
        holder: LeaseHolderId,
        term_ms: u32,
    ) -> ObeliskResult {
        let now_ms = self.lease_clock_ms();
        self.change_lease(LedgerCommand::AcquireLease { name, holder, term_ms, now_ms }, now_ms)
            .await
    }

    pub(super) async fn renew_lease(
        &self,
        name: LeaseName,
        fence: FencingToken,
        term_ms: u32,
    ) -> ObeliskResult {
        let now_ms = self.lease_clock_ms();
        self.change_lease(LedgerCommand::RenewLease { name, fence, term_ms, now_ms }, now_ms).await
    }

    pub(super) async fn get_lease(&self, name: &LeaseName) -> ObeliskResult {
        self.group.confirm_leadership().await?;
        let now_ms = self.lease_clock_ms();
        let state = self.group.state().read();
        let held = state.ledger.lease(name).filter(|lease| lease.until_ms > now_ms);
        held.map(|lease| ObeliskResponse::Lease(view(lease, now_ms))).ok_or_else(|| {
            ApiError::new(ErrorCode::LeaseLost, format!("the lease '{name}' has no holder"))
        })
    }

    pub(super) async fn list_leases(&self, after: Option<&LeaseName>) -> ObeliskResult {
        self.group.confirm_leadership().await?;
        let now_ms = self.lease_clock_ms();
        let state = self.group.state().read();
        let later = state.ledger.leases().skip_while(|lease| Some(&lease.name) <= after);
        let held = later.filter(|lease| lease.until_ms > now_ms).take(LEASES_LISTED_MAX);
        Ok(ObeliskResponse::Leases(held.map(|lease| view(lease, now_ms)).collect()))
    }

    async fn change_lease(&self, command: LedgerCommand, now_ms: u64) -> ObeliskResult {
        match self.group.change_ledger(command).await? {
            LedgerOutcome::Lease(lease) => Ok(ObeliskResponse::Lease(view(&lease, now_ms))),
            other => unreachable!("a lease command led to {other:?}"),
        }
    }

    /// Meaningful only on the leader. No other Obelisk can commit a command with this time.
    fn lease_clock_ms(&self) -> u64 {
        let committed_ms = self.group.state().read().ledger.lease_clock_ms();
        self.lease_clock.now_ms(self.group.raft_state().term, committed_ms)
    }
}

/// The remaining time is that at the start of the request, so it is rather too short.
fn view(lease: &LeaseEntry, now_ms: u64) -> LeaseView {
    let remaining_ms = lease.until_ms.saturating_sub(now_ms);
    LeaseView { name: lease.name.clone(), fence: lease.fence, remaining_ms }
}
