//! The subcommands of `pyralog`.

pub mod actors;
pub mod batuta;
pub mod completions;
pub mod config;
pub mod consume;
pub mod counter;
pub mod debug;
pub mod dev;
pub mod get;
pub mod group;
pub mod id;
pub mod inspect;
pub mod lease;
mod line_editor;
pub mod log;
pub mod node;
pub mod obelisk;
pub mod produce;
pub mod sql;
pub mod status;
pub mod verify;
