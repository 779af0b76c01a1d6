//! The planner against a real directory. The nodes, their disks and the time are simulated.

mod cluster;
mod growth;
mod rules;
