//! Starts a node, and PostgreSQL with a socket in a temporary folder.

use pyralog_tests::http;
use pyralog_tests::node::{NodePlan, ServerProcess};
use pyralog_tests::ports;
use pyralog_tests::postgres::Client;
use pyralog_tests::programs::{ProgramClient, success};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::{MetadataExt, chown};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::Duration;
use tempfile::TempDir;

const TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// PostgreSQL refuses to run as root.
const NOBODY: u32 = 65_534;

pub struct Node {
    process: ServerProcess,
    address: SocketAddr,
    _folder: TempDir,
}

impl Node {
    pub fn start() -> Node {
        let (folder, address) =
            (tempfile::tempdir().unwrap(), SocketAddr::from(([127, 0, 0, 1], ports::free())));
        let plan = NodePlan::new(&folder.path().join("data"), folder.path());
        let process =
            plan.variable("PYRALOG_PYRAMID_SQL_ADDR", address.to_string()).start().unwrap();
        Node { process, address, _folder: folder }
    }

    pub fn connect(&self) -> Client {
        let socket = TcpStream::connect(self.address()).unwrap();
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        Client::log_in(socket).unwrap()
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the name of the new log.
    pub fn create<'a>(&self, name: &'a str, schema: &str) -> &'a str {
        let request = json!({ "name": name, "schema": schema });
        success(http::post(self.process.plan.http(), "/v1/logs", &request)).unwrap();
        name
    }

    pub fn append(&self, log: &str, value: &str) {
        ProgramClient(self.process.plan.http()).produce(log, [json!({ "value": value })]).unwrap();
    }
}

pub struct Postgres {
    server: Child,
    folder: TempDir,
}

impl Postgres {
    pub fn start() -> Postgres {
        // `TMPDIR` may be closed to the server's user, or too long for the name of a socket.
        let folder = tempfile::tempdir_in("/tmp").unwrap();
        let is_root = folder.path().metadata().unwrap().uid() == 0;
        let command = |name: &str, arguments: &str| {
            let mut command = Command::new(programs().join(name));
            command.args(arguments.split(' ')).current_dir(&folder).env_clear();
            if is_root {
                chown(&folder, Some(NOBODY), Some(NOBODY)).unwrap();
                command.uid(NOBODY).gid(NOBODY);
            }
            command
        };
        let created =
            command("initdb", "--no-sync -U judge --locale=C.UTF-8 data").output().unwrap();
        assert!(created.status.success(), "{created:?}");
        let settings = "-D data -F --listen_addresses= --timezone=UTC --log_min_messages=panic -k";
        Postgres {
            server: command("postgres", settings).arg(folder.path()).spawn().unwrap(),
            folder,
        }
    }

    pub fn connect(&self) -> Client {
        let attempt = |_| {
            std::thread::sleep(POLL_INTERVAL);
            let socket = UnixStream::connect(self.folder.path().join(".s.PGSQL.5432")).ok()?;
            socket.set_read_timeout(Some(TIMEOUT)).unwrap();
            Client::log_in(socket)
        };
        (0..TIMEOUT.as_millis() / POLL_INTERVAL.as_millis())
            .find_map(attempt)
            .expect("PostgreSQL does not start")
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        // With this signal, the server ends its other processes at once and frees its shared memory.
        let _ = kill_process(Pid::from_child(&self.server), Signal::QUIT);
        let _ = self.server.wait();
    }
}

/// Debian keeps the server outside of `PATH`.
fn programs() -> PathBuf {
    let versions = Path::new("/usr/lib/postgresql").read_dir().into_iter().flatten().flatten();
    let folders = versions.map(|version| version.path().join("bin"));
    folders
        .filter(|it| it.join("initdb").exists())
        .max()
        .expect("PostgreSQL is missing; run .ci/install")
}
