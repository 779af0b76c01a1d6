//! A share group as a worker over HTTP sees it.

use pyralog_simulated::*;
use serde_json::{Value, json};
use std::time::Duration;

/// The log with the state of all share groups.
pub const STATE_LOG: &str = "__share_group_state";
/// A delay that outlasts each test.
pub const HOUR_MS: i64 = 3_600_000;
const TAKE_RECORDS_MAX: usize = 2_000;

/// A share group, and the log from which its worker takes jobs.
#[derive(Clone)]
pub struct Group {
    cluster: Cluster,
    name: String,
    log: String,
    /// The node that gets the worker's requests. By default it is the first one that runs.
    node: Option<String>,
}

impl Group {
    /// The group `g` on the log `jobs`.
    pub fn of(cluster: &Cluster) -> Group {
        Group::named(cluster, "g", "jobs")
    }

    pub fn named(cluster: &Cluster, name: &str, log: &str) -> Group {
        Group { cluster: cluster.clone(), name: name.to_owned(), log: log.to_owned(), node: None }
    }

    /// A worker that sends its requests to this node.
    pub fn at(&self, node: &str) -> Group {
        Group { node: Some(node.to_owned()), ..self.clone() }
    }

    #[track_caller]
    pub fn create(self, flags: &[&str]) -> Group {
        self.cluster.run(&[&["group", "create", &self.name, "--share"], flags].concat());
        self
    }

    pub fn path(&self) -> String {
        format!("/v1/groups/{}", self.name)
    }

    pub fn post(&self, action: &str, body: Value) -> ApiResponse {
        let node = self.node.clone().unwrap_or_else(|| self.cluster.running().remove(0));
        self.cluster.request_at(&node, "POST", &format!("{}/{action}", self.path()), body)
    }

    pub fn try_take(&self, count_max: usize, wait: Duration) -> ApiResponse {
        let wait_ms = wait.as_millis() as u64;
        self.post("take", json!({ "log": self.log, "max": count_max, "wait_ms": wait_ms }))
    }

    #[track_caller]
    pub fn take_up_to(&self, count_max: usize, wait: Duration) -> Vec<Value> {
        self.try_take(count_max, wait).ok()["records"].items().to_vec()
    }

    /// Takes the jobs that are there now.
    #[track_caller]
    pub fn take(&self) -> Vec<Value> {
        self.take_up_to(100, Duration::ZERO)
    }

    /// Waits for a job, and takes all that are there then.
    #[track_caller]
    pub fn take_waiting(&self) -> Vec<Value> {
        self.take_up_to(100, 20 * SECOND)
    }

    /// `action` is `accept`, `release`, `reject` or `renew`.
    pub fn try_end(&self, action: &str, jobs: &[Value]) -> ApiResponse {
        self.post(action, json!({ "receipts": receipts(jobs) }))
    }

    #[track_caller]
    pub fn end(&self, action: &str, jobs: &[Value]) {
        assert_eq!(self.try_end(action, jobs).ok(), json!({ "acknowledged": jobs.len() }));
    }

    /// Releases the jobs for an hour.
    #[track_caller]
    pub fn postpone(&self, jobs: &[Value]) {
        let body = json!({ "receipts": receipts(jobs), "delay_ms": HOUR_MS });
        assert_eq!(self.post("release", body).ok(), json!({ "acknowledged": jobs.len() }));
    }

    /// Takes this many jobs, ends them with `action`, and returns them.
    #[track_caller]
    pub fn work(&self, action: &str, count: usize) -> Vec<Value> {
        let mut jobs = Vec::new();
        while jobs.len() < count {
            let taken = self.take_up_to((count - jobs.len()).min(TAKE_RECORDS_MAX), 30 * SECOND);
            assert!(!taken.is_empty(), "only {} of {count} jobs have come", jobs.len());
            self.end(action, &taken);
            jobs.extend(taken);
        }
        jobs
    }

    /// Takes and accepts this many jobs, and returns their values.
    #[track_caller]
    pub fn accept(&self, count: usize) -> Vec<String> {
        values(&self.work("accept", count))
    }

    /// The descriptions of the group's partitions in its log.
    #[track_caller]
    pub fn partitions(&self) -> Vec<Value> {
        let group = self.cluster.get(&self.path());
        let partitions = group["share"]["partitions"].items().iter();
        partitions.filter(|partition| partition["log"] == self.log).cloned().collect()
    }

    /// The sums of these fields over the partitions. A sum is `None` while a partition does not know its count.
    #[track_caller]
    pub fn counts<const N: usize>(&self, fields: [&str; N]) -> [Option<i64>; N] {
        let partitions = self.partitions();
        fields.map(|field| partitions.iter().map(|partition| partition[field].as_i64()).sum())
    }

    #[track_caller]
    pub fn wait_for<const N: usize>(&self, counts: [(&str, i64); N]) {
        let expected = counts.map(|(_, count)| Some(count));
        let observe = || self.counts(counts.map(|(field, _)| field));
        eventually(&format!("{counts:?}"), observe, |found| *found == expected);
    }
}

fn receipts(jobs: &[Value]) -> Vec<&Value> {
    jobs.iter().map(|job| &job["receipt"]).collect()
}

/// The warnings of the cluster's status, one on each line.
#[track_caller]
pub fn warnings(cluster: &Cluster) -> String {
    let status = cluster.get("/v1/cluster");
    Vec::from_iter(status["warnings"].items().iter().map(JsonValue::text)).join("\n")
}

#[track_caller]
pub fn assert_warning(cluster: &Cluster, part: &str) {
    let warnings = warnings(cluster);
    assert!(warnings.contains(part), "{warnings}");
}

pub fn values(jobs: &[Value]) -> Vec<String> {
    jobs.iter().map(|job| job["value"].text().to_owned()).collect()
}

pub fn offsets(jobs: &[Value]) -> Vec<i64> {
    jobs.iter().map(|job| job["offset"].number()).collect()
}

/// The value and the attempt of each job.
pub fn attempts(jobs: &[Value]) -> Vec<(&str, i64)> {
    jobs.iter().map(|job| (job["value"].text(), job["attempt"].number())).collect()
}
