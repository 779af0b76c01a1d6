//! `pyralog log`: creates, lists, describes, alters and deletes logs.

mod progress;

use super::produce::read_schema_argument;
use crate::client::{Resource, block_on};
use crate::flags::{ApiFlags, parse_key_value};
use crate::restore::RestoreLogArguments;
use clap::{Args, Subcommand};
use progress::with_progress;
use pyralog_api::{
    AlterLogRequest, CreateLogRequest, DeleteLogResponse, LogDescription, LogList, LogSummary,
    NewLog, PartitionDescription, ReplicaDescription, ValidatedLog,
};
use pyralog_model::{ErrorCode, LogSettings};
use pyralog_text::failure::{Failure, FailureStatus};
use pyralog_text::output::{escape_control, format_count, format_size, or_dash, print_note, table};
use pyralog_text::size::parse_bytes;
use pyralog_text::suggest;
use std::io::IsTerminal;

#[derive(Debug, Subcommand)]
pub enum LogCommand {
    /// Create a log
    Create {
        /// Name of the log: letters, digits, '.', '_' and '-'
        name: String,
        /// Number of partitions [default: set by the server]
        #[arg(short, long, value_name = "N")]
        partitions: Option<u32>,
        /// Number of replicas [default: set by the server]
        #[arg(long, value_name = "N")]
        replication_factor: Option<u16>,
        /// Setting such as segment.bytes=100MB; may be repeated
        #[arg(long = "set", value_name = "KEY=VALUE", value_parser = parse_key_value)]
        settings: Vec<(String, String)>,
        /// Columns of the JSON values for SQL: 'carrier TEXT, dep_delay BIGINT', or @FILE
        #[arg(long, value_name = "COLUMNS", allow_hyphen_values = true)]
        schema: Option<String>,
        /// Take the columns from the newest schema of this subject in the registry
        #[arg(long, value_name = "SUBJECT", conflicts_with = "schema")]
        schema_from: Option<String>,
        /// Validate the request without creating the log
        #[arg(long)]
        validate_only: bool,
        #[command(flatten)]
        api: ApiFlags,
    },
    /// List all logs
    List {
        /// Include internal logs
        #[arg(long)]
        internal: bool,
        #[command(flatten)]
        api: ApiFlags,
    },
    /// Show settings, schema and partitions of a log
    Describe {
        /// Name of the log
        name: String,
        #[command(flatten)]
        api: ApiFlags,
    },
    /// Change settings or the number of copies, add columns to the schema, or add partitions
    Alter(AlterArguments),
    /// Delete a log and all its records
    Delete {
        /// Name of the log
        name: String,
        #[command(flatten)]
        api: ApiFlags,
    },
    /// Restore a log from the bucket, also a deleted one or to a point in time
    Restore(RestoreLogArguments),
    /// Make the backup of a log agree with the log again, after tier-diverged or damage
    CutBackup {
        /// Name of the log
        name: String,
        /// Confirm that the backup loses the records that the log lacks
        #[arg(long)]
        accept_data_loss: bool,
        /// Do not download a tiered log to find its damaged objects
        #[arg(long)]
        no_verify: bool,
        #[command(flatten)]
        api: ApiFlags,
    },
}

#[derive(Debug, Args)]
pub struct AlterArguments {
    /// Name of the log
    pub name: String,
    /// Setting such as segment.bytes=100MB; may be repeated
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = parse_key_value)]
    pub settings: Vec<(String, String)>,
    /// Setting to reset to its default; may be repeated
    #[arg(long, value_name = "KEY")]
    pub unset: Vec<String>,
    /// The complete new schema, or @FILE; new columns must follow the existing ones
    #[arg(long, value_name = "COLUMNS", allow_hyphen_values = true)]
    pub schema: Option<String>,
    /// New number of partitions; can only grow, and keys may map to other partitions afterwards
    #[arg(short, long, value_name = "N")]
    pub partitions: Option<u32>,
    /// New number of copies of each partition, on as many Pyramids
    #[arg(long, value_name = "N")]
    pub replication_factor: Option<u16>,
    /// Cancel the moves of its partitions, for example to a node that is lost
    #[arg(long)]
    pub cancel_moves: bool,
    /// Validate the request without changing the log
    #[arg(long)]
    pub validate_only: bool,
    #[command(flatten)]
    pub api: ApiFlags,
}

