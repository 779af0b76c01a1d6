//! The only writer of the log `_schemas`.
//!
//! For each order it takes the leadership, waits until no append is undecided, and reads the log to its
//! end. Its append is stored only under that leadership. So each change is decided with all that was committed before it.

use crate::orders::{OrderResult, QueuedOrder, WriterOrder, schemas_log};
use crate::registry::{Registry, off_thread};
use crate::restores::UNCONFIRMED_RESTORE;
use pyralog_behaviour::{JobPause, JobResult, PeriodicJob, Vitals};
use pyralog_bugs::ClusterBug;
use pyralog_model::{ApiError, BatchBuilder, Durability, Offset, PartitionId, RegistryOwner};
use pyralog_schemas::{
    ChangeOutcome, RegistryChange, RegistryCode, RegistryError, RegistryRecord, RegistryState,
    SKIPPED_IDS,
};
use pyralog_shen::{FencedAppendError, LedPartition};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedMutexGuard, mpsc};
use tokio::time::timeout;

const APPEND_TIMEOUT: Duration = Duration::from_secs(10);
const CLAIM_TIMEOUT: Duration = Duration::from_secs(5);
/// More gaps between two epochs come from a restore, which can skip any number of them.
const LOSSES_MAX: u32 = 100;
/// This is far less than a skip.
const UNRETIRED_IDS_MAX: i32 = 10_000;

pub(crate) struct WriterJob {
    registry: Arc<Registry>,
    queue: OwnedMutexGuard<mpsc::Receiver<QueuedOrder>>,
    next: Option<QueuedOrder>,
    /// The end of a skip whose append has failed. A repeated attempt uses it again, because a claim is never freed.
    prepared_skip: Option<i32>,
}

impl PeriodicJob for WriterJob {
    async fn run(&mut self, _: &Vitals) -> JobResult {
        let Some((order, reply)) = self.next.take().filter(|(_, reply)| !reply.is_closed()) else {
            return Ok(());
        };
        let result = self.carry_out(order).await;
        let failure = result.clone().err().filter(|error| error.code == RegistryCode::Unavailable);
        // The caller may have given up.
        let _ = reply.send(result);
        Ok(failure.map_or(Ok(()), Err)?)
    }

    fn pause(&self) -> JobPause {
        JobPause::UntilWoken
    }

    async fn woken(&mut self) {
        self.next = self.queue.recv().await;
    }
}

impl WriterJob {
    pub(crate) async fn new(registry: Arc<Registry>) -> WriterJob {
        let queue = Arc::clone(&registry.queue).lock_owned().await;
        WriterJob { registry, queue, next: None, prepared_skip: None }
    }

    async fn carry_out(&mut self, order: WriterOrder) -> OrderResult {
        let log = self
            .registry
            .log()
            .partition(0)
            .ok_or_else(|| ApiError::unavailable("the log _schemas"))?
            .led()?;
        match order {
            WriterOrder::Change(change) => return self.change(&log, change).await,
            WriterOrder::Adopt => self.adopt(&log).await?,
            WriterOrder::Release => self.release(&log).await?,
        }
        Ok(ChangeOutcome::default())
    }

    async fn change(&mut self, log: &LedPartition, change: RegistryChange) -> OrderResult {
        self.registry.check_is_owned()?;
        let state = match ClusterBug::RegistryWriterIsUnfenced.is_planted() {
            true => self.registry.known(),
            false => {
                let state = self.whole_state(log).await?;
                if self.registry.awaits_confirmation(&state) {
                    // A known schema needs no new id.
                    let plan = off_thread(move || state.plan(&change)).await?;
                    let outcome = plan.records.is_empty().then_some(plan.outcome);
                    return outcome.ok_or(RegistryCode::NotPermitted.error(UNCONFIRMED_RESTORE));
                }
                self.skip_lost_ids(log, state).await?
            }
        };
        self.prepared_skip = None;
        let (last, has_just_skipped) = (state.last_id(), state.has_just_skipped());
        let plan = off_thread(move || state.plan(&change)).await?;
        // After a loss, only the Obelisks know of a skip or of a high imported id.
        if let Some(id) = plan.outcome.id.filter(|id| *id > last)
            && (has_just_skipped || id / UNRETIRED_IDS_MAX > last / UNRETIRED_IDS_MAX)
        {
            self.registry.shen.view().retire_schema_ids(id - 1).await?;
        }
        self.append(log, &plan.records).await.map(|()| plan.outcome)
    }

