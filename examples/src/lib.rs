//! Examples: the programs in `src/bin`, the scripts beside this package, and the year of flights in
//! `data/`. The tests run every one of them.

/// Compiles the code in the guide.
#[cfg(doctest)]
#[doc = include_str!("../../docs/actors.md")]
struct ActorsGuide;

/// Compiles the code in the guide to keyed and durable actors.
#[cfg(doctest)]
#[doc = include_str!("../../docs/durable-actors.md")]
struct DurableActorsGuide;

/// Compiles the code in the guide to workflows.
#[cfg(doctest)]
#[doc = include_str!("../../docs/workflows.md")]
struct WorkflowsGuide;
