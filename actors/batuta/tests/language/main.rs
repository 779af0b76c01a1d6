//! Tests of the language through its public interface.

mod collections;
mod conformance;
mod fuzzing;
mod host;
mod random_programs;
mod warnings;
mod world;
