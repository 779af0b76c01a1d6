//! The commands of `pyralog` that use the HTTP API of a running node. There is a module for each command.
//!
//! - `client`: sends the requests.
//! - `flags`: the flags that the commands share.
//! - `profiles`: the stored logins. `password`: reads passwords.
//! - `line_editor`: the prompts of `sql` and `batuta`.

#![allow(
    missing_docs,
    reason = "clap prints the doc comments of arguments as help, and only the program uses this crate"
)]

pub mod client;
pub mod flags;
mod line_editor;
mod password;
pub mod profiles;

pub mod actors;
pub mod backup;
pub mod batuta;
pub mod client_config;
pub mod cluster;
pub mod consume;
pub mod cookie;
pub mod counter;
pub mod debug;
pub mod get;
pub mod grant;
pub mod group;
pub mod id;
pub mod lease;
pub mod log;
pub mod login;
pub mod mirror;
pub mod node;
pub mod obelisk;
pub mod produce;
pub mod quota;
pub mod restore;
pub mod revocation;
pub mod schema;
pub mod sql;
pub mod status;
pub mod trigger;
pub mod user;
