//! Sends the rows of a result, until the client cancels the query, leaves, or loses its rights.

use crate::error::{CANCELLED, LIMIT_EXCEEDED, SqlError, SqlResult};
use crate::rows::{RowEncoder, RowForm};
use crate::wire::Wire;
use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use pyralog_access::{Caller, QuotaKind};
use pyralog_query::{PostgresType, ResultStream};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

/// As in PostgreSQL.
const COLUMNS_MAX: usize = 1_664;

pub(super) struct Client {
    pub(super) wire: Wire,
    pub(super) caller: Caller,
    pub(super) cancelled: watch::Receiver<()>,
    /// When the current statement times out, and its `statement_timeout`.
    pub(super) deadline: Option<(Instant, Duration)>,
}

/// The rows that the client has not got yet.
pub(super) struct OpenResult {
    pub(super) columns: SchemaRef,
    batch: Option<(RowEncoder, Range<usize>)>,
    stream: Option<ResultStream>,
    sent_warnings: Vec<String>,
}

impl OpenResult {
    pub(super) fn of_query(stream: ResultStream) -> OpenResult {
        OpenResult {
            columns: Arc::clone(stream.schema()),
            batch: None,
            stream: Some(stream),
            sent_warnings: Vec::new(),
        }
    }

    pub(super) fn of_batch(batch: &RecordBatch) -> SqlResult<OpenResult> {
        Ok(OpenResult {
            columns: batch.schema(),
            batch: Some((RowEncoder::new(batch)?, 0..batch.num_rows())),
            stream: None,
            sent_warnings: Vec::new(),
        })
    }

    pub(super) fn is_running(&self) -> bool {
        self.stream.is_some()
    }

    /// A client may never ask for the end of the result. A count that grows before the end is not sent again.
    fn send_warnings(&mut self, wire: &mut Wire, is_end: bool) {
        let messages = self.stream.as_ref().map(|it| it.warnings().messages()).unwrap_or_default();
        if is_end || messages.len() > self.sent_warnings.len() {
            let new = messages.iter().filter(|message| !self.sent_warnings.contains(message));
            new.for_each(|message| wire.out.warning(message));
            self.sent_warnings = messages;
        }
    }
}

pub(super) fn column_types(columns: &SchemaRef) -> SqlResult<Arc<[PostgresType]>> {
    if columns.fields().len() > COLUMNS_MAX {
        return Err(SqlError::new(
            LIMIT_EXCEEDED,
            format!("the result has more than {COLUMNS_MAX} columns"),
        ));
    }
    Ok(columns.fields().iter().map(|field| PostgresType::of(field.data_type())).collect())
}

impl Client {
    /// Returns the number of rows. It is less than `rows_max` only at the end of the result.
    pub(super) async fn send_rows(
        &mut self,
        result: &mut OpenResult,
        rows_max: usize,
        mut form: RowForm<'_>,
    ) -> SqlResult<usize> {
        let (mut sent, mut uncharged) = (0, 0);
        while sent < rows_max {
            let Some((encoder, row)) =
                result.batch.as_mut().and_then(|(encoder, rows)| Some((encoder, rows.next()?)))
            else {
                if self.next_batch(result).await? { continue } else { break }
            };
            let start = self.wire.out.bytes.len();
            encoder.write(&mut self.wire.out, row, &mut form)?;
            (sent, uncharged) = (sent + 1, uncharged + self.wire.out.bytes.len() - start);
            if self.wire.needs_flush() {
                self.throttle(std::mem::take(&mut uncharged)).await?;
                self.end_step().await?;
            }
        }
        result.send_warnings(&mut self.wire, false);
        self.throttle(uncharged).await.map(|()| sent)
    }

    /// Returns false at the end of the result.
    async fn next_batch(&mut self, result: &mut OpenResult) -> SqlResult<bool> {
        result.batch = None;
        let Some(stream) = &mut result.stream else { return Ok(false) };
        match self.wait_for(stream.next()).await?.transpose()? {
            Some(batch) => {
                let encoder = RowEncoder::new(&batch)?;
                if encoder.has_zero_byte() {
                    stream.warnings().add("a text has a zero byte, at which psql and other clients cut it; cast it to bytea");
                }
                result.batch = Some((encoder, 0..batch.num_rows()));
            }
            None => {
                result.send_warnings(&mut self.wire, true);
                result.stream = None;
            }
        }
        Ok(result.batch.is_some())
    }

    async fn throttle(&mut self, bytes: usize) -> SqlResult<()> {
        let pause = self.caller.charge(QuotaKind::Consume, bytes);
        self.wait_for(async {
            if !pause.is_zero() {
                tokio::time::sleep(pause).await;
            }
        })
        .await
    }

    /// Bounds the responses in memory, and lets the other tasks of this thread run.
    pub(super) async fn end_step(&mut self) -> SqlResult<()> {
        if self.wire.needs_flush() {
            self.wire.flush().await?;
            tokio::task::yield_now().await;
        }
        tokio::task::consume_budget().await;
        Ok(())
    }

    pub(super) async fn wait_for<T>(&mut self, work: impl Future<Output = T>) -> SqlResult<T> {
        let deadline = self.deadline;
        let timed_out = async move {
            let (at, limit) = deadline?;
            sleep_until(at).await;
            Some(format!("the query ran longer than the requested {limit:?}"))
        };
        tokio::select! {
            biased;
            Ok(()) = self.cancelled.changed() => Err(SqlError::new(CANCELLED, "the client has cancelled the query")),
            error = self.caller.wait_until_revoked(), if self.caller.can_lose_rights() => Err(SqlError::from(error).fatal()),
            Some(message) = timed_out => Err(SqlError::new(CANCELLED, message)),
            done = work => Ok(done),
            error = self.wire.closed() => Err(error),
        }
    }
}
