//! A node in a temporary directory, with the query engine.

use crate::faulty_tables::FaultySchema;
use bytes::Bytes;
use pyralog_access::Access;
use pyralog_behaviour::SupervisionTree;
use pyralog_env::{RealClock, RealDisk, RealEntropy};
use pyralog_groups::{GroupSettings, Groups, Transactions};
use pyralog_model::{BatchBuilder, PartitionId, ScarabId, split_produced_batches};
use pyralog_partition::ScarabIdSource;
use pyralog_query::{
    ColumnFileArguments, ColumnFileSettings, ColumnFiles, Queries, QueryCounters,
    QueryEngineArguments, QuerySettings, ResultStream, RunOptions, queries_child,
};
use pyralog_shen::Shen;
use pyralog_shen::test_node::{TestMachine, TestPyramid};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tempfile::TempDir;
use tokio::time::timeout;

/// Appends that are in flight at the same time.
const APPENDS_AHEAD: usize = 64;
/// The time limit of [`until`].
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns ids from a counter until a limit.
pub struct CountedIds {
    next: AtomicU64,
    end: u64,
}

impl CountedIds {
    pub fn new(from: u64, count: u64) -> Arc<CountedIds> {
        Arc::new(CountedIds { next: AtomicU64::new(from), end: from + count })
    }
}

impl ScarabIdSource for CountedIds {
    fn claim(&self, records: u32) -> Option<ScarabId> {
        let first = self.next.fetch_add(u64::from(records), Ordering::Relaxed);
        (first + u64::from(records) <= self.end).then_some(ScarabId(first))
    }

    fn prepare(&self) -> Option<Pin<Box<dyn Future<Output = ()> + Send>>> {
        None
    }
}

/// A running node.
pub struct Node {
    pub shen: Shen,
    pub queries: Queries,
    pub tree: SupervisionTree,
    pub directory: TempDir,
    pyramid: TestPyramid,
}

impl Node {
    pub async fn start() -> Node {
        Node::with(QuerySettings { threads: Some(2), ..QuerySettings::default() }).await
    }

    pub async fn with(settings: QuerySettings) -> Node {
        Node::with_ids(settings, CountedIds::new(1, 1_000)).await
    }

    /// `ids` is the source for `scarab_id()`. Records get their ids from another source.
    pub async fn with_ids(settings: QuerySettings, ids: Arc<dyn ScarabIdSource>) -> Node {
        Node::new(settings, ids, ColumnFileSettings { is_enabled: false, ..Default::default() })
            .await
    }

    /// A full file has 800 offsets, in row groups of 100.
    pub async fn with_column_files() -> Node {
        let files = ColumnFileSettings {
            delay: Duration::ZERO,
            offsets_min: 40,
            offsets_max: 800,
            ..Default::default()
        };
        Node::new(
            QuerySettings { threads: Some(2), ..Default::default() },
            CountedIds::new(1, 0),
            files,
        )
        .await
    }

    async fn new(
        settings: QuerySettings,
        ids: Arc<dyn ScarabIdSource>,
        files: ColumnFileSettings,
    ) -> Node {
        let directory = tempfile::tempdir().unwrap();
        let mut machine = TestMachine::new(7);
        machine.real_folder = Some(directory.path().to_owned());
        (machine.log_options.wal_file_bytes, machine.log_options.wal_files_max) = (4 << 20, 8);
        machine.services.ids = Some(CountedIds::new(1 << 40, u64::from(u32::MAX)));
        let mut pyramid = machine.start().await;
        let shen = pyramid.shen.clone();
        let queries = Queries::default();
        let groups = Groups::new(
            shen.clone(),
            Arc::new(RealClock::new()),
            Arc::new(RealEntropy),
            GroupSettings::default(),
        );
        let column_files = ColumnFiles::new(ColumnFileArguments {
            shen: shen.clone(),
            queries: queries.clone(),
            transactions: Transactions::new(&groups, &shen),
            disk: Arc::new(RealDisk),
            folder: directory.path().join("columns"),
            clock: Arc::new(RealClock::new()),
            entropy: Arc::new(RealEntropy),
            settings: files,
        });
        let (hub, clock) = (shen.view().pharaoh().hub().clone(), Arc::new(RealClock::new()));
        let arguments = QueryEngineArguments {
            access: Access::new(Default::default(), hub, clock, Arc::new(RealEntropy)),
            column_files: Some(Arc::clone(&column_files)),
            transactions: Transactions::new(&groups, &shen),
            queries: queries.clone(),
            shen: shen.clone(),
            pharaoh: shen.view().pharaoh().clone(),
            system: Arc::new(FaultySchema),
            ids: Some(ids),
            programs: None,
            links: None,
            settings,
        };
        let tree = pyramid.supervise(vec![column_files.child(), queries_child(arguments)]).await;
        Node { shen, queries, tree, directory, pyramid }
    }

