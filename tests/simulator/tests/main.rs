//! Runs tens of thousands of simulated power cuts and clock jumps. Every planted bug must be
//! caught.
//!
//! `PYRALOG_CUTS` sets the number of power cuts, and `PYRALOG_SEED` the first seed. A failure
//! names its seed.

mod allocation;
mod arena;
mod durability;
mod groups;
mod lanes;
mod power;
mod replicas;
mod simulations;
mod transactions;
