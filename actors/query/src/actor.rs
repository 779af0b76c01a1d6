//! The handle through which callers run queries, and the actor that owns the query engine.
//!
//! The actor starts the engine's threads and puts the engine into
//! the [`Queries`] handle. Queries go directly to the engine, not through this actor.

use crate::catalog::SharedSnapshot;
use crate::counters::{AtomicQueryCounters, QueryCounters};
use crate::engine::{Engine, QueryGoal, QueryRequest, QuerySources, QueryText};

use crate::{
    ColumnFiles, PostgresQuery, PostgresType, ProgramFunctions, QuerySettings, ResultStream,
    RunOptions, SqlScalar,
};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::SchemaProvider;
use futures::future::BoxFuture;
use pyralog_access::Access;
use pyralog_behaviour::{ChildContext, ChildSpec, Observe, Vitals};
use pyralog_cluster::{Links, PeerStream, ServiceFuture, StreamService, StreamServiceId};
use pyralog_groups::Transactions;
use pyralog_model::ApiError;
use pyralog_partition::ScarabIdSource;
use pyralog_pharaoh::Pharaoh;
use pyralog_shen::Shen;
use ractor::{Actor, ActorProcessingErr, ActorRef};
use std::fmt;
use std::sync::{Arc, PoisonError, RwLock, Weak};

/// Messages of the query engine's actor.
#[derive(Debug, ractor_cluster_derive::RactorMessage)]
pub enum QueryEngineMessage {
    /// Reports the state of the actor.
    Observe(Observe),
}

impl From<Observe> for QueryEngineMessage {
    fn from(observe: Observe) -> QueryEngineMessage {
        QueryEngineMessage::Observe(observe)
    }
}

/// The arguments of the engine. Each restart uses a clone.
#[derive(Clone)]
pub struct QueryEngineArguments {
    /// The handle through which callers reach the engine.
    pub queries: Queries,
    /// Access to the logs.
    pub shen: Shen,
    /// The rights of the users for whom other nodes send tasks.
    pub access: Access,
    /// The coordinators, which say which transactions a query sees.
    pub transactions: Transactions,
    /// The client of the Obelisks.
    pub pharaoh: Pharaoh,
    /// The schema `sys`.
    pub system: Arc<dyn SchemaProvider>,
    /// The source of ids for `scarab_id()`. Without it the function fails.
    pub ids: Option<Arc<dyn ScarabIdSource>>,
    /// The source of the functions that programs define.
    pub programs: Option<Arc<dyn ProgramFunctions>>,
    /// Without them, every scan reads the records.
    pub column_files: Option<Arc<ColumnFiles>>,
    /// Without them, all tasks of a query run on this node.
    pub links: Option<Links>,
    /// The limits of the engine.
    pub settings: QuerySettings,
}

/// Owns the query engine and its threads.
#[derive(Debug, Default)]
pub struct QueryEngine;

impl QueryEngine {
    /// The actor's id in the supervision tree.
    pub const ID: &'static str = "queries";
}

pub struct QueryEngineState {
    queries: Queries,
    engine: Arc<Engine>,
    vitals: Vitals,
}

/// Describes the actor to its supervisor.
pub fn queries_child(arguments: QueryEngineArguments) -> ChildSpec {
    let start = move |context: ChildContext| {
        let supervisor = context.supervisor();
        Actor::spawn_linked(None, QueryEngine, (arguments.clone(), context), supervisor)
    };
    ChildSpec::new::<QueryEngineMessage, _, _>(QueryEngine::ID, "queries", start)
}

impl Actor for QueryEngine {
    type Msg = QueryEngineMessage;
    type State = QueryEngineState;
    type Arguments = (QueryEngineArguments, ChildContext);

    async fn pre_start(
        &self,
        _myself: ActorRef<QueryEngineMessage>,
        (arguments, context): Self::Arguments,
    ) -> Result<QueryEngineState, ActorProcessingErr> {
        let QueryEngineArguments {
            queries,
            shen,
            access,
            transactions,
            pharaoh,
            system,
            ids,
            programs,
            column_files,
            links,
            settings,
        } = arguments;

        let sources = QuerySources {
            shen,
            access,
            transactions,
            pharaoh,
            system,
            ids,
            programs,
            column_files,
        };
        let engine = Engine::start(sources, links.clone(), settings, queries.atomic_counters())?;
        let engine = Arc::new(engine);
        queries.set_engine(&engine);
        if let Some(links) = links {
            for service in [StreamServiceId::QueryTasks, StreamServiceId::QueryShuffles] {
                links.serve_streams(
                    service,
                    Arc::new(TaskService(Arc::downgrade(&engine), service)),
                );
            }
        }
        Ok(QueryEngineState { queries, engine, vitals: context.vitals() })
    }

    async fn handle(
        &self,
        _myself: ActorRef<QueryEngineMessage>,
        message: QueryEngineMessage,
        state: &mut QueryEngineState,
    ) -> Result<(), ActorProcessingErr> {
        state.vitals.handled();
        match message {
            QueryEngineMessage::Observe(observe) => state.observe(observe),
        }
    }
}

impl QueryEngineState {
    fn observe(&self, Observe(reply): Observe) -> Result<(), ActorProcessingErr> {
        let counters = self.queries.counters();
        let details = [
            ("running", counters.running),
            ("waiting", counters.waiting),
            ("served", counters.served),
            ("failed", counters.failed),
            ("bytes_read", counters.bytes_read),
            ("memory_bytes", counters.memory_bytes),
        ];
        for (name, value) in details {
            self.vitals.set_detail(name, value.to_string());
        }
        // The caller may have stopped waiting.
        let _ = reply.send(self.vitals.snapshot());
        Ok(())
    }
}

