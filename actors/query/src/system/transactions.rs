//! `sys.transactions`: the transactional ids, each with its last transaction.

use super::SystemSources;
use super::table::SystemColumnType::{Number, Text, Timestamp};
use super::table::{
    RequestedColumns, Row, RowStream, SystemTableDefinition, TableAccess, number, optional_number,
    text_of,
};
use datafusion::common::ScalarValue;
use futures::{StreamExt, TryStreamExt, stream};
use pyralog_groups::{TransactionSummary, Transactions};
use pyralog_model::{ApiError, ResourceType};

pub static TRANSACTIONS: SystemTableDefinition = SystemTableDefinition {
    name: "transactions",
    meaning: "the transactional ids of Kafka producers",
    access: TableAccess::Rows(|caller, row| {
        caller.may_see(ResourceType::TransactionalId, text_of(&row[0]))
    }),
    columns: &[
        ("transactional_id", Text, "the producer's transactional.id"),
        (
            "state",
            Text,
            "Empty, Ongoing, PrepareCommit, PrepareAbort, CompleteCommit or CompleteAbort",
        ),
        ("producer_id", Number, "the id of the current producer"),
        ("producer_epoch", Number, "its epoch; all earlier ones are fenced"),
        ("transaction_id", Number, "the number of the unfinished transaction; else NULL"),
        ("started", Timestamp, "when it began"),
        ("timeout_ms", Number, "an open transaction is aborted after this time"),
        ("partitions", Number, "the number of partitions in the unfinished transaction"),
        ("groups", Number, "the number of consumer groups in it"),
        ("coordinator", Number, "the partition of __groups that stores it"),
    ],
    read,
};

fn read(sources: SystemSources, _: RequestedColumns) -> RowStream {
    let list = async move {
        Transactions::new(&sources.groups, &sources.shen).list().await.map_err(ApiError::from)
    };
    stream::once(list)
        .map_ok(|list| stream::iter(list.into_iter().map(row).map(Ok)))
        .try_flatten()
        .boxed()
}

fn row(summary: TransactionSummary) -> Row {
    let (id, started_ms) = summary.unfinished.unzip();
    vec![
        summary.name.into(),
        summary.state.as_str().into(),
        number(summary.producer.id),
        number(summary.producer.epoch),
        optional_number(id.map(|id| id.0)),
        ScalarValue::TimestampMillisecond(started_ms, None),
        number(summary.timeout_ms),
        number(summary.partitions),
        number(summary.groups),
        number(summary.coordinator),
    ]
}
