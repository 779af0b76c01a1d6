//! `pyralog schema`: the commands of the schema registry.

mod files;

use crate::client::{ApiClient, block_on, encode_path_segment};
use crate::flags::ApiFlags;
use clap::Subcommand;
use files::{SchemaFile, SchemaFileArguments};
use hyper::StatusCode;
use pyralog_api::{CompatibilityDocument, RegistryErrorDocument, SchemaDocument};
use pyralog_text::failure::{Failure, FailureStatus};
use pyralog_text::output::{self, format_count};
use serde_json::{Value, json};

#[derive(Debug, Subcommand)]
pub enum SchemaCommand {
    /// Register a schema, and the files that it imports
    Add(SchemaFileArguments),
    /// Tell whether a subject would accept a schema; if not, exit with 1
    Check(SchemaFileArguments),
    /// List the subjects with their latest versions, or the versions of one
    List {
        /// The subject
        subject: Option<String>,
        #[command(flatten)]
        api: ApiFlags,
    },
    /// Print a schema
    Show {
        /// The subject
        #[arg(required_unless_present = "id")]
        subject: Option<String>,
        /// The version
        #[arg(default_value = "latest")]
        version: String,
        /// The id of the schema, instead of a subject
        #[arg(long, conflicts_with = "subject")]
        id: Option<i32>,
        #[command(flatten)]
        api: ApiFlags,
    },
    /// Delete a subject or one version. Old values stay readable in SQL
    Delete {
        /// The subject
        subject: String,
        /// Only this version
        version: Option<String>,
        /// Also hide it from deserializers. It must be deleted already
        #[arg(long)]
        permanent: bool,
        #[command(flatten)]
        api: ApiFlags,
    },
    /// Show or set which changes a subject accepts
    Compatibility {
        /// The subject [default: all without a level of their own]
        subject: Option<String>,
        /// none, backward, forward or full; the last three also with _transitive
        #[arg(long, value_name = "LEVEL")]
        set: Option<String>,
        #[command(flatten)]
        api: ApiFlags,
    },
    /// Take the log _schemas over from another registry with all ids, or after a restore from archives
    Adopt(ApiFlags),
    /// Open the log _schemas to another registry
    Release(ApiFlags),
}

pub fn run(command: SchemaCommand) -> Result<(), Failure> {
    match command {
        SchemaCommand::Add(arguments) => add(&arguments),
        SchemaCommand::Check(arguments) => check(&arguments),
        SchemaCommand::List { subject, api } => list(subject.as_deref(), &api),
        SchemaCommand::Show { subject, version, id, api } => {
            let path = match (subject, id) {
                (Some(subject), _) => {
                    format!("{}/{}", versions_path(&subject), encode_path_segment(&version))
                }
                (None, id) => {
                    format!("/registry/schemas/ids/{}", id.expect("clap demands one of them"))
                }
            };
            let schema: SchemaDocument = block_on(api.client()?.get(&path))?;
            api.print(&schema, || schema.schema.replace("\r\n", "\n").trim_end().to_owned())
        }
        SchemaCommand::Delete { subject, version, permanent, api } => {
            let path = version.map_or_else(
                || subject_path(&subject),
                |it| format!("{}/{}", versions_path(&subject), encode_path_segment(&it)),
            );
            let deleted: Value =
                block_on(api.client()?.delete(&format!("{path}?permanent={permanent}")))?;
            api.print(&deleted, || {
                format!(
                    "deleted {} {deleted} of {subject}",
                    if deleted.is_array() { "the versions" } else { "version" }
                )
            })
        }
        SchemaCommand::Compatibility { subject, set, api } => {
            let (client, subject) =
                (api.client()?, subject.as_deref().map(encode_path_segment).unwrap_or_default());
            let path = format!("/registry/config/{subject}?defaultToGlobal=true");
            if let Some(level) = set {
                block_on(
                    client.put::<Value>(&path, &json!({"compatibility": level.replace('-', "_")})),
                )?;
            }
            let level: Value = block_on(client.get(&path))?;
            api.print(&level, || {
                level["compatibilityLevel"].as_str().unwrap_or_default().to_owned()
            })
        }
        SchemaCommand::Adopt(api) => {
            let adopted: Value = block_on(api.client()?.post("/registry/adopt", &()))?;
            let subjects = format_count(adopted["subjects"].as_u64().unwrap_or(0), "subject");
            api.print(&adopted, || {
                format!("Pyralog's registry owns the log _schemas, with {subjects}")
            })
        }
        SchemaCommand::Release(api) => {
            let released: Value = block_on(api.client()?.post("/registry/release", &()))?;
            api.print(&released, || {
                "another registry can write to the log _schemas; this one only reads. Compaction will remove the schemas that are deleted permanently".to_owned()
            })
        }
    }
}

