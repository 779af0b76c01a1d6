//! The supervisor of the background work for transactions.

use super::{RETRY_BACKOFF, Transactions};
use crate::GROUPS_LOG;
use crate::protocol::TransactionRequest;
use pyralog_behaviour::{ChildSpec, Restart, SupervisorSpec};
use pyralog_directory::{Directory, FeatureLevel};
use ractor::ActorProcessingErr;
use std::sync::Arc;

impl Transactions {
    /// The supervisor. Its children do not depend on each other.
    pub fn child(&self) -> ChildSpec {
        let this = self.clone();
        let ids = ChildSpec::task("ids", "first-ids", move |_| Ok(this.clone().lease_first_ids()));
        let mut children =
            vec![ids.restart(Restart::Transient), self.orphans_child(), self.crashes_child()];
        children.extend(self.recovery_children());
        ChildSpec::supervisor("transactions", move |_| {
            SupervisorSpec::one_for_one(children.clone())
        })
    }

    /// Once the cluster has transactions, each coordinator gets ids. So no producer needs an Obelisk later.
    async fn lease_first_ids(self) -> Result<(), ActorProcessingErr> {
        let has_transactions = |directory: &Arc<Directory>| {
            directory.level() >= FeatureLevel::TRANSACTIONS
                && directory.logs().any(|log| log.name.as_str() == GROUPS_LOG)
        };
        let _ = self.shen.view().watch_directory().wait_for(has_transactions).await;
        while self.call_all(&TransactionRequest::LeaseIds).await.is_err() {
            tokio::time::sleep(RETRY_BACKOFF.max).await;
        }
        Ok(())
    }
}
