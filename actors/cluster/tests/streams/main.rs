//! Streams between nodes, over sockets.
//!
//! Streams do not use ractor's global groups, so here several nodes share one process.

#![allow(missing_docs)]

mod bytes;
mod http;
mod node;
mod refusals;
