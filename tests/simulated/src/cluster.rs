//! The nodes of a cluster: their start, their faults and their files.

use crate::security::ClientIdentity;
use crate::{Bucket, JsonValue, eventually, network, new_folder, note};
use pyralog_tests::node::{NodePlan, READY_TIMEOUT, Role, ServerProcess};
use pyralog_tests::ports;
use rustix::process::Signal;
use serde_json::Value;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

/// The name of the Obelisk. The Pyramids are `pyramid-1`, `pyramid-2` and so on.
pub const OBELISK: &str = "obelisk-1";
const SECURE: &str = "--secure";

/// A cluster that has not started yet. Its nodes have the product's default settings, with these exceptions:
/// partitions stay where they were created, and a bucket gets its uploads after 200 ms.
#[derive(Clone)]
#[must_use = "call `start`"]
pub struct ClusterPlan {
    pyramids: usize,
    has_own_obelisk: bool,
    bucket: Option<Bucket>,
    /// Keys of `[pyramid]`.
    settings: BTreeMap<String, String>,
    arguments: Vec<String>,
}

impl ClusterPlan {
    /// An Obelisk and this many Pyramids, instead of one node with both roles.
    pub fn pyramids(self, pyramids: usize) -> ClusterPlan {
        ClusterPlan { pyramids, has_own_obelisk: true, ..self }
    }

    /// The Pyramids use this bucket.
    pub fn bucket(mut self, bucket: &Bucket) -> ClusterPlan {
        self.settings.entry("tier_interval".into()).or_insert("200ms".into());
        ClusterPlan { bucket: Some(bucket.clone()), ..self }
    }

    /// All nodes demand logins. The clients of the cluster use TLS, and log in as `admin`.
    pub fn secure(self) -> ClusterPlan {
        self.argument(SECURE)
    }

    /// Sets a key of `[pyramid]` on all Pyramids.
    pub fn set(mut self, key: &str, value: impl ToString) -> ClusterPlan {
        self.settings.insert(key.to_owned(), value.to_string());
        self
    }

    /// Adds an argument to the command line of all nodes.
    pub fn argument(mut self, argument: &str) -> ClusterPlan {
        self.arguments.push(argument.to_owned());
        self
    }

    /// Returns when all nodes are ready and see each other.
    #[track_caller]
    pub fn start(self) -> Cluster {
        let cluster = self.prepare();
        cluster.start_all();
        cluster.run(&["cluster", "set", "auto_balance=off"]);
        cluster
    }

    /// Only plans the nodes. The test starts them.
    pub fn prepare(self) -> Cluster {
        let (folder, pyramids) = (new_folder("cluster"), self.pyramids);
        let obelisk = self.has_own_obelisk.then(|| ClusterNode::new(NodePlan::obelisk(&folder)));
        let nodes =
            Mutex::new(obelisk.map(|node| (OBELISK.to_owned(), node)).into_iter().collect());
        let shared =
            Arc::new(SharedCluster { folder, plan: Mutex::new(self), nodes, id: OnceLock::new() });
        let cluster = Cluster { shared, identity: ClientIdentity::default() }.as_owner();
        (0..pyramids).for_each(|_| _ = cluster.plan_pyramid());
        cluster
    }
}

/// Clones are the same cluster, so a test can give one to each of its threads. A method panics if it fails.
#[derive(Clone)]
pub struct Cluster {
    shared: Arc<SharedCluster>,
    pub(crate) identity: ClientIdentity,
}

struct SharedCluster {
    folder: PathBuf,
    plan: Mutex<ClusterPlan>,
    nodes: Mutex<BTreeMap<String, ClusterNode>>,
    id: OnceLock<String>,
}

struct ClusterNode {
    plan: NodePlan,
    sql_port: u16,
    process: Option<ServerProcess>,
    is_paused: bool,
    is_isolated: bool,
    /// The standard error of its earlier processes.
    earlier_log: String,
}

impl ClusterNode {
    fn new(plan: NodePlan) -> ClusterNode {
        let (sql_port, earlier_log) = (ports::free(), String::new());
        ClusterNode {
            plan,
            sql_port,
            process: None,
            is_paused: false,
            is_isolated: false,
            earlier_log,
        }
    }
}

impl Cluster {
    /// The plan of one node with both roles, whose name is `pyramid-1`.
    pub fn plan() -> ClusterPlan {
        let (settings, arguments) = Default::default();
        ClusterPlan { pyramids: 1, has_own_obelisk: false, bucket: None, settings, arguments }
    }

