//! Commands from another terminal, sent as lines over a Unix socket in the data directory. The
//! path of the socket is stored in a file beside the user's cookie, so that it need not be
//! specified.

use pyralog_cluster::Cookie;
use pyralog_env::{Disk, RealDisk};
use pyralog_text::failure::{Failure, FailureStatus};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::time::{sleep, timeout};

const SOCKET: &str = "control";
/// Maximum length of a command in bytes.
const COMMAND_BYTES_MAX: u64 = 1_024;
/// How long a client may take to send its command. Other commands wait meanwhile.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(5);
const ACCEPT_RETRY_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ControlCommand {
    /// Kill the node with this name.
    Kill(String),
    /// Restart the node with this name.
    Restart(String),
}

impl ControlCommand {
    fn parse(line: &str) -> Option<ControlCommand> {
        match line.trim().split_once(' ')? {
            ("kill", name) => Some(ControlCommand::Kill(name.to_owned())),
            ("restart", name) => Some(ControlCommand::Restart(name.to_owned())),
            _ => None,
        }
    }

    fn line(&self) -> String {
        match self {
            ControlCommand::Kill(name) => format!("kill {name}\n"),
            ControlCommand::Restart(name) => format!("restart {name}\n"),
        }
    }
}

pub(super) struct ControlSocket(UnixListener);

/// The connection for one command and its reply.
pub(super) struct ControlConnection(UnixStream);

impl ControlSocket {
    pub(super) fn open(folder: &Path) -> Result<ControlSocket, Failure> {
        let path = std::path::absolute(folder.join(SOCKET))?;
        // The socket of a killed process may remain. The directory is locked, so it is not in use.
        let _ = std::fs::remove_file(&path);
        let listener = UnixListener::bind(&path)?;
        if let Some(path_file) = socket_path_file() {
            // The directory is otherwise created by the first node.
            path_file.parent().map_or(Ok(()), |folder| RealDisk.create_dir_all(folder))?;
            std::fs::write(path_file, path.to_string_lossy().as_bytes())?;
        }
        Ok(ControlSocket(listener))
    }

    /// Waits for the next connection. No connection is lost if the future is dropped.
    pub(super) async fn accept(&self) -> ControlConnection {
        loop {
            match self.0.accept().await {
                Ok((stream, _)) => return ControlConnection(stream),
                // The process may have no free file descriptor.
                Err(_) => sleep(ACCEPT_RETRY_INTERVAL).await,
            }
        }
    }
}

impl ControlConnection {
    /// Reads the command. `None` if it is unknown, or does not arrive in time.
    pub(super) async fn command(&mut self) -> Option<ControlCommand> {
        let (mut reader, mut line) =
            (BufReader::new(&mut self.0).take(COMMAND_BYTES_MAX), String::new());
        timeout(COMMAND_TIMEOUT, reader.read_line(&mut line)).await.ok()?.ok()?;
        ControlCommand::parse(&line)
    }

    /// Sends a reply. Ignores a closed connection.
    pub(super) async fn send(&mut self, text: &str) {
        let _ = self.0.write_all(text.as_bytes()).await;
        let _ = self.0.shutdown().await;
    }
}

/// Sends a command to `pyralog dev --nodes` and returns its reply. Without a folder it is sent to
/// the cluster that was started last.
///
/// # Errors
/// Fails if no cluster runs or the command fails.
pub async fn send_command(
    command: &ControlCommand,
    folder: Option<&Path>,
) -> Result<String, Failure> {
    let not_running = || {
        Failure::new(FailureStatus::NotFound, "`pyralog dev --nodes` is not running")
            .help("start it, or specify its --data-dir")
    };
    let path = match folder {
        Some(folder) => folder.join(SOCKET),
        None => {
            let path_file = socket_path_file().ok_or_else(not_running)?;
            PathBuf::from(std::fs::read_to_string(path_file).map_err(|_| not_running())?)
        }
    };
    let mut stream = UnixStream::connect(path).await.map_err(|_| not_running())?;
    stream.write_all(command.line().as_bytes()).await?;
    let mut reply = String::new();
    stream.read_to_string(&mut reply).await?;
    match reply.strip_prefix("error: ") {
        Some(reason) => Err(Failure::failed(reason)),
        None if reply.is_empty() => {
            Err(Failure::failed("`pyralog dev --nodes` has ended without a reply"))
        }
        None => Ok(reply),
    }
}

fn socket_path_file() -> Option<PathBuf> {
    Some(Cookie::default_path()?.with_file_name("dev"))
}
