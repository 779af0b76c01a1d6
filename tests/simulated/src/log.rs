//! A log of a cluster: its replicas, its files and its backup.

use crate::{Cluster, JsonValue, eventually, files_below};
use serde_json::{Map, Value, json};
use std::sync::atomic::{AtomicI64, Ordering};

/// Settings of a log, by Kafka's names.
pub type Settings<'a> = &'a [(&'a str, &'a str)];

/// The size of the segments of [`BACKED_UP`] and [`TIERED`].
pub const SEGMENT_BYTES: u64 = 65_536;
/// A log with small segments.
pub const BACKED_UP: Settings<'static> = &[("segment.bytes", "65536")];
/// A log that keeps about one segment on the disks, and the rest in the bucket.
pub const TIERED: Settings<'static> = &[
    ("segment.bytes", "65536"),
    ("remote.storage.enable", "true"),
    ("local.retention.bytes", "65536"),
];

/// A retention that removes nothing. Each use raises it.
static RETENTION_MS: AtomicI64 = AtomicI64::new(100 * 365 * 86_400_000);

/// A log by its name. It need not exist yet.
#[derive(Clone)]
pub struct Log {
    /// Its cluster.
    pub cluster: Cluster,
    /// Its name.
    pub name: String,
}

impl Cluster {
    /// The log with this name.
    pub fn log(&self, name: &str) -> Log {
        Log { cluster: self.clone(), name: name.to_owned() }
    }
}

fn settings_json(settings: Settings<'_>) -> Value {
    Map::from_iter(settings.iter().map(|(key, value)| (key.to_string(), json!(value)))).into()
}

impl Log {
    /// Its path in the HTTP API.
    pub fn path(&self) -> String {
        format!("/v1/logs/{}", self.name)
    }

    /// Creates it with one partition, and waits until its replicas are in sync.
    #[track_caller]
    pub fn create(self, settings: Settings<'_>) -> Log {
        self.create_with(settings, json!({}))
    }

    /// Like `create`, with further fields of the request, such as `partitions`.
    #[track_caller]
    pub fn create_with(self, settings: Settings<'_>, mut fields: Value) -> Log {
        (fields["name"], fields["settings"]) = (json!(self.name), settings_json(settings));
        self.cluster.post("/v1/logs", fields);
        self.wait_in_sync();
        self
    }

    /// Changes these settings.
    #[track_caller]
    pub fn alter(&self, settings: Settings<'_>) {
        self.cluster
            .request("PATCH", &self.path(), json!({ "settings": settings_json(settings) }))
            .ok();
    }

    /// Deletes it.
    #[track_caller]
    pub fn delete(&self) {
        self.cluster.request("DELETE", &self.path(), Value::Null).ok();
    }

    /// Its description.
    #[track_caller]
    pub fn describe(&self) -> Value {
        self.cluster.get(&self.path())
    }

    /// The number in the names of its folders.
    #[track_caller]
    pub fn number(&self) -> i64 {
        self.describe()["number"].number()
    }

    /// The folder of its first partition in the bucket. It ends with a slash.
    #[track_caller]
    pub fn prefix(&self) -> String {
        format!("{}logs/{}/0/", self.cluster.prefix(), self.number())
    }

    /// The descriptions of its partitions.
    #[track_caller]
    pub fn partitions(&self) -> Vec<Value> {
        self.describe()["partitions"].items().to_vec()
    }

    /// Waits until a running node leads the first partition, and returns its name.
    #[track_caller]
    pub fn leader(&self) -> String {
        self.leader_of(0)
    }

    /// Like `leader`, for any partition.
    #[track_caller]
    pub fn leader_of(&self, partition: usize) -> String {
        let runs = |leader: &Value| self.cluster.running().iter().any(|name| leader == name);
        let leader =
            eventually("a leader", || self.partitions()[partition]["leader"].clone(), runs);
        leader.text().to_owned()
    }

    /// Waits until each partition has a leader and all of its replicas are in sync.
    #[track_caller]
    pub fn wait_in_sync(&self) {
        let is_in_sync = |partition: &Value| {
            !partition["leader"].is_null()
                && partition["replicas"].items().iter().all(|replica| replica["in_sync"] == true)
        };
        eventually(
            &format!("the replicas of {}", self.name),
            || self.describe(),
            |log| {
                log["incomplete_copies"].as_array().is_none_or(Vec::is_empty)
                    && log["partitions"].items().iter().all(is_in_sync)
            },
        );
    }

