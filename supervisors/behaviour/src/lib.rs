//! OTP-style supervisors for ractor actors.
//!
//! A [`Supervisor`] starts its children in order. When a child ends, the supervisor
//! restarts it after a [`Backoff`], together with the siblings that the
//! [`RestartStrategy`] names. When restarts exceed the [`RestartIntensity`], the
//! supervisor stops its children and fails, so that its own supervisor decides.
//!
//! This crate guarantees three things that ractor alone does not. Each prevents data loss:
//!
//! - A child is restarted only after the state of its previous run was dropped, so two
//!   runs never have the same file open.
//! - A supervisor stops its children in reverse start order. It kills a child only after
//!   the child's shutdown timeout.
//! - Actors find each other by their position in the tree. A ractor name is free again
//!   before the actor that had it has stopped.
//!
//! The private module `restart_logic` decides, without actors or timers. The module
//! `supervisor` carries out its decisions.

mod context;
mod dynamic_children;
mod job;
mod observe;
mod registry;
mod reports;
mod restart;
mod restart_logic;
mod spec;
mod subtree;
mod supervisor;
mod task;
mod tree;

pub use context::ChildContext;
pub use dynamic_children::DynamicChildren;
pub use job::{JobPause, JobResult, PeriodicJob, run_job};
pub use observe::{ActorSnapshot, Observe, Vitals};
pub use reports::{ReportKind, SupervisorReport, SupervisorReports};
pub use restart::{Backoff, Restart, RestartIntensity, RestartStrategy};
pub use spec::{ChildSpec, SupervisorSpec};
pub use supervisor::{
    InternalMessage, KillError, StartChildError, Supervisor, SupervisorArguments,
    SupervisorMessage, SupervisorState, TooManyRestarts,
};
pub use tree::{RunningChild, ShutdownError, SupervisionTree, TreeNode, TreeOutcome};
