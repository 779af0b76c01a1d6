//! A cluster with the mirror `old`.

use super::{assert_has, consume_lines};
use pyralog_simulated::{Cluster, ClusterPlan, JsonValue, eventually, new_folder};
use serde_json::{Value, json};
use std::fmt::Display;
use std::net::SocketAddr;
use std::ops::Deref;
use std::path::PathBuf;

/// It has the methods of [`Cluster`], too. A partition has a name such as `orders/0`.
#[derive(Clone)]
pub struct Mirror {
    cluster: Cluster,
    source_file: PathBuf,
}

impl Deref for Mirror {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.cluster
    }
}

/// The address of a cluster for Kafka clients.
pub fn bootstrap(cluster: &Cluster) -> SocketAddr {
    cluster.node("pyramid-1").kafka()
}

impl Mirror {
    /// One node that has the file of the source, and no mirror yet.
    pub fn start(source: SocketAddr) -> Mirror {
        Mirror::start_as(Cluster::plan(), source)
    }

    pub fn start_as(plan: ClusterPlan, source: SocketAddr) -> Mirror {
        let folder = new_folder("sources");
        let cluster = plan.set("mirror_sources_dir", folder.display()).start();
        let mirror = Mirror { cluster, source_file: folder.join("old.properties") };
        mirror.set_source(source);
        mirror
    }

    /// One node with a current mirror, which supports only feature level 7.
    pub fn start_at_level_7(source: SocketAddr) -> Mirror {
        let new = Mirror::start_as(Cluster::plan().set("feature_level_max", 7), source);
        new.mirror("create");
        new.mirror("status --wait");
        new
    }

    /// Lets that node support level 8. The cluster keeps its level.
    pub fn upgrade(&self) {
        self.set("feature_level_max", 8);
        self.restart();
        assert_eq!(self.get("/v1/status")["feature_level"], 7);
    }

    /// `source` has the addresses, and may go on with further lines of the file.
    pub fn set_source(&self, source: impl Display) {
        std::fs::write(&self.source_file, format!("bootstrap.servers={source}\n")).unwrap();
    }

    /// Runs `pyralog mirror VERB old FLAGS`, which must succeed. `words` has the verb and the flags.
    #[track_caller]
    pub fn mirror(&self, words: &str) -> String {
        self.run(&command_line(words))
    }

    /// All output of such a command, which must fail.
    #[track_caller]
    pub fn refusal(&self, words: &str) -> String {
        let ended = self.try_run(&command_line(words));
        assert_ne!(ended.code, 0, "{ended:?}");
        ended.stdout + &ended.stderr
    }

    /// `mirror verify` must end with this log, this number of equal records, and no other records.
    #[track_caller]
    pub fn assert_verified(&self, flags: &str, log: &str, records: i64) {
        let output = self.mirror(&format!("verify {flags}"));
        let words = Vec::from_iter(output.split_whitespace());
        assert_eq!(words[words.len() - 6..].join(" "), format!("{log} {records} 0 0 0 0"));
    }

    /// The states of all partitions that are mirrored.
    #[track_caller]
    pub fn partitions(&self) -> Vec<Value> {
        self.get("/v1/mirrors")["mirrors"][0]["partitions"].items().to_vec()
    }

    /// The state of a partition, or null.
    #[track_caller]
    pub fn partition(&self, name: &str) -> Value {
        let is_named =
            |state: &Value| format!("{}/{}", state["log"].text(), state["partition"]) == name;
        self.partitions().into_iter().find(is_named).unwrap_or_default()
    }

    /// Waits until the state of a partition has these fields, and returns it.
    #[track_caller]
    pub fn wait_for(&self, partition: &str, fields: Value) -> Value {
        let has_fields = |state: &Value| {
            fields.as_object().unwrap().iter().all(|(key, value)| state.get(key) == Some(value))
        };
        eventually(&format!("{fields} of {partition}"), || self.partition(partition), has_fields)
    }

    #[track_caller]
    pub fn wait_for_end(&self, partition: &str, end: i64) {
        self.wait_for(partition, json!({ "state": "current", "end_offset": end }));
    }

    #[track_caller]
    pub fn wait_for_stop(&self, partition: &str, code: &str, cause: &str) {
        let stopped = self.wait_for(partition, json!({ "state": "stopped" }));
        assert_eq!([&stopped["error_code"], &stopped["lag"]], [&json!(code), &Value::Null]);
        assert_has(stopped["error"].text(), cause);
    }

    /// Returns the reason for the state.
    #[track_caller]
    pub fn wait_for_group(&self, name: &str, state: &str) -> String {
        let group = || {
            let status = self.get("/v1/mirrors/old");
            let found = status["groups"].items().iter().find(|group| group["name"] == name);
            found.cloned().unwrap_or_default()
        };
        let what = format!("the state {state} of {name}");
        eventually(&what, group, |group| group["state"] == state)["reason"].text().to_owned()
    }

    /// Waits for the end of each partition, compares their records, and returns the number of these.
    #[track_caller]
    pub fn assert_equals(&self, source: &Cluster, log: &str) -> usize {
        let mut count = 0;
        for partition in 0..source.log(log).partitions().len() as i32 {
            let end = source.offset_at(log, partition, -1).unwrap();
            self.wait_for_end(&format!("{log}/{partition}"), end);
            let expected = consume_lines(source, log, partition);
            assert_eq!(consume_lines(self, log, partition), expected);
            count += expected.len();
        }
        count
    }

    /// An append over HTTP must fail because the log is a mirror.
    #[track_caller]
    pub fn assert_refuses_appends(&self, log: &str) {
        let response =
            self.request("POST", &format!("/v1/logs/{log}/records"), json!({ "value": "refused" }));
        assert_eq!(response.error_code(), Some("log-mirrored"));
    }
}

fn command_line(words: &str) -> Vec<&str> {
    let mut words = words.split_whitespace();
    ["mirror", words.next().unwrap(), "old"].into_iter().chain(words).collect()
}
