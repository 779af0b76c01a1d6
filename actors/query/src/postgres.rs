//! What the clients of PostgreSQL expect of SQL. `pyralog_postgres` has their protocol.
//!
//! - `wire_type`: PostgreSQL's types. `parameters`: the values of `$1`, `$2`, ….
//! - `catalog`: the tables of `pg_catalog` and `information_schema`.
//! - `rewriting`: replaces the syntax that DataFusion lacks. `functions` has PostgreSQL's functions.
//! - `empty_tables`: answers questions about indexes, triggers and other things that logs never have.
//! - `dialect_warnings`: names the forms that have another result in PostgreSQL.

mod catalog;
mod dialect_warnings;
mod empty_tables;
mod functions;
mod parameters;
mod rewriting;
mod wire_type;

pub(crate) use catalog::{CatalogSchema, PUBLIC};
pub(crate) use dialect_warnings::{reads_catalog, warn_of_plan, warn_of_syntax};
pub(crate) use functions::register;
pub(crate) use parameters::bind;
pub use parameters::{PostgresParameter, PostgresValue};
pub(crate) use rewriting::{adapt, item_placeholder};
pub use wire_type::{PostgresScalar, PostgresType};

use std::collections::BTreeMap;
use std::sync::Arc;

/// A statement of a PostgreSQL client.
#[derive(Debug, Clone)]
pub struct PostgresQuery {
    /// Its text.
    pub sql: String,
    /// One for each placeholder. With `None` the placeholder stays, so that its type can be inferred.
    pub parameters: Vec<Option<PostgresParameter>>,
    /// Its connection.
    pub session: Arc<PostgresSession>,
}

/// What SQL knows about a connection.
#[derive(Debug, Clone, Default)]
pub struct PostgresSession {
    /// The name that the client has given to the database.
    pub database: String,
    /// The name of the user.
    pub user: String,
    /// The number of the connection.
    pub process_id: i32,
    /// The settings, with names in lower case.
    pub settings: BTreeMap<String, String>,
}
