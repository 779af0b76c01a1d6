//! Tells systemd the state of a service with `Type=notify`. Each state is one datagram to the socket that
//! `NOTIFY_SOCKET` names: see sd_notify(3).

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;
use tokio::time::sleep;

/// The variable with the socket. Child processes must not inherit it.
pub const SOCKET_VARIABLE: &str = "NOTIFY_SOCKET";
/// The pause while the queue of the socket is full.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Shows in `systemctl status` that the node starts.
pub fn notify_starting() {
    warn_if_failed(notify("STATUS=starting; /readyz says what the node waits for"));
}

/// Lets `systemctl start` return. Waits while systemd is busy, because that command would wait forever
/// without the message.
pub async fn notify_ready() {
    loop {
        match notify("READY=1\nSTATUS=ready") {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => sleep(RETRY_INTERVAL).await,
            sent => return warn_if_failed(sent),
        }
    }
}

/// Shows in `systemctl status` that the node stops.
pub fn notify_stopping() {
    warn_if_failed(notify("STOPPING=1\nSTATUS=stopping"));
}

/// Does nothing unless systemd waits for this process.
fn notify(message: &str) -> io::Result<()> {
    let socket = std::env::var_os(SOCKET_VARIABLE).filter(|name| !name.is_empty());
    socket.map_or(Ok(()), |socket| send(&socket, message))
}

fn warn_if_failed(sent: io::Result<()>) {
    if let Err(error) = sent {
        tracing::warn!(%error, "systemd cannot be told the state of the node through NOTIFY_SOCKET");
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
