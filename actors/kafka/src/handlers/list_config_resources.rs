//! ListConfigResources (KIP-1142): the logs, nodes and share groups, which are all that has settings. Version 0 lists only subscriptions
//! to the metrics of clients, and there are none.

use crate::context::KafkaContext;
use crate::handlers::configs::{BROKER, GROUP, TOPIC};
use crate::kafka_errors::{NONE, REQUEST_TIMED_OUT, UNSUPPORTED_VERSION};
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::wire::WireWriter;
use pyralog_model::ResourceType;

/// Kafka also has loggers, and metrics of clients.
const KNOWN_TYPES: [i8; 5] = [TOPIC, BROKER, 8, 16, GROUP];

pub(crate) async fn handle(
    context: &KafkaContext,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let types = if request.version >= 1 { request.reader().nullable_bytes()? } else { None };
    let error = match request.authorize_cluster() {
        Err((code, _)) => code,
        Ok(()) if types.into_iter().flatten().all(|it| KNOWN_TYPES.contains(&(*it as i8))) => NONE,
        Ok(()) => UNSUPPORTED_VERSION,
    };
    let directory = context.view().directory();
    let logs =
        directory.logs().filter(|log| request.caller.may_see(ResourceType::Log, log.name.as_str()));
    let logs = logs.map(|log| (TOPIC, log.name.to_string()));
    let nodes = directory.pyramids().map(|node| (BROKER, node.number.0.to_string()));
    let is_wanted = |kind: i8| {
        error == NONE && types.is_some_and(|it| it.is_empty() || it.contains(&(kind as u8)))
    };
    let mut resources = Vec::from_iter(is_wanted(TOPIC).then_some(logs).into_iter().flatten());
    resources.extend(is_wanted(BROKER).then_some(nodes).into_iter().flatten());
    let groups = if is_wanted(GROUP) {
        request.shares(context).list_configured().await
    } else {
        Ok(Vec::new())
    };
    let error = if groups.is_ok() { error } else { REQUEST_TIMED_OUT };
    resources.extend(groups.into_iter().flatten().map(|name| (GROUP, name)));
    let mut out = WireWriter::new(true, 64);
    out.i32(0); // throttle time
    out.error_code(error);
    out.count(resources.len());
    for (kind, name) in resources {
        out.string(&name);
        out.i8(kind);
        out.end_struct();
    }
    out.end_struct();
    Ok(KafkaResponse::written(request, &mut out))
}
