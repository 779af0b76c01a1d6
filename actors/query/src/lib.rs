//! SQL over logs, with DataFusion.
//!
//! ```text
//!  HTTP ──▶ Queries ──▶ Engine: a permit, a memory limit, a deadline
//!                         │
//!                         ▼  a task on threads of low priority
//!          parse ──▶ check that it only reads ──▶ plan ──▶ run ──▶ ResultStream ──▶ HTTP
//!                                                  │        │
//!                            QueryCatalog, LogTable┘        └PartitionScanExec ──▶ Shen
//! ```
//!
//! - [`Queries`]: the handle for callers. The actor behind it starts the engine.
//! - [`ResultStream`]: the rows of a result. [`ResultEncoder`] encodes them as JSON or CSV.
//! - `parsing`, `expansion`, `read_only`, `unsupported_clauses`: which statements are refused.
//! - `corrections`, `scopes`: where DataFusion differs from standard SQL. `everyday`: forms that it lacks.
//! - `syntax`, `visiting`: build and walk syntax trees. `plan_inputs` helps to change plans.
//! - `catalog`, `table`: logs as tables. [`SystemSchema`]: the `sys` tables.
//! - `predicate`, `offset_set`, `ranges`: which records a query can skip.
//! - `scan`: reads records. `pyralog_columns` decodes them.
//! - [`ColumnFiles`]: Parquet copies that a scan prefers.
//! - `latest`: the newest record of each key. `postgres`: what PostgreSQL's clients expect.
//! - `engine`: plans and runs queries. `functions`: SQL functions.
//! - `distribution`: runs parts of large queries on other nodes.
//! - `programs`, `parameters`: functions and queries of Batuta programs.
//! - `column_names`, `sql_types`, `errors`, `unknown_table`: what users see of DataFusion.

mod actor;
mod array_text;
mod catalog;
mod column_files;
mod column_names;
mod corrections;
mod counters;
mod distribution;
mod engine;
mod errors;
mod everyday;
mod expansion;
mod functions;
mod join_keys;
mod latest;
mod offset_set;
mod parameters;
mod parsing;
mod partition_snapshot;
mod plan_inputs;
mod postgres;
mod predicate;
mod programs;
mod ranges;
mod read_only;

mod result_encoder;
mod result_stream;
mod scan;
mod scopes;
mod settings;
mod sql_types;
mod syntax;
mod system;
mod table;
mod unknown_table;
mod unsupported_clauses;
mod visiting;

pub use actor::{Queries, QueryEngine, QueryEngineArguments, QueryEngineMessage, queries_child};
pub use array_text::array_items;
pub use column_files::{ColumnFileArguments, ColumnFileSettings, ColumnFiles};
pub use counters::QueryCounters;
pub use postgres::{
    PostgresParameter, PostgresQuery, PostgresScalar, PostgresSession, PostgresType, PostgresValue,
};
pub use programs::{
    CollectedRows, ProgramFunction, ProgramFunctionCalls, ProgramFunctions, ProgramTable,
    SqlScalar, SqlScalarType,
};
pub use pyralog_columns::QueryWarnings;
pub use result_encoder::{ResultEncoder, ResultFormat, json_texts};
pub use result_stream::ResultStream;
pub use settings::{QuerySettings, RunOptions};
pub use system::{ConfigRow, MirrorRows, ShareRows, ShareTable, SystemSchema, SystemSources};

// Cargo.toml says why this dependency is needed.
use tracing_subscriber as _;