    /// Values and running producers may have ids that the log has lost, or those of a mirror's source. These ids must never get other schemas.
    async fn skip_lost_ids(
        &mut self,
        log: &LedPartition,
        state: Arc<RegistryState>,
    ) -> Result<Arc<RegistryState>, RegistryError> {
        let (view, is_empty) = (self.registry.shen.view(), log.watermarks()?.high == Offset::ZERO);
        // Only the node that has lost all records can tell its log from a new one, and another one may lead by now.
        let may_be_emptied = is_empty && log.is_just_recovered();
        let losses = log.losses_since_last_record().clamp(may_be_emptied.into(), LOSSES_MAX);
        let foreign = view.last_foreign_schema_id();
        let is_whole = !is_empty
            && losses == 0
            && state.last_id() >= foreign
            // The source of a mirror gives its next schemas the ids after an imported one.
            && (foreign == 0 || !state.is_imported(state.last_id()))
            && !self.registry.awaits_confirmation(&state);
        if is_whole || ClusterBug::RegistryReusesIds.is_planted() {
            return Ok(state);
        }
        let retired = view.last_retired_schema_id().await?.max(foreign);
        if losses == 0 && retired == 0 && self.registry.last_restore() == 0 {
            return Ok(state);
        }
        let skip = self.prepare_skip(&state, losses.max(1), retired).await?;
        self.append(log, &[skip]).await?;
        self.prepared_skip = None;
        self.whole_state(log).await
    }

    async fn prepare_skip(
        &mut self,
        state: &RegistryState,
        losses: u32,
        retired: i32,
    ) -> Result<RegistryRecord, RegistryError> {
        // Two restores from archives have the same id of the cluster.
        let (cluster, clock) = (self.registry.shen.view().cluster_id().0, &self.registry.clock);
        let random = BuildHasherDefault::<DefaultHasher>::new().hash_one((
            cluster,
            clock.wall().0,
            clock.monotonic().0,
        ));
        let end = |random| state.end_of_skip(losses as u16, retired, random);
        let last = match self.prepared_skip.filter(|it| *it >= end(0)) {
            Some(prepared) => prepared,
            None => self.claim_ids_after(end(random)).await?,
        };
        self.prepared_skip = Some(last);
        Ok(RegistryRecord::skipped_ids(last, self.registry.last_restore()))
    }

    /// Returns the id before a range that no other cluster in the bucket uses.
    async fn claim_ids_after(&self, last: i32) -> Result<i32, ApiError> {
        let view = self.registry.shen.view();
        let Ok(tier) = view.tier() else { return Ok(last) };
        let ranges = (last / SKIPPED_IDS + 1..=i32::MAX / SKIPPED_IDS).map(|it| it * SKIPPED_IDS);
        let claim = async {
            tier.connection().await?;
            tier.bucket.claim_schema_ids(view.cluster_id(), ranges).await
        };
        let claimed = timeout(CLAIM_TIMEOUT, claim).await;
        let claimed = claimed.unwrap_or_else(|_| Err(tier.bucket.too_slow(CLAIM_TIMEOUT)));
        let claimed = claimed.map_err(|error| ApiError {
            message: format!("new schema ids must be claimed in the bucket: {}", error.message),
            ..error
        });
        Ok(claimed?.unwrap_or(i32::MAX))
    }

    async fn whole_state(&self, log: &LedPartition) -> Result<Arc<RegistryState>, RegistryError> {
        let end = self.registry.shen.records().settled_end(log.leadership())?;
        if end != Some(log.watermarks()?.stable) {
            return Err(RegistryCode::Unavailable
                .error("an earlier append to the log _schemas is not committed yet"));
        }
        self.registry.shen.schemas().catch_up().await?;
        Ok(self.registry.known())
    }

