//! The PostgreSQL listener. It translates version 3.0 of the protocol to calls of `Queries`.
//!
//! ```text
//!   server ─▶ startup: TLS, login ─▶ session ─▶ Queries
//!                                     ▲    │
//!         wire ─▶ requests, parameters┘    └▶ rows, responses ─▶ wire
//! ```
//!
//! `statements` finds the commands that a session answers itself, such as `BEGIN` and `SET`.
//! The length of each message is checked before it is read, and no count in it causes an allocation.

mod server;
mod session;
mod settings;
mod startup;

mod parameters;
mod requests;
mod statements;
mod wire;

mod encoding;
mod error;
mod numeric;
mod responses;
mod rows;

#[cfg(test)]
mod tests;

pub use server::{PostgresArguments, postgres_children};
