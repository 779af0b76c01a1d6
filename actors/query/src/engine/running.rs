//! Runs one query as a task on the engine's threads. The task ends at the deadline, or
//! when the client has left.

use super::admission::{QueryAdmission, QueryPermit};
use super::bounded_rules::QueryClient;
use super::idle_queries::{IdleQueries, released};
use super::memory::QueryMemory;
use super::planning::{PlannedQuery, QueryExecution, plan};
use super::threads::QueryThreads;
use super::{EngineContext, QueryRequest, spilling};
use crate::QueryWarnings;
use crate::counters::{AtomicQueryCounters, GaugeGuard};
use crate::errors::{ErrorTranslator, external};
use crate::result_stream::{Deadline, ResultStream};
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::{DataType, SchemaRef};
use datafusion::error::Result;
use datafusion::execution::memory_pool::MemoryPool;
use datafusion::physical_plan::execute_stream;
use futures::TryStreamExt;
use pyralog_model::{ApiError, ErrorCode};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// Batches that are computed before the caller requests them.
const BATCHES_AHEAD: usize = 2;
/// A query that waits this long for its client gives its permit back.
const IDLE_AFTER: Duration = Duration::from_millis(200);

/// Where the columns, rows and warnings of a result are sent.
struct ResultSenders {
    schema: oneshot::Sender<SchemaRef>,
    batches: mpsc::Sender<RecordBatch>,
    warnings: QueryWarnings,
}

/// Waits for a permit, starts the query, and returns when its columns are known.
pub(super) async fn run(
    inner: Arc<EngineContext>,
    threads: &QueryThreads,
    request: QueryRequest,
) -> Result<ResultStream, ApiError> {
    let options = &request.options;
    let deadline = Deadline::after(inner.settings.time_max, options.time_max);
    let permit = match deadline
        .timeout(inner.admission.acquire_permit(options.caller.limited_user(), &inner.counters))
        .await
        .flatten()
    {
        Ok(permit) => permit,
        Err(error) => {
            inner.counters.failed.fetch_add(1, Ordering::Relaxed);
            return Err(error);
        }
    };
    let (schema_to, schema) = oneshot::channel();
    let (batches_to, batches) = mpsc::channel(BATCHES_AHEAD);
    let warnings = QueryWarnings::default();
    let out = ResultSenders { schema: schema_to, batches: batches_to, warnings: warnings.clone() };
    let counters = Arc::clone(&inner.counters);
    let query = threads.run(execute(inner, permit, request, deadline, out));
    let query = deadline.with_grace().timeout(query).await.flatten();
    // The task counts its own result. A query without a task is counted here.
    let query = query.inspect_err(|_| {
        counters.failed.fetch_add(1, Ordering::Relaxed);
    })?;
    ResultStream::begin(query, schema, batches, warnings, deadline).await
}

/// How a query ended without an error.
enum QueryEnd {
    /// All rows were sent.
    Complete,
    /// The caller dropped the result.
    Abandoned,
}

/// The task of a query.
async fn execute(
    inner: Arc<EngineContext>,
    permit: QueryPermit,
    request: QueryRequest,
    deadline: Deadline,
    out: ResultSenders,
) -> Result<(), ApiError> {
    let counters = Arc::clone(&inner.counters);
    let _running = GaugeGuard::new(&counters.running);
    let mut outcome = OutcomeCounter { counters: &counters, counter: &counters.cancelled };
    let result =
        deadline.timeout(send_results(&inner, &request, permit, deadline, out)).await.flatten();
    outcome.counter = match result {
        Ok(QueryEnd::Complete) => &counters.served,
        Ok(QueryEnd::Abandoned) => &counters.cancelled,
        Err(_) => &counters.failed,
    };
    result.map(|_| ())
}

