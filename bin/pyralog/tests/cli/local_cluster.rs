//! `pyralog dev --nodes 3`: a cluster on one machine continues after the failure of a node.

use crate::process::{TestNode, poll, pyralog};
use serde_json::Value;
use std::fs;
use std::io::{Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Output;
use std::time::Duration;
use tempfile::TempDir;

/// Three Obelisks and three Pyramids, with their own home directory.
pub struct LocalCluster {
    home: TempDir,
    pub parent: TestNode,
}

impl LocalCluster {
    pub fn start(flags: &[&str]) -> LocalCluster {
        let home = tempfile::tempdir().unwrap();
        let mut command = pyralog(&["dev", "--nodes", "3", "--random-ports"]);
        command.args(flags).env("XDG_STATE_HOME", home.path());
        // The greeting of a program outside of the PATH has a line with its folder.
        command.env("PATH", Path::new(env!("CARGO_BIN_EXE_pyralog")).parent().unwrap());
        LocalCluster { home, parent: TestNode::start(command) }
    }

    /// The HTTP address of a node, from the printed table.
    pub fn http(&self, name: &str) -> String {
        let printed = self.parent.printed();
        let row = printed.lines().find(|line| line.starts_with(name));
        row.unwrap_or_else(|| panic!("no {name} in {printed}"))
            .split_whitespace()
            .nth(1)
            .unwrap()
            .to_owned()
    }

    fn run(&self, arguments: &[&str]) -> Output {
        let mut command = pyralog(arguments);
        let server = self.http("pyramid-1");
        command.env("XDG_STATE_HOME", self.home.path()).env("PYRALOG_SERVER", server);
        command.output().unwrap()
    }

    #[track_caller]
    pub fn run_ok(&self, arguments: &[&str]) -> String {
        let output = self.run(arguments);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{arguments:?}: {error}\n{}", self.parent.printed());
        String::from_utf8(output.stdout).unwrap()
    }

    /// Waits until `up` Obelisks are available and returns their leader.
    fn leader_of(&self, up: u64) -> String {
        poll("the Obelisks to have a leader", || {
            let status: Value =
                serde_json::from_str(&self.run_ok(&["status", "-o", "json"])).ok()?;
            let tier = &status["tiers"][0];
            assert_eq!(tier["nodes"], 3, "{tier}");
            (tier["up"] == up).then(|| tier["leader"].as_str().map(str::to_owned)).flatten()
        })
    }
}

/// The values of a field of all Pyramids.
fn of_pyramids<'a>(status: &'a Value, field: &str) -> Vec<&'a Value> {
    let nodes = status["nodes"].as_array().unwrap().iter();
    nodes.filter(|node| node["role"] == "pyramid").map(|node| &node[field]).collect()
}

#[test]
fn a_cluster_continues_without_one_of_its_pyramids() {
    let cluster = LocalCluster::start(&[]);
    let status =
        || -> Value { serde_json::from_str(&cluster.run_ok(&["status", "-o", "json"])).unwrap() };
    cluster.run_ok(&["log", "create", "flights", "--partitions", "6"]);
    assert_eq!(of_pyramids(&status(), "partitions"), [6, 6, 6], "three copies");
    assert!(cluster.run_ok(&["status"]).contains("3 of 3"));

    cluster.run_ok(&["dev", "kill", "pyramid-2"]);
    // No client has used this port, so only the reservation can hold it.
    let printed = cluster.parent.printed();
    let row = printed.lines().find(|line| line.starts_with("pyramid-2")).unwrap();
    let kafka = row.split_whitespace().nth(2).unwrap().parse().unwrap();
    let taken = tokio::net::TcpSocket::new_v4().unwrap().bind(kafka);
    assert_eq!(taken.unwrap_err().kind(), std::io::ErrorKind::AddrInUse);
    poll("the failure to be noticed", || {
        let status = status();
        let dead = status["nodes"].as_array()?.iter().find(|node| node["up"] == false)?;
        assert_eq!(dead["name"], "pyramid-2");
        Some(())
    });
    cluster.run_ok(&["log", "create", "trains", "--partitions", "6"]);
    let mut partitions: Vec<u64> =
        of_pyramids(&status(), "partitions").into_iter().filter_map(Value::as_u64).collect();
    partitions.sort_unstable();
    assert_eq!(partitions, [12, 12, 12], "the dead node gets its copies when it is back");

    let address = cluster.http("pyramid-2").replace("http://", "");
    let intruder = std::net::TcpListener::bind(&address).unwrap();
    let error = String::from_utf8(cluster.run(&["dev", "restart", "pyramid-2"]).stderr).unwrap();
    assert!(error.contains(&format!("cannot listen on {address}")), "{error}");
    drop(intruder);

    cluster.run_ok(&["dev", "restart", "pyramid-2"]);
    poll("the node to be back", || {
        of_pyramids(&status(), "up").into_iter().all(|up| up == true).then_some(())
    });
    let nodes =
        cluster.run_ok(&["sql", "SELECT sum(partitions) FROM sys.nodes WHERE up", "-o", "csv"]);
    assert!(nodes.ends_with("\n36\n"), "{nodes}");
    cluster.parent.stop();
}