pub fn run(command: LogCommand) -> Result<(), Failure> {
    match command {
        LogCommand::Create {
            name,
            partitions,
            replication_factor,
            settings,
            schema,
            schema_from,
            validate_only,
            api,
        } => {
            let settings = settings.into_iter().map(normalize_size).collect();
            let schema = schema.as_deref().map(read_schema_argument).transpose()?;
            let request = CreateLogRequest {
                name,
                partitions,
                replication_factor,
                settings,
                schema,
                schema_from,
                validate_only,
            };
            create(&api, &request)
        }
        LogCommand::List { internal, api } => {
            let mut list: LogList = block_on(api.client()?.get("/v1/logs"))?;
            note_warnings(&list.warnings);
            list.logs.retain(|log| internal || !log.internal);
            api.print(&list.logs, || match list.logs.as_slice() {
                [] => "no logs; `pyralog log create NAME` creates one".to_owned(),
                logs => {
                    let header = ["name", "partitions", "copies", "number"];
                    table(&header, &[1, 2, 3], logs.iter().map(list_row))
                }
            })
        }
        LogCommand::Describe { name, api } => {
            let log: LogDescription = api.client()?.get_one(Resource::Log, &name)?;
            note_warnings(&log.warnings);
            api.print(&log, || describe(&log))
        }
        LogCommand::Alter(arguments) => alter(arguments),
        LogCommand::Restore(arguments) => crate::restore::log(arguments),
        LogCommand::CutBackup { name, accept_data_loss, no_verify, api } => {
            crate::backup::cut(&name, accept_data_loss, !no_verify, &api)
        }
        LogCommand::Delete { name, api } => {
            let deleted: DeleteLogResponse = api.client()?.delete_one(Resource::Log, &name)?;
            if let Some(warning) = &deleted.warning {
                print_note(&format!("warning: {}", escape_control(warning)));
            }
            if std::io::stderr().is_terminal() {
                print_note(
                    "restart its consumers before you use this name again, or they can skip records",
                );
            }
            api.print(&deleted, || format!("deleted {}", deleted.log.name))
        }
    }
}

fn create(api: &ApiFlags, request: &CreateLogRequest) -> Result<(), Failure> {
    let client = api.client()?;
    let explained = |failure| with_setting_suggestion(request.settings.keys(), failure);
    if request.validate_only {
        let log: ValidatedLog = block_on(client.post("/v1/logs", request))
            .map(note_omitted_fields)
            .map_err(explained)?;
        return api.print(&log, || {
            let partitions = format_count(log.partition_count.into(), "partition");
            format!("valid: {} would be created with {partitions}", log.name)
        });
    }
    let patient = client.without_timeout();
    let created = with_progress(&client, &request.name, patient.post("/v1/logs", request));
    let log: LogDescription = block_on(created).map(note_omitted_fields).map_err(explained)?;
    note_warnings(&log.warnings);
    api.print(&log, || {
        let partitions = format_count(log.summary.partition_count.into(), "partition");
        format!("created {} with {partitions}", log.summary.name)
    })
}

fn note_warnings(warnings: &[String]) {
    warnings.iter().for_each(|it| print_note(&format!("warning: {}", escape_control(it))));
}

fn note_omitted_fields<T>(NewLog { log, omitted_fields }: NewLog<T>) -> T {
    for field in omitted_fields {
        print_note(&format!(
            "the field {field} has no column, because it begins with _; SQL reads it as _value ->> '{field}'"
        ));
    }
    log
}

