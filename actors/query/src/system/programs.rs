//! `sys.programs`, `sys.processes` and `sys.triggers`: the Batuta programs of the cluster.

use super::SystemSources;
use super::table::SystemColumnType::{Number, Text};
use super::table::{
    ColumnDefinition, RequestedColumns, Row, RowStream, SystemTableDefinition, TableAccess, text_of,
};
use crate::ProgramTable;
use datafusion::common::ScalarValue;
use futures::{StreamExt, TryStreamExt, stream};
use pyralog_model::{ApiError, ResourceType};

pub static PROGRAMS: SystemTableDefinition = SystemTableDefinition {
    name: "programs",
    meaning: "the Batuta programs of the cluster",
    access: TableAccess::Rows(|caller, row| {
        let [name, .., ScalarValue::Utf8(last_error), ScalarValue::Utf8(rolled_back)] = row else {
            return false;
        };
        caller.hide_fault(text_of(name), "", last_error);
        caller.hide_fault(text_of(name), "", rolled_back);
        caller.may_see(ResourceType::Program, text_of(name))
    }),
    columns: &[
        ("name", Text, "the program"),
        ("state", Text, "running, starting, failed or stopped"),
        ("version", Number, "the version that runs, or ran last"),
        ("latest_version", Number, "the version that was deployed last"),
        ("node", Text, "the node that runs the top level"),
        (
            "processes",
            Number,
            "its processes on all nodes; NULL like the next two columns while a Pyramid does not answer",
        ),
        ("memory_bytes", Number, "the size of their states and messages"),
        ("faults", Number, "its faults since the nodes started"),
        ("last_error", Text, "the last fault"),
        ("rolled_back", Text, "why the program returned to this version by itself"),
    ],
    read: |sources, _| read(sources, ProgramTable::Programs, PROGRAMS.columns),
};

pub static PROCESSES: SystemTableDefinition = SystemTableDefinition {
    name: "processes",
    meaning: "the processes of all programs",
    access: TableAccess::Rows(|caller, row| {
        caller.may_see(ResourceType::Program, text_of(&row[0]))
    }),
    columns: &[
        ("program", Text, "the program"),
        (
            "address",
            Text,
            "the address of the process; NULL in the row that stands for a node that does not answer",
        ),
        ("actor", Text, "the name of its defactor, or what else it runs"),
        ("name", Text, "its registered name"),
        ("node", Text, "its node"),
        ("version", Number, "the version of the program that it runs"),
        ("waiting", Number, "messages in its mailbox"),
        ("handled", Number, "messages that it has handled"),
        ("unmatched", Number, "messages that matched no clause"),
        ("memory_bytes", Number, "the size of its state"),
    ],
    read: |sources, _| read(sources, ProgramTable::Processes, PROCESSES.columns),
};

pub static TRIGGERS: SystemTableDefinition = SystemTableDefinition {
    name: "triggers",
    meaning: "the position of each trigger and subscription in each partition of its log",
    access: TableAccess::Rows(|caller, row| {
        let [program, _, log, .., ScalarValue::Utf8(error), _] = row else { return false };
        caller.hide_fault(text_of(program), text_of(log), error);
        caller.may_see_trigger(text_of(program), text_of(log))
    }),
    columns: &[
        ("program", Text, "the program; empty for a subscription"),
        ("name", Text, "the trigger or the subscription"),
        ("log", Text, "the log that it reads"),
        ("partition", Number, "the partition"),
        ("node", Text, "the node that runs it"),
        ("state", Text, "running, paused, waiting or stopped"),
        ("next_offset", Number, "the first record that it has not processed"),
        ("lag", Number, "the offsets between this record and the end, at its last read"),
        ("error", Text, "why it waits or has stopped"),
        (
            "expired",
            Number,
            "offsets from next_offset on that the log has removed; NULL if unknown",
        ),
    ],
    read: triggers,
};

fn triggers(sources: SystemSources, wanted: RequestedColumns) -> RowStream {
    let rows = stream::iter(sources.durable).then(move |durable| {
        let needs_counts = wanted.has("expired");
        async move {
            let statuses = durable.feed_statuses().await;
            let counts = match needs_counts {
                true => durable.expired_offsets(&statuses).await,
                false => vec![None; statuses.len()],
            };
            stream::iter(statuses.into_iter().zip(counts)).map(|(status, expired)| {
                let mut object = serde_json::json!(status);
                object["expired"] = serde_json::json!(expired);
                Ok(row(TRIGGERS.columns, &object))
            })
        }
    });
    rows.flatten().boxed()
}

fn read(
    sources: SystemSources,
    table: ProgramTable,
    columns: &'static [ColumnDefinition],
) -> RowStream {
    let rows = async move {
        let objects = match &sources.programs {
            Some(programs) => programs.rows(table).await?,
            None => Vec::new(),
        };
        Ok::<_, ApiError>(stream::iter(objects).map(move |object| Ok(row(columns, &object))))
    };
    stream::once(rows).try_flatten().boxed()
}

/// The fields of a JSON object that have the names of these columns.
pub(super) fn row(columns: &[ColumnDefinition], object: &serde_json::Value) -> Row {
    let cell = |(name, kind, _): &ColumnDefinition| match kind {
        Number => ScalarValue::Int64(object[name].as_i64()),
        _ => object[name].as_str().into(),
    };
    columns.iter().map(cell).collect()
}
