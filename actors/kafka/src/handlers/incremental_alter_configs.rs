//! IncrementalAlterConfigs: changes those settings of a log or a share group that the request names.

use crate::context::KafkaContext;
use crate::handlers::admin::{ErrorMessages, KafkaError, duplicates, error_with_message};
use crate::handlers::configs::{
    AlterableConfig, BROKER, ConfigResource, GROUP, alter_broker, alterable_log, is_list,
    write_alter_result,
};
use crate::handlers::shares;
use crate::kafka_errors::{INVALID_CONFIG, INVALID_REQUEST};
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::wire::{MalformedMessage, WireArray, WireElement, WireReader, WireWriter};
use pyralog_model::LogSettings;

/// Kafka's codes of operations on a setting.
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

pub(crate) struct IncrementalAlterConfigsRequest<'a> {
    resources: WireArray<'a, ResourceChanges<'a>>,
    validate_only: bool,
}

struct ResourceChanges<'a> {
    resource: ConfigResource<'a>,
    changes: WireArray<'a, SettingChange<'a>>,
}

#[derive(Clone, Copy)]
struct SettingChange<'a> {
    key: &'a str,
    operation: i8,
    value: Option<&'a str>,
}

impl<'a> IncrementalAlterConfigsRequest<'a> {
    pub(crate) fn read(
        request: &'a KafkaRequest,
    ) -> Result<IncrementalAlterConfigsRequest<'a>, MalformedMessage> {
        let mut reader = request.reader();
        let resources = WireArray::read(&mut reader, request.version)?;
        Ok(IncrementalAlterConfigsRequest { resources, validate_only: reader.bool()? })
    }
}

impl<'a> WireElement<'a> for ResourceChanges<'a> {
    fn read(reader: &mut WireReader<'a>, version: i16) -> Result<Self, MalformedMessage> {
        let resource = (reader.i8()?, reader.string()?);
        let changes = WireArray::read(reader, version)?;
        reader.skip_tagged_fields()?;
        Ok(ResourceChanges { resource, changes })
    }
}

impl<'a> WireElement<'a> for SettingChange<'a> {
    fn read(reader: &mut WireReader<'a>, _: i16) -> Result<Self, MalformedMessage> {
        let (key, operation) = (reader.string()?, reader.i8()?);
        let change = SettingChange { key, operation, value: reader.nullable_string()? };
        reader.skip_tagged_fields()?;
        Ok(change)
    }
}

/// Alters one resource after the other. Each is altered completely or not at all.
pub(crate) async fn handle(
    context: &KafkaContext,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let body = IncrementalAlterConfigsRequest::read(request)?;
    let duplicates = duplicates(body.resources.clone().map(|altered| altered.resource));
    let mut messages = ErrorMessages::default();
    let mut out = WireWriter::new(request.is_flexible(), 64 + 2 * request.body.len());
    out.i32(0); // throttle time
    out.count(body.resources.len());
    for ResourceChanges { resource, changes } in body.resources {
        let altered = match duplicates.contains(&resource) {
            true => Err((INVALID_REQUEST, "the request names this more than once".into())),
            false => alter(context, request, resource, changes, body.validate_only).await,
        };
        write_alter_result(resource, messages.code_and_message(altered), &mut out);
    }
    out.end_struct();
    Ok(KafkaResponse::written(request, &mut out))
}

async fn alter(
    context: &KafkaContext,
    request: &KafkaRequest,
    resource: ConfigResource<'_>,
    changes: WireArray<'_, SettingChange<'_>>,
    validate_only: bool,
) -> Result<(), KafkaError> {
    if resource.0 == BROKER {
        request.authorize_cluster()?;
        let setting = |SettingChange { key, operation, value }| AlterableConfig {
            key,
            value: (operation != DELETE).then(|| value.unwrap_or_default()),
        };
        return alter_broker(changes.map(setting));
    }
    let check_keys = || match duplicates(changes.clone().map(|change| change.key)).first() {
        Some(key) => Err((INVALID_REQUEST, format!("'{key}' is changed more than once"))),
        None => Ok(()),
    };
    if resource.0 == GROUP {
        check_keys()?;
        let values = changes.map(|change| match change.operation {
            APPEND | SUBTRACT => {
                Err((INVALID_CONFIG, "no setting of a share group is a list".to_owned()))
            }
            _ => new_value(&LogSettings::default(), change),
        });
        return shares::configs::alter(context, request, resource.1, values, false, validate_only)
            .await;
    }
    let (admin, log) = alterable_log(context, request, resource)?;
    check_keys()?;
    // As in Kafka, a setting that does not exist can be deleted.
    let changes =
        changes.filter(|change| change.operation != DELETE || LogSettings::is_key(change.key));
    let values = changes.map(|change| new_value(&log.settings, change));
    let values = values.collect::<Result<_, _>>()?;
    let altered = admin.alter_settings(log.number, values, validate_only).await;
    altered.map(|_| ()).map_err(error_with_message)
}

/// The key and the new value of a setting; `None` restores the default.
fn new_value(
    present: &LogSettings,
    SettingChange { key, operation, value }: SettingChange<'_>,
) -> Result<(String, Option<String>), KafkaError> {
    let value = || match value {
        Some(value) => Ok(value.to_owned()),
        None => Err((INVALID_CONFIG, format!("'{key}' has no value"))),
    };
    let new_value = match operation {
        SET => Some(value()?),
        DELETE => None,
        operation @ (APPEND | SUBTRACT) => {
            if !is_list(key) {
                let message =
                    format!("'{key}' is not a list: set it instead of appending or subtracting");
                return Err((INVALID_CONFIG, message));
            }
            let rows = present.rows();
            let shown = rows.iter().find(|row| row.key == key).map(|row| &row.value);
            let list = present.given.get(key).or(shown).map_or("", String::as_str);
            Some(changed_list(list, &value()?, operation == APPEND))
        }
        other => return Err((INVALID_REQUEST, format!("there is no operation {other}"))),
    };
    Ok((key.to_owned(), new_value))
}

/// Adds elements to a comma-separated list, or removes them.
fn changed_list<'a>(list: &'a str, elements: &'a str, append: bool) -> String {
    let split = |text| str::split(text, ',').map(str::trim).filter(|element| !element.is_empty());
    let (present, elements): (Vec<&str>, Vec<&str>) =
        (split(list).collect(), split(elements).collect());
    let mut changed = present.clone();
    match append {
        true => changed.extend(elements.iter().filter(|new| !present.contains(new))),
        false => changed.retain(|old| !elements.contains(old)),
    }
    changed.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_grow_and_shrink() {
        assert_eq!(changed_list("delete", "compact, delete", true), "delete,compact");
        assert_eq!(changed_list("delete,compact", " compact", false), "delete");
        assert_eq!(changed_list("delete", "compact", false), "delete");
        assert_eq!(changed_list("delete", "delete", false), "");
        assert_eq!(changed_list("", "compact", true), "compact");
    }
}