fn alter(arguments: AlterArguments) -> Result<(), Failure> {
    let AlterArguments { name, settings, unset, schema, partitions, validate_only, api, .. } =
        arguments;
    let (replication_factor, cancel_moves) = (arguments.replication_factor, arguments.cancel_moves);
    let has_numbers = partitions.is_some() || replication_factor.is_some();
    if settings.is_empty() && unset.is_empty() && schema.is_none() && !has_numbers && !cancel_moves
    {
        return Err(Failure::new(FailureStatus::Usage, "no change was given")
            .help("use --set, --unset, --schema, --partitions or --replication-factor"));
    }
    let request = AlterLogRequest {
        settings: settings.into_iter().map(normalize_size).collect(),
        unset,
        schema: schema.as_deref().map(read_schema_argument).transpose()?,
        partitions,
        replication_factor,
        cancel_moves,
        validate_only,
    };
    let (client, path) = (api.client()?, Resource::Log.path(&name));
    let explained = |failure| explain_alter_failure(&request, failure);
    if validate_only {
        let log: ValidatedLog =
            client.run(Resource::Log, &name, client.patch(&path, &request)).map_err(explained)?;
        return api.print(&log, || format!("valid: {name} can be altered like this"));
    }
    let patient = client.without_timeout();
    let altered = with_progress(&client, &name, patient.patch(&path, &request));
    let log: LogDescription = client.run(Resource::Log, &name, altered).map_err(explained)?;
    note_warnings(&log.warnings);
    api.print(&log, || describe_changes(&request, &log))
}

fn explain_alter_failure(request: &AlterLogRequest, failure: Failure) -> Failure {
    let failure = with_setting_suggestion(request.settings.keys().chain(&request.unset), failure);
    match failure.code {
        Some(ErrorCode::SchemaInvalid) if !failure.has_help() => failure.help(
            "`pyralog log describe` shows the existing columns; new columns must follow them",
        ),
        _ => failure,
    }
}

fn describe_changes(request: &AlterLogRequest, log: &LogDescription) -> String {
    let mut parts = Vec::new();
    let touched = |key: &String| request.settings.contains_key(key) || request.unset.contains(key);
    for row in log.settings.iter().filter(|row| touched(&row.key)) {
        parts.push(format!("{} = {}", row.key, row.value));
    }
    let has_row = |key: &&String| log.settings.iter().any(|row| row.key == **key);
    parts
        .extend(request.unset.iter().filter(|key| !has_row(key)).map(|key| format!("{key} unset")));
    if let (Some(_), Some(schema)) = (&request.schema, &log.schema) {
        parts.push(format!("schema version {}", schema.version));
    }
    if request.partitions.is_some() {
        parts.push(format_count(log.summary.partition_count.into(), "partition"));
    }
    if let Some(copies) = request.replication_factor {
        parts.push(format!("replication factor {copies}"));
    }
    if request.cancel_moves {
        parts.push("moves cancelled".to_owned());
    }
    let incomplete = incomplete_copies(log);
    format!("changed {}: {}{incomplete}", log.summary.name, parts.join(", "))
}

/// A line about the copies that are still being made, if there are any.
fn incomplete_copies(log: &LogDescription) -> String {
    match log.incomplete_copies {
        0 => String::new(),
        1 => "\n1 copy of a partition is still being made".to_owned(),
        copies => format!("\n{copies} copies of partitions are still being made"),
    }
}

/// Converts a size with a unit to bytes, as the API expects. Invalid sizes are passed on, so that
/// the server reports them.
fn normalize_size((key, value): (String, String)) -> (String, String) {
    let is_size = key.ends_with(".bytes");
    match parse_bytes(&value).filter(|_| is_size) {
        Some(bytes) => (key, bytes.to_string()),
        None => (key, value),
    }
}

