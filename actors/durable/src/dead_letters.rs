//! The logs that get what has caused a fault: `actors.dead` for messages, and `LOG.dead` for the records that
//! a trigger or a subscription skips.

use crate::{ActorIdentity, ActorOutput, DurableActors, HttpResult, RecordCall, TimedOutput};
use bytes::Bytes;
use pyralog_directory::FeatureLevel;
use pyralog_model::{
    ACTORS_DEAD_LOG, ApiError, BatchBuilder, ErrorCode, HASHED_PRODUCER_ID_MIN,
    LOG_BATCH_BYTES_MAX, LogName, PartitionId, Record, partition_of, split_produced_batches,
};
use pyralog_shen::{CreateLog, Shen};
use twox_hash::XxHash3_64;

/// The header with the place of a skipped record: `TRIGGER:PARTITION:OFFSET`.
pub(crate) const SOURCE_HEADER: &str = "pyralog.source";
pub(crate) const FAULT_HEADER: &str = "pyralog.fault";
const FAULT_BYTES_MAX: usize = 1_000;
/// The values to which `max.message.bytes` is raised. The first needs no higher feature level.
const RAISED_BATCH_BYTES: [u32; 2] = [16_000_000, LOG_BATCH_BYTES_MAX];

/// The dead-letter log of the triggers and subscriptions of a log.
pub(crate) fn dead_log_of(log: &str) -> String {
    format!("{log}.dead")
}

fn header(name: &str, value: impl Into<Bytes>) -> (String, Option<Bytes>) {
    (name.to_owned(), Some(value.into()))
}

fn fault_header(fault: &str) -> (String, Option<Bytes>) {
    header(FAULT_HEADER, shortened(fault, FAULT_BYTES_MAX))
}

/// The text, or its beginning and an ellipsis.
pub fn shortened(text: &str, bytes_max: usize) -> String {
    let end = text.floor_char_boundary(bytes_max);
    format!("{}{}", &text[..end], if end < text.len() { "…" } else { "" })
}

impl DurableActors {
    /// The copy of a faulty record of the log `input`, with its place and its fault as headers. Makes sure that
    /// the dead-letter log exists and accepts it.
    ///
    /// # Errors
    /// The log cannot be created, or refuses the record.
    pub async fn dead_record(
        &self,
        input: &str,
        record: Record,
        source: &str,
        fault: &str,
    ) -> Result<TimedOutput, ApiError> {
        let added = [header(SOURCE_HEADER, source.to_owned()), fault_header(fault)];
        let headers =
            record.headers.into_iter().map(|it| (it.key, it.value)).chain(added).collect();
        let output = ActorOutput {
            log: dead_log_of(input),
            partition: None,
            key: record.key,
            value: record.value,
            headers,
        };
        self.prepare_log_for(&output).await?;
        self.0.shen.admin().add_source(&output.log, input).await?;
        Ok(TimedOutput { output, timestamp: Some(record.timestamp) })
    }