    /// Creates a log. An empty `schema` means none.
    pub async fn create(&self, name: &str, partitions: u32, schema: &str) -> u64 {
        self.create_with(name, partitions, schema, &[]).await
    }

    pub async fn create_with(
        &self,
        name: &str,
        partitions: u32,
        schema: &str,
        settings: &[(&str, &str)],
    ) -> u64 {
        self.pyramid.create_log(name, partitions, schema, settings).await.unwrap().number.0
    }

    /// Appends a batch and waits until it is durable.
    pub async fn append(&self, log: u64, partition: u32, batch: Bytes) {
        let id = PartitionId::new(log, partition);
        let batches = split_produced_batches(batch).unwrap();
        self.shen.records().append(id, batches).await.unwrap().await.unwrap();
    }

    /// Appends a record with a key.
    pub async fn append_keyed(&self, log: u64, partition: u32, key: &str, value: &str) {
        let mut batch = BatchBuilder::new();
        batch.push(0, Some(key.as_bytes()), Some(value.as_bytes()), &[]);
        self.append(log, partition, batch.finish().unwrap()).await;
    }

    /// Appends values in one batch, with the timestamps 0, 1, 2, ….
    pub async fn append_values(&self, log: u64, partition: u32, values: &[&str]) {
        let mut batch = BatchBuilder::new();
        for (at, value) in values.iter().enumerate() {
            batch.push(at as i64, None, Some(value.as_bytes()), &[]);
        }
        self.append(log, partition, batch.finish().unwrap()).await;
    }

    /// Appends records in batches of `per_batch`. Record `n` has the timestamp `n` and the value
    /// `{"n": n, "pad": "…"}`.
    pub async fn append_numbers(&self, log: u64, partition: u32, records: u64, per_batch: u64) {
        let id = PartitionId::new(log, partition);
        let (mut batch, mut pending) = (BatchBuilder::new(), Vec::new());
        for n in 0..records {
            let value = format!("{{\"n\": {n}, \"pad\": \"{:=>24}\"}}", n % 97);
            batch.push(n as i64, None, Some(value.as_bytes()), &[]);
            if batch.records() as u64 == per_batch || n + 1 == records {
                let batches = split_produced_batches(batch.finish().unwrap()).unwrap();
                pending.push(self.shen.records().append(id, batches).await.unwrap());
            }
            if pending.len() == APPENDS_AHEAD || n + 1 == records {
                for appended in pending.drain(..) {
                    appended.await.unwrap();
                }
            }
        }
    }

    /// Runs a query. Returns its rows and how much it read.
    pub async fn measured(&self, sql: &str) -> (Vec<String>, QueryCounters) {
        let before = self.counters_at_rest().await;
        let rows = self.rows(sql).await;
        let after = self.counters_at_rest().await;
        let cost = QueryCounters {
            bytes_read: after.bytes_read - before.bytes_read,
            batches_read: after.batches_read - before.batches_read,
            records_read: after.records_read - before.records_read,
            records_decoded: after.records_decoded - before.records_decoded,
            values_coerced_to_null: after.values_coerced_to_null - before.values_coerced_to_null,
            column_rows_read: after.column_rows_read - before.column_rows_read,
            ..QueryCounters::default()
        };
        (rows, cost)
    }

    /// The counters after all operators have ended. Some operators end shortly after the last row.
    async fn counters_at_rest(&self) -> QueryCounters {
        until(|| self.queries.counters().memory_bytes == 0).await;
        self.queries.counters()
    }

    /// Starts a query that must not fail immediately.
    pub fn run(&self, sql: &str) -> impl Future<Output = ResultStream> + use<> {
        let (queries, sql) = (self.queries.clone(), sql.to_owned());
        async move {
            let rows = queries.run(&sql, RunOptions::default()).await;
            rows.unwrap_or_else(|error| panic!("{sql}: {error}"))
        }
    }
}

/// Waits until a condition holds.
pub async fn until(holds: impl Fn() -> bool) {
    let waited = async {
        while !holds() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    timeout(WAIT_TIMEOUT, waited).await.expect("it does not come");
}
