//! AlterConfigs: replaces all settings of a log. Settings that the request does not name get
//! their defaults. Newer clients use IncrementalAlterConfigs.

use crate::context::KafkaContext;
use crate::handlers::admin::{ErrorMessages, KafkaError, duplicates, error_with_message};
use crate::handlers::configs::{
    AlterableConfig, BROKER, ConfigResource, GROUP, alter_broker, alterable_log, write_alter_result,
};
use crate::handlers::shares;
use crate::kafka_errors::INVALID_REQUEST;
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::wire::{MalformedMessage, WireArray, WireElement, WireReader, WireWriter};

pub(crate) struct AlterConfigsRequest<'a> {
    resources: WireArray<'a, ResourceSettings<'a>>,
    validate_only: bool,
}

struct ResourceSettings<'a> {
    resource: ConfigResource<'a>,
    settings: WireArray<'a, AlterableConfig<'a>>,
}

impl<'a> AlterConfigsRequest<'a> {
    pub(crate) fn read(
        request: &'a KafkaRequest,
    ) -> Result<AlterConfigsRequest<'a>, MalformedMessage> {
        let mut reader = request.reader();
        let resources = WireArray::read(&mut reader, request.version)?;
        Ok(AlterConfigsRequest { resources, validate_only: reader.bool()? })
    }
}

impl<'a> WireElement<'a> for ResourceSettings<'a> {
    fn read(reader: &mut WireReader<'a>, version: i16) -> Result<Self, MalformedMessage> {
        let resource = (reader.i8()?, reader.string()?);
        let settings = WireArray::read(reader, version)?;
        reader.skip_tagged_fields()?;
        Ok(ResourceSettings { resource, settings })
    }
}

/// Alters one resource after the other. Each is altered completely or not at all.
pub(crate) async fn handle(
    context: &KafkaContext,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let body = AlterConfigsRequest::read(request)?;
    let duplicates = duplicates(body.resources.clone().map(|altered| altered.resource));
    let mut messages = ErrorMessages::default();
    let mut out = WireWriter::new(request.is_flexible(), 64 + 2 * request.body.len());
    out.i32(0); // throttle time
    out.count(body.resources.len());
    for ResourceSettings { resource, settings } in body.resources {
        let altered = match duplicates.contains(&resource) {
            true => Err((INVALID_REQUEST, "the request names this more than once".into())),
            false => alter(context, request, resource, settings, body.validate_only).await,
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
    settings: WireArray<'_, AlterableConfig<'_>>,
    validate_only: bool,
) -> Result<(), KafkaError> {
    if resource.0 == BROKER {
        request.authorize_cluster()?;
        return alter_broker(settings);
    } else if resource.0 == GROUP {
        let values = settings.map(|it| Ok((it.key.to_owned(), it.value.map(str::to_owned))));
        return shares::configs::alter(context, request, resource.1, values, true, validate_only)
            .await;
    }
    let (admin, log) = alterable_log(context, request, resource)?;
    if let Some(key) = duplicates(settings.clone().map(|setting| setting.key)).first() {
        return Err((INVALID_REQUEST, format!("'{key}' is set more than once")));
    }
    let settings =
        settings.map(|setting| (setting.key.to_owned(), setting.value.map(str::to_owned)));
    let settings = settings.collect();
    let altered = admin.replace_settings(log.number, settings, validate_only).await;
    altered.map(|_| ()).map_err(error_with_message)
}
