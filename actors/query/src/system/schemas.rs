//! `sys.schemas`: the versions in the schema registry.

use super::SystemSources;
use super::table::SystemColumnType::{Boolean, Number, Text};
use super::table::{
    RequestedColumns, Row, RowStream, SystemTableDefinition, TableAccess, number, text_of,
};
use futures::{StreamExt, TryStreamExt, stream};
use pyralog_model::{ApiError, Operation, ResourceType};
use pyralog_schemas::SubjectVersion;

const SCHEMA_COLUMN: usize = 7;

pub static SCHEMAS: SystemTableDefinition = SystemTableDefinition {
    name: "schemas",
    meaning: "each version of each subject in the schema registry",
    access: TableAccess::Rows(|caller, row| {
        if !caller.may(Operation::Read, ResourceType::Subject, text_of(&row[0])) {
            row[SCHEMA_COLUMN - 1..].fill(None::<&str>.into());
        }
        caller.may_see(ResourceType::Subject, text_of(&row[0]))
    }),
    columns: &[
        ("subject", Text, "the subject; that of a log's values is LOG-value"),
        ("version", Number, "the version"),
        ("id", Number, "the id of its schema, which values have in their framing"),
        ("guid", Text, "the name of its schema in the headers of records"),
        ("format", Text, "AVRO, PROTOBUF or JSON"),
        ("deleted", Boolean, "true if it is deleted, but not permanently"),
        ("refers_to", Text, "its references as JSON; NULL without the right to read the subject"),
        ("schema", Text, "its text; NULL without the right to read the subject"),
    ],
    read,
};

fn read(sources: SystemSources, wanted: RequestedColumns) -> RowStream {
    let rows = async move {
        let state = sources.shen.schemas().current().await?;
        let versions = Vec::from_iter(
            state.subjects(true).flat_map(|it| state.versions(it, true).unwrap_or_default()),
        );
        Ok::<_, ApiError>(
            stream::iter(versions).map(move |version| Ok(row(&version, wanted.has("schema")))),
        )
    };
    stream::once(rows).try_flatten().boxed()
}

fn row(
    SubjectVersion { subject, version, is_deleted, stored }: &SubjectVersion,
    has_text: bool,
) -> Row {
    vec![
        (**subject).into(),
        number(*version),
        number(stored.id),
        stored.guid.to_string().into(),
        stored.schema.format.to_string().into(),
        (*is_deleted).into(),
        serde_json::json!(stored.schema.references).to_string().into(),
        has_text.then_some(stored.schema.text.as_str()).into(),
    ]
}
