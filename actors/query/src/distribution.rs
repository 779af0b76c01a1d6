//! Runs the lower part of a large query on the leaders of its partitions.
//!
//! ```text
//!  the node that was asked                                  a leader
//!  final aggregate
//!    └ StageExec ── a task for each group of ranges ──────▶ partial aggregate
//!        │       ◀─────────── rows, then a report ───────     └ filter
//!        └ the same operators, for its own groups                └ scan
//! ```
//!
//! A *stage* is a scan with the operators above it that treat each group of ranges alone. A *task* is a stage
//! for one group. The ranges are fixed, so a task has the same rows on every node.
//!
//! Invariant TASKS: a query has the same result wherever its tasks run. A task is complete only with its last
//! report. If it fails before its first row, the node that was asked runs it. Otherwise the query fails.
//!
//! - `placement`: which node reads which ranges. `stages`: which operators go with them.
//! - `stage_exec`: runs a task here or elsewhere. `worker`: runs the tasks of other nodes.
//! - `codec`: a stage as bytes. `reports`: the output of a task.
//! - `transport`: `datafusion-distributed` over the links between nodes.
//! - `shuffle`: large joins, whose tasks send rows to each other.

mod codec;
mod placement;
mod reports;
mod shuffle;
mod stage_exec;
mod stages;
mod transport;
mod worker;

pub(crate) use placement::TaskPlacement;
pub(crate) use shuffle::serve_shuffle;
pub(crate) use stages::FormStages;
pub(crate) use transport::{TaskTransport, serve_task};
pub(crate) use worker::RemoteQueries;