/// Suggests a similar setting if the server rejected an unknown one.
fn with_setting_suggestion<'k>(
    mut keys: impl Iterator<Item = &'k String>,
    failure: Failure,
) -> Failure {
    if failure.code != Some(ErrorCode::SettingInvalid) {
        return failure;
    }
    let known: Vec<_> = LogSettings::default().rows().into_iter().map(|row| row.key).collect();
    let unknown = keys.find(|key| !LogSettings::is_key(key));
    match unknown.and_then(|key| suggest::nearest_word(key, known.iter().map(String::as_str))) {
        Some(near) => failure.help(format!("did you mean '{near}'?")),
        None => failure,
    }
}

fn list_row(log: &LogSummary) -> Vec<String> {
    vec![
        log.name.clone(),
        log.partition_count.to_string(),
        log.replication_factor.to_string(),
        log.number.to_string(),
    ]
}

/// The settings, the schema and the partitions of a log.
fn describe(log: &LogDescription) -> String {
    let LogSummary { name, number, replication_factor, .. } = &log.summary;
    let topic_id = &log.topic_id;
    let settings = log.settings.iter().map(|row| {
        let note = if row.settable { "" } else { "cannot be changed in this version" };
        vec![row.key.clone(), row.value.clone(), note.to_owned()]
    });
    let settings = table(&["setting", "value", ""], &[], settings);
    let schema = log.schema.as_ref().map(|schema| {
        let columns = schema.columns.iter();
        let columns = columns.map(|column| vec![column.name.clone(), column.kind.clone()]);
        let columns = table(&["column", "type"], &[], columns);
        format!("{columns}\nschema version {}\n\n", schema.version)
    });
    let header =
        ["partition", "start", "high", "offsets", "size", "segments", "epoch", "leader", ""];
    let partitions =
        table(&header, &[0, 1, 2, 3, 4, 5, 6], log.partitions.iter().map(partition_row));
    let copies = (*replication_factor > 1).then(|| {
        let header = ["partition", "copy on", "state", "end", "lag", ""];
        format!("\n\n{}", table(&header, &[0, 3, 4], log.partitions.iter().flat_map(copy_rows)))
    });
    let incomplete = incomplete_copies(log);
    format!(
        "{name}: number {number}, {replication_factor} replicas, topic id {topic_id}{incomplete}\n\n{settings}\n\n\
         {}{partitions}{}",
        schema.unwrap_or_default(),
        copies.unwrap_or_default()
    )
}

fn partition_row(partition: &PartitionDescription) -> Vec<String> {
    let offsets = partition.high.zip(partition.start).map(|(high, start)| high - start);
    let unknown_start =
        offsets.is_none().then_some("its start needs the bucket; see `pyralog backup status`");
    vec![
        partition.partition.to_string(),
        or_dash(partition.start),
        or_dash(partition.high),
        or_dash(offsets),
        or_dash(partition.bytes.map(format_size)),
        or_dash(partition.segments),
        or_dash(partition.epoch),
        or_dash(partition.leader.as_ref()),
        partition.error.as_deref().or(unknown_start).unwrap_or_default().to_owned(),
    ]
}

/// A row for each copy of a partition.
fn copy_rows(partition: &PartitionDescription) -> impl Iterator<Item = Vec<String>> {
    partition.replicas.iter().map(|replica| {
        let state = match replica {
            ReplicaDescription { up: false, .. } => "down",
            ReplicaDescription { end: None, .. } => "not open",
            ReplicaDescription { in_sync: false, obstacle: Some(_), .. } => "stalled",
            ReplicaDescription { in_sync: false, .. } if partition.leader.is_none() => "waiting",
            ReplicaDescription { in_sync: false, .. } => "copying",
            _ if partition.leader.as_ref() == Some(&replica.node) => "leader",
            _ => "in sync",
        };
        vec![
            partition.partition.to_string(),
            replica.node.clone(),
            state.to_owned(),
            or_dash(replica.end),
            or_dash(replica.lag),
            replica.obstacle.clone().unwrap_or_default(),
        ]
    })
}
