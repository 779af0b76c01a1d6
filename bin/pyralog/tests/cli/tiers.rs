//! Obelisk and Pyramid in separate processes: their settings apply, and each reports what it
//! cannot do.

use crate::process::{TestNode, assert_fails, poll, pyralog, run, run_ok};
use rustix::process::Signal;
use serde_json::Value;
use std::net::TcpListener;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use tempfile::TempDir;

/// A directory for the nodes of one cluster, which share a cookie.
struct TestCluster {
    dir: TempDir,
}

impl TestCluster {
    fn new() -> TestCluster {
        TestCluster { dir: tempfile::tempdir().unwrap() }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn text(&self, name: &str) -> String {
        self.path(name).to_str().unwrap().to_owned()
    }

    /// Starts a node with this role and more flags.
    fn node(&self, role: &str, more: &[&str]) -> TestNode {
        let (data, cookie) = (self.text(role), self.text("cookie"));
        let own = ["--role", role, "--data-dir", &data, "--cookie-file", &cookie];
        let sockets = ["--listen-addr", "127.0.0.1:0", "--http-addr", "127.0.0.1:0"];
        TestNode::start(pyralog(&[&own[..], &sockets, more].concat()))
    }

    fn pyramid(&self, obelisk: &TestNode) -> TestNode {
        let endpoint = obelisk.json(&["status"])["link_address"].as_str().unwrap().to_owned();
        let more = ["--link-addr", "127.0.0.1:0", "--pharaoh-endpoints", &endpoint];
        self.node("pyramid", &more)
    }

    /// Starts a Pyramid that cannot join, and returns the reason from its status.
    fn waiting(
        &self,
        cookie: &str,
        obelisk: &str,
        says: impl Fn(&Value) -> Option<&str>,
    ) -> String {
        let (http, data, cookie) = (free_address(), self.text("p"), self.text(cookie));
        let sockets = ["--listen-addr", "127.0.0.1:0", "--link-addr", "127.0.0.1:0"];
        let own = ["--role", "pyramid", "--http-addr", &http, "--data-dir", &data];
        let joining = ["--cookie-file", &cookie, "--pharaoh-endpoints", obelisk, "--node-id", "p"];
        let mut command = pyralog(&[&own[..], &sockets, &joining].concat());
        let errors = std::fs::File::create(self.path("errors")).unwrap();
        let mut child = command.stdout(Stdio::null()).stderr(errors).spawn().unwrap();
        let reason = poll("the status to contain the reason", || {
            let log = || std::fs::read_to_string(self.path("errors")).unwrap();
            assert_eq!(child.try_wait().unwrap(), None, "the node has ended: {}", log());
            let output = run(&["status", "-o", "json", "--server", &http]);
            let status: Value = serde_json::from_slice(&output.stdout).ok()?;
            says(&status).map(str::to_owned)
        });
        let _ = child.kill();
        let _ = child.wait();
        reason
    }
}

/// Other listeners ask for any port of 127.0.0.1, so none of them can take this address.
fn free_address() -> String {
    TcpListener::bind("127.0.0.2:0").unwrap().local_addr().unwrap().to_string()
}

#[test]
fn an_obelisk_alone_counts_and_has_no_logs() {
    let cluster = TestCluster::new();
    let more = ["--node-id", "o", "--counter-file-size", "1GB"];
    let obelisk = cluster.node("obelisk", &more);
    let found = obelisk.json(&["status"]);
    assert_eq!((&found["role"], &found["node"]), (&"obelisk".into(), &"o".into()), "{found}");
    assert_eq!((&found["kafka_address"], &found["logs"]), (&Value::Null, &Value::Null));
    assert!(found["number"].as_u64().is_some_and(|number| number > 0), "{found}");

    let ids = obelisk.run_ok(&["id", "--count", "3"]);
    let ids: Vec<u64> = ids.lines().map(|line| line.parse().unwrap()).collect();
    assert!(ids.len() == 3 && ids.is_sorted_by(|a, b| a < b), "{ids:?}");
    assert!(obelisk.run_ok(&["counter", "create", "tickets"]).contains("tickets: mode exact"));
    assert_eq!(obelisk.run_ok(&["counter", "next", "tickets", "--count", "2"]), "1\n2\n");
    assert_eq!(obelisk.run_ok(&["counter", "value", "tickets"]), "2\n");
    assert!(obelisk.run_ok(&["counter", "list"]).contains("tickets  exact"));
    obelisk.assert_fails(&["log", "list"], 1, &["this node is an Obelisk", "not-supported"]);
    arena_is_sparse(&cluster.path("obelisk/obelisk/arena"), 1_000_000_000);
    obelisk.stop();
}

fn arena_is_sparse(path: &Path, bytes: u64) {
    let metadata = std::fs::metadata(path).unwrap();
    assert_eq!(metadata.len(), bytes);
    assert!(metadata.blocks() * 512 < bytes / 10, "{} blocks", metadata.blocks());
}

#[test]
fn a_crash_skips_values_unless_every_increment_is_synced() {
    for (more, gap) in [(&["--fsync-on-increment"][..], false), (&[], true)] {
        let cluster = TestCluster::new();
        let mut obelisk = cluster.node("obelisk", more);
        obelisk.run_ok(&["counter", "create", "tickets"]);
        assert_eq!(obelisk.run_ok(&["counter", "next", "tickets"]), "1\n");
        obelisk.signal(Signal::KILL);
        obelisk.wait();
        let obelisk = cluster.node("obelisk", more);
        let next: u64 = obelisk.run_ok(&["counter", "next", "tickets"]).trim().parse().unwrap();
        assert!(next == 2 || gap && next > 2 && next <= 100_002, "{more:?}: {next}");
    }
}

#[test]
fn a_pyramid_serves_its_data_without_an_obelisk() {
    let cluster = TestCluster::new();
    let mut obelisk = cluster.node("obelisk", &[]);
    let pyramid = cluster.pyramid(&obelisk);
    pyramid.run_ok(&["log", "create", "flights"]);
    pyramid.run_with_input(&["produce", "flights"], b"one\n");
    let record = pyramid.json(&["consume", "flights", "--until-end"]);
    let id = record["scarab_id"].as_str().unwrap_or_else(|| panic!("{record}"));
    assert!(run_ok(&["id", "decode", id]).contains("lane"));
    let found = pyramid.json(&["status"]);
    assert_eq!(found["obelisks"][0]["up"], true, "{found}");
    assert!(found["lease"]["remaining_ms"].as_u64().unwrap() > 60_000, "{found}");
    let leased = pyramid.json(&["counter", "next", "seats", "--mode", "leased", "--count", "3"]);
    assert_eq!((&leased["mode"], &leased["count"]), (&"leased".into(), &3.into()), "{leased}");

    obelisk.signal(Signal::KILL);
    obelisk.wait();
    pyramid.run_with_input(&["produce", "flights"], b"two\n");
    assert_eq!(pyramid.run_ok(&["consume", "flights", "--until-end"]), "one\ntwo\n");
    pyramid.run_ok(&["id"]);
    pyramid.assert_fails(&["log", "create", "more"], 4, &["obelisk-away"]);
    poll("the status to show the Obelisk as unavailable", || {
        let table = String::from_utf8(run(&pyramid.with_server(&["status"])).stdout).unwrap();
        table.contains("is unavailable").then_some(())
    });
    pyramid.stop();
}

#[test]
fn a_waiting_pyramid_reports_the_obelisk_addresses() {
    let (cluster, unused_address) = (TestCluster::new(), free_address());
    let reason = cluster.waiting("cookie", &unused_address, |status| status["waits_for"].as_str());
    assert!(reason.contains("Obelisk") && reason.contains(&unused_address), "{reason}");
}

#[test]
fn a_pyramid_with_another_cookie_is_rejected() {
    let cluster = TestCluster::new();
    let obelisk = cluster.node("obelisk", &[]);
    let address = obelisk.json(&["status"])["link_address"].as_str().unwrap().to_owned();
    let reason =
        cluster.waiting("other", &address, |status| status["obelisks"][0]["error"].as_str());
    assert!(reason.contains("cookie"), "{reason}");
    obelisk.stop();
}

#[test]
fn a_list_of_servers_is_tried_in_order() {
    let node = TestNode::dev(&[]);
    let list = format!("http://{},{}", free_address(), node.http);
    let ids =
        String::from_utf8(pyralog(&["id"]).env("PYRALOG_SERVER", list).output().unwrap().stdout);
    assert!(ids.unwrap().trim().parse::<u64>().is_ok());
    assert_fails(&["id", "--server", &free_address()], 4, &["cannot reach a node"]);
}