impl Drop for QueryEngineState {
    fn drop(&mut self) {
        self.queries.clear_engine(&self.engine);
    }
}

/// Gives the tasks of other nodes to the engine. If that fails, the connection ends and they run the task themselves.
struct TaskService(Weak<Engine>, StreamServiceId);

impl StreamService for TaskService {
    fn serve(&self, stream: PeerStream) -> ServiceFuture<()> {
        let (engine, service) = (self.0.upgrade(), self.1);
        Box::pin(async move {
            if let Some(engine) = engine
                && let Ok(task) = engine.accept_task(service, stream).await
            {
                let _ = task.await;
            }
        })
    }
}

/// Runs queries. Clones share one engine.
#[derive(Clone, Default)]
pub struct Queries {
    engine: Arc<RwLock<Option<Arc<Engine>>>>,
    counters: Arc<AtomicQueryCounters>,

    shared_snapshot: Option<SharedSnapshot>,
}

impl Queries {
    /// A handle whose queries all see the logs as they were at its first query. It holds compaction back
    /// until it and its clones are dropped, but at most for the time limit of one query.
    pub fn with_one_snapshot(&self) -> Queries {
        Queries { shared_snapshot: Some(SharedSnapshot::default()), ..self.clone() }
    }

    /// Runs one read-only statement. Returns when the columns of the result are known.
    ///
    /// # Errors
    /// The statement is invalid, or cannot run now.
    // The future is boxed because a crate that awaits an `async fn` compiles its body again, and
    // this body contains the whole planner.
    pub fn run(
        &self,
        sql: &str,
        options: RunOptions,
    ) -> BoxFuture<'static, Result<ResultStream, ApiError>> {
        self.start(QueryText::Plain { sql: sql.to_owned(), parameters: None }, options)
    }

    /// Like `run`, with the values of the placeholders `$1`, `$2`, ….
    ///
    /// # Errors
    /// As `run`; also if the placeholders and the parameters do not match.
    pub fn run_with_parameters(
        &self,
        sql: String,
        parameters: Vec<SqlScalar<'static>>,
        options: RunOptions,
    ) -> BoxFuture<'static, Result<ResultStream, ApiError>> {
        self.start(QueryText::Plain { sql, parameters: Some(parameters) }, options)
    }

    /// Like `run`, with the syntax and the catalog of PostgreSQL.
    ///
    /// # Errors
    /// As `run`.
    pub async fn run_postgres(
        &self,
        query: PostgresQuery,
        options: RunOptions,
    ) -> Result<ResultStream, ApiError> {
        self.start(QueryText::Postgres(query, QueryGoal::Rows), options).await
    }

    /// The columns that `run_postgres` would return. It reads no log.
    ///
    /// # Errors
    /// As `run`.
    pub async fn describe(
        &self,
        query: PostgresQuery,
        options: RunOptions,
    ) -> Result<SchemaRef, ApiError> {
        self.columns(QueryText::Postgres(query, QueryGoal::Columns), options).await
    }

    /// The type of each placeholder, as far as the statement shows it. Otherwise it is text.
    ///
    /// # Errors
    /// The statement cannot be parsed, or cannot run now.
    pub async fn infer_parameters(
        &self,
        query: PostgresQuery,
        options: RunOptions,
    ) -> Result<Vec<PostgresType>, ApiError> {
        let columns =
            self.columns(QueryText::Postgres(query, QueryGoal::Parameters), options).await?;
        Ok(columns.fields().iter().map(|field| PostgresType::of(field.data_type())).collect())
    }

    /// A sentence for each Iceberg table of the cluster that is behind its log.
    pub async fn late_tables(&self) -> Vec<String> {
        let Some(files) = self.engine().and_then(|engine| engine.column_files()) else {
            return Vec::new();
        };
        files.late_tables().await
    }

    fn engine(&self) -> Option<Arc<Engine>> {
        self.engine.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    async fn columns(&self, text: QueryText, options: RunOptions) -> Result<SchemaRef, ApiError> {
        let mut result = self.start(text, options).await?;
        // Otherwise the query would count as cancelled.
        result.next().await.transpose()?;
        Ok(Arc::clone(result.schema()))
    }

    fn start(
        &self,
        text: QueryText,
        options: RunOptions,
    ) -> BoxFuture<'static, Result<ResultStream, ApiError>> {
        let engine = self.engine();
        let request = QueryRequest { text, options, shared_snapshot: self.shared_snapshot.clone() };
        Box::pin(async move {
            let engine = engine.ok_or_else(|| ApiError::unavailable("the query engine"))?;
            engine.run(request).await
        })
    }

    /// The counters of the query engine.
    pub fn counters(&self) -> QueryCounters {
        self.counters.snapshot()
    }

    pub(crate) fn atomic_counters(&self) -> Arc<AtomicQueryCounters> {
        Arc::clone(&self.counters)
    }

    pub(crate) fn set_engine(&self, engine: &Arc<Engine>) {
        let mut current = self.engine.write().unwrap_or_else(PoisonError::into_inner);
        *current = Some(Arc::clone(engine));
    }

    /// Removes `engine`, unless it was already replaced.
    pub(crate) fn clear_engine(&self, engine: &Arc<Engine>) {
        let mut current = self.engine.write().unwrap_or_else(PoisonError::into_inner);
        if current.as_ref().is_some_and(|present| Arc::ptr_eq(present, engine)) {
            *current = None;
        }
    }
}

impl fmt::Debug for Queries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Queries").field("counters", &self.counters()).finish()
    }
}
