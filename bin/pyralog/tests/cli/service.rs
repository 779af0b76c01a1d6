//! A node as a service: its log in JSON, and its states for systemd.

use crate::process::{TestNode, json, pyralog};
use rustix::process::Signal;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

#[test]
fn every_line_of_the_log_is_json_also_the_error_that_ends_a_node() {
    let mut node = TestNode::dev(&["--log-format", "json"]);
    let http = node.http.strip_prefix("http://").unwrap();
    let folder = tempfile::tempdir().unwrap();
    let mut second = pyralog(&["--role", "obelisk", "--http-addr", http, "--data-dir"]);
    second.arg(folder.path()).env("PYRALOG_LOG_FORMAT", "JSON").env("PYRALOG_LOG", "off");
    let second = second.args(["--listen-addr", "127.0.0.1:0"]).output().unwrap();
    let line = json(str::from_utf8(&second.stderr).unwrap());
    assert_eq!(line["level"], "ERROR");
    assert_eq!(line["fields"]["exit_code"], second.status.code().unwrap());
    assert!(line["fields"]["message"].as_str().unwrap().contains(http), "{line}");

    node.signal(Signal::TERM);
    assert!(node.wait().success());
    let lines: Vec<_> = node.errors().lines().map(json).collect();
    assert!(lines.iter().all(|line| line["timestamp"].is_string() && line["target"].is_string()));
    let mut messages = lines.iter().filter_map(|line| line["fields"]["message"].as_str());
    assert!(messages.any(|message| message.starts_with("SIGTERM")), "{lines:?}");
}

#[test]
fn an_unknown_log_format_is_refused() {
    let output = pyralog(&["dev", "--random-ports"]).env("PYRALOG_LOG_FORMAT", "xml").output();
    let output = output.unwrap();
    assert_eq!(output.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&output.stderr).contains("must be text or json"));
}

#[test]
fn systemd_learns_when_a_node_is_ready_and_when_it_stops() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("notify").into_os_string().into_string().unwrap();
    for (name, address, nodes) in [
        (path.clone(), SocketAddr::from_pathname(&path), None),
        (format!("@{path}"), SocketAddr::from_abstract_name(&path), None),
        // The processes of a local cluster must not speak for it.
        (
            format!("@{path}-2"),
            SocketAddr::from_abstract_name(format!("{path}-2")),
            Some("--nodes=1"),
        ),
    ] {
        let systemd = UnixDatagram::bind_addr(&address.unwrap()).unwrap();
        systemd.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        let next = || {
            let mut message = [0; 256];
            let bytes = systemd.recv(&mut message).unwrap();
            String::from_utf8_lossy(&message[..bytes]).into_owned()
        };
        let mut command = pyralog(&["dev", "--random-ports"]);
        command.args(nodes).env("NOTIFY_SOCKET", name).env("XDG_STATE_HOME", folder.path());
        let node = TestNode::start(command);
        assert!(nodes.is_some() || next().starts_with("STATUS=starting"));
        assert_eq!(next(), "READY=1\nSTATUS=ready");
        node.stop();
        assert_eq!(next(), "STOPPING=1\nSTATUS=stopping");
    }
}
