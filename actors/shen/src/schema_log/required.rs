//! The setting `pyralog.schema.required`: each value must name a schema of the subject `LOG-value`. No value is decoded.

use super::SchemaLog;
use crate::view::LogMetadata;
use bytes::Bytes;
use pyralog_model::{
    ApiError, BATCH_RECORDS_BYTES_MAX, BatchHeader, Compression, ErrorCode, RecordHeader,
    decode_records,
};
use pyralog_schemas::SchemaPointer;
use std::collections::BTreeSet;

/// Larger or compressed batches are read on another thread.
const QUICK_BYTES_MAX: usize = 1 << 20;
/// The most schemas in one append.
const SCHEMAS_MAX: usize = 10_000;

impl SchemaLog {
    /// Refuses batches with a value that the log does not accept. Tombstones pass.
    ///
    /// # Errors
    /// `schema-required`; `unavailable` if an unknown schema may have been registered.
    pub(crate) async fn check_batches(
        &self,
        log: &LogMetadata,
        batches: &[(BatchHeader, Bytes)],
    ) -> Result<(), ApiError> {
        let is_quick =
            batches.iter().all(|(header, _)| header.compression() == Ok(Compression::None))
                && batches.iter().map(|(_, batch)| batch.len()).sum::<usize>() <= QUICK_BYTES_MAX;
        let (batches, of_log) = (batches.to_vec(), log.settings.schema_id().map(SchemaPointer::Id));
        let collect = move || pointers_in(&batches, of_log);
        let pointers = match is_quick {
            true => collect(),
            false => tokio::task::spawn_blocking(collect)
                .await
                .map_err(|_| ApiError::unavailable("the node"))?,
        };
        let (pointers, subject) =
            (pointers.map_err(|cause| refusal(log, &cause))?, subject_of(log));
        let first_unknown = || {
            let state = self.known().state();
            pointers.iter().find(|pointer| !state.is_in_subject(**pointer, &subject))
        };
        if first_unknown().is_some() {
            let unavailable =
                |error| format!("the schema of a value cannot be checked now: {error}");
            self.current()
                .await
                .map_err(|error| ApiError::new(ErrorCode::Unavailable, unavailable(error)))?;
        }
        first_unknown().map_or(Ok(()), |pointer| {
            Err(refusal(log, &format!("a value names the schema {pointer}, which is not in it")))
        })
    }

    /// Like the check of an append, for one value and with the schemas that are known now.
    ///
    /// # Errors
    /// `schema-required` if the value names no schema. `schema-not-found` if a later call may know its schema.
    pub fn check_known(
        &self,
        log: &LogMetadata,
        value: Option<&[u8]>,
        headers: impl Iterator<Item = RecordHeader>,
    ) -> Result<(), ApiError> {
        let Some(value) = value.filter(|_| log.settings.requires_schemas()) else { return Ok(()) };
        let pointer = SchemaPointer::of_record(value, &Vec::from_iter(headers))
            .or(log.settings.schema_id().map(SchemaPointer::Id));
        let pointer = pointer.ok_or_else(|| refusal(log, "the value names no schema"))?;
        match self.known().state().is_in_subject(pointer, &subject_of(log)) {
            true => Ok(()),
            false => Err(ApiError {
                code: ErrorCode::SchemaNotFound,
                ..refusal(log, &format!("the schema {pointer} is not known in it"))
            }),
        }
    }
}

fn pointers_in(
    batches: &[(BatchHeader, Bytes)],
    of_log: Option<SchemaPointer>,
) -> Result<BTreeSet<SchemaPointer>, String> {
    let mut pointers = BTreeSet::new();
    for (header, batch) in batches {
        let records = decode_records(header, batch, BATCH_RECORDS_BYTES_MAX)
            .map_err(|error| error.to_string())?;
        for (index, record) in records.enumerate() {
            let record = record.map_err(|error| error.to_string())?;
            let Some(value) = &record.value else { continue };
            let pointer = SchemaPointer::of_record(value, &record.headers).or(of_log);
            pointers.insert(pointer.ok_or_else(|| format!("record {index} of a batch names no schema; use a serializer of a schema registry"))?);
            if pointers.len() > SCHEMAS_MAX {
                return Err(format!("a batch names more than {SCHEMAS_MAX} schemas"));
            }
        }
    }
    Ok(pointers)
}

fn subject_of(log: &LogMetadata) -> String {
    format!("{}-value", log.name)
}

fn refusal(log: &LogMetadata, cause: &str) -> ApiError {
    ApiError::new(
        ErrorCode::SchemaRequired,
        format!("log '{0}' requires a schema of the subject '{0}-value', but {cause}", log.name),
    )
}
