//! The parts of the registry's requests and responses.

use crate::context::HttpContext;
use crate::error::HttpError;
use crate::request::{QueryParameters, read_body};
use axum::extract::{FromRequest, FromRequestParts, RawPathParams, Request};
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use pyralog_api::{ReferenceDocument, RegistryErrorDocument, SchemaDocument};
use pyralog_model::ErrorCode;
use pyralog_registry::{RegistrySession, ShownVersion, VersionFilter};
use pyralog_schemas::{
    ChosenVersion, RegistryCode, RegistryError, SchemaFormat, SchemaPointer, SchemaReference,
    SchemaText, SubjectVersion,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";

pub struct RegistryRequest {
    pub session: RegistrySession,
    path: Vec<(String, String)>,
    /// Clients send parameters that Pyralog does not need, so unknown ones are ignored.
    query: Vec<(String, String)>,
    body: Bytes,
}

/// The body of a response.
pub struct Answer(pub Vec<u8>);

pub struct Refusal(pub RegistryError);

impl FromRequest<HttpContext> for RegistryRequest {
    type Rejection = HttpError;

    async fn from_request(
        request: Request,
        context: &HttpContext,
    ) -> Result<RegistryRequest, HttpError> {
        let registry = context.registry.as_ref().ok_or_else(|| {
            HttpError::new(
                ErrorCode::NotSupported,
                "this node is an Obelisk and has no registry; send the request to a Pyramid",
            )
        })?;
        let (mut parts, body) = request.into_parts();
        let session = registry.for_caller(context.of_request(&parts).caller);
        let path = RawPathParams::from_request_parts(&mut parts, context).await;
        let path = path.map_err(|_| HttpError::invalid("a name in the path is not UTF-8"))?;
        let path = path.iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        let QueryParameters(query) =
            QueryParameters::from_request_parts(&mut parts, context).await?;
        let body =
            read_body(Request::from_parts(parts, body), context).await.map_err(
                |error| match error.status() {
                    status @ StatusCode::PAYLOAD_TOO_LARGE => {
                        HttpError::invalid("the request is too large; a schema has at most 1 MiB")
                            .with_status(status)
                    }
                    _ => error,
                },
            )?;
        Ok(RegistryRequest { session, path, query, body })
    }
}

impl RegistryRequest {
    fn in_path(&self, name: &str) -> Option<&str> {
        self.path.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    /// `None` on the routes for the whole registry.
    pub fn any_subject(&self) -> Option<&str> {
        // This prefix names the default context.
        self.in_path("subject").map(|subject| subject.strip_prefix(":.:").unwrap_or(subject))
    }

    pub fn subject(&self) -> &str {
        self.any_subject().expect("the route has a subject")
    }

    pub fn any_version(&self) -> Result<Option<ChosenVersion>, RegistryError> {
        self.in_path("version").map(str::parse).transpose()
    }

    pub fn version(&self) -> Result<ChosenVersion, RegistryError> {
        Ok(self.any_version()?.expect("the route has a version"))
    }

    pub fn pointer(&self) -> Result<SchemaPointer, RegistryError> {
        let id = self.in_path("id").and_then(|id| id.parse().ok()).map(SchemaPointer::Id);
        let pointer = id.or_else(|| SchemaPointer::of_guid(self.in_path("guid")?));
        pointer.ok_or_else(|| {
            RegistryCode::NotFound.error("the path has neither the id nor the GUID of a schema")
        })
    }

    pub fn parameters<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.query.iter().filter(move |(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    /// Python writes `True`.
    pub fn flag(&self, name: &str) -> bool {
        self.parameters(name).any(|value| value.eq_ignore_ascii_case("true"))
    }

    pub fn filter(&self) -> VersionFilter {
        match (self.flag("deletedOnly"), self.flag("deleted")) {
            (true, _) => VersionFilter::OnlyDeleted,
            (_, true) => VersionFilter::WithDeleted,
            _ => VersionFilter::Live,
        }
    }

    /// The items that `offset` and `limit` choose. A negative limit is none.
    pub fn page<T>(&self, items: impl IntoIterator<Item = T>) -> Vec<T> {
        let number = |name| self.parameters(name).next().and_then(|text| text.parse().ok());
        items
            .into_iter()
            .skip(number("offset").unwrap_or(0))
            .take(number("limit").unwrap_or(usize::MAX))
            .collect()
    }

    pub fn body<T: DeserializeOwned>(&self) -> Result<T, RegistryError> {
        let body = self.body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&self.body);
        let invalid = |error: serde_json::Error| {
            format!(
                "the body is not the expected JSON document: {:.300}; see docs/schemas.md",
                error.to_string()
            )
        };
        serde_json::from_slice(body)
            .map_err(|error| RegistryCode::RequestInvalid.error(invalid(error)))
    }

    /// The schema in the body, and the other fields beside it.
    pub fn schema(&self) -> Result<(SchemaText, SchemaDocument), RegistryError> {
        let mut document: SchemaDocument = self.body()?;
        if document.rule_set.as_ref().is_some_and(has_content) {
            let message = "Pyralog's registry stores no rule sets, so it cannot make serializers follow this one";
            return Err(RegistryCode::RuleSetInvalid.error(message));
        }
        let reference = |ReferenceDocument { name, subject, version }| SchemaReference {
            name,
            subject,
            version,
        };
        let schema = SchemaText {
            format: document.schema_type.as_deref().map_or(Ok(SchemaFormat::Avro), str::parse)?,
            text: std::mem::take(&mut document.schema),
            references: document.references.take().into_iter().flatten().map(reference).collect(),
            metadata: document.metadata.as_ref().filter(|it| has_content(it)).map(Value::to_string),
        };
        Ok((schema, document))
    }

    /// A version in the format that the request asks for.
    pub async fn document(&self, version: SubjectVersion) -> Result<SchemaDocument, RegistryError> {
        let is_serialized = match self
            .parameters("format")
            .next()
            .unwrap_or_default()
            .to_ascii_lowercase()
            .as_str()
        {
            "serialized" => true,
            "resolved"
                if version.stored.schema.format == SchemaFormat::Avro
                    && !version.stored.schema.references.is_empty() =>
            {
                return Err(RegistryCode::NotPermitted.error(
                    "Pyralog's registry does not inline references; ask without format=resolved",
                ));
            }
            _ => false,
        };
        let ShownVersion { version: SubjectVersion { subject, version, is_deleted, stored }, text } =
            self.session.show(version, is_serialized).await?;
        let json = |text: &Option<String>| serde_json::from_str(text.as_ref()?).ok();
        let references = stored.schema.references.iter().cloned();
        let references =
            Vec::from_iter(references.map(|SchemaReference { name, subject, version }| {
                ReferenceDocument { name, subject, version }
            }));
        Ok(SchemaDocument {
            subject: Some(subject.to_string()),
            version: Some(version),
            id: Some(stored.id),
            guid: Some(stored.guid.to_string()),
            schema_type: (stored.schema.format != SchemaFormat::Avro)
                .then(|| stored.schema.format.to_string()),
            references: Some(references).filter(|all| !all.is_empty()),
            metadata: json(&stored.schema.metadata),
            rule_set: json(&stored.rule_set),
            schema: text,
            deleted: is_deleted.then_some(true),
        })
    }
}

/// Clients send empty objects and lists for what they do not use.
pub fn has_content(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => false,
        Value::Array(items) => !items.is_empty(),
        Value::Object(fields) => fields.values().any(has_content),
        _ => true,
    }
}

impl Answer {
    pub fn of(document: &(impl Serialize + ?Sized)) -> Result<Answer, Refusal> {
        Ok(Answer(serde_json::to_vec(document).expect("its keys are texts")))
    }
}

impl IntoResponse for Answer {
    fn into_response(self) -> Response {
        ([(CONTENT_TYPE, MEDIA_TYPE)], self.0).into_response()
    }
}

impl From<RegistryError> for Refusal {
    fn from(error: RegistryError) -> Refusal {
        Refusal(error)
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        let status =
            StatusCode::from_u16(self.0.code.status()).expect("each code begins with a status");
        error_response(status, self.0.code as u32, self.0.message)
    }
}

pub fn error_response(status: StatusCode, error_code: u32, message: String) -> Response {
    let document = serde_json::to_vec(&RegistryErrorDocument { error_code, message });
    (status, Answer(document.expect("it has no map"))).into_response()
}
