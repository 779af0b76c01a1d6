//! Handles SIGINT and SIGTERM. The first signal requests a clean shutdown, the second one an
//! immediate exit. The exit of the parent process can count as a signal too.

use std::time::Duration;
use tokio::signal::unix::{Signal, SignalKind, signal};

const PARENT_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The signals that stop a node.
#[derive(Debug)]
pub struct ShutdownSignals {
    interrupt: Signal,
    terminate: Signal,
    hangup: Option<Signal>,
    /// Parent process whose exit counts as a signal. `None` after it has exited.
    parent: Option<u32>,
}

impl ShutdownSignals {
    pub fn install() -> std::io::Result<ShutdownSignals> {
        Ok(ShutdownSignals {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hangup: None,
            parent: None,
        })
    }

    /// Also handles SIGHUP, which a command gets when its terminal is closed.
    pub fn with_hangup(self) -> std::io::Result<ShutdownSignals> {
        Ok(ShutdownSignals { hangup: Some(signal(SignalKind::hangup())?), ..self })
    }

    /// Also treats the exit of the process `parent` as a signal.
    pub fn end_with(self, parent: Option<u32>) -> ShutdownSignals {
        ShutdownSignals { parent, ..self }
    }

    /// Waits for the next signal and returns its name.
    pub async fn next(&mut self) -> &'static str {
        tokio::select! {
            _ = self.interrupt.recv() => "SIGINT",
            _ = self.terminate.recv() => "SIGTERM",
            Some(()) = async { self.hangup.as_mut()?.recv().await } => "SIGHUP",
            () = wait_for_parent_exit(self.parent), if self.parent.is_some() => {
                self.parent = None;
                "exit of the parent process"
            }
        }
    }
}

/// Waits until the parent process exits. The system then assigns another parent.
async fn wait_for_parent_exit(parent: Option<u32>) {
    while parent.is_some_and(|parent| parent == std::os::unix::process::parent_id()) {
        tokio::time::sleep(PARENT_CHECK_INTERVAL).await;
    }
}
