//! SQL on several nodes, its snapshots, column files and Iceberg tables. `tests/clients/analytics` has the tests with
//! real drivers and readers.

mod avro_reader;
mod events;
mod iceberg_reader;
pub mod session;

mod column_files;
mod iceberg;
mod rules;
mod shuffles;
mod snapshots;
mod tasks;

use pyralog_simulated::{Cluster, ClusterPlan, Log, Settings, eventually};
use serde_json::json;

const REMOTE_TASKS: &str = "pyralog_query_tasks_remote_total";
const REPEATED_TASKS: &str = "pyralog_query_tasks_repeated_total";
const RUNNING_TASKS: &str = "pyralog_query_tasks_running";
const ROWS_FROM_FILES: &str = "pyralog_query_column_rows_read_total";
/// A partition gets its first column file at this offset, unless it is an Iceberg table.
const FILE_OFFSETS_MIN: i64 = 4_096;
/// The Pyramids of [`distributing`].
const PYRAMIDS: [&str; 3] = ["pyramid-1", "pyramid-2", "pyramid-3"];

/// A cluster that builds its column files soon.
fn plan() -> ClusterPlan {
    Cluster::plan().set("column_files_delay", "1s")
}

/// Three Pyramids with two threads for queries, which run even small scans on their leaders.
fn distributing() -> ClusterPlan {
    plan().pyramids(3).set("cores", 2).set("query_distribution_records", 100)
}

/// Like [`distributing`], but the last Pyramid runs its own queries alone. It gives the expected results.
fn start_with_reference() -> Cluster {
    start_with_reference_as(distributing())
}

fn start_with_reference_as(plan: ClusterPlan) -> Cluster {
    let cluster = plan.prepare();
    cluster.change_node(PYRAMIDS[2], |node| {
        node.variable("PYRALOG_PYRAMID_QUERY_DISTRIBUTION_RECORDS", "0")
    });
    cluster.start_all();
    cluster.run(&["cluster", "set", "auto_balance=off"]);
    cluster
}

#[track_caller]
fn create(
    cluster: &Cluster,
    name: &str,
    partitions: i32,
    schema: &str,
    settings: Settings<'_>,
) -> Log {
    cluster.log(name).create_with(settings, json!({ "partitions": partitions, "schema": schema }))
}

/// Distributes the values round-robin over the partitions.
#[track_caller]
fn append(log: &Log, values: impl IntoIterator<Item = String>) {
    let (values, partitions) = (Vec::from_iter(values), log.partitions().len());
    let mut producer = log.cluster.producer();
    for partition in 0..partitions {
        let own = values.iter().skip(partition).step_by(partitions);
        producer.send_values(&log.name, partition as i32, own).unwrap();
    }
}

/// The value of a record whose column `n` has this number.
fn number(n: i64) -> String {
    format!(r#"{{"n": {n}}}"#)
}

/// The log `unfit`: 300 values do not fit its column, and the other 300 are the largest that do.
fn create_unfit(cluster: &Cluster) {
    let values = [r#"{"n": "x"}"#.to_owned(), number(i32::MAX.into())];
    append(&create(cluster, "unfit", 3, "n INTEGER", &[]), values.into_iter().cycle().take(600));
}

/// Waits until the files of each partition reach this offset.
#[track_caller]
fn wait_for_files(log: &Log, end_min: i64) {
    let query = format!(
        "SELECT coalesce(end_offset, 0), error FROM sys.column_files WHERE log = '{}'",
        log.name
    );
    let reaches = |row: &String| row.split(',').next().unwrap().parse::<i64>().unwrap() >= end_min;
    let are_built = |rows: &Vec<String>| !rows.is_empty() && rows.iter().all(reaches);
    eventually("the column files", || log.cluster.sql(&query), are_built);
}

/// Waits until no task runs, and no query has memory.
#[track_caller]
fn wait_idle(cluster: &Cluster) {
    let used = || [RUNNING_TASKS, "pyralog_query_memory_bytes"].map(|name| cluster.metric(name));
    eventually("the end of all tasks", used, |used| *used == [0.0; 2]);
}
