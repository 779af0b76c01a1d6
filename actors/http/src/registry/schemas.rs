//! The routes for subjects, versions and ids.

use super::exchange::{Answer, Refusal, RegistryRequest};
use pyralog_api::{CompatibilityDocument, SchemaDocument};
use pyralog_schemas::{Registration, RegistryCode, SubjectVersion};
use serde_json::{Value, json};
use std::collections::BTreeSet;

type Answered = Result<Answer, Refusal>;

/// The most bytes of schemas in one list.
const LIST_BYTES_MAX: usize = 64 << 20;

/// `GET /registry/subjects`.
pub async fn subjects(request: RegistryRequest) -> Answered {
    let subjects = request.session.subjects(request.filter()).await?;
    Answer::of(&request.page(subjects.iter().map(|it| &**it).filter(|it| has_prefix(&request, it))))
}

/// `GET /registry/schemas`.
pub async fn list(request: RegistryRequest) -> Answered {
    let mut versions = request.session.all_versions(request.filter()).await?;
    versions.retain(|it| has_prefix(&request, &it.subject));
    if request.flag("latestOnly") {
        versions = versions
            .chunk_by(|a, b| a.subject == b.subject)
            .filter_map(|all| all.last().cloned())
            .collect();
    }
    let (versions, mut documents) = (request.page(versions), Vec::new());
    if versions.iter().map(|it| it.stored.schema.text.len()).sum::<usize>() > LIST_BYTES_MAX {
        return Err(RegistryCode::RequestInvalid
            .error("the list has more than 64 MiB; use offset and limit")
            .into());
    }
    for version in versions {
        documents.push(request.document(version).await?);
    }
    Answer::of(&documents)
}

/// A prefix can begin with a context: `:*:` for any, and `:.:` for the default one.
fn has_prefix(request: &RegistryRequest, subject: &str) -> bool {
    let prefix = request.parameters("subjectPrefix").next().unwrap_or_default();
    subject.starts_with(prefix.trim_start_matches(":*:").trim_start_matches(":.:"))
}

/// `GET /registry/schemas/types`.
pub async fn types(_: RegistryRequest) -> Answered {
    Answer::of(&["JSON", "PROTOBUF", "AVRO"])
}

/// `GET /registry/schemas/ids/{id}` and `/registry/schemas/guids/{guid}`.
pub async fn by_id(request: RegistryRequest) -> Answered {
    Answer::of(&document_by_id(&request).await?)
}

/// `GET /registry/schemas/ids/{id}/schema`.
pub async fn text_by_id(request: RegistryRequest) -> Answered {
    Ok(Answer(document_by_id(&request).await?.schema.into_bytes()))
}

async fn document_by_id(request: &RegistryRequest) -> Result<SchemaDocument, Refusal> {
    let first = request.session.versions_with(request.pointer()?, false).await?.swap_remove(0);
    Ok(SchemaDocument {
        subject: None,
        version: None,
        deleted: None,
        ..request.document(first).await?
    })
}

/// `GET /registry/schemas/ids/{id}/subjects`.
pub async fn subjects_of_id(request: RegistryRequest) -> Answered {
    let versions = versions_with_id(&request).await?;
    Answer::of(&request.page(BTreeSet::from_iter(versions.iter().map(|it| &*it.subject))))
}

/// `GET /registry/schemas/ids/{id}/versions`.
pub async fn versions_of_id(request: RegistryRequest) -> Answered {
    let versions = versions_with_id(&request).await?;
    Answer::of(
        &request.page(
            versions.iter().map(|it| json!({"subject": &*it.subject, "version": it.version})),
        ),
    )
}

async fn versions_with_id(request: &RegistryRequest) -> Result<Vec<SubjectVersion>, Refusal> {
    let versions = request.session.versions_with(request.pointer()?, true).await?;
    Ok(versions.into_iter().filter(|it| request.filter().accepts(it)).collect())
}