    /// The size of its files on these nodes.
    #[track_caller]
    pub fn disk_bytes(&self, nodes: &[impl AsRef<str>]) -> u64 {
        let folder = format!("pyramid/logs/{}", self.number());
        let files = nodes
            .iter()
            .flat_map(|node| files_below(&self.cluster.data_dir(node.as_ref()).join(&folder)));
        files.map(|file| file.metadata().map_or(0, |file| file.len())).sum()
    }

    /// The value of a key, from a lookup over HTTP.
    #[track_caller]
    pub fn value(&self, key: &str) -> Option<String> {
        let response =
            self.cluster.request("GET", &format!("{}/keys/{key}", self.path()), Value::Null);
        if response.error_code() == Some("key-not-found") {
            return None;
        }
        Some(response.ok()["value"].text().to_owned())
    }

    /// Reads records over HTTP up to the end. An example of `query` is `from=start`.
    #[track_caller]
    pub fn read(&self, query: &str) -> Vec<Value> {
        self.cluster
            .request("GET", &format!("{}/records?until_end=true&{query}", self.path()), Value::Null)
            .all()
    }

    /// Waits until `is_done` accepts the backup of each partition. Returns the state of the first one.
    #[track_caller]
    pub fn wait_backup(&self, what: &str, is_done: impl Fn(&Value) -> bool) -> Value {
        let states = || {
            let backup = self.cluster.get("/v1/backup");
            Vec::from_iter(
                backup["partitions"]
                    .items()
                    .iter()
                    .filter(|state| state["log"] == self.name)
                    .cloned(),
            )
        };
        let what = format!("{what} of {}", self.name);
        eventually(&what, states, |states| !states.is_empty() && states.iter().all(&is_done))
            .remove(0)
    }

    /// Waits until the state of its backup has this number, and returns it.
    #[track_caller]
    pub fn backup_number(&self, field: &str) -> i64 {
        self.wait_backup(field, |state| !state[field].is_null())[field].number()
    }

    /// Waits until the bucket has all its records.
    #[track_caller]
    pub fn wait_uploaded(&self) {
        self.wait_backup("the upload", |state| {
            state["end"] == state["uploaded_end"].as_i64().unwrap_or(0)
        });
    }

    /// Starts the cleanup pass, which otherwise runs every ten seconds. A changed retention does that.
    #[track_caller]
    pub fn wake_cleanup(&self) {
        self.alter(&[("retention.ms", &RETENTION_MS.fetch_add(1, Ordering::Relaxed).to_string())]);
    }

    /// Waits until each leader has at most this many records on its disk, and the others only in the bucket.
    #[track_caller]
    pub fn wait_cold_except(&self, local_records_max: i64) {
        self.wait_uploaded();
        self.wait_backup("the local removal", |state| {
            let bounds = state["local_start"].as_i64().zip(state["end"].as_i64());
            let is_cold =
                bounds.is_some_and(|(start, end)| start > 0 && end - start <= local_records_max);
            if !is_cold {
                self.wake_cleanup();
            }
            is_cold
        });
    }

    /// Like `wait_cold_except`, for a little more than two segments of records of 1 kB.
    #[track_caller]
    pub fn wait_cold(&self) {
        self.wait_cold_except(150);
    }

    /// `pyralog backup verify` must succeed.
    #[track_caller]
    pub fn verify(&self) {
        self.cluster.run(&["backup", "verify", &self.name]);
    }

    /// Waits until the bucket has only the newest manifest of the first partition, and the objects that it names.
    #[track_caller]
    pub fn wait_swept(&self) {
        let (bucket, prefix) = (self.cluster.bucket(), self.prefix());
        let is_start_mark = |name: &String| {
            u64::from_str_radix(name.rsplit('-').next().unwrap(), 16)
                .is_ok_and(|tag| (1..1 << 43).contains(&tag))
        };
        let surplus = || {
            let objects = bucket.names(&format!("{prefix}objects/"));
            // The last start mark stays while the first object has deleted records.
            let objects = objects.len() - usize::from(objects.iter().any(is_start_mark));
            let manifests = bucket.names(&format!("{prefix}manifests/")).len();
            [objects as i64 - self.backup_number("objects"), manifests as i64 - 1]
        };
        eventually("the sweep of surplus objects and manifests", surplus, |counts| {
            *counts == [0, 0]
        });
        self.verify();
    }
}
