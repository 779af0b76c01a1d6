//! Compares the PostgreSQL listener of a node with PostgreSQL, or with its stored answers.

mod judge;
mod servers;
mod stored_answers;

mod expressions;
mod queries;
mod sessions;
mod statements;
mod value_sources;
