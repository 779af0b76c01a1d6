//! The state of the partitions that a query reads. It is fixed before the first scan is planned.
//!
//! A query sees each transaction whole or not at all. The last stable offset cannot give that, because it
//! may lie within a committed transaction. So a query
//!
//! 1. pins its partitions, so that no record that it does not see replaces one that it sees;
//! 2. asks all coordinators for their decisions, if a partition has transactions that are open or arriving;
//! 3. then takes the high watermarks, below which lie all records of these commits;
//! 4. then asks the partitions where any other transactions begin, and leaves their batches out.

use crate::QueryWarnings;
use pyralog_bugs::ClusterBug;
use pyralog_groups::Transactions;
use pyralog_model::{ApiError, ErrorCode, PartitionId};
use pyralog_shen::{HiddenBatches, PartitionView, ReaderPins, Shen};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How often a query takes new decisions, because they were outdated before step 4.
const ATTEMPTS_MAX: usize = 3;

pub(crate) struct PartitionSnapshot {
    shen: Shen,
    /// An error fails only the queries that read its partition.
    views: BTreeMap<PartitionId, Result<PartitionView, ApiError>>,
    hidden: HiddenBatches,
    pins: Option<ReaderPins>,
}

impl PartitionSnapshot {
    /// The snapshot holds compaction back until it is dropped, but at most for `lifetime`.
    pub(crate) async fn take(
        shen: &Shen,
        transactions: &Transactions,
        ids: &BTreeSet<PartitionId>,
        lifetime: Duration,
    ) -> PartitionSnapshot {
        let (views, hidden, pins) = Default::default();
        let mut snapshot = PartitionSnapshot { shen: shen.clone(), views, hidden, pins };
        snapshot.describe(ids.iter().copied().collect()).await;
        snapshot.pin(lifetime).await;
        if ClusterBug::QueryStopsAtStableOffset.is_planted() {
            let views = snapshot.views.values_mut().flatten();
            views.for_each(|view| view.watermarks.high = view.watermarks.stable);
        } else if !snapshot.transactional().is_empty()
            && !snapshot.is_settled().await
            && let Err(error) = snapshot.take_decisions(transactions).await
        {
            snapshot.fail(snapshot.transactional(), &error);
        }
        snapshot
    }

    /// The states in the order of `ids`, and the batches to leave out.
    pub(crate) fn get(
        &self,
        ids: &[PartitionId],
    ) -> Result<(Vec<PartitionView>, HiddenBatches), ApiError> {
        let missing = || {
            let message = "a log or partition is newer than the snapshot; begin a new transaction";
            Err(ApiError::new(ErrorCode::Unavailable, message))
        };
        let views = ids.iter().map(|id| self.views.get(id).cloned().unwrap_or_else(missing));
        Ok((views.collect::<Result<_, _>>()?, self.hidden.clone()))
    }

    /// Confirms that compaction has left these partitions complete until now.
    pub(crate) async fn check(
        &self,
        ids: &BTreeSet<PartitionId>,
        warnings: &QueryWarnings,
    ) -> Result<(), ApiError> {
        let Some(pins) = &self.pins else { return Ok(()) };
        if pins.unsupported().any(|id| ids.contains(&id)) {
            warnings.add(
                "a node of an earlier release cannot hold compaction back, so keys that were written \
                 during the query may be missing; finish the upgrade",
            );
        }
        pins.check(|id| ids.contains(&id)).await
    }

    async fn pin(&mut self, lifetime: Duration) {
        let ids = self.available(|_| true);
        if ids.is_empty() || ClusterBug::QueryTakesNoPins.is_planted() {
            return;
        }
        match self.shen.records().pin(&ids, lifetime).await {
            Ok(pins) => self.pins = Some(pins),
            Err(error) => self.fail(ids, &error),
        }
        self.describe(self.available(|_| true)).await;
    }

    /// True if the partitions with transactions had none open, and got no record until a second look. So there
    /// was a moment at which all of them had these ends, and only finished transactions.
    async fn is_settled(&mut self) -> bool {
        let marks = |snapshot: &PartitionSnapshot| -> Vec<_> {
            let views =
                snapshot.views.iter().filter_map(|(id, view)| Some((*id, view.as_ref().ok()?)));
            views
                .filter(|(_, it)| it.has_transactions)
                .map(|(id, it)| (id, it.watermarks))
                .collect()
        };
        let first = marks(self);
        if first.iter().any(|(_, marks)| marks.stable != marks.high) {
            return false;
        }
        self.describe(self.available(|_| true)).await;
        marks(self) == first
    }

    async fn take_decisions(&mut self, transactions: &Transactions) -> Result<(), ApiError> {
        let mut attempts = 1..ATTEMPTS_MAX;
        loop {
            let decisions = transactions.snapshot().await.map_err(|error| {
                let message =
                    format!("a query of a log with transactions needs all coordinators: {error}");
                ApiError::new(ErrorCode::Unavailable, message)
            })?;
            self.describe(self.available(|_| true)).await;
            match self.shen.records().hidden_batches(&self.transactional(), &decisions).await {
                Err(error) if error.code == ErrorCode::Overloaded && attempts.next().is_some() => {}
                hidden => return hidden.map(|hidden| self.hidden = hidden),
            }
        }
    }

    async fn describe(&mut self, ids: Vec<PartitionId>) {
        let views = self.shen.records().partitions(&ids).await;
        self.views.extend(ids.into_iter().zip(views));
    }

    fn fail(&mut self, ids: Vec<PartitionId>, error: &ApiError) {
        self.views.extend(ids.into_iter().map(|id| (id, Err(error.clone()))));
    }

    fn transactional(&self) -> Vec<PartitionId> {
        self.available(|view| view.has_transactions)
    }

    fn available(&self, is_chosen: impl Fn(&PartitionView) -> bool) -> Vec<PartitionId> {
        let views = self.views.iter();
        views.filter_map(|(id, view)| is_chosen(view.as_ref().ok()?).then_some(*id)).collect()
    }
}
