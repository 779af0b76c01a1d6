//! Compares the PostgreSQL listener of a node in this process with a real PostgreSQL.

#[path = "postgres/client.rs"]
mod client;
#[path = "postgres/judge.rs"]
mod judge;
#[path = "postgres/servers.rs"]
mod servers;

#[path = "postgres/expressions.rs"]
mod expressions;
#[path = "postgres/queries.rs"]
mod queries;
#[path = "postgres/sessions.rs"]
mod sessions;
#[path = "postgres/statements.rs"]
mod statements;
#[path = "postgres/value_sources.rs"]
mod value_sources;
