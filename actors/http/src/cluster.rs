//! `GET /v1/cluster`: all nodes and partitions of the cluster, as this node sees them.
//! The paths below it have the feature level, the settings and the planner.

pub mod activity;
mod warnings;

use crate::backups;
use crate::context::{HttpContext, WithLogs};
use crate::error::HttpError;
use crate::replicas::describe_partition;
use crate::request::JsonBody;
use axum::Json;
use futures::future::OptionFuture;
use pyralog_api::{
    ChangeClusterSettingsRequest, ClusterResponse, ClusterSettingsResponse, LevelResponse,
    NodeDescription, PlannerDescription,
};
use pyralog_directory::{NodeEntry, PropertyChange, Roles};
use pyralog_groups::ClusterGroups;
use pyralog_model::{CLUSTER_NAME, Operation, ResourceType};
use pyralog_query::Queries;
use pyralog_shen::Shen;
use std::time::Duration;

const DAY_MS: i64 = 24 * 60 * 60 * 1_000;

/// `GET /v1/cluster`.
pub async fn describe(context: HttpContext) -> Json<ClusterResponse> {
    let show: fn(&str) -> &str =
        match context.caller.may(Operation::Alter, ResourceType::Cluster, CLUSTER_NAME) {
            true => |cause| cause,
            false => |_| "the cause needs the right to alter the cluster",
        };
    let actor_warnings = context.durable.as_ref().map(|actors| actors.warnings_with(show));
    let actor_warnings = OptionFuture::from(actor_warnings);
    let late_tables = OptionFuture::from(context.queries.as_ref().map(Queries::late_tables));
    let mirror_warnings = OptionFuture::from(context.mirrors.as_ref().map(|it| it.warnings()));
    let share_warnings = OptionFuture::from(context.shares.as_ref().map(|it| it.warnings()));
    let groups = context.groups.as_ref().zip(context.shen.as_ref());
    let groups = groups.map(|(groups, shen)| ClusterGroups::new(groups, shen));
    let group_warnings = OptionFuture::from(groups.as_ref().map(ClusterGroups::warnings));
    let registry_warning = OptionFuture::from(context.registry.as_ref().map(|it| it.warning()));
    let (
        partitions,
        planner,
        backup,
        actor_warnings,
        late_tables,
        mirror_warnings,
        share_warnings,
        group_warnings,
        registry_warning,
        cut_off,
    ) = match &context.shen {
        // The replicas are missing only while the node stops.
        Some(shen) => {
            tokio::join!(
                async { shen.view().replicas(None).await.ok() },
                describe_planner(shen),
                backups::summary(shen),
                actor_warnings,
                late_tables,
                mirror_warnings,
                share_warnings,
                group_warnings,
                registry_warning,
                context.pharaoh.pyramids_cut_off()
            )
        }
        None => Default::default(),
    };
    let warnings =
        |shen: &Shen| warnings::of(&shen.view().directory(), &shen.view().pyramids_down());
    let warnings = context
        .shen
        .iter()
        .map(warnings)
        .chain(actor_warnings)
        .chain(late_tables)
        .chain(mirror_warnings)
        .chain(share_warnings)
        .chain(group_warnings)
        .flatten()
        .chain(registry_warning.flatten());
    let days_left = context
        .access
        .trust()
        .map(|trust| trust.expires_ms().saturating_sub(context.clock.wall().0) / DAY_MS);
    Json(ClusterResponse {
        warnings: warnings
            .chain(warnings::of_cut_links(
                &context.pharaoh.hub().directory(),
                &context.node_info.name,
                &cut_off,
            ))
            .chain(
                days_left.and_then(|days| warnings::of_certificate(&context.node_info.name, days)),
            )
            .collect(),
        cluster: context.pharaoh.hub().directory().cluster().map(|cluster| cluster.to_string()),
        nodes: describe_nodes(&context),
        partitions: partitions.map(|all| all.iter().map(describe_partition).collect()),
        planner,
        backup,
    })
}

/// `GET /v1/cluster/planner`.
pub async fn planner(WithLogs(context): WithLogs) -> Json<PlannerDescription> {
    Json(describe_planner(&context.shen).await.unwrap_or_default())
}

async fn describe_planner(shen: &Shen) -> Option<PlannerDescription> {
    let status = shen.view().planner_status().await?;
    let directory = shen.view().directory();
    let node = status.node.and_then(|node| directory.node(node));
    Some(PlannerDescription { node: node.map(|node| node.name.0.clone()), notes: status.notes })
}

/// `GET /v1/cluster/settings`.
pub async fn settings(WithLogs(context): WithLogs) -> Json<ClusterSettingsResponse> {
    let settings = context.shen.admin().cluster_settings();
    let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    Json(ClusterSettingsResponse {
        repair_after_ms: settings.repair_after.map_or(0, millis),
        auto_balance: settings.auto_balance,
        copy_rate: settings.copy_rate,
    })
}

/// `PATCH /v1/cluster/settings`.
pub async fn change_settings(
    WithLogs(context): WithLogs,
    JsonBody(request): JsonBody<ChangeClusterSettingsRequest>,
) -> Result<Json<ClusterSettingsResponse>, HttpError> {
    let repair_after =
        |millis| PropertyChange::RepairAfter((millis > 0).then(|| Duration::from_millis(millis)));
    let changes = [
        request.repair_after_ms.map(repair_after),
        request.auto_balance.map(PropertyChange::AutoBalance),
        request.copy_rate.map(PropertyChange::CopyRate),
    ];
    let changes: Vec<_> = changes.into_iter().flatten().collect();
    if !changes.is_empty() {
        context.shen.admin().set_properties(changes).await?;
    }
    Ok(settings(WithLogs(context)).await)
}

/// `POST /v1/cluster/level`.
pub async fn raise_level(WithLogs(context): WithLogs) -> Result<Json<LevelResponse>, HttpError> {
    Ok(Json(LevelResponse { feature_level: context.shen.admin().raise_level_to_latest().await?.0 }))
}

/// All nodes, by number.
pub fn describe_nodes(context: &HttpContext) -> Vec<NodeDescription> {
    let directory = context.pharaoh.hub().directory();
    let (states, counts) = (context.pharaoh.node_states(), directory.partition_counts());
    let description = |node: &NodeEntry| {
        let address = |service: &str| node.advertised.get(service).cloned();
        let partitions = counts.get(&node.number).copied().unwrap_or(0);
        NodeDescription {
            number: node.number.0,
            name: node.name.0.clone(),
            role: role_text(node.roles).to_owned(),
            here: node.store == context.node_info.store,
            up: states.get(&node.number).and_then(|state| state.is_up()),
            partitions: node.roles.pyramid.then_some(partitions),
            incarnation: node.incarnation.0,
            kafka: address("kafka"),
            http: address("http"),
            link: address("link"),
            rack: node.rack().map(str::to_owned),
            drained: directory.is_drained(node.number),
        }
    };
    directory.nodes().map(description).collect()
}

fn role_text(roles: Roles) -> &'static str {
    match (roles.obelisk, roles.pyramid) {
        (true, true) => "obelisk,pyramid",
        (true, false) => "obelisk",
        (false, _) => "pyramid",
    }
}
