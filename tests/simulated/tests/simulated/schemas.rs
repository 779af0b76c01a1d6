//! The schema registry.

pub mod backups;
mod registry;

mod adoption;
mod api;
mod claims;
mod commands;
mod faults;
mod losses;
mod mirrors;
mod required;
mod restores;
mod rights;
mod values;