fn add(arguments: &SchemaFileArguments) -> Result<(), Failure> {
    let (client, files) = (arguments.api.client()?, arguments.read()?);
    let mut added: Vec<SchemaDocument> = Vec::new();
    for file in &files {
        let request = file.request(&added);
        added.push(
            block_on(client.post(&versions_path(&file.subject), &request))
                .map_err(|it| file.explain(it))?,
        );
    }
    let line = |it: &SchemaDocument| {
        let (subject, version, id) = (
            it.subject.as_deref().unwrap_or_default(),
            it.version.unwrap_or(0),
            it.id.unwrap_or(0),
        );
        format!("{subject}: version {version}, id {id}")
    };
    arguments.api.print(&added.last(), || added.iter().map(line).collect::<Vec<_>>().join("\n"))
}

fn check(arguments: &SchemaFileArguments) -> Result<(), Failure> {
    let (client, files) = (arguments.api.client()?, arguments.read()?);
    let (own, imports) = files.split_last().expect("the file itself is the last one");
    let mut known: Vec<SchemaDocument> = Vec::new();
    for import in imports {
        match block_on(client.post(&subject_path(&import.subject), &import.request(&known))) {
            Err(failure) if failure.status == FailureStatus::NotFound => {
                check_file(&client, import, &known, &arguments.api, false)?;
                let message = format!(
                    "the import {0} is new or has changed. Its subject would accept it, but the files that use it can only be checked after that",
                    import.subject
                );
                return Err(Failure::new(FailureStatus::NotFound, message).help(format!(
                    "run `pyralog schema add {} {}`",
                    import.subject,
                    import.path.display()
                )));
            }
            found => known.push(found.map_err(|it| import.explain(it))?),
        }
    }
    check_file(&client, own, &known, &arguments.api, true)
}

fn check_file(
    client: &ApiClient,
    file: &SchemaFile,
    known: &[SchemaDocument],
    api: &ApiFlags,
    is_last: bool,
) -> Result<(), Failure> {
    let path = format!(
        "/registry/compatibility/subjects/{}/versions?verbose=true",
        encode_path_segment(&file.subject)
    );
    let result: CompatibilityDocument =
        block_on(client.post(&path, &file.request(known))).map_err(|it| file.explain(it))?;
    if is_last || !result.is_compatible {
        let reasons = result.messages.iter().flatten().map(String::as_str);
        api.print(&result, || {
            reasons
                .chain(result.is_compatible.then_some("compatible"))
                .collect::<Vec<_>>()
                .join("\n")
        })?;
    }
    let refusal = || {
        Failure::failed(format!(
            "the subject {} would refuse {}",
            file.subject,
            file.path.display()
        ))
    };
    result.is_compatible.then_some(()).ok_or_else(refusal)
}

fn list(subject: Option<&str>, api: &ApiFlags) -> Result<(), Failure> {
    let client = api.client()?;
    let query = subject.map_or("latestOnly=true".to_owned(), |it| {
        format!("subjectPrefix={}", encode_path_segment(it))
    });
    if let Some(subject) = subject {
        block_on(client.get::<Vec<i32>>(&versions_path(subject)))?;
    }
    let mut versions: Vec<SchemaDocument> =
        block_on(client.get(&format!("/registry/schemas?{query}")))?;
    versions.retain(|it| subject.is_none_or(|subject| it.subject.as_deref() == Some(subject)));
    let row = |it: &SchemaDocument| {
        let format = it.schema_type.as_deref().unwrap_or("AVRO").to_owned();
        vec![
            output::or_dash(it.subject.as_ref()),
            output::or_dash(it.version),
            output::or_dash(it.id),
            format,
        ]
    };
    api.print(&versions, || match versions.is_empty() {
        true => "no subjects; `pyralog schema add` or a serializer registers one".to_owned(),
        false => output::table(
            &["subject", "version", "id", "format"],
            &[1, 2],
            versions.iter().map(row),
        ),
    })
}

fn subject_path(subject: &str) -> String {
    format!("/registry/subjects/{}", encode_path_segment(subject))
}

fn versions_path(subject: &str) -> String {
    format!("{}/versions", subject_path(subject))
}

pub(crate) fn failure_of(
    status: StatusCode,
    RegistryErrorDocument { error_code, message }: RegistryErrorDocument,
) -> Failure {
    let status = match status {
        StatusCode::NOT_FOUND => FailureStatus::NotFound,
        StatusCode::SERVICE_UNAVAILABLE | StatusCode::TOO_MANY_REQUESTS => FailureStatus::Retryable,
        _ => FailureStatus::Failed,
    };
    Failure::new(status, format!("{message} ({error_code})"))
}
