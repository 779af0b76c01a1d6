//! Runs large joins on all nodes that lead their logs, with the shuffles of `datafusion-distributed`.
//!
//! ```text
//!  the node that was asked         each node                    each node
//!  final aggregate                 partial aggregate
//!    └ ShuffleExec ◀── all rows ───  └ join ◀─┬── rows by key ── scan of its own partitions
//!                                             └── rows by key ── scan of its own partitions
//! ```
//!
//! Each stage has one task on each node. The tasks depend on each other, so none can be repeated alone. After
//! a failure before the first row, the node that was asked runs the whole join. A later one fails the query.
//!
//! - `planning`: divides a plan into stages. `exec`: the operator that starts them.
//! - `session`: the state of one shuffle on one node. `channels`: the connections between the sessions.
//! - `carrier`: a stage as the library sees it. `task`: a stage that runs.

mod carrier;
mod channels;
mod exec;
mod planning;
mod session;
mod task;

pub(crate) use channels::serve_shuffle;
pub(super) use exec::ShuffleExec;
pub(super) use planning::form_shuffles;
pub(super) use session::ShuffleSession;
