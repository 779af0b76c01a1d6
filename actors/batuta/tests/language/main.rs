//! Tests of the language through its public interface.

mod conformance;
mod world;
