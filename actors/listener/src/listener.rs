//! Accepts connections.
//!
//! A node binds each socket once, and a listener accepts on a duplicate of it. While the listener
//! restarts, the kernel queues new connections, so no client is refused.

use crate::{ConnectionLimits, ConnectionPermit, IncomingConnection, LimitReached};
use pyralog_behaviour::Vitals;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;

/// The delay after a failed accept. The most likely cause is that the process has no file descriptor
/// left, and a retry without delay would only use the processor.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Accepts the connections of one socket.
#[derive(Debug)]
pub struct Listener {
    socket: TcpListener,
    /// For log lines, such as "Kafka".
    protocol: &'static str,
    limits: Arc<ConnectionLimits>,
    vitals: Vitals,
}

impl Listener {
    /// Accepts on a duplicate of `bound`. Failures become the last error in `vitals`.
    ///
    /// # Errors
    /// The socket cannot be duplicated.
    pub fn new(
        bound: &std::net::TcpListener,
        protocol: &'static str,
        limits: Arc<ConnectionLimits>,
        vitals: Vitals,
    ) -> io::Result<Listener> {
        let socket = bound.try_clone()?;
        socket.set_nonblocking(true)?;
        Ok(Listener { socket: TcpListener::from_std(socket)?, protocol, limits, vitals })
    }

    /// The address on which it listens.
    ///
    /// # Errors
    /// The system cannot tell.
    pub fn address(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }

    /// The next connection, with its permit or the limit that refuses it. Dropping the future loses no
    /// connection.
    pub async fn accept(&self) -> (IncomingConnection, Result<ConnectionPermit, LimitReached>) {
        loop {
            self.limits.wait_for_displaced().await;
            let accepted = self.socket.accept().await;
            match accepted.and_then(|(stream, peer)| IncomingConnection::new(stream, peer)) {
                Ok(incoming) => {
                    let permit = self.limits.try_acquire(incoming.peer().ip());
                    return (incoming, permit);
                }
                Err(error) => {
                    tracing::warn!(protocol = self.protocol, %error, "a connection was not accepted");
                    self.vitals.set_last_error(&error.to_string());
                    tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                }
            }
        }
    }

    /// Like `accept`, but clients wait in the kernel's queue while the total limit is reached. A
    /// connection beyond the limit of its address is closed.
    pub async fn accept_within_limits(&self) -> (IncomingConnection, ConnectionPermit) {
        loop {
            self.limits.wait_for_room().await;
            if let (incoming, Ok(permit)) = self.accept().await {
                return (incoming, permit);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Connection;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::time::timeout;

    const LIMIT: Duration = Duration::from_secs(10);

    fn listen(bound: &std::net::TcpListener) -> Listener {
        let limits = Arc::new(ConnectionLimits::new(1, 1));
        Listener::new(bound, "test", limits, Vitals::default()).unwrap()
    }

    #[pyralog_scheduler::test]
    async fn a_client_waits_while_the_listener_restarts() {
        let bound = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listen(&bound).address().unwrap();
        let mut client = Connection::connect(address).await.unwrap();
        client.write_all(b"x").await.unwrap();
        let (incoming, _permit) = timeout(LIMIT, listen(&bound).accept()).await.unwrap();
        assert_eq!(incoming.local(), address);
        let mut served = incoming.open().await.unwrap();
        assert_eq!(timeout(LIMIT, served.read_u8()).await.unwrap().unwrap(), b'x');
    }

    #[pyralog_scheduler::test]
    async fn a_client_waits_until_a_displaced_connection_has_closed() {
        let bound = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let (limits, address) =
            (Arc::new(ConnectionLimits::new(2, 2)), bound.local_addr().unwrap());
        let listener =
            Listener::new(&bound, "test", Arc::clone(&limits), Vitals::default()).unwrap();
        let [first, _second] = [(); 2].map(|()| {
            let permit = limits.try_acquire(address.ip()).unwrap();
            (permit.expect_login(true), permit)
        });
        timeout(LIMIT, first.0.displaced()).await.unwrap();
        let _client = Connection::connect(address).await.unwrap();
        assert!(timeout(Duration::from_millis(50), listener.accept()).await.is_err());
        drop(first);
        timeout(LIMIT, listener.accept()).await.unwrap().1.unwrap();
    }

    #[pyralog_scheduler::test]
    async fn a_client_beyond_the_limit_is_refused_or_waits() {
        let listener = listen(&std::net::TcpListener::bind("127.0.0.1:0").unwrap());
        let connect = async || Connection::connect(listener.address().unwrap()).await.unwrap();
        let (_first, mut second, _third) = (connect().await, connect().await, connect().await);
        let (_, permit) = timeout(LIMIT, listener.accept()).await.unwrap();
        let (incoming, refused) = timeout(LIMIT, listener.accept()).await.unwrap();
        assert_eq!(refused.unwrap_err(), LimitReached::Total);
        incoming.refuse(b"full");
        let mut reason = String::new();
        timeout(LIMIT, second.read_to_string(&mut reason)).await.unwrap().unwrap();
        assert_eq!(reason, "full");

        let mut waiting = std::pin::pin!(listener.accept_within_limits());
        assert!(timeout(Duration::from_millis(50), &mut waiting).await.is_err());
        drop(permit);
        timeout(LIMIT, waiting).await.unwrap();
    }
}
