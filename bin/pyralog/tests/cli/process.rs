//! Runs `pyralog` commands and nodes.

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::time::Duration;
use tempfile::TempDir;

/// Timeout of all steps, long enough for a busy machine. The demo of a cluster can need a minute to start there.
const DEADLINE: Duration = Duration::from_secs(300);
const POLL: Duration = Duration::from_millis(5);

/// A `pyralog` command without the `PYRALOG_*` variables of the test environment.
pub fn pyralog(arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_pyralog"));
    command
        .args(arguments)
        .env_remove("PYRALOG_SERVER")
        .env_remove("PYRALOG_CONFIG")
        .env_remove("PYRALOG_LOG");
    command
}

/// Runs a command until it exits.
pub fn run(arguments: &[&str]) -> Output {
    pyralog(arguments).stdin(Stdio::null()).output().unwrap()
}

/// Runs a command that must succeed. Returns its output.
#[track_caller]
pub fn run_ok(arguments: &[&str]) -> String {
    let output = run(arguments);
    assert!(
        output.status.success(),
        "{arguments:?} failed: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    String::from_utf8(output.stdout).unwrap()
}

/// Runs a command that must exit with `code` and an error that contains all `parts`.
#[track_caller]
pub fn assert_fails(arguments: &[&str], code: i32, parts: &[&str]) {
    let output = run(arguments);
    let error = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "{arguments:?}: {error}");
    for part in parts {
        assert!(error.contains(part), "{part:?} is missing from: {error}");
    }
}

pub fn json(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|error| panic!("{error}: {text}"))
}

/// A node in its own process, which is killed when this value is dropped.
pub struct TestNode {
    child: Child,
    /// Directory for the output and the temporary files of the node.
    pub home: TempDir,
    pub http: String,
    pub kafka: String,
}

impl TestNode {
    /// Runs `pyralog dev --random-ports` with more flags and waits until it is ready.
    pub fn dev(more: &[&str]) -> TestNode {
        TestNode::start(pyralog(&[&["dev", "--random-ports"], more].concat()))
    }

    /// Like `dev`, but with a maximum file size of `blocks` × 512 bytes. Larger writes fail.
    pub fn dev_with_small_files(blocks: u32, more: &[&str]) -> TestNode {
        let script = format!("trap '' XFSZ; ulimit -f {blocks}; exec \"$0\" \"$@\"");
        let binary = env!("CARGO_BIN_EXE_pyralog");
        let mut shell = Command::new("sh");
        shell.args(["-c", &script, binary, "dev", "--random-ports"]).args(more);
        TestNode::start(shell)
    }

    /// Starts a node and waits until it is ready.
    pub fn start(mut command: Command) -> TestNode {
        let home = tempfile::tempdir().unwrap();
        let out = File::create(home.path().join("stdout")).unwrap();
        let errors = File::create(home.path().join("stderr")).unwrap();
        let child = command.env("TMPDIR", home.path()).stdout(out).stderr(errors).spawn().unwrap();
        let mut node = TestNode { child, home, http: String::new(), kafka: String::new() };
        poll("the node to be ready", || {
            assert_eq!(node.child.try_wait().unwrap(), None, "the node ended: {}", node.errors());
            node.printed().lines().any(|line| line == "ready").then_some(())
        });
        node.http = node.address("HTTP");
        node.kafka = node.address("Kafka");
        node
    }

    pub fn printed(&self) -> String {
        std::fs::read_to_string(self.home.path().join("stdout")).unwrap()
    }

    pub fn errors(&self) -> String {
        std::fs::read_to_string(self.home.path().join("stderr")).unwrap()
    }

    pub fn address(&self, name: &str) -> String {
        let printed = self.printed();
        // An Obelisk has no Kafka address.
        let line = printed.lines().find_map(|line| line.trim().strip_prefix(name));
        line.unwrap_or_default().trim().to_owned()
    }

    /// Adds the address of this node to the arguments of a command.
    pub fn with_server<'a>(&'a self, arguments: &[&'a str]) -> Vec<&'a str> {
        [arguments, &["--server", &self.http]].concat()
    }

    /// Runs a command with this node that must succeed.
    #[track_caller]
    pub fn run_ok(&self, arguments: &[&str]) -> String {
        run_ok(&self.with_server(arguments))
    }

    /// Runs a command with this node that must succeed. Returns its output in JSON.
    #[track_caller]
    pub fn json(&self, arguments: &[&str]) -> Value {
        json(&self.run_ok(&[arguments, &["-o", "json"]].concat()))
    }

    /// Runs a command with this node that must fail.
    #[track_caller]
    pub fn assert_fails(&self, arguments: &[&str], code: i32, parts: &[&str]) {
        assert_fails(&self.with_server(arguments), code, parts);
    }

    /// Runs a command with this node and standard input that must succeed.
    #[track_caller]
    pub fn run_with_input(&self, arguments: &[&str], input: &[u8]) -> String {
        let mut command = pyralog(&self.with_server(arguments));
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        child.stdin.take().unwrap().write_all(input).unwrap();
        let output = child.wait_with_output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }

    pub fn id(&self) -> u32 {
        self.child.id()
    }

    pub fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
    }

    /// Waits until the process exits.
    pub fn wait(&mut self) -> ExitStatus {
        poll("the node to end", || self.child.try_wait().unwrap())
    }

    /// Stops the node cleanly.
    pub fn stop(mut self) {
        self.signal(Signal::INT);
        let status = self.wait();
        assert!(status.success(), "{status}: {}", self.errors());
    }

    /// Temporary data directories of `dev`.
    pub fn temporary_directories(&self) -> Vec<PathBuf> {
        let entries = std::fs::read_dir(self.home.path()).unwrap().flatten();
        entries.map(|entry| entry.path()).filter(|path| is_ours(path)).collect()
    }
}

fn is_ours(path: &Path) -> bool {
    path.file_name().unwrap().to_string_lossy().starts_with("pyralog-dev-")
}

impl Drop for TestNode {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            for name in ["stdout", "stderr"] {
                let log = std::fs::read(self.home.path().join(name)).unwrap_or_default();
                let _ = std::io::stderr().write_all(&log);
            }
        }
    }
}

/// Calls `ask` until it returns a value.
#[allow(clippy::disallowed_methods)] // a process of its own sends no messages to await
pub fn poll<T>(what: &str, mut ask: impl FnMut() -> Option<T>) -> T {
    let started = std::time::Instant::now();
    loop {
        if let Some(answer) = ask() {
            return answer;
        }
        assert!(started.elapsed() < DEADLINE, "timed out waiting for {what}");
        std::thread::sleep(POLL);
    }
}

/// Root gets no user namespace, in which it could not read the folders of other users.
pub fn unshare() -> Command {
    let mut command = Command::new("unshare");
    command.args((!rustix::process::geteuid().is_root()).then_some("--map-root-user"));
    command
}
