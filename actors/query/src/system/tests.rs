//! Tests of the system tables with a simulated Obelisk and without a store.

use super::*;
use datafusion::arrow::util::display::array_value_to_string;
use datafusion::catalog::MemoryCatalogProvider;
use datafusion::error::DataFusionError;
use datafusion::prelude::{SessionConfig, SessionContext};
use pyralog_directory::{DirectoryCommand, Roles};
use pyralog_env::{RealClock, RealEntropy};
use pyralog_groups::GroupSettings;
use pyralog_model::{CounterMode, LogName, LogSettings, NodeName, StartToken, StoreId};
use pyralog_pharaoh::simulated::{SimBehaviour, SimObelisk};
use pyralog_pharaoh::{CALL_TIMEOUT, NodeStart, ObeliskRequest};
use pyralog_shen::test_node::TestMachine;
use std::collections::{BTreeMap, BTreeSet};

const STORE: StoreId = StoreId(1);

struct Fixture {
    obelisk: SimObelisk,
    pharaoh: Pharaoh,
    session: SessionContext,
}

impl Fixture {
    /// A node and a log with two partitions that are not running.
    async fn new() -> Fixture {
        let (machine, clock) = (TestMachine::new(1), Arc::new(RealClock::new()));
        let (obelisk, shen) = (machine.obelisk.clone(), machine.idle_facade());
        let (pharaoh, entropy) = (shen.view().pharaoh().clone(), Arc::new(RealEntropy));
        let groups = Groups::new(shen.clone(), clock, entropy, GroupSettings::default());
        let row = ConfigRow {
            key: "pyramid.listen_addr".into(),
            value: Some("127.0.0.1:9092".into()),
            source: "default".into(),
        };
        let sources = SystemSources {
            durable: None,
            column_files: None,
            mirrors: None,
            shares: None,
            programs: None,
            shen,
            pharaoh: pharaoh.clone(),
            groups,
            tree: Arc::default(),
            config: [row].into(),
        };
        let config = SessionConfig::new()
            .with_information_schema(true)
            .with_extension(Arc::new(pyralog_access::Caller::node()));
        let session = SessionContext::new_with_config(config);
        let catalog = MemoryCatalogProvider::new();
        let schema: Arc<dyn SchemaProvider> = Arc::new(SystemSchema::new(sources));
        datafusion::catalog::CatalogProvider::register_schema(&catalog, "sys", schema).unwrap();
        session.register_catalog("datafusion", Arc::new(catalog));
        let fixture = Fixture { obelisk, pharaoh, session };
        fixture.populate().await;
        fixture
    }

    async fn populate(&self) {
        let start = NodeStart {
            name: NodeName("n".into()),
            store: STORE,
            roles: Roles::BOTH,
            presented: Vec::new(),
            next: StartToken(1),
            advertised: BTreeMap::from([("kafka".to_owned(), "127.0.0.1:9092".to_owned())]),
        };
        self.pharaoh.join(start).await.unwrap();
        let create = DirectoryCommand::CreateLog {
            name: LogName::for_user("flights").unwrap(),
            partitions: 2,
            replication_factor: 1,
            settings: LogSettings::default(),
            internal: false,
        };
        self.pharaoh.call(ObeliskRequest::Propose(create), CALL_TIMEOUT).await.unwrap();
        self.publish_directory();
    }

    /// Publishes the Obelisk's directory to the node.
    fn publish_directory(&self) {
        self.pharaoh.hub().publish(Arc::new(self.obelisk.directory()));
    }

    async fn create_counter(&self, name: &str) {
        let propose = DirectoryCommand::CreateCounter {
            name: name.parse().unwrap(),
            mode: CounterMode::Exact,
        };
        self.pharaoh.call(ObeliskRequest::Propose(propose), CALL_TIMEOUT).await.unwrap();
        self.publish_directory();
    }

    async fn try_rows(&self, query: &str) -> Result<Vec<Vec<String>>> {
        let mut rows = Vec::new();
        for batch in self.session.sql(query).await?.collect().await? {
            for row in 0..batch.num_rows() {
                let cell = |column| array_value_to_string(column, row).unwrap();
                rows.push(batch.columns().iter().map(|column| cell(column)).collect());
            }
        }
        Ok(rows)
    }

    async fn rows(&self, query: &str) -> Vec<Vec<String>> {
        self.try_rows(query).await.unwrap_or_else(|error| panic!("{query}: {error}"))
    }
}

