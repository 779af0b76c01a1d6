//! An Obelisk in a separate process, for the duration of a benchmark.

use crate::reserved_ports::ReservedPorts;
use pyralog_cluster::Cookie;
use pyralog_env::{Disk, RealDisk, RealEntropy};
use pyralog_text::failure::{Failure, FailureStatus};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// The process and its data directory. Dropping this value ends the process and removes the
/// directory.
pub struct ObeliskProcess {
    child: Child,
    dir: PathBuf,
    address: String,
}

impl ObeliskProcess {
    /// Starts an Obelisk with a new data directory below `dir` and waits until it is ready.
    pub async fn start(dir: &Path) -> Result<ObeliskProcess, Failure> {
        let dir = dir.to_owned();
        let started = tokio::task::spawn_blocking(move || start(dir)).await;
        started.map_err(Failure::failed)?
    }

    /// Address for links from other nodes.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// The cookie that it shares with this process.
    pub fn cookie(&self) -> Result<Cookie, Failure> {
        cookie(&self.dir)
    }
}

impl Drop for ObeliskProcess {
    fn drop(&mut self) {
        // Its data is not needed any more.
        let _ = self.child.kill();
        let _ = self.child.wait();
        let _ = RealDisk.remove_dir_all(&self.dir);
    }
}

fn start(dir: PathBuf) -> Result<ObeliskProcess, Failure> {
    let failed = |error: std::io::Error| {
        Failure::failed(format!("cannot start an Obelisk in {}: {error}", dir.display()))
    };
    RealDisk.create_dir_all(&dir).map_err(failed)?;
    let made = cookie(&dir).map(drop);
    let mut ports = ReservedPorts::default();
    let address = ports.reserve(0).map_err(failed)?;
    let http = ports.reserve(0).map_err(failed)?;
    ports.allow_listeners();
    let child = Command::new(std::env::current_exe().map_err(failed)?)
        .args(["--role", "obelisk", "--listen-addr", &address, "--http-addr", &http])
        .arg("--data-dir")
        .arg(dir.join("data"))
        .arg("--cookie-file")
        .arg(dir.join("cookie"))
        .env_remove("PYRALOG_CONFIG")
        // Show only errors between the figures.
        .env("PYRALOG_LOG", "error")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .map_err(failed)?;
    // Any error from here on drops `obelisk`, which ends the process and removes its files.
    let mut obelisk = ObeliskProcess { child, dir, address };
    made?;
    let out = obelisk.child.stdout.take().expect("its output was asked for");
    let mut lines = BufReader::new(out).lines().map_while(Result::ok);
    if lines.any(|line| line == "ready") {
        return Ok(obelisk);
    }
    Err(Failure::new(FailureStatus::Failed, "the Obelisk exited before it was ready")
        .help("see its output above"))
}

fn cookie(dir: &Path) -> Result<Cookie, Failure> {
    Cookie::read_or_create(&dir.join("cookie"), &RealEntropy).map_err(Failure::failed)
}
