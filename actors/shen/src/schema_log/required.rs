//! The setting `pyralog.schema.required`: each value must name a schema of the subject `LOG-value`. No value is decoded.

use super::SchemaLog;
use crate::view::LogMetadata;
use bytes::Bytes;
use pyralog_model::{ApiError, BatchHeader, BatchValues, Compression, ErrorCode, RecordHeader};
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
        let is_unknown =
            |id| !self.known().state().is_in_subject(SchemaPointer::Id(id), &subject_of(log));
        if log.settings.schema_id().is_some_and(is_unknown) {
            self.catch_up_for_check().await?;
        }
        let (batches, of_log) = (batches.to_vec(), self.schema_of_log(log));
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
            self.catch_up_for_check().await?;
        }
        first_unknown().map_or(Ok(()), |pointer| Err(other_schema(log, *pointer)))
    }

    fn schema_of_log(&self, log: &LogMetadata) -> Option<(i32, bool)> {
        log.settings.schema_id().map(|id| (id, self.known().is_protobuf(id)))
    }

    /// Comes before a refusal by `check_known`, which is only final after it.
    ///
    /// # Errors
    /// `unavailable`.
    pub async fn catch_up_for_check(&self) -> Result<(), ApiError> {
        self.current().await.map(drop).map_err(|error| {
            ApiError::new(
                ErrorCode::Unavailable,
                format!("the schema of a value cannot be checked now: {error}"),
            )
        })
    }

    /// Like the check of an append, for one value and with the schemas that are known now.
    ///
    /// # Errors
    /// `schema-required`.
    pub fn check_known(
        &self,
        log: &LogMetadata,
        value: Option<&[u8]>,
        headers: impl Iterator<Item = RecordHeader>,
    ) -> Result<(), ApiError> {
        let Some(value) = value.filter(|_| log.settings.requires_schemas()) else { return Ok(()) };
        let pointer = SchemaPointer::of_value_in_log(
            value,
            SchemaPointer::header_among(&Vec::from_iter(headers)),
            self.schema_of_log(log),
        );
        let pointer = pointer.ok_or_else(|| refusal(log, "the value names no schema"))?;
        match self.known().state().is_in_subject(pointer, &subject_of(log)) {
            true => Ok(()),
            false => Err(other_schema(log, pointer)),
        }
    }
}

fn pointers_in(
    batches: &[(BatchHeader, Bytes)],
    of_log: Option<(i32, bool)>,
) -> Result<BTreeSet<SchemaPointer>, String> {
    let (mut pointers, mut previous) = (BTreeSet::new(), None);
    for (header, batch) in batches {
        let values = BatchValues::of(header, batch).map_err(|error| error.to_string())?;
        for (index, record) in values.with_header(SchemaPointer::HEADER).enumerate() {
            let (Some(value), header) = record.map_err(|error| error.to_string())? else {
                continue;
            };
            let pointer = SchemaPointer::of_value_in_log(value, header, of_log);
            let pointer = pointer.ok_or_else(|| format!("record {index} of a batch names no schema; use a serializer of a schema registry"))?;
            if previous.replace(pointer) != Some(pointer) {
                pointers.insert(pointer);
            }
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

fn other_schema(log: &LogMetadata, pointer: SchemaPointer) -> ApiError {
    refusal(log, &format!("a value names the schema {pointer}, which is not in it"))
}

fn refusal(log: &LogMetadata, cause: &str) -> ApiError {
    ApiError::new(
        ErrorCode::SchemaRequired,
        format!("log '{0}' requires a schema of the subject '{0}-value', but {cause}", log.name),
    )
}