    fn nodes(&self) -> MutexGuard<'_, BTreeMap<String, ClusterNode>> {
        self.shared.nodes.lock().unwrap()
    }

    #[track_caller]
    fn with_node<T>(&self, name: &str, action: impl FnOnce(&mut ClusterNode) -> T) -> T {
        action(self.nodes().get_mut(name).unwrap_or_else(|| panic!("no node is named {name}")))
    }

    pub(crate) fn is_secure(&self) -> bool {
        self.shared.plan.lock().unwrap().arguments.iter().any(|argument| argument == SECURE)
    }

    /// The folder with the data directories and the file `cookie`.
    pub fn folder(&self) -> &Path {
        &self.shared.folder
    }

    /// The id of the cluster.
    pub fn id(&self) -> &str {
        self.shared
            .id
            .get_or_init(|| self.as_owner().get("/v1/status")["cluster"].text().to_owned())
    }

    /// The bucket of its plan.
    pub fn bucket(&self) -> Bucket {
        self.shared.plan.lock().unwrap().bucket.clone().expect("the cluster has a bucket")
    }

    /// The start of the names of its objects in the bucket. It ends with a slash.
    pub fn prefix(&self) -> String {
        format!("{}/{}/", Bucket::PREFIX, self.id())
    }

    /// The names of all Pyramids.
    pub fn pyramids(&self) -> Vec<String> {
        self.nodes().keys().filter(|name| *name != OBELISK).cloned().collect()
    }

    /// The names of the Pyramids that have a process, and are neither paused nor isolated. Clients use these.
    pub fn running(&self) -> Vec<String> {
        let serves =
            |node: &mut ClusterNode| node.process.is_some() && !node.is_paused && !node.is_isolated;
        self.pyramids().into_iter().filter(|name| self.with_node(name, serves)).collect()
    }

    /// The addresses and folders of a node.
    #[track_caller]
    pub fn node(&self, name: &str) -> NodePlan {
        self.with_node(name, |node| node.plan.clone())
    }

    /// The data directory of a node.
    #[track_caller]
    pub fn data_dir(&self, name: &str) -> PathBuf {
        self.node(name).data_dir
    }

    /// The address of a Pyramid for PostgreSQL clients.
    #[track_caller]
    pub fn sql_address(&self, name: &str) -> SocketAddr {
        self.with_node(name, |node| (node.plan.host, node.sql_port).into())
    }

    /// All that the processes of a node have logged.
    #[track_caller]
    pub fn log_of(&self, name: &str) -> String {
        self.with_node(name, |node| {
            node.earlier_log.clone()
                + &node.process.as_ref().map(ServerProcess::stderr).unwrap_or_default()
        })
    }

    /// Sets a key of `[pyramid]` for the next start of each Pyramid.
    pub fn set(&self, key: &str, value: impl ToString) {
        self.shared.plan.lock().unwrap().settings.insert(key.to_owned(), value.to_string());
    }

    /// Changes the plan of a node for its next starts. Its own variables override the settings of the cluster.
    #[track_caller]
    pub fn change_node(&self, name: &str, change: impl FnOnce(NodePlan) -> NodePlan) {
        self.with_node(name, |node| node.plan = change(node.plan.clone()));
    }

    /// Adds a Pyramid without starting it, and returns its name.
    pub fn plan_pyramid(&self) -> String {
        let name = format!("pyramid-{}", self.pyramids().len() + 1);
        let obelisk = self.nodes().values().next().map(|first| first.plan.link_port);
        let mut plan = NodePlan::pyramid(self.folder(), &name, obelisk.as_slice());
        if obelisk.is_none() {
            plan.role = Role::Both;
            plan.arguments.retain(|argument| !argument.starts_with("--pharaoh-endpoints"));
        }
        self.nodes().insert(name.clone(), ClusterNode::new(plan));
        name
    }

    /// Starts a further Pyramid, and returns its name.
    #[track_caller]
    pub fn add_pyramid(&self) -> String {
        let name = self.plan_pyramid();
        self.start(&name);
        name
    }

    /// Starts the process of a node with these further arguments, and does not wait for it.
    #[track_caller]
    pub fn spawn(&self, name: &str, arguments: &[&str]) {
        note(format_args!("{name} starts {}", arguments.join(" ")));
        let (shared, mut plan) = (self.shared.plan.lock().unwrap().clone(), self.node(name));
        if plan.role != Role::Obelisk {
            let bucket = shared.bucket.iter().flat_map(|bucket| bucket.settings(name));
            let own = bucket.chain([("sql_addr", self.sql_address(name).to_string())]);
            let settings = own.map(|(key, value)| (key.to_owned(), value)).chain(shared.settings);
            let variables = settings
                .map(|(key, value)| (format!("PYRALOG_PYRAMID_{}", key.to_uppercase()), value));
            plan.environment.splice(..0, variables);
        }
        plan.arguments.extend(
            shared.arguments.into_iter().chain(arguments.iter().map(|word| word.to_string())),
        );
        let process = plan.spawn().unwrap();
        assert!(
            self.with_node(name, |node| node.process.replace(process)).is_none(),
            "{name} runs already"
        );
    }

    /// Waits until a node has printed `ready`.
    #[track_caller]
    pub fn wait_ready(&self, name: &str) {
        let is_ready = |node: &mut ClusterNode| {
            let process = node.process.as_mut().expect("the node has a process");
            assert!(process.is_alive(), "{name} has ended before it was ready\n{}", process.tail());
            process.is_ready()
        };
        crate::wait_until(&format!("the start of {name}"), || self.with_node(name, is_ready));
    }

    /// Waits until each running Pyramid sees all of them.
    #[track_caller]
    pub fn wait_connected(&self) {
        let running = self.running();
        for name in &running {
            let seen_up = || {
                let response =
                    self.as_owner().request_at(name, "GET", "/v1/nodes", Value::Null).ok();
                let up = response["nodes"].items().iter().filter(|node| node["up"] == true);
                up.map(|node| node["name"].text().to_owned()).collect::<Vec<_>>()
            };
            eventually(&format!("the links of {name}"), seen_up, |up| {
                running.iter().all(|one| up.contains(one))
            });
        }
    }

    /// Starts nodes together with these further arguments, such as `--restored`. Returns when they are ready and connected.
    #[track_caller]
    pub fn start_with(&self, names: &[impl AsRef<str>], arguments: &[&str]) {
        names.iter().for_each(|name| self.spawn(name.as_ref(), arguments));
        names.iter().for_each(|name| self.wait_ready(name.as_ref()));
        self.wait_connected();
    }

    /// Starts a node. Returns when it is ready and connected.
    #[track_caller]
    pub fn start(&self, name: &str) {
        self.start_with(&[name], &[]);
    }

    /// Starts all nodes that have no process.
    #[track_caller]
    pub fn start_all(&self) {
        let names = self
            .nodes()
            .iter()
            .filter(|(_, node)| node.process.is_none())
            .map(|(name, _)| name.clone())
            .collect::<Vec<_>>();
        self.start_with(&names, &[]);
    }

    /// Ends the process of a node with `end`, and keeps its log.
    #[track_caller]
    fn end_process<T>(&self, name: &str, end: impl FnOnce(&mut ServerProcess) -> T) -> T {
        let process = self.with_node(name, |node| {
            node.is_paused = false;
            node.process.take()
        });
        let mut process = process.unwrap_or_else(|| panic!("{name} has no process"));
        let outcome = end(&mut process);
        self.with_node(name, |node| node.earlier_log += &process.stderr());
        outcome
    }

    /// Sends SIGKILL.
    #[track_caller]
    pub fn kill(&self, name: &str) {
        self.end_process(name, |process| process.signal(Signal::KILL).unwrap());
    }

    /// Sends SIGTERM. The node must stop cleanly.
    #[track_caller]
    pub fn stop(&self, name: &str) {
        self.with_node(name, |node| {
            node.process.as_ref().expect("the node has a process").terminate().unwrap()
        });
        assert_eq!(self.wait_exit(name), 0, "{name} has not stopped cleanly");
    }

    /// Waits until the process of a node ends by itself, and returns its exit code.
    #[track_caller]
    pub fn wait_exit(&self, name: &str) -> i32 {
        self.end_process(name, |process| {
            process.wait_end(READY_TIMEOUT).unwrap().code().unwrap_or(-1)
        })
    }

    /// Stops the running Pyramids cleanly and starts them again, which also empties their caches.
    #[track_caller]
    pub fn restart(&self) {
        let running = self.running();
        running.iter().for_each(|name| self.stop(name));
        self.start_with(&running, &[]);
    }

    /// Kills all nodes, and deletes their data directories. The id of the cluster stays known.
    pub fn destroy(&self) {
        if !self.running().is_empty() {
            self.id();
        }
        for node in self.nodes().values_mut() {
            node.process = None;
            let _ = std::fs::remove_dir_all(&node.plan.data_dir);
        }
    }

    /// Sends SIGSTOP.
    #[track_caller]
    pub fn pause(&self, name: &str) {
        self.set_paused(name, true);
    }

    /// Sends SIGCONT.
    #[track_caller]
    pub fn resume(&self, name: &str) {
        self.set_paused(name, false);
    }

    #[track_caller]
    fn set_paused(&self, name: &str, is_paused: bool) {
        note(format_args!("{name} {}", if is_paused { "is paused" } else { "goes on" }));
        self.with_node(name, |node| {
            let signal = if is_paused { Signal::STOP } else { Signal::CONT };
            node.process.as_ref().expect("the node has a process").signal(signal).unwrap();
            node.is_paused = is_paused;
        });
    }

    /// The number of a node in the [`network`].
    #[track_caller]
    pub fn host(&self, name: &str) -> usize {
        network().host_at(self.node(name).link())
    }

    /// Cuts or mends the links between a node and all others. Its clients and its bucket still reach it.
    #[track_caller]
    pub fn set_isolated(&self, name: &str, is_isolated: bool) {
        note(format_args!(
            "{name} is {}",
            if is_isolated { "isolated" } else { "connected again" }
        ));
        self.with_node(name, |node| node.is_isolated = is_isolated);
        let change = if is_isolated { crate::Network::cut } else { crate::Network::mend };
        let others = Vec::from_iter(self.nodes().keys().filter(|other| *other != name).cloned());
        for other in others {
            change(network(), self.host(name), self.host(&other));
            change(network(), self.host(&other), self.host(name));
        }
    }
}