async fn send_results(
    inner: &Arc<EngineContext>,
    request: &QueryRequest,
    permit: QueryPermit,
    deadline: Deadline,
    ResultSenders { schema, batches, warnings }: ResultSenders,
) -> Result<QueryEnd, ApiError> {
    let client = QueryClient { rows: batches.downgrade(), deadline };
    let PlannedQuery { columns, execution } =
        plan(inner, request, &client, &warnings, None).await?;
    if schema.send(Arc::clone(&columns)).is_err() {
        return Ok(QueryEnd::Abandoned);
    }
    let Some(mut execution) = execution else { return Ok(QueryEnd::Complete) };
    let failed = |error| ErrorTranslator::running(&inner.settings).to_api_error(&error);
    let mut out = RowSender {
        admission: &inner.admission,
        idle: &inner.idle,
        user: request.options.caller.limited_user(),
        permit: Some(permit),
        warnings: &warnings,
        batches,
        has_sent: false,
    };
    let mut files = None;
    loop {
        let (memory, can_spill) =
            (Arc::clone(execution.context.memory_pool()), spilling::may_help(&execution.plan));
        let error = match out.send_all(execution).await.map_err(failed) {
            Err(error) if error.code == ErrorCode::QueryOutOfMemory && out.permit.is_some() => {
                error
            }
            result => return result,
        };
        released(&Arc::downgrade(&memory)).await;
        let others_max = inner
            .settings
            .memory_bytes_max
            .saturating_sub(inner.settings.memory_bytes_per_query_max);
        let has_room = memory.downcast_ref().is_some_and(QueryMemory::was_pool_full)
            && inner.idle.make_room(&*inner.memory, others_max).await;
        match inner.spill_folder.as_ref() {
            _ if out.has_sent => return Err(error),
            _ if has_room => {}
            Some(folder) if can_spill && files.is_none() => {
                inner.counters.spilled.fetch_add(1, Ordering::Relaxed);
                files = Some(folder.files(&inner.sources.shen).await.map_err(failed)?);
            }
            _ => return Err(error),
        }
        warnings.drain();
        let next = plan(inner, request, &client, &warnings, files.clone()).await?;
        let is_same = column_types(&next.columns).eq(column_types(&columns));
        execution = next.execution.filter(|_| is_same).ok_or_else(|| {
            ApiError::new(
                ErrorCode::Unavailable,
                "the columns of a log changed during the query; run it again",
            )
        })?;
    }
}

fn column_types(columns: &SchemaRef) -> impl Iterator<Item = &DataType> {
    columns.fields().iter().map(|field| field.data_type())
}

struct RowSender<'a> {
    admission: &'a QueryAdmission,
    idle: &'a IdleQueries,
    user: Option<&'a str>,
    /// `None` while the query is idle.
    permit: Option<QueryPermit>,
    warnings: &'a QueryWarnings,
    batches: mpsc::Sender<RecordBatch>,
    has_sent: bool,
}

impl RowSender<'_> {
    async fn send_all(&mut self, execution: QueryExecution) -> Result<QueryEnd> {
        let QueryExecution { plan, context, snapshot } = execution;
        let memory = Arc::downgrade(context.memory_pool());
        let mut rows = execute_stream(plan, context)?;
        loop {
            let batch = rows.try_next().await?;
            if batch.as_ref().is_some_and(|batch| batch.num_rows() == 0) {
                continue;
            }
            // A client may use a row before it has the end of the result.
            snapshot.check(self.warnings).await.map_err(external)?;
            let Some(batch) = batch else { return Ok(QueryEnd::Complete) };
            self.has_sent = true;
            if !self.send(batch, &memory).await? {
                return Ok(QueryEnd::Abandoned);
            }
        }
    }

    /// Returns false if the client has left.
    async fn send(&mut self, batch: RecordBatch, memory: &Weak<dyn MemoryPool>) -> Result<bool> {
        if let Ok(slot) = tokio::time::timeout(IDLE_AFTER, self.batches.reserve()).await {
            return Ok(slot.map(|slot| slot.send(batch)).is_ok());
        }
        let columns = batch.columns().iter();
        let bytes: usize = columns.flat_map(|it| it.to_data().get_slice_memory_size()).sum();
        let idle = self.admission.admit_idle(bytes * (BATCHES_AHEAD + 1));
        self.permit.take_if(|_| idle.is_some());
        let is_sent = tokio::select! {
            biased;
            error = self.idle.eviction(Weak::clone(memory)) => return Err(external(error)),
            sent = self.batches.send(batch) => sent.is_ok(),
        };
        if is_sent && self.permit.is_none() {
            self.permit = self.admission.resume(self.user).await;
        }
        Ok(is_sent)
    }
}

/// Counts how a query ended, even if it panics or is aborted.
struct OutcomeCounter<'a> {
    counters: &'a AtomicQueryCounters,
    /// The counter to raise. It is `cancelled` until the query ends by itself.
    counter: &'a AtomicU64,
}

impl Drop for OutcomeCounter<'_> {
    fn drop(&mut self) {
        let panicked = std::thread::panicking();
        let counter = if panicked { &self.counters.failed } else { self.counter };
        counter.fetch_add(1, Ordering::Relaxed);
    }
}