#[pyralog_scheduler::test]
async fn the_directory_shows_its_nodes_logs_and_partitions() {
    let fixture = Fixture::new().await;
    let nodes = fixture.rows("SELECT name, roles, here, kafka, http FROM sys.nodes").await;
    assert_eq!(nodes, [["n", "obelisk,pyramid", "true", "127.0.0.1:9092", ""]]);
    let logs = "SELECT name, partitions, copies, internal, records IS NULL FROM sys.logs";
    assert_eq!(fixture.rows(logs).await, [["flights", "2", "1", "false", "true"]]);
    let partitions = "SELECT log, partition, high, nodes FROM sys.partitions \
                      WHERE error IS NOT NULL AND generation = 1 ORDER BY partition";
    let row = |partition| ["flights", partition, "", "1"];
    assert_eq!(fixture.rows(partitions).await, [row("0"), row("1")]);
    let leaders = "SELECT DISTINCT leader FROM sys.partitions";
    assert_eq!(fixture.rows(leaders).await, [["n"]]);
    // The node is up, but has no store and therefore no copies.
    let replicas = fixture.rows("SELECT * FROM sys.replicas ORDER BY partition").await;
    let row = |partition| ["flights", partition, "n", "follower", "true", "", "", "true"];
    assert_eq!(replicas, [row("0"), row("1")]);
    let settings = "SELECT value FROM sys.log_settings WHERE key = 'cleanup.policy'";
    assert_eq!(fixture.rows(settings).await, [["delete"]]);
    let config = fixture.rows("SELECT * FROM sys.config").await;
    assert_eq!(config, [["pyramid.listen_addr", "127.0.0.1:9092", "default"]]);
}

#[pyralog_scheduler::test]
async fn counter_values_are_requested_only_if_used() {
    let fixture = Fixture::new().await;
    fixture.create_counter("tickets").await;
    fixture.pharaoh.next_values(&"tickets".parse().unwrap(), 5).await.unwrap();
    let before = fixture.obelisk.request_count();
    assert_eq!(fixture.rows("SELECT name, mode FROM sys.counters").await, [["tickets", "exact"]]);
    assert_eq!(fixture.obelisk.request_count(), before);
    assert_eq!(fixture.rows("SELECT name, value FROM sys.counters").await, [["tickets", "5"]]);
    assert_eq!(fixture.obelisk.request_count(), before + 1);
    // Without an Obelisk the names are still known.
    fixture.obelisk.set_behaviour(SimBehaviour::Unavailable);
    let unknown = "SELECT name, value IS NULL FROM sys.counters";
    assert_eq!(fixture.rows(unknown).await, [["tickets", "true"]]);
}

#[pyralog_scheduler::test]
async fn a_limit_stops_reading_a_system_table() {
    let fixture = Fixture::new().await;
    for number in 0..1_500 {
        let propose = DirectoryCommand::CreateCounter {
            name: format!("c{number}").parse().unwrap(),
            mode: CounterMode::Exact,
        };
        fixture.pharaoh.call(ObeliskRequest::Propose(propose), CALL_TIMEOUT).await.unwrap();
    }
    fixture.publish_directory();
    let counted = fixture.rows("SELECT count(*), count(DISTINCT name) FROM sys.counters").await;
    assert_eq!(counted, [["1500", "1500"]]);
    let before = fixture.obelisk.request_count();
    assert_eq!(fixture.rows("SELECT name, value FROM sys.counters LIMIT 3").await.len(), 3);
    assert!(fixture.obelisk.request_count() - before < 1_200, "more than a batch was asked for");
}

#[pyralog_scheduler::test]
async fn errors_of_system_tables_keep_their_code() {
    let fixture = Fixture::new().await;
    let error = fixture.try_rows("SELECT * FROM sys.actors").await.unwrap_err();
    let DataFusionError::External(error) = error.find_root() else { panic!("{error}") };
    let error = error.downcast_ref::<pyralog_model::ApiError>().unwrap();
    assert_eq!(error.code, pyralog_model::ErrorCode::Unavailable);
}

#[pyralog_scheduler::test]
async fn all_columns_have_a_plain_name_and_a_meaning() {
    let fixture = Fixture::new().await;
    let mut names = BTreeSet::new();
    for table in TABLES {
        assert!(names.insert(table.name) && !table.meaning.is_empty(), "{}", table.name);
        let described = fixture.rows(&format!("DESCRIBE sys.{}", table.name)).await;
        assert_eq!(described.len(), table.columns.len(), "{}", table.name);
        let mut columns = BTreeSet::new();
        for ((name, kind, meaning), described) in table.columns.iter().zip(described) {
            assert!(columns.insert(name) && !meaning.is_empty(), "{}.{name}", table.name);
            assert_eq!(described[..2], [name.to_string(), kind.data_type().to_string()]);
            let query = format!("SELECT {name} FROM sys.{0} GROUP BY {name}", table.name);
            let planned = fixture.session.sql(&query).await;
            assert!(planned.is_ok(), "{query}: {planned:?}");
        }
    }
    let columns = fixture.rows("SELECT count(*) FROM sys.columns").await;
    let all: usize = TABLES.iter().map(|table| table.columns.len()).sum();
    assert_eq!(columns, [[all.to_string()]]);
    assert_eq!(fixture.rows("SELECT name FROM sys.tables").await.len(), TABLES.len());
}
