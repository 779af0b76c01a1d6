//! The subcommands that need the configuration of a node, or the whole command line. The others are in
//! `pyralog_client` and `pyralog_inspect`.

pub mod completions;
pub mod config;
pub mod dev;
