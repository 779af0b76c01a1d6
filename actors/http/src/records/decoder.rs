//! `decode=true`: gives the values and keys that name a schema as JSON.

use super::consume::consumed_record;
use crate::context::LogContext;
use bytes::Bytes;
use pyralog_api::{ConsumedRecord, Decimal};
use pyralog_model::{ApiError, PartitionId};
use pyralog_schemas::{RegistryState, SchemaPointer, ValueReader};
use pyralog_shen::VisibleRecord;
use std::sync::Arc;

/// It must be created after the read of its records, so that it knows their schemas.
pub struct RecordDecoder {
    values: ValueReader,
    keys: ValueReader,
    state: Arc<RegistryState>,
    key_subject: String,
    has_schema_of_log: bool,
}

impl RecordDecoder {
    /// `None` unless the request asks for it.
    pub async fn new(
        context: &LogContext,
        id: PartitionId,
        is_wanted: bool,
    ) -> Result<Option<RecordDecoder>, ApiError> {
        if !is_wanted {
            return Ok(None);
        }
        let (shen, caller) = (&context.shen, context.caller.clone());
        // Only a value whose schema is missing gets this error.
        let _ = shen.schemas().catch_up().await;
        let (log, registry) = (shen.view().log_by_number(id.log)?, shen.schemas().known());
        let registry = registry.limited_to(move |subject| caller.may_read_schemas(subject));
        Ok(Some(RecordDecoder {
            values: ValueReader::new(registry.for_log(log.name.as_str(), &log.settings, None)),
            state: registry.state(),
            keys: ValueReader::new(registry),
            key_subject: format!("{}-key", log.name),
            has_schema_of_log: log.settings.schema_id().is_some(),
        }))
    }
}

/// The document of a record. `change` gets the record after its decoding.
pub fn document_of(
    decoder: Option<&mut RecordDecoder>,
    id: PartitionId,
    VisibleRecord { offset, scarab_id, mut record }: VisibleRecord,
    change: impl FnOnce(&mut pyralog_model::Record),
) -> ConsumedRecord {
    let (mut decoded, mut decode_error) = (false, None);
    if let Some(decoder) = decoder {
        // A binary key, such as a number, can look like a framing.
        let is_framed = |key: &&Bytes| {
            SchemaPointer::of_record(key, &[])
                .is_some_and(|it| decoder.state.is_in_subject(it, &decoder.key_subject))
        };
        let key = record
            .key
            .as_ref()
            .filter(is_framed)
            .and_then(|key| json_of(&mut decoder.keys, key, &[]).ok());
        let names_schema = |value: &&Bytes| {
            decoder.has_schema_of_log || SchemaPointer::of_record(value, &record.headers).is_some()
        };
        let value = record
            .value
            .as_ref()
            .filter(names_schema)
            .map(|value| json_of(&mut decoder.values, value, &record.headers));
        record.key = key.or(record.key);
        match value {
            Some(Ok(json)) => (record.value, decoded) = (Some(json), true),
            Some(Err(cause)) => decode_error = Some(cause),
            None => {}
        }
    }
    change(&mut record);
    let document =
        consumed_record(id.partition.0, offset, scarab_id.map(|id| Decimal(id.0)), &record);
    ConsumedRecord { decoded, decode_error, ..document }
}

fn json_of(
    reader: &mut ValueReader,
    bytes: &[u8],
    headers: &[pyralog_model::RecordHeader],
) -> Result<Bytes, String> {
    let read = reader.read(bytes, headers).map_err(|error| error.message)?;
    read.json()
        .map(|json| Bytes::copy_from_slice(json.as_bytes()))
        .ok_or_else(|| format!("it is probably {}", read.describe()))
}
