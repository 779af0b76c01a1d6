//! Binds all listening sockets before anything else starts. A port that is in use is reported
//! immediately, and a restarted listener actor never rejects connections.

use crate::config::NodeSettings;
use pyralog_kafka::NamedListener;
use pyralog_text::failure::{Failure, FailureStatus};
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, ToSocketAddrs};
use std::sync::Arc;

/// The bound sockets of a node.
#[derive(Debug, Clone)]
pub struct Listeners {
    /// Sockets for Kafka clients, if the node is a Pyramid. There are two for `localhost`. Those of
    /// `listen_addr` come first.
    pub kafka: Option<Arc<[TcpListener]>>,
    /// An entry for each of the other sockets in `kafka`.
    pub named_kafka: Vec<NamedListener>,
    pub http: Arc<TcpListener>,
    /// Socket for PostgreSQL clients.
    pub sql: Option<Arc<TcpListener>>,
    /// Socket with only the schema registry.
    pub registry: Option<Arc<TcpListener>>,
    /// Socket for other nodes.
    pub link: Arc<TcpListener>,
}

/// How the user sets addresses, for the advice in an error.
#[derive(Debug, Clone, Copy)]
pub enum AddressHelp {
    Flags,
    Builder,
}

impl Listeners {
    /// Binds the sockets that the roles of the node need. With `random_ports` the system chooses
    /// the ports.
    pub fn bind(
        settings: &NodeSettings,
        random_ports: bool,
        help: AddressHelp,
    ) -> Result<Listeners, Failure> {
        let (mut kafka, mut named_kafka) = (None, Vec::new());
        if let Some(pyramid) = &settings.pyramid {
            let mut sockets = bind_kafka("listen_addr", &pyramid.listen_addr, random_ports, help)?;
            for listener in &pyramid.kafka_listeners {
                for socket in bind_kafka("kafka_listeners", &listener.listen_addr, false, help)? {
                    let (name, advertised) = (listener.name.clone(), listener.advertised.clone());
                    named_kafka.push(NamedListener { name, bound: address(&socket), advertised });
                    sockets.push(socket);
                }
            }
            kafka = Some(sockets.into());
        }
        let registry = settings.pyramid.as_ref().and_then(|pyramid| pyramid.registry_addr.as_ref());
        Ok(Listeners {
            kafka,
            named_kafka,
            http: Arc::new(bind("http_addr", &settings.http_addr, random_ports, help)?),
            link: Arc::new(bind(settings.link_key(), &settings.link_addr, random_ports, help)?),
            sql: bind_sql(settings, random_ports, help)?.map(Arc::new),
            registry: registry
                .map(|it| bind("registry_addr", it, false, help))
                .transpose()?
                .map(Arc::new),
        })
    }

    /// Frees the ports, although handles of the stopped node may still hold the sockets.
    pub fn close(&self) {
        let kafka = self.kafka.as_deref().unwrap_or_default();
        for listener in kafka
            .iter()
            .chain([&*self.http, &*self.link])
            .chain(self.sql.as_deref())
            .chain(self.registry.as_deref())
        {
            // Where this is not supported, the port is free when the last handle is dropped.
            let _ = rustix::net::shutdown(listener, rustix::net::Shutdown::Both);
        }
    }

    pub fn kafka_address(&self) -> Option<SocketAddr> {
        self.kafka.as_deref().and_then(<[TcpListener]>::first).map(address)
    }

    pub fn sql_address(&self) -> Option<SocketAddr> {
        self.sql.as_deref().map(address)
    }

    pub fn http_address(&self) -> SocketAddr {
        address(&self.http)
    }

    /// Socket for other nodes.
    pub fn link_address(&self) -> SocketAddr {
        address(&self.link)
    }
}

fn address(listener: &TcpListener) -> SocketAddr {
    listener.local_addr().expect("a bound socket has an address")
}

