//! Brings a cluster back to an earlier state: from the bucket, or from archives of data directories.

use pyralog_simulated::*;
use std::path::PathBuf;

/// Copies of the data directories of some nodes.
pub struct Archive {
    cluster: Cluster,
    nodes: Vec<String>,
    folder: PathBuf,
}

impl Archive {
    /// Stops the nodes, copies their directories, and starts them again.
    #[track_caller]
    pub fn of(cluster: &Cluster, nodes: &[&str]) -> Archive {
        let folder = new_folder("archive");
        for node in nodes {
            cluster.stop(node);
            copy_folder(&cluster.data_dir(node), &folder.join(node));
        }
        cluster.start_with(nodes, &[]);
        let nodes = nodes.iter().map(ToString::to_string).collect();
        Archive { cluster: cluster.clone(), nodes, folder }
    }

    /// Kills the nodes, and starts them from the copies with `--restored`.
    #[track_caller]
    pub fn roll_back(&self) {
        for node in &self.nodes {
            self.cluster.kill(node);
            copy_folder(&self.folder.join(node), &self.cluster.data_dir(node));
        }
        self.cluster.start_with(&self.nodes, &["--restored"]);
    }
}

/// Starts a cluster with the bucket of `old` and as many Pyramids, and restores `old` into it.
#[track_caller]
pub fn restore_cluster(old: &Cluster, flags: &[&str]) -> Cluster {
    let plan = match old.pyramids().len() {
        1 => Cluster::plan(),
        pyramids => Cluster::plan().pyramids(pyramids),
    };
    let new = plan.bucket(&old.bucket()).start();
    new.run(&[&["restore", "--from", old.id()], flags].concat());
    new
}

/// A value for `--until` that is later than all that has happened, and earlier than all that follows.
pub fn time_between_events() -> String {
    advance(10 * MILLISECOND);
    let time = jiff::Timestamp::from_millisecond(now_ms()).unwrap();
    advance(10 * MILLISECOND);
    time.to_string()
}