#[test]
fn the_nodes_have_the_configuration_file_and_the_defaults_of_dev() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, "[pyramid]\ndefault_partitions = 4\n").unwrap();
    let cluster = LocalCluster::start(&["--config", file.path().to_str().unwrap()]);
    for (key, value) in [("default_partitions", "4"), ("auto_create_logs", "true")] {
        let query = format!("SELECT value FROM sys.config WHERE key = 'pyramid.{key}'");
        assert_eq!(cluster.run_ok(&["sql", &query, "-o", "csv"]), format!("value\n{value}\n"));
    }
    cluster.parent.stop();
}

#[test]
fn a_cluster_continues_without_its_leader() {
    let cluster = LocalCluster::start(&[]);
    let state_directory = fs::metadata(cluster.home.path().join("pyralog")).unwrap();
    assert_eq!(
        state_directory.permissions().mode() & 0o777,
        0o700,
        "the cookie's folder is private"
    );
    let leader = cluster.leader_of(3);
    assert!(cluster.run_ok(&["status"]).contains("3 of 3"));
    assert_eq!(cluster.run_ok(&["dev", "kill", &leader]), format!("{leader} killed\n"));

    assert_ne!(cluster.leader_of(2), leader, "another one leads");
    cluster.run_ok(&["log", "create", "flights"]);
    assert_eq!(cluster.run_ok(&["id", "--count", "3"]).lines().count(), 3);
    poll("its exit to be reported", || {
        cluster.parent.printed().contains("has ended").then_some(())
    });

    assert!(cluster.run_ok(&["dev", "restart", &leader]).contains("runs"));
    cluster.leader_of(3);
    let unknown = cluster.run(&["dev", "kill", "obelisk-9"]);
    let error = String::from_utf8_lossy(&unknown.stderr).into_owned();
    assert!(!unknown.status.success() && error.contains("obelisk-1"), "{error}");

    let address = cluster.http("obelisk-1");
    cluster.parent.stop();
    let stopped = pyralog(&["status", "--server", &address]).output().unwrap();
    assert_eq!(stopped.status.code(), Some(4), "the nodes end with their parent");
}

#[test]
#[ignore = "soak: waits in real time"]
fn a_command_that_arrives_late_is_carried_out_and_the_greeting_fits_a_terminal() {
    let cluster = LocalCluster::start(&[]);
    let printed = cluster.parent.printed();
    assert!(printed.lines().all(|line| line.chars().count() <= 80), "{printed}");
    let socket = fs::read_to_string(cluster.home.path().join("pyralog/dev")).unwrap();
    let mut control = UnixStream::connect(socket).unwrap();
    control.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    // The parent looks after its nodes several times meanwhile.
    std::thread::sleep(Duration::from_millis(1_200));
    control.write_all(b"kill pyramid-3\n").unwrap();
    let mut reply = String::new();
    control.read_to_string(&mut reply).unwrap();
    assert!(reply.contains("pyramid-3") && !reply.starts_with("error"), "{reply}");
    cluster.parent.stop();
}
