//! Real nodes in a simulated world.

mod disk;
mod network;
mod node;
mod process;
mod settings;

pub use disk::{NodeDisk, record_mark};
pub use network::Network;
pub use node::Node;
pub use process::{NodeProcess, ProcessPhase};
