//! Tells systemd the state of a service with `Type=notify`. Each state is one datagram to the socket that
//! `NOTIFY_SOCKET` names: see sd_notify(3).

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

/// The states that `systemctl status` shows.
#[derive(Debug, Clone, Copy)]
pub enum ServiceState {
    Starting,
    /// `systemctl start` returns.
    Ready,
    Stopping,
}

/// Does nothing unless systemd waits for this process.
pub fn notify(state: ServiceState) {
    let Some(socket) = std::env::var_os("NOTIFY_SOCKET").filter(|name| !name.is_empty()) else {
        return;
    };
    let message = match state {
        ServiceState::Starting => "STATUS=starting; /readyz says what the node waits for",
        ServiceState::Ready => "READY=1\nSTATUS=ready",
        ServiceState::Stopping => "STOPPING=1\nSTATUS=stopping",
    };
    if let Err(error) = send(&socket, message) {
        tracing::warn!(%error, socket = %socket.display(), "systemd cannot be told the state of the node");
    }
}

fn send(socket: &OsStr, message: &str) -> io::Result<()> {
    let address = match socket.as_bytes() {
        #[cfg(target_os = "linux")]
        [b'@', name @ ..] => {
            <SocketAddr as std::os::linux::net::SocketAddrExt>::from_abstract_name(name)?
        }
        _ => SocketAddr::from_pathname(socket)?,
    };
    let sender = UnixDatagram::unbound()?;
    // A receiver that does not read must not stop the node.
    sender.set_nonblocking(true)?;
    sender.send_to_addr(message.as_bytes(), &address).map(drop)
}
