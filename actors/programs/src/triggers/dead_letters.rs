//! The log `LOG.dead`, which gets the records that a trigger skips.

use crate::effects::records::check_output;
use crate::execution::Halt;
use crate::output::shortened;
use crate::services::{NodeServices, run_on};
use bytes::Bytes;
use pyralog_directory::FeatureLevel;
use pyralog_durable::{ActorOutput, TimedOutput};
use pyralog_model::{ApiError, ErrorCode, LOG_BATCH_BYTES_MAX, LogName, Record};
use pyralog_shen::{CreateLog, Shen};

const HEADER_BYTES_MAX: usize = 1_000;
/// The values to which `max.message.bytes` is raised. The first needs no higher feature level.
const RAISED_BATCH_BYTES: [u32; 2] = [16_000_000, LOG_BATCH_BYTES_MAX];

/// The copy of a faulty record, with its place and its fault as headers. Makes sure that the
/// dead-letter log of `input` exists and accepts it.
pub async fn prepare(
    services: &NodeServices,
    input: &str,
    record: Record,
    source: &str,
    halt: &Halt,
) -> Result<TimedOutput, ApiError> {
    let fault = shortened(&halt.to_string(), HEADER_BYTES_MAX);
    let added = [("pyralog.source", source.to_owned()), ("pyralog.fault", fault)];
    let added = added.map(|(name, value)| (name.to_owned(), Some(Bytes::from(value))));
    let headers = record.headers.into_iter().map(|it| (it.key, it.value)).chain(added).collect();
    let log = format!("{input}.dead");
    let output = ActorOutput {
        log: log.clone(),
        partition: None,
        key: record.key,
        value: record.value,
        headers,
    };
    let letter = TimedOutput { output, timestamp: Some(record.timestamp) };
    if services.shen.view().log(&log).is_none() {
        run_on(&services.main, create(services.shen.clone(), log.clone())).await?;
    }
    // Skipping a record must not raise the feature level, which the second value would do.
    let steps = if services.shen.view().directory().level() > FeatureLevel::FIRST { 2 } else { 1 };
    for bytes in RAISED_BATCH_BYTES.into_iter().take(steps) {
        if check_output(services, &letter)
            .is_err_and(|error| error.code == ErrorCode::RecordTooLarge)
        {
            run_on(&services.main, raise_limit(services.shen.clone(), log.clone(), bytes)).await?;
        }
    }
    check_output(services, &letter).map(|()| letter)
}

async fn create(shen: Shen, name: String) -> Result<(), ApiError> {
    let invalid = |error| ApiError::new(ErrorCode::LogNameInvalid, format!("{error}"));
    let create = CreateLog {
        name: LogName::for_user(&name).map_err(invalid)?,
        partitions: Some(1),
        replication_factor: None,
        settings: Vec::new(),
        schema: None,
        validate_only: false,
    };
    match shen.admin().create_log(create).await {
        // The trigger of another partition has just created the log.
        Err(error) if error.code == ErrorCode::LogExists => Ok(()),
        created => created.map(drop),
    }
}

/// Raises `max.message.bytes` of the dead-letter log, unless a user has set it.
async fn raise_limit(shen: Shen, name: String, bytes: u32) -> Result<(), ApiError> {
    let Some(log) = shen.view().log(&name) else { return Ok(()) };
    let present = log.settings.max_message_bytes;
    let is_default = present == shen.view().settings().log_settings.max_message_bytes;
    if present < bytes && (is_default || RAISED_BATCH_BYTES.contains(&present)) {
        let change = ("max.message.bytes".to_owned(), Some(bytes.to_string()));
        shen.admin().alter_settings(log.number, vec![change], false).await?;
    }
    Ok(())
}
