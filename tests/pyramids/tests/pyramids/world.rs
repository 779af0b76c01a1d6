//! Real nodes in a simulated world.

mod bucket_client;
mod disk;
mod network;
mod node;
mod process;
mod service;
mod settings;

pub use bucket_client::{BucketClient, BucketRequest, BucketVerb, UploadShape};
pub use disk::{NodeDisk, record_mark};
pub use network::Network;
pub use node::Node;
pub use process::{NodeProcess, ProcessPhase};
pub use settings::ClusterSetup;
