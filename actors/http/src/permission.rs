//! The permissions of routes. Each route declares one, and cannot answer without its check.

use crate::context::HttpContext;
use crate::error::HttpError;
use crate::request::{parse_json, read_body};
use axum::extract::{FromRequest, Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use percent_encoding::percent_decode_str;
use pyralog_access::Caller;
use pyralog_model::{ApiError, ErrorCode, Operation, ResourceType};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::borrow::Cow;
use std::sync::{Arc, OnceLock};

/// What the caller of a route must be allowed.
#[derive(Debug, Clone, Copy)]
pub enum Permission {
    /// Nothing, not even a login.
    Public,
    /// Any login.
    Login,
    /// Any login, and the handler must answer with a [`VisibleList`].
    List,
    /// What the body demands. The handler can read it only as a [`CheckedBody`].
    OnBody,
    /// Any login. The handler gets only a `RegistrySession`, which checks the rights.
    Registry,
    /// An operation on the cluster.
    OnCluster(Operation),
    /// The same, and the caller must not be anonymous.
    Management(Operation),
    /// An operation on the resource in the path: `/v1/COLLECTION/NAME`.
    OnName(Operation, ResourceType),
    /// An operation on some resource of a type.
    OnAny(Operation, ResourceType),
}

/// The middleware of each route.
pub async fn check_permission(
    State(permission): State<Permission>,
    Extension(caller): Extension<Caller>,
    mut request: Request,
    next: Next,
) -> Result<Response, HttpError> {
    let mut body_check = None;
    match permission {
        Permission::Public => {}
        Permission::Login | Permission::List | Permission::Registry => caller.check_login()?,
        Permission::OnBody => {
            caller.check_login()?;
            request.extensions_mut().insert(body_check.insert(BodyCheck::default()).clone());
        }
        Permission::OnCluster(operation) => caller.check_cluster(operation)?,
        Permission::Management(operation) => caller.check_management(operation)?,
        Permission::OnAny(operation, resource) => caller.check_any(operation, resource)?,
        // Only the name of an actor has slashes.
        Permission::OnName(operation, ResourceType::Actor) => {
            caller.check_actor(operation, &name_in_path(&request, true))?;
        }
        Permission::OnName(operation, resource) => {
            caller.check(operation, resource, &name_in_path(&request, false))?;
        }
    }
    let response = next.run(request).await;
    let lacks_filter =
        matches!(permission, Permission::List) && response.extensions().get::<Filtered>().is_none();
    let lacks_check = body_check.is_some_and(|it| it.0.get().is_none());
    match (lacks_filter || lacks_check) && response.status().is_success() {
        true => Err(missing_check()),
        false => Ok(response),
    }
}

fn name_in_path(request: &Request, has_slashes: bool) -> Cow<'_, str> {
    let rest = request.uri().path().splitn(4, '/').nth(3).unwrap_or_default();
    let name = if has_slashes { rest } else { rest.split('/').next().unwrap_or_default() };
    percent_decode_str(name).decode_utf8_lossy()
}

pub fn missing_check() -> HttpError {
    HttpError::new(ErrorCode::Internal, "the handler of this route has not checked the rights")
}

/// Marks a request whose body only [`CheckedBody`] may read. It is set when the check has passed.
#[derive(Clone, Default)]
pub struct BodyCheck(Arc<OnceLock<()>>);

/// A body that decides which rights its request needs.
pub trait NeedsRights {
    /// `name` is the name in the path, or empty.
    fn check(&self, caller: &Caller, name: &str) -> Result<(), ApiError>;
}

/// A JSON body for which the caller has the rights.
pub struct CheckedBody<T>(pub T);

impl<T: DeserializeOwned + NeedsRights> FromRequest<HttpContext> for CheckedBody<T> {
    type Rejection = HttpError;

    async fn from_request(
        mut request: Request,
        context: &HttpContext,
    ) -> Result<CheckedBody<T>, HttpError> {
        let BodyCheck(passed) = request.extensions_mut().remove().unwrap_or_default();
        let caller: Caller = request.extensions().get().cloned().unwrap_or_default();
        let name = name_in_path(&request, false).into_owned();
        let body: T = parse_json(&read_body(request, context).await?)?;
        body.check(&caller, &name)?;
        passed.get_or_init(|| ());
        Ok(CheckedBody(body))
    }
}

/// A response with entries that not each caller may see.
pub trait Listing {
    fn keep_visible(&mut self, caller: &Caller);
}

/// A list without what its caller may not see.
pub struct VisibleList<T>(T);

#[derive(Clone)]
struct Filtered;

impl<T: Listing> VisibleList<T> {
    pub fn new(caller: &Caller, mut list: T) -> VisibleList<T> {
        list.keep_visible(caller);
        VisibleList(list)
    }
}

impl<T: Serialize> IntoResponse for VisibleList<T> {
    fn into_response(self) -> Response {
        (Extension(Filtered), Json(self.0)).into_response()
    }
}