/// Binds the sockets for Kafka clients. `localhost` is 127.0.0.1 for some clients and `::1` for
/// others, and not all of them try both. Therefore both addresses are bound, unless the port is in
/// use on the other one.
fn bind_kafka(
    key: &str,
    configured: &str,
    random_port: bool,
    help: AddressHelp,
) -> Result<Vec<TcpListener>, Failure> {
    let first = bind(key, configured, random_port, help)?;
    let other = other_loopback(address(&first)).and_then(|other| listen(other).ok());
    Ok([first].into_iter().chain(other).collect())
}

/// Earlier releases did not open this port, so several nodes on one machine may share its default.
fn bind_sql(
    settings: &NodeSettings,
    random_port: bool,
    help: AddressHelp,
) -> Result<Option<TcpListener>, Failure> {
    let (Some(pyramid), Some(configured)) = (&settings.pyramid, settings.safe_sql_addr()) else {
        return Ok(None);
    };
    match bind("sql_addr", configured, random_port, help) {
        Err(_) if pyramid.is_sql_addr_default => {
            tracing::warn!(
                "cannot listen on {configured}, the default of sql_addr; choose another port if PostgreSQL clients are to reach this node"
            );
            Ok(None)
        }
        bound => bound.map(Some),
    }
}

/// Returns the other loopback address with the same port, if `address` is 127.0.0.1 or `::1`.
fn other_loopback(address: SocketAddr) -> Option<SocketAddr> {
    let other = match address {
        SocketAddr::V4(v4) if *v4.ip() == Ipv4Addr::LOCALHOST => Ipv6Addr::LOCALHOST.into(),
        SocketAddr::V6(v6) if *v6.ip() == Ipv6Addr::LOCALHOST => Ipv4Addr::LOCALHOST.into(),
        _ => return None,
    };
    Some(SocketAddr::new(other, address.port()))
}

fn listen(address: impl ToSocketAddrs) -> io::Result<TcpListener> {
    let listener = TcpListener::bind(address)?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

fn bind(
    key: &str,
    configured: &str,
    random_port: bool,
    help: AddressHelp,
) -> Result<TcpListener, Failure> {
    let host = configured.rsplit_once(':').map_or(configured, |(host, _)| host);
    let text = if random_port { format!("{host}:0") } else { configured.to_owned() };
    listen(&text).map_err(|error| {
        let failure = Failure::new(FailureStatus::Failed, format!("cannot listen on {configured} ({key}): {error}"));
        let (flag, random) = match help {
            AddressHelp::Flags => (format!("--{}", key.replace('_', "-")), "pyralog dev --random-ports"),
            AddressHelp::Builder => (format!("`.set({key:?}, …)`"), ".random_ports()"),
        };
        match error.kind() {
            ErrorKind::AddrInUse => {
                failure.help(format!("another process uses this port: stop it, choose another port with {flag}, or use `{random}`"))
            }
            ErrorKind::PermissionDenied => {
                failure.help(format!("ports below 1024 require privileges: choose another port with {flag}"))
            }
            _ => failure.help(format!("choose an address of this machine with {flag}")),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpStream;

    #[test]
    fn both_loopback_addresses_are_bound() {
        for host in ["127.0.0.1", "localhost"] {
            let sockets =
                bind_kafka("listen_addr", &format!("{host}:9092"), true, AddressHelp::Flags)
                    .unwrap();
            for socket in sockets.iter() {
                TcpStream::connect(address(socket)).unwrap();
            }
            let port = address(&sockets[0]).port();
            assert!(sockets.iter().all(|socket| address(socket).port() == port));
            // The machine may not support IPv6.
            let has_other = TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).is_ok();
            assert_eq!(sockets.len(), if has_other { 2 } else { 1 }, "{host}");
        }
    }

    #[test]
    fn only_loopback_addresses_have_a_counterpart() {
        for (address, expect) in [
            ("127.0.0.1:9092", Some("[::1]:9092")),
            ("[::1]:9092", Some("127.0.0.1:9092")),
            ("0.0.0.0:9092", None),
            ("127.0.0.2:9092", None),
            ("[::]:9092", None),
        ] {
            let expect = expect.map(|expect| expect.parse().unwrap());
            assert_eq!(other_loopback(address.parse().unwrap()), expect, "{address}");
        }
    }
}
