//! Directed tests of whole clusters. They are one program, so that the product is linked only once.

#![allow(clippy::disallowed_methods, reason = "the scheduler simulates threads and time")]

mod world;
