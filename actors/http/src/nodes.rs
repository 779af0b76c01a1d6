//! `/v1/nodes`: list the nodes with the copies that they still make, drain or replace a Pyramid,
//! recover partitions from one, remove one.

use crate::cluster::describe_nodes;
use crate::context::{LogContext, WithLogs};
use crate::error::HttpError;
use crate::groups::forward;
use crate::logs::find_log;
use crate::request::{JsonBody, PathName};
use axum::Json;
use axum::http::Uri;
use axum::response::{IntoResponse, Response};
use pyralog_api::{
    DrainNodeResponse, NodeDescription, NodeList, NodeSummary, OtherCopy, RecoverNodeRequest,
    RecoverNodeResponse, RecoveredPartition, ReplaceNodeRequest, ReplaceNodeResponse,
    SkippedPartition,
};
use pyralog_model::{ErrorCode, NodeNumber};
use pyralog_shen::{ForwardedRequest, RecoverablePartition, ReplicaChange, ReplicaState};

/// `GET /v1/nodes`.
pub async fn list(WithLogs(context): WithLogs) -> Json<NodeList> {
    let changes = context.shen.view().replica_changes();
    let count = |node: u32, nodes: fn(&ReplicaChange) -> &[NodeNumber]| {
        changes.iter().filter(|change| nodes(change).contains(&NodeNumber(node))).count() as u64
    };
    let directory = context.shen.view().directory();
    let summary = |node: NodeDescription| NodeSummary {
        incomplete: count(node.number, |change| &change.incomplete),
        leaving: count(node.number, |change| &change.removing),
        witnessed: directory.witnessed_by(NodeNumber(node.number)).count() as u64,
        rack: node.rack,
        drained: node.drained,
        number: node.number,
        name: node.name,
        role: node.role,
        up: node.up,
        partitions: node.partitions,
    };
    Json(NodeList { nodes: describe_nodes(&context).into_iter().map(summary).collect() })
}

/// `POST /v1/nodes/{name}/drain`: responds when the node is marked. The planner empties it afterwards.
pub async fn drain(
    WithLogs(context): WithLogs,
    PathName(name): PathName,
) -> Result<Json<DrainNodeResponse>, HttpError> {
    let drain = context.shen.admin().drain_node(find_pyramid(&context, &name)?).await?;
    let unmovable = drain.unmovable.into_iter().map(|(log, count)| (log.to_string(), count as u64));
    Ok(Json(DrainNodeResponse {
        partitions: drain.partitions as u64,
        unmovable: unmovable.collect(),
    }))
}

/// `DELETE /v1/nodes/{name}/drain`.
pub async fn cancel_drain(
    WithLogs(context): WithLogs,
    PathName(name): PathName,
) -> Result<Json<NodeList>, HttpError> {
    context.shen.admin().cancel_drain(find_pyramid(&context, &name)?).await?;
    Ok(list(WithLogs(context)).await)
}

/// `POST /v1/nodes/{name}/replace`: responds when the change is decided. The copies are made
/// afterwards.
pub async fn replace(
    WithLogs(context): WithLogs,
    PathName(name): PathName,
    JsonBody(request): JsonBody<ReplaceNodeRequest>,
) -> Result<Json<ReplaceNodeResponse>, HttpError> {
    let (old, new) = (find_node(&context, &name)?, find_node(&context, &request.with)?);
    if old == new {
        return Err(HttpError::invalid("a node cannot replace itself".to_owned()));
    }
    let replacement = context.shen.admin().replace_node(old, new).await?;
    let directory = context.shen.view().directory();
    let skipped = replacement.skipped.into_iter().filter_map(|(id, error)| {
        let log = directory.log_by_number(id.log)?.name.to_string();
        Some(SkippedPartition { log, partition: id.partition.0, reason: error.message })
    });
    Ok(Json(ReplaceNodeResponse {
        copies: replacement.replicas as u64,
        skipped: skipped.collect(),
    }))
}

/// `POST /v1/nodes/{name}/recover`. That node answers, because only it knows its copies.
pub async fn recover(
    WithLogs(context): WithLogs,
    PathName(name): PathName,
    uri: Uri,
    JsonBody(request): JsonBody<RecoverNodeRequest>,
) -> Result<Response, HttpError> {
    let (shen, node) = (&context.shen, find_pyramid(&context, &name)?);
    if node != shen.view().node() {
        if context.is_for_peer {
            return Err(HttpError::invalid(format!("another node has the address of '{name}'")));
        }
        let body = serde_json::to_vec(&request).expect("a request can be encoded").into();
        let request = ForwardedRequest { method: "POST".to_owned(), path: uri.to_string(), body };
        return forward(shen, node, request).await;
    }
    let log = request.log.as_deref().map(|log| find_log(shen, log)).transpose()?;
    let partitions = shen.admin().recoverable_partitions(log.map(|log| log.number)).await?;
    let recovered = request.accept_data_loss && !partitions.is_empty();
    if recovered {
        shen.admin().recover(&partitions).await?;
    }
    let partitions = partitions.into_iter().map(describe_recovered).collect();
    Ok(Json(RecoverNodeResponse { recovered, partitions }).into_response())
}

fn describe_recovered(partition: RecoverablePartition) -> RecoveredPartition {
    let other = |copy: ReplicaState| OtherCopy {
        node: copy.name.0,
        end: copy.end.map(|end| end.0),
        up: copy.up,
    };
    RecoveredPartition {
        log: partition.log.name.as_str().to_owned(),
        partition: partition.partition.partition.0,
        end: partition.end.0,
        was_in_sync: partition.was_in_sync,
        is_ahead_of_leader: partition.is_ahead_of_leader,
        others: partition.others.into_iter().map(other).collect(),
    }
}

/// `DELETE /v1/nodes/{name}`: removes a Pyramid that has stopped and has no partitions.
pub async fn remove(
    WithLogs(context): WithLogs,
    PathName(name): PathName,
) -> Result<Json<NodeList>, HttpError> {
    context.shen.admin().remove_node(find_node(&context, &name)?).await?;
    Ok(list(WithLogs(context)).await)
}

fn find_pyramid(context: &LogContext, name: &str) -> Result<NodeNumber, HttpError> {
    let node = find_node(context, name)?;
    match context.shen.view().directory().pyramids().any(|pyramid| pyramid.number == node) {
        true => Ok(node),
        false => {
            Err(HttpError::invalid(format!("node '{name}' is no Pyramid, so it has no copies")))
        }
    }
}

fn find_node(context: &LogContext, name: &str) -> Result<NodeNumber, HttpError> {
    let directory = context.shen.view().directory();
    let node = directory.nodes().find(|node| node.name.0 == name).map(|node| node.number);
    node.ok_or_else(|| {
        let message = format!("there is no node '{name}'; `pyralog node list` shows all");
        HttpError::new(ErrorCode::RequestInvalid, message)
    })
}
