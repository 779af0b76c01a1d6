//! Takes a node back to an earlier copy of its data directory.

use pyralog_simulated::*;
use serde_json::json;
use std::fs;
use std::path::PathBuf;

pub struct OlderCopy {
    cluster: Cluster,
    pub node: String,
    folder: PathBuf,
}

impl OlderCopy {
    /// Stops a node, copies its files and starts it again.
    #[track_caller]
    pub fn of_node(cluster: &Cluster, node: &str) -> OlderCopy {
        let folder = new_folder("older");
        cluster.stop(node);
        copy_folder(&cluster.data_dir(node), &folder);
        cluster.start(node);
        OlderCopy { cluster: cluster.clone(), node: node.to_owned(), folder }
    }

    /// Copies the node that has the only replica of a log.
    #[track_caller]
    pub fn of(log: &Log) -> OlderCopy {
        OlderCopy::of_node(&log.cluster, &log.leader())
    }

    /// Kills the node if it runs, and starts it from the copy.
    #[track_caller]
    pub fn restore(&self) {
        if self.cluster.running().contains(&self.node) {
            self.cluster.kill(&self.node);
        }
        let data_dir = self.cluster.data_dir(&self.node);
        fs::remove_dir_all(&data_dir).unwrap();
        fs::rename(&self.folder, &data_dir).unwrap();
        self.cluster.start_with(&[&self.node], &["--restored"]);
    }
}

/// Creates a log with one replica.
#[track_caller]
pub fn unreplicated_log(cluster: &Cluster, name: &str) -> Log {
    cluster.log(name).create_with(&[], json!({ "replication_factor": 1 }))
}
