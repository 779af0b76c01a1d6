//! The paths of the server, each with the permission that it needs.

use crate::admission::admit;
use crate::context::HttpContext;
use crate::error::HttpError;
use crate::groups::shares;
use crate::permission::{Permission, check_permission};
use crate::registry::{schemas, settings};
use crate::{
    actors, backups, cluster, console, counters, groups, health, ids, leases, logs, metrics,
    mirrors, nodes, obelisks, programs, records, registry, revocations, rules, sql, status,
    triggers, users,
};
use axum::extract::DefaultBodyLimit;
use axum::http::{Method, StatusCode, Uri};
use axum::middleware::from_fn_with_state;
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, delete, get, patch, post, put};
use axum::{Extension, Router};
use pyralog_access::Caller;
use pyralog_model::{Operation, ResourceType};
use pyralog_shares::LockOutcome;

type Route = (&'static str, MethodRouter<HttpContext>, Permission);

#[rustfmt::skip]
fn routes(context: &HttpContext) -> Vec<Route> {
    use Operation::{Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
    use Permission::{List, Login, Management, OnAny, OnBody, OnCluster, OnName, Public, Registry};
    use ResourceType::{Actor, Counter, Group, Lease, Log, Program};

    // The coordinator of a group trusts this node, so all checks come before the forwarding.
    let forwarded = |handler: MethodRouter<HttpContext>| {
        handler.route_layer(from_fn_with_state(context.clone(), groups::forward_to_coordinator))
    };
    let describe_group = forwarded(get(groups::describe))
        .route_layer(from_fn_with_state(context.clone(), groups::hide_logs));
    let reset_offsets = forwarded(post(groups::reset_offsets))
        .route_layer(from_fn_with_state(context.clone(), groups::check_log_of_reset));
    vec![
        ("/", get(console::file), Public),
        ("/console/{file}", get(console::file), Public),
        ("/livez", get(health::live), Public),
        ("/readyz", get(health::ready), Public),
        ("/startupz", get(health::started), Public),
        ("/metrics", get(metrics::metrics), OnCluster(Describe)),
        ("/v1/status", get(status::status), OnCluster(Describe)),
        ("/v1/cluster", get(cluster::describe), OnCluster(Describe)),
        ("/v1/cluster/activity", get(cluster::activity::of_cluster), OnCluster(Describe)),
        ("/v1/cluster/level", post(cluster::raise_level), OnCluster(Alter)),
        ("/v1/cluster/planner", get(cluster::planner), OnCluster(Describe)),
        ("/v1/cluster/settings", get(cluster::settings), OnCluster(Describe)),
        ("/v1/cluster/settings", patch(cluster::change_settings), OnCluster(Alter)),
        ("/v1/login", get(users::describe_login), Login),
        ("/v1/tokens", post(users::issue_token), Login),
        ("/v1/users", get(users::list), Management(Describe)),
        ("/v1/users/{name}", post(users::create), Management(Alter)),
        ("/v1/users/{name}", delete(users::delete), Management(Alter)),
        ("/v1/users/{name}/password", post(users::set_password), Management(Alter)),
        ("/v1/rules", get(rules::list), Management(Describe)),
        ("/v1/rules", post(rules::change), Management(Alter)),
        ("/v1/revocations", get(revocations::list), Management(Describe)),
        ("/v1/revocations", post(revocations::add), Management(Alter)),
        ("/v1/quotas", get(rules::quotas), Management(DescribeConfigs)),
        ("/v1/quotas", post(rules::set_quota), Management(AlterConfigs)),
        ("/v1/logs", get(logs::list), List),
        ("/v1/logs", post(logs::create), OnBody),
        ("/v1/logs/{name}", get(logs::describe), OnName(Describe, Log)),
        ("/v1/logs/{name}", patch(logs::alter), OnBody),
        ("/v1/logs/{name}", delete(logs::delete), OnName(Delete, Log)),
        ("/v1/logs/{name}/records", get(records::consume), OnName(Read, Log)),
        ("/v1/logs/{name}/records", post(records::produce), OnName(Write, Log)),
        ("/v1/logs/{name}/page", get(records::page), OnName(Read, Log)),
        ("/v1/logs/{name}/keys/", get(records::find), OnName(Read, Log)),
        ("/v1/logs/{name}/keys/{*key}", get(records::find), OnName(Read, Log)),
        ("/v1/logs/{name}/backup/verify", post(backups::verify), OnCluster(Alter)),
        ("/v1/logs/{name}/backup/cut", post(backups::cut), OnCluster(Alter)),
        ("/v1/logs/{name}/restore", post(backups::restore_log), OnCluster(Alter)),
        ("/v1/mirrors", get(mirrors::list), OnCluster(Describe)),
        ("/v1/mirrors", post(mirrors::create), OnCluster(Alter)),
        ("/v1/mirrors/{name}", get(mirrors::status), OnCluster(Describe)),
        ("/v1/mirrors/{name}", delete(mirrors::delete), OnCluster(Alter)),
        ("/v1/mirrors/{name}/pause", post(mirrors::pause), OnCluster(Alter)),
        ("/v1/mirrors/{name}/resume", post(mirrors::resume), OnCluster(Alter)),
        ("/v1/mirrors/{name}/promote", post(mirrors::promote), OnCluster(Alter)),
        ("/v1/mirrors/{name}/verify", post(mirrors::verify), OnCluster(Alter)),
        ("/v1/backup", get(backups::status), OnCluster(Describe)),
        ("/v1/backup/clusters", get(backups::list), OnCluster(Describe)),
        ("/v1/backup/upload", post(backups::upload), OnCluster(Alter)),
        ("/v1/backup/reset", post(backups::reset), OnCluster(Alter)),
        ("/v1/backup/restore", post(backups::restore_cluster), OnCluster(Alter)),
        ("/v1/ids", post(ids::ids), Login),
        ("/v1/lanes", get(ids::lanes), OnCluster(Describe)),
        ("/v1/timestamps/unique", post(ids::unique_timestamp), Login),
        ("/v1/timestamps/causal", post(ids::causal_timestamp), Login),
        ("/v1/timestamps/strict", post(ids::strict_timestamps), Login),
        ("/v1/transactions", post(ids::transaction_id), Login),
        ("/v1/leases", get(leases::list), List),
        ("/v1/leases/{name}", get(leases::describe), OnName(Describe, Lease)),
        ("/v1/leases/{name}/acquire", post(leases::acquire), OnName(Write, Lease)),
        ("/v1/leases/{name}/renew", post(leases::renew), OnName(Write, Lease)),
        ("/v1/leases/{name}/release", post(leases::release), OnName(Write, Lease)),
        ("/v1/nodes", get(nodes::list), OnCluster(Describe)),
        ("/v1/nodes/{name}", delete(nodes::remove), OnCluster(Alter)),
        ("/v1/nodes/{name}/drain", post(nodes::drain), OnCluster(Alter)),
        ("/v1/nodes/{name}/drain", delete(nodes::cancel_drain), OnCluster(Alter)),
        ("/v1/nodes/{name}/replace", post(nodes::replace), OnCluster(Alter)),
        ("/v1/nodes/{name}/recover", post(nodes::recover), OnCluster(Alter)),
        ("/v1/obelisks", get(obelisks::list), OnCluster(Describe)),
        ("/v1/obelisks/{name}", post(obelisks::add), OnCluster(Alter)),
        ("/v1/obelisks/{name}", delete(obelisks::remove), OnCluster(Alter)),
        ("/v1/counters", get(counters::list), List),
        ("/v1/counters", post(counters::create), OnBody),
        ("/v1/counters/{name}", get(counters::describe), OnName(Describe, Counter)),
        ("/v1/counters/{name}", post(counters::next_values), OnName(Write, Counter)),
        ("/v1/counters/{name}/raise", post(counters::raise), OnName(Alter, Counter)),
        ("/v1/sql", post(sql::run), Login),
        ("/v1/groups", get(groups::list), List),
        ("/v1/groups/{name}", describe_group, OnName(Describe, Group)),
        ("/v1/groups/{name}", forwarded(delete(groups::delete)), OnName(Delete, Group)),
        ("/v1/groups/{name}/offsets", reset_offsets, OnName(Read, Group)),
        ("/v1/groups/{name}", put(shares::create), OnName(Read, Group)),
        ("/v1/groups/{name}", patch(shares::alter), OnName(AlterConfigs, Group)),
        ("/v1/groups/{name}/take", post(shares::take), OnName(Read, Group)),
        ("/v1/groups/{name}/accept", shares::acknowledge(LockOutcome::Accept), OnName(Read, Group)),
        ("/v1/groups/{name}/release", shares::acknowledge(LockOutcome::Release(None)), OnName(Read, Group)),
        ("/v1/groups/{name}/reject", shares::acknowledge(LockOutcome::Reject), OnName(Read, Group)),
        ("/v1/groups/{name}/renew", shares::acknowledge(LockOutcome::Renew), OnName(Read, Group)),
        ("/v1/groups/{name}/retry", post(shares::retry), OnName(Read, Group)),
        ("/v1/actors", get(actors::tree), OnCluster(Describe)),
        ("/v1/actors/{*name}", get(actors::messages::list), List),
        ("/v1/actors/{*name}", post(actors::messages::send), OnName(Write, Actor)),
        ("/v1/restarts", post(actors::restart), OnCluster(Alter)),
        ("/v1/shards", get(actors::shards::describe), OnCluster(Describe)),
        ("/v1/shards", post(actors::shards::split), OnCluster(Alter)),
        ("/v1/shards/recover", post(actors::shards::recover), OnCluster(Alter)),
        ("/v1/waiting/{*name}", get(actors::waiting::list), OnName(Read, Actor)),
        ("/v1/waiting/{*name}", post(actors::waiting::act), OnCluster(Alter)),
        ("/v1/programs", get(programs::list), List),
        ("/v1/programs/{name}", get(programs::describe), OnName(Describe, Program)),
        ("/v1/programs/{name}", put(programs::deploy), OnName(Alter, Program)),
        ("/v1/programs/{name}", delete(programs::delete), OnName(Delete, Program)),
        ("/v1/programs/{name}/stop", post(programs::stop), OnName(Alter, Program)),
        ("/v1/programs/{name}/rollback", post(programs::rollback), OnName(Alter, Program)),
        ("/v1/programs/{name}/sources", get(programs::sources), OnName(Read, Program)),
        ("/v1/programs/{name}/logs", get(programs::logs), OnName(Read, Program)),
        ("/v1/programs/{name}/call/{*function}", post(programs::call), OnName(Write, Program)),
        ("/v1/prompts", post(programs::open_prompt), OnAny(Alter, Program)),
        ("/v1/prompts/{name}", post(programs::evaluate), OnAny(Alter, Program)),
        ("/v1/triggers", get(triggers::list), List),
        ("/v1/triggers/pause", post(triggers::pause), OnBody),
        ("/v1/triggers/resume", post(triggers::resume), OnBody),
        ("/v1/triggers/replay", post(triggers::replay), OnBody),
        ("/v1/triggers/reset", post(triggers::reset), OnBody),
        ("/v1/debug/kill", post(actors::kill), OnCluster(Alter)),
        ("/registry", get(registry::root), Registry),
        ("/registry/contexts", get(registry::contexts), Registry),
        ("/registry/schemas", get(schemas::list), Registry),
        ("/registry/schemas/types", get(schemas::types), Registry),
        ("/registry/schemas/ids/{id}", get(schemas::by_id), Registry),
        ("/registry/schemas/ids/{id}/schema", get(schemas::text_by_id), Registry),
        ("/registry/schemas/ids/{id}/subjects", get(schemas::subjects_of_id), Registry),
        ("/registry/schemas/ids/{id}/versions", get(schemas::versions_of_id), Registry),
        ("/registry/schemas/guids/{guid}", get(schemas::by_id), Registry),
        ("/registry/subjects", get(schemas::subjects), Registry),
        ("/registry/subjects/{subject}", post(schemas::look_up), Registry),
        ("/registry/subjects/{subject}", delete(schemas::delete_subject), Registry),
        ("/registry/subjects/{subject}/metadata", get(schemas::with_metadata), Registry),
        ("/registry/subjects/{subject}/versions", get(schemas::versions), Registry),
        ("/registry/subjects/{subject}/versions", post(schemas::register), Registry),
        ("/registry/subjects/{subject}/versions/{version}", get(schemas::version), Registry),
        ("/registry/subjects/{subject}/versions/{version}", delete(schemas::delete_version), Registry),
        ("/registry/subjects/{subject}/versions/{version}/schema", get(schemas::text_of_version), Registry),
        ("/registry/subjects/{subject}/versions/{version}/referencedby", get(schemas::referrers), Registry),
        ("/registry/compatibility/subjects/{subject}/versions", post(schemas::check), Registry),
        ("/registry/compatibility/subjects/{subject}/versions/{version}", post(schemas::check), Registry),
        ("/registry/config", get(settings::level), Registry),
        ("/registry/config", put(settings::set_level), Registry),
        ("/registry/config", delete(settings::delete_level), Registry),
        ("/registry/config/{subject}", get(settings::level), Registry),
        ("/registry/config/{subject}", put(settings::set_level), Registry),
        ("/registry/config/{subject}", delete(settings::delete_level), Registry),
        ("/registry/mode", get(settings::mode), Registry),
        ("/registry/mode", put(settings::set_mode), Registry),
        ("/registry/mode", delete(settings::delete_mode), Registry),
        ("/registry/mode/{subject}", get(settings::mode), Registry),
        ("/registry/mode/{subject}", put(settings::set_mode), Registry),
        ("/registry/mode/{subject}", delete(settings::delete_mode), Registry),
        ("/registry/adopt", post(settings::adopt), Registry),
        ("/registry/release", post(settings::release), Registry),
    ]
}

pub fn router(context: HttpContext) -> Router {
    let add = |router: Router<HttpContext>, (path, handler, permission): Route| {
        let handler = match permission {
            Permission::Registry => handler.layer(DefaultBodyLimit::max(registry::BODY_BYTES_MAX)),
            _ => handler,
        };
        router.route(path, handler.route_layer(from_fn_with_state(permission, check_permission)))
    };
    routes(&context)
        .into_iter()
        .fold(Router::new(), add)
        .method_not_allowed_fallback(method_not_allowed)
        .fallback(not_found)
        .layer(DefaultBodyLimit::max(context.limits.body_bytes_max))
        .layer(from_fn_with_state(context.clone(), admit))
        .layer(axum::middleware::from_fn(registry::translate_errors))
        .layer(from_fn_with_state(context.clone(), metrics::measure))
        .with_state(context)
}

/// The paths that other nodes forward to this one. They have no limits and no checks of their own, because the
/// requests are limited and checked where they come from.
pub fn peer_router(mut context: HttpContext) -> Router {
    context.is_for_peer = true;
    Router::new()
        .route("/v1/groups", get(groups::list))
        .route("/v1/groups/{name}", get(groups::describe).delete(groups::delete))
        .route("/v1/groups/{name}/offsets", post(groups::reset_offsets))
        .route("/v1/nodes/{name}/recover", post(nodes::recover))
        .route("/v1/actors", get(actors::tree))
        .route("/v1/restarts", post(actors::restart))
        .route(cluster::activity::PEER_PATH, get(cluster::activity::for_peer))
        .layer(Extension(Caller::node()))
        .with_state(context)
}

async fn not_found(uri: Uri) -> Response {
    if registry::has_path(uri.path()) {
        return registry::unknown_path(uri.path());
    }
    let message = format!(
        "there is no {} here; the paths are /v1/status, /v1/cluster, /v1/logs, /v1/logs/{{name}}, \
         /v1/logs/{{name}}/records, /v1/logs/{{name}}/keys/{{key}}, /v1/ids, \
         /v1/timestamps/unique, /v1/timestamps/causal, /v1/timestamps/strict, /v1/transactions, \
         /v1/leases/{{name}}, /v1/leases/{{name}}/acquire, /v1/leases/{{name}}/renew, \
         /v1/leases/{{name}}/release, /v1/obelisks, /v1/obelisks/{{name}}, /v1/counters, \
         /v1/counters/{{name}}, /v1/groups, /v1/groups/{{name}}, /v1/groups/{{name}}/offsets, \
         /v1/sql, /v1/actors, /v1/actors/{{name}}, /v1/programs, /v1/programs/{{name}}, \
         /v1/triggers, /v1/backup, /v1/users, /v1/rules, /v1/quotas, /v1/tokens, /v1/revocations, \
         /v1/mirrors, /v1/leases, /v1/lanes, /v1/restarts, /v1/shards, /v1/waiting/{{name}}, /v1/debug/kill, \
         /registry/subjects, /livez, /readyz, /startupz and /metrics",
        uri.path()
    );
    HttpError::invalid(message).with_status(StatusCode::NOT_FOUND).into_response()
}

async fn method_not_allowed(method: Method, uri: Uri) -> HttpError {
    let message =
        format!("{} does not support {method}; the header 'Allow' lists its methods", uri.path());
    HttpError::invalid(message).with_status(StatusCode::METHOD_NOT_ALLOWED)
}
