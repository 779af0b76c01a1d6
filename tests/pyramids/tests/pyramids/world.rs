//! Real nodes in a simulated world.

mod bucket_client;
mod disk;
mod node;
mod process;
mod service;
mod settings;

pub use bucket_client::{BucketClient, BucketRequest, BucketVerb, UploadShape};
pub use disk::{NodeDisk, record_mark};
pub use node::Node;
pub use process::{NodeProcess, ProcessPhase};
pub use pyralog_simulated::Network;
pub use settings::{ClusterSetup, start_network};
