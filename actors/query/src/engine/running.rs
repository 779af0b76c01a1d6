//! Runs one query as a task on the engine's threads. The task ends at the deadline, or
//! when the client has left.

use super::admission::QueryPermit;
use super::planning::{PlannedQuery, plan};
use super::threads::QueryThreads;
use super::{EngineContext, QueryText};
use crate::counters::{AtomicQueryCounters, GaugeGuard};
use crate::errors::ErrorTranslator;
use crate::result_stream::{Deadline, ResultStream};
use crate::{QueryWarnings, RunOptions};
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::physical_plan::execute_stream;
use futures::StreamExt;
use pyralog_access::Caller;
use pyralog_model::ApiError;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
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
    inner: &EngineContext,
    text: &QueryText,
    caller: &Caller,
    ResultSenders { schema, batches, warnings }: ResultSenders,
) -> Result<QueryEnd, ApiError> {
    let PlannedQuery { columns, execution } = plan(inner, text, caller, &warnings).await?;
    if schema.send(columns).is_err() {
        return Ok(QueryEnd::Abandoned);
    }
    let Some((plan, context)) = execution else { return Ok(QueryEnd::Complete) };
    let failures = ErrorTranslator::running(&inner.settings);
    let rows = execute_stream(plan, context);
    let mut rows = rows.map_err(|error| failures.to_api_error(&error))?;
    while let Some(batch) = rows.next().await {
        let batch = batch.map_err(|error| failures.to_api_error(&error))?;
        if batch.num_rows() > 0 && batches.send(batch).await.is_err() {
            return Ok(QueryEnd::Abandoned);
        }
    }
    Ok(QueryEnd::Complete)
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
