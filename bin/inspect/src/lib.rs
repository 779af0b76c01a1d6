//! The commands of `pyralog` that read a data directory without a node. They change nothing.
//!
//! - `inspect` shows the contents of files, and `verify` checks all files.
//! - `offline`: the readers that both use.

#![allow(
    missing_docs,
    reason = "clap prints the doc comments of arguments as help, and only the program uses this crate"
)]

pub mod inspect;
mod offline;
pub mod verify;