    /// Appends a result of `dead_record` that is too large for a commit, and returns when it is durable. `call`
    /// identifies the skipped record, so a repeat after a crash appends nothing.
    ///
    /// # Errors
    /// The log refuses the record, or is unavailable.
    pub async fn append_dead_record(
        &self,
        TimedOutput { output, timestamp }: TimedOutput,
        call: RecordCall,
    ) -> Result<(), ApiError> {
        let (log, records) = (output.check(&self.0.shen)?, self.0.shen.records());
        // After a loss of records, another record can have the same position.
        let value = XxHash3_64::oneshot(output.value.as_deref().unwrap_or_default());
        let parts = [call.source, call.position, value].map(u64::to_le_bytes);
        let session =
            HASHED_PRODUCER_ID_MIN | (XxHash3_64::oneshot(parts.as_flattened()) >> 2) as i64;
        // A replay finds the letters of one record only within a partition.
        let source = output.headers.iter().rfind(|(name, _)| name == SOURCE_HEADER);
        let key = output.key.as_deref().or_else(|| source?.1.as_deref());
        let partition = partition_of(key.unwrap_or_default(), log.partitions);
        let id = PartitionId::new(log.number.0, partition);
        let headers: Vec<_> =
            output.headers.iter().map(|(name, value)| (name.as_str(), value.as_deref())).collect();
        let timestamp = timestamp.unwrap_or_else(|| self.0.clock.wall().0);
        let append = async |session: Option<i64>| {
            let mut batch = BatchBuilder::new();
            batch.push(timestamp, output.key.as_deref(), output.value.as_deref(), &headers);
            let batch = match session {
                Some(session) => batch.finish_for(session, 0, 0),
                None => batch.finish(),
            };
            let batches = split_produced_batches(batch.expect("it has a record"));
            records.append(id, batches.expect("the builder makes valid batches")).await?.await
        };
        let stored = append(Some(session)).await?.base_offset;
        // A trigger that was deleted and deployed again can repeat a letter that the log has deleted.
        match stored < records.offsets(&[id]).await.remove(0)?.log_start {
            true => append(None).await.map(drop),
            false => Ok(()),
        }
    }

    /// As `dead_record`, for a message. Its key is its actor.
    pub(crate) async fn dead_message(
        &self,
        actor: &ActorIdentity,
        command: Vec<u8>,
        response: Option<&HttpResult>,
        fault: &str,
    ) -> Result<ActorOutput, ApiError> {
        let mut output =
            ActorOutput::new(ACTORS_DEAD_LOG, Some(actor.as_str().as_bytes()), command);
        output.headers.push(fault_header(fault));
        match response {
            Some(Ok(response)) => output.headers.extend([
                header("pyralog.status", response.status.to_string()),
                header("pyralog.response", response.body.clone()),
            ]),
            Some(Err(failure)) => {
                output.headers.push(header("pyralog.response", failure.0.clone()))
            }
            None => {}
        }
        self.prepare_log_for(&output).await.map(|()| output)
    }

    async fn prepare_log_for(&self, output: &ActorOutput) -> Result<(), ApiError> {
        let shen = &self.0.shen;
        if shen.view().log(&output.log).is_none() {
            create(shen, &output.log).await?;
        }
        // Skipping a record must not raise the feature level, which the second value would do.
        let steps = if shen.view().directory().level() > FeatureLevel::FIRST { 2 } else { 1 };
        for bytes in RAISED_BATCH_BYTES.into_iter().take(steps) {
            if self.check_output(output).is_err_and(|error| error.code == ErrorCode::RecordTooLarge)
            {
                raise_limit(shen, &output.log, bytes).await?;
            }
        }
        self.check_output(output)
    }
}

async fn create(shen: &Shen, name: &str) -> Result<(), ApiError> {
    let invalid = |error| ApiError::new(ErrorCode::LogNameInvalid, format!("{error}"));
    let create = CreateLog {
        name: LogName::for_user(name).map_err(invalid)?,
        partitions: Some(1),
        replication_factor: None,
        settings: Vec::new(),
        schema: None,
        validate_only: false,
    };
    match shen.admin().create_log(create).await {
        // Another shard has just created the log.
        Err(error) if error.code == ErrorCode::LogExists => Ok(()),
        created => created.map(drop),
    }
}

/// Raises `max.message.bytes` of the dead-letter log, unless a user has set it.
async fn raise_limit(shen: &Shen, name: &str, bytes: u32) -> Result<(), ApiError> {
    let Some(log) = shen.view().log(name) else { return Ok(()) };
    let current = log.settings.max_message_bytes;
    let is_default = current == shen.view().settings().log_settings.max_message_bytes;
    if current < bytes && (is_default || RAISED_BATCH_BYTES.contains(&current)) {
        let change = ("max.message.bytes".to_owned(), Some(bytes.to_string()));
        shen.admin().alter_settings(log.number, vec![change], false).await?;
    }
    Ok(())
}
