//! `/v1/obelisks`: list the Obelisks, add one, remove one.

use crate::context::HttpContext;
use crate::error::HttpError;
use crate::request::PathName;
use axum::Json;
use pyralog_api::{ObeliskDescription, ObeliskList, ObeliskRoleName};
use pyralog_model::NodeName;
use pyralog_pharaoh::{ObeliskRole, ObeliskView};

/// `GET /v1/obelisks`.
pub async fn list(context: HttpContext) -> Result<Json<ObeliskList>, HttpError> {
    Ok(obelisk_list(context.pharaoh.list_obelisks().await?))
}

/// `POST /v1/obelisks/{name}`: responds when the Obelisk has caught up.
pub async fn add(
    context: HttpContext,
    PathName(name): PathName,
) -> Result<Json<ObeliskList>, HttpError> {
    Ok(obelisk_list(context.pharaoh.add_obelisk(NodeName(name)).await?))
}

/// `DELETE /v1/obelisks/{name}`.
pub async fn remove(
    context: HttpContext,
    PathName(name): PathName,
) -> Result<Json<ObeliskList>, HttpError> {
    Ok(obelisk_list(context.pharaoh.remove_obelisk(NodeName(name)).await?))
}

fn obelisk_list(obelisks: Vec<ObeliskView>) -> Json<ObeliskList> {
    let description = |view: ObeliskView| ObeliskDescription {
        name: view.name.0,
        number: view.node.map(|node| node.0),
        endpoint: view.endpoint,
        standing: match view.role {
            ObeliskRole::Leader => ObeliskRoleName::Leader,
            ObeliskRole::Voter => ObeliskRoleName::Voter,
            ObeliskRole::Learner => ObeliskRoleName::Learner,
            ObeliskRole::Joined => ObeliskRoleName::Joined,
        },
        up: view.up,
        lag: view.lag,
    };
    Json(ObeliskList { obelisks: obelisks.into_iter().map(description).collect() })
}