    async fn append(
        &self,
        log: &LedPartition,
        records: &[RegistryRecord],
    ) -> Result<(), RegistryError> {
        let (mut batch, now_ms) = (BatchBuilder::new(), self.registry.clock.wall().0);
        for RegistryRecord { key, value } in records {
            batch.push(now_ms, Some(key.as_bytes()), value.as_deref().map(str::as_bytes), &[]);
        }
        let Some(batch) = batch.finish() else { return Ok(()) };
        let appended = timeout(APPEND_TIMEOUT, log.append(vec![batch])).await;
        match appended.map_err(|_| {
            RegistryCode::Unavailable.error("the copies of the log _schemas do not answer")
        })? {
            Ok(_) => self.registry.appended.notify_one(),
            Err(FencedAppendError::Refused(error) | FencedAppendError::Unknown(error)) => {
                return Err(error.into());
            }
        }
        Ok(())
    }

    /// Closes the log to clients, checks all that they have written, and then takes the log or gives it back.
    async fn adopt(&mut self, log: &LedPartition) -> Result<(), RegistryError> {
        let shen = self.registry.shen.clone();
        let (view, admin) = (shen.view(), shen.admin());
        view.directory().check_not_mirrored(&schemas_log())?;
        let settings = view.log_by_number(log.id().log)?.settings.clone();
        if settings.registry_owner() == RegistryOwner::Pyralog {
            let state = self.whole_state(log).await?;
            return self.skip_lost_ids(log, state).await.map(drop);
        } else if settings.durability != Durability::Fsync || settings.is_tiered() {
            return Err(not_adoptable(
                "the log _schemas must have pyralog.durability=fsync, and must not be tiered",
            ));
        }
        // The other registry is not interrupted if the check or the claim in the bucket fails.
        if settings.registry_owner() == RegistryOwner::Clients {
            self.prepare_adoption(log, self.registry.current().await?).await?;
        }
        admin.set_registry_owner(log.id().log, RegistryOwner::Nobody).await?;
        let skip = match self.whole_state(log).await {
            Ok(state) => self.prepare_adoption(log, state).await,
            Err(error) => Err(error),
        };
        if skip.is_err() {
            admin.set_registry_owner(log.id().log, RegistryOwner::Clients).await?;
        }
        self.append(log, &[skip?]).await?;
        self.prepared_skip = None;
        view.retire_schema_ids(self.whole_state(log).await?.last_id()).await?;
        Ok(admin.set_registry_owner(log.id().log, RegistryOwner::Pyralog).await?)
    }

    /// Checks the log, and claims the ids with which the registry continues. A second call reuses that claim.
    async fn prepare_adoption(
        &mut self,
        log: &LedPartition,
        state: Arc<RegistryState>,
    ) -> Result<RegistryRecord, RegistryError> {
        self.check_adoptable(log, Arc::clone(&state)).await?;
        // Compaction may have removed the greatest ids, and a mirror may have missed them.
        let losses = 1 + log.losses_since_last_record().min(LOSSES_MAX);
        let retired = self.registry.shen.view().last_retired_schema_id().await?;
        self.prepare_skip(&state, losses, retired).await
    }

    async fn check_adoptable(
        &self,
        log: &LedPartition,
        state: Arc<RegistryState>,
    ) -> Result<(), RegistryError> {
        let (shen, number) = (&self.registry.shen, log.id().log);
        let ids = Vec::from_iter(
            (0..shen.view().log_by_number(number)?.partitions)
                .map(|it| PartitionId::new(number.0, it)),
        );
        for (partition, watermarks) in
            shen.schemas().records().offsets(&ids).await.into_iter().enumerate()
        {
            let watermarks = watermarks?;
            if watermarks.stable < watermarks.high {
                return Err(not_adoptable("a transaction is open in the log _schemas"));
            } else if partition > 0 && watermarks.log_start < watermarks.high {
                return Err(not_adoptable(&format!(
                    "partition {partition} of the log _schemas has records, and a registry reads only the first one"
                )));
            }
        }
        off_thread(move || {
            state.obstacle_to_adoption().map_or(Ok(()), |cause| Err(not_adoptable(&cause)))
        })
        .await
    }

    async fn release(&self, log: &LedPartition) -> Result<(), RegistryError> {
        if self.registry.owner() != Some(RegistryOwner::Clients) {
            self.registry
                .shen
                .admin()
                .set_registry_owner(log.id().log, RegistryOwner::Clients)
                .await?;
        }
        Ok(())
    }
}

fn not_adoptable(cause: &str) -> RegistryError {
    RegistryCode::NotPermitted
        .error(format!("the registry cannot be adopted: {cause}. The other registry keeps its log"))
}
