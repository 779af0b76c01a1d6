//! Runs one query as a task on the engine's threads. The task ends at the deadline, or
//! when the client has left.

use super::admission::QueryPermit;
use super::planning::{PlannedQuery, plan};
use super::threads::QueryThreads;
use super::{EngineContext, QueryText, spilling};
use crate::counters::{AtomicQueryCounters, GaugeGuard};
use crate::errors::ErrorTranslator;
use crate::result_stream::{Deadline, ResultStream};
use crate::{QueryWarnings, RunOptions};
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::{DataType, SchemaRef};
use datafusion::error::Result;
use datafusion::execution::TaskContext;
use datafusion::physical_plan::{ExecutionPlan, execute_stream};
use futures::TryStreamExt;
use pyralog_access::Caller;
use pyralog_model::{ApiError, ErrorCode};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// Batches that are computed before the caller requests them.
const BATCHES_AHEAD: usize = 2;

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
    text: QueryText,
    options: RunOptions,
) -> Result<ResultStream, ApiError> {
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
    let query = threads.run(execute(inner, permit, text, options.caller, deadline, out));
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

/// The task of a query. It holds the permit until it ends.
async fn execute(
    inner: Arc<EngineContext>,
    _permit: QueryPermit,
    text: QueryText,
    caller: Caller,
    deadline: Deadline,
    out: ResultSenders,
) -> Result<(), ApiError> {
    let counters = Arc::clone(&inner.counters);
    let _running = GaugeGuard::new(&counters.running);
    let mut outcome = OutcomeCounter { counters: &counters, counter: &counters.cancelled };
    let result = deadline.timeout(send_results(&inner, &text, &caller, out)).await.flatten();
    outcome.counter = match result {
        Ok(QueryEnd::Complete) => &counters.served,
        Ok(QueryEnd::Abandoned) => &counters.cancelled,
        Err(_) => &counters.failed,
    };
    result.map(|_| ())
}

async fn send_results(
    inner: &Arc<EngineContext>,
    text: &QueryText,
    caller: &Caller,
    ResultSenders { schema, batches, warnings }: ResultSenders,
) -> Result<QueryEnd, ApiError> {
    let PlannedQuery { columns, execution } = plan(inner, text, caller, &warnings, None).await?;
    if schema.send(Arc::clone(&columns)).is_err() {
        return Ok(QueryEnd::Abandoned);
    }
    let Some((first, context)) = execution else { return Ok(QueryEnd::Complete) };
    let failed = |error| ErrorTranslator::running(&inner.settings).to_api_error(&error);
    let memory = Arc::downgrade(context.memory_pool());
    let mut out = RowSender { batches, has_sent: false };
    let folder = match (out.send_all(Arc::clone(&first), context).await, &inner.spill_folder) {
        (Err(error), Some(folder)) if !out.has_sent && spilling::may_help(&first, &error) => folder,
        (result, _) => return result.map_err(failed),
    };

    // The tasks of the first plan release their memory when they next yield.
    drop(first);
    while memory.upgrade().is_some_and(|memory| memory.reserved() > 0) {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    warnings.drain();
    inner.counters.spilled.fetch_add(1, Ordering::Relaxed);
    let files = folder.files(&inner.sources.shen).await.map_err(failed)?;
    let second = plan(inner, text, caller, &warnings, Some(files)).await?;
    match second.execution.filter(|_| column_types(&second.columns).eq(column_types(&columns))) {
        Some((second, context)) => out.send_all(second, context).await.map_err(failed),
        None => Err(ApiError::new(
            ErrorCode::Unavailable,
            "the columns of a log changed during the query; run it again",
        )),
    }
}

fn column_types(columns: &SchemaRef) -> impl Iterator<Item = &DataType> {
    columns.fields().iter().map(|field| field.data_type())
}

struct RowSender {
    batches: mpsc::Sender<RecordBatch>,
    has_sent: bool,
}

impl RowSender {
    async fn send_all(
        &mut self,
        plan: Arc<dyn ExecutionPlan>,
        context: Arc<TaskContext>,
    ) -> Result<QueryEnd> {
        let mut rows = execute_stream(plan, context)?;
        while let Some(batch) = rows.try_next().await? {
            self.has_sent |= batch.num_rows() > 0;
            if batch.num_rows() > 0 && self.batches.send(batch).await.is_err() {
                return Ok(QueryEnd::Abandoned);
            }
        }
        Ok(QueryEnd::Complete)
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