/// `GET /registry/subjects/{subject}/versions`.
pub async fn versions(request: RegistryRequest) -> Answered {
    let versions = request.session.versions(request.subject(), request.filter()).await?;
    Answer::of(&request.page(versions.iter().map(|it| it.version)))
}

/// `GET /registry/subjects/{subject}/versions/{version}`.
pub async fn version(request: RegistryRequest) -> Answered {
    Answer::of(&document_of_version(&request).await?)
}

/// `GET /registry/subjects/{subject}/versions/{version}/schema`.
pub async fn text_of_version(request: RegistryRequest) -> Answered {
    Ok(Answer(document_of_version(&request).await?.schema.into_bytes()))
}

async fn document_of_version(request: &RegistryRequest) -> Result<SchemaDocument, Refusal> {
    let version =
        request.session.version(request.subject(), request.version()?, request.filter()).await?;
    Ok(request.document(version).await?)
}

/// `GET /registry/subjects/{subject}/versions/{version}/referencedby`.
pub async fn referrers(request: RegistryRequest) -> Answered {
    Answer::of(
        &request.page(request.session.referrers(request.subject(), request.version()?).await?),
    )
}

/// `GET /registry/subjects/{subject}/metadata`: the latest version that has each `key` with its `value`.
pub async fn with_metadata(request: RegistryRequest) -> Answered {
    let has_properties = |version: &SubjectVersion| {
        let metadata: Value = version
            .stored
            .schema
            .metadata
            .as_deref()
            .and_then(|it| it.parse().ok())
            .unwrap_or_default();
        request
            .parameters("key")
            .zip(request.parameters("value"))
            .all(|(key, value)| metadata["properties"][key] == value)
    };
    let found = request
        .session
        .versions(request.subject(), request.filter())
        .await?
        .into_iter()
        .rfind(has_properties);
    Answer::of(
        &request
            .document(found.ok_or_else(|| RegistryCode::SchemaNotFound.error("Schema not found"))?)
            .await?,
    )
}

/// `POST /registry/subjects/{subject}`.
pub async fn look_up(request: RegistryRequest) -> Answered {
    let found =
        request.session.look_up(request.subject(), &request.schema()?.0, request.filter()).await?;
    Answer::of(&request.document(found).await?)
}

/// `POST /registry/subjects/{subject}/versions`.
pub async fn register(request: RegistryRequest) -> Answered {
    let (schema, SchemaDocument { id, version, .. }) = request.schema()?;
    // Java's client writes 0 or -1 for none.
    let (id, version) = (id.filter(|id| *id > 0), version.filter(|version| *version > 0));
    let registered = request
        .session
        .register(Registration { subject: request.subject().to_owned(), schema, id, version })
        .await?;
    Answer::of(&request.document(registered).await?)
}

/// `POST /registry/compatibility/subjects/{subject}/versions`, also with `/{version}`.
pub async fn check(request: RegistryRequest) -> Answered {
    let (subject, schema) = (request.subject().to_owned(), request.schema()?.0);
    let reasons =
        match request.session.incompatibilities(subject, schema, request.any_version()?).await {
            Err(error) if error.code == RegistryCode::SchemaInvalid && request.flag("verbose") => {
                vec![error.message]
            }
            reasons => reasons?,
        };
    Answer::of(&CompatibilityDocument {
        is_compatible: reasons.is_empty(),
        messages: request.flag("verbose").then_some(reasons),
    })
}

/// `DELETE /registry/subjects/{subject}/versions/{version}`.
pub async fn delete_version(request: RegistryRequest) -> Answered {
    let (subject, is_permanent) = (request.subject().to_owned(), request.flag("permanent"));
    Answer::of(&request.session.delete_version(subject, request.version()?, is_permanent).await?)
}

/// `DELETE /registry/subjects/{subject}`.
pub async fn delete_subject(request: RegistryRequest) -> Answered {
    Answer::of(
        &request
            .session
            .delete_subject(request.subject().to_owned(), request.flag("permanent"))
            .await?,
    )
}
