//! The schema registry (invariant SCHEMA). `pyralog-schemas` decides each change, and `docs/schemas.md` has the manual.
//!
//! ```text
//!   caller ──▶ session ──▶ orders ──▶ writer, on the leader of _schemas ──▶ log ──▶ the schemas of each node
//!              (rights)    (finds the leader)
//! ```
//!
//! | actor | does |
//! |---|---|
//! | `writer` | decides and appends one change at a time, under the leadership in which it has read the log |
//! | `follower` | reads the log each second, so that the node knows the schemas when the leader is away |
//! | `backup` | starts the upload of new records |

mod registry;
mod restores;
mod session;

mod jobs;
mod orders;
mod writer;

pub use registry::Registry;
pub use session::{RegistrySession, ShownVersion, VersionFilter};
