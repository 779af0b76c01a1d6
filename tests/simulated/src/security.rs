//! The identity of the clients of a cluster: their TLS, their login and their address.
//!
//! ```text
//! let cluster = Cluster::plan().secure().start();                 // acts as `admin`
//! let shop = cluster.add_user("shop", "--consume --log orders");  // the same cluster, for the user `shop`
//! assert_eq!(shop.request("GET", "/v1/status", Value::Null).status, 403);
//! ```

mod sasl;

use crate::{Cluster, JsonValue, SECOND, advance, now_ms};
use anyhow::Result;
use base64::prelude::{BASE64_STANDARD, Engine};
use pyralog_env::RealEntropy;
use pyralog_tests::postgres::Socket;
use pyralog_trust::{Cookie, LoginToken};
use rustls::{ClientConnection, StreamOwned};
use serde_json::json;
use std::fs;
use std::io::{self, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::path::PathBuf;
use std::time::Duration;

/// The password of the users of [`Cluster::add_user`].
pub const PASSWORD: &str = "correct horse";
/// The tokens of the cookie last this long.
const ADMIN_TOKEN_MS: i64 = 366 * 86_400_000;

/// How a Kafka client sends a password.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum PasswordMechanism {
    /// `PLAIN`.
    #[default]
    Plain,
    /// `SCRAM-SHA-256`.
    ScramSha256,
    /// `SCRAM-SHA-512`.
    ScramSha512,
}

/// What a client presents in the handshake of TLS.
#[derive(Debug, Clone)]
pub struct ClientCertificate {
    /// Its common name, which a PostgreSQL client sends as its user.
    pub name: String,
    /// The certificate and its intermediate ones.
    pub chain_pem: String,
    /// Its private key.
    pub key_pem: String,
}

/// The default is a client on loopback without TLS and without a login.
#[derive(Clone, Default)]
pub(crate) struct ClientIdentity {
    uses_tls: bool,
    secret: LoginSecret,
    mechanism: PasswordMechanism,
    certificate: Option<ClientCertificate>,
    address: Option<IpAddr>,
}

#[derive(Clone, Default)]
enum LoginSecret {
    #[default]
    None,
    Cookie,
    Token(String),
    Password {
        user: String,
        password: String,
    },
}

/// Each method that returns a `Cluster` returns the same nodes with other clients. Their commands, HTTP requests,
/// Kafka clients and PostgreSQL sessions differ.
impl Cluster {
    fn with_identity(&self, change: impl FnOnce(&mut ClientIdentity)) -> Cluster {
        let mut cluster = self.clone();
        change(&mut cluster.identity);
        cluster
    }

    fn with_secret(&self, secret: LoginSecret) -> Cluster {
        self.with_identity(|identity| (identity.uses_tls, identity.secret) = (true, secret))
    }

    /// The clients that `start` returns: `admin` if the plan is secure, and otherwise without TLS and login.
    pub fn as_owner(&self) -> Cluster {
        let plain = self.with_identity(|identity| *identity = ClientIdentity::default());
        if self.is_secure() { plain.as_admin() } else { plain }
    }

    /// Clients with TLS that log in as `admin`, with the file `cookie` in the cluster's folder.
    pub fn as_admin(&self) -> Cluster {
        self.with_secret(LoginSecret::Cookie)
    }

    /// Clients with TLS that log in with a password. Each command requests a token with it.
    pub fn as_user(&self, name: &str, password: &str) -> Cluster {
        self.with_secret(LoginSecret::Password { user: name.into(), password: password.into() })
    }

    /// Clients with TLS that log in with a token or a JWT.
    pub fn as_token(&self, token: &str) -> Cluster {
        self.with_secret(LoginSecret::Token(token.trim().to_owned()))
    }

    /// Clients with TLS that log in only with a certificate. Each command requests a token with it.
    pub fn as_certificate(&self, certificate: &ClientCertificate) -> Cluster {
        self.as_stranger().with_identity(|own| own.certificate = Some(certificate.clone()))
    }

    /// Clients with TLS and without a login.
    pub fn as_stranger(&self) -> Cluster {
        self.with_secret(LoginSecret::None).with_identity(|identity| identity.certificate = None)
    }

    /// The same login without TLS.
    pub fn without_tls(&self) -> Cluster {
        self.with_identity(|identity| identity.uses_tls = false)
    }

    /// Kafka clients send their password with this mechanism.
    pub fn with_mechanism(&self, mechanism: PasswordMechanism) -> Cluster {
        self.with_identity(|identity| identity.mechanism = mechanism)
    }

    /// Connections come from this IPv4 address instead of loopback, except for those of commands.
    pub fn with_address(&self, address: &str) -> Cluster {
        let address = address.parse().expect("an IP address");
        self.with_identity(|identity| identity.address = Some(address))
    }

    /// Creates a user with [`PASSWORD`], and returns its clients. `rights` are the options of `pyralog grant`, or empty.
    #[track_caller]
    pub fn add_user(&self, name: &str, rights: &str) -> Cluster {
        self.run_with(&["user", "create", name, "--password-file=-"], PASSWORD);
        if rights.is_empty() {
            self.wait_for_rules();
        } else {
            self.grant(name, rights);
        }
        self.as_user(name, PASSWORD)
    }

    /// Runs `pyralog grant` with these options, and waits until the rule applies.
    #[track_caller]
    pub fn grant(&self, principal: &str, rights: &str) {
        self.run(&Vec::from_iter(["grant", principal].into_iter().chain(rights.split(' '))));
        self.wait_for_rules();
    }

    /// Lets the second pass within which a change of users or rules must apply on all nodes and connections.
    pub fn wait_for_rules(&self) {
        advance(SECOND);
    }

    /// A new token of these clients.
    #[track_caller]
    pub fn token(&self) -> String {
        self.bearer_token().unwrap_or_else(|| {
            let response = self.post("/v1/tokens", json!({}));
            response["token"].text().to_owned()
        })
    }

    /// The value of the header `Authorization` of these clients.
    pub fn authorization(&self) -> Option<String> {
        match &self.identity.secret {
            LoginSecret::Password { user, password } => {
                Some(format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{password}"))))
            }
            _ => Some(format!("Bearer {}", self.bearer_token()?)),
        }
    }

    /// The token that these clients have without a request.
    fn bearer_token(&self) -> Option<String> {
        match &self.identity.secret {
            LoginSecret::None | LoginSecret::Password { .. } => None,
            LoginSecret::Token(token) => Some(token.clone()),
            LoginSecret::Cookie => {
                let token = LoginToken {
                    user: "admin".to_owned(),
                    subject: None,
                    generation: 0,
                    expires_ms: now_ms() + ADMIN_TOKEN_MS,
                    ids: Vec::new(),
                };
                Some(token.sign(&self.cookie()))
            }
        }
    }

    fn cookie(&self) -> Cookie {
        Cookie::read_or_create(&self.folder().join("cookie"), &RealEntropy).expect("a valid cookie")
    }

    /// The file with the authorities that all clients trust. It has those of the cookie, unless a test replaces it.
    pub fn ca_file(&self) -> PathBuf {
        let path = self.folder().join("pyralog-ca.pem");
        if !path.exists() {
            let pem = self.cookie().authorities_pem().expect("a cookie has an authority");
            fs::write(&path, pem).expect("the test's folder is writable");
        }
        path
    }

    /// The URL of a node for these clients.
    #[track_caller]
    pub fn url(&self, node: &str) -> String {
        let scheme = if self.identity.uses_tls { "https" } else { "http" };
        format!("{scheme}://{}", self.node(node).http())
    }

    /// The variables with which a command logs in.
    #[track_caller]
    pub(crate) fn login_variables(&self) -> Vec<(&'static str, String)> {
        let ClientIdentity { uses_tls, secret, certificate, .. } = &self.identity;
        let ca_file = uses_tls.then(|| ("PYRALOG_CA_FILE", self.ca_file().display().to_string()));
        let has_login = !matches!(secret, LoginSecret::None) || certificate.is_some();
        ca_file.into_iter().chain(has_login.then(|| ("PYRALOG_TOKEN", self.token()))).collect()
    }

    /// A connection with the address and the TLS of these clients. No read or write may take longer than `timeout`.
    pub fn connect(&self, server: SocketAddr, timeout: Duration) -> Result<Box<dyn Socket>> {
        self.start_tls(self.connect_tcp(server, timeout)?)
    }

    /// Like `connect`, but never with TLS.
    pub fn connect_tcp(&self, server: SocketAddr, timeout: Duration) -> Result<TcpStream> {
        let stream = match self.identity.address {
            None => TcpStream::connect_timeout(&server, timeout)?,
            // The standard library cannot choose the address of a client.
            Some(own) => {
                let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
                let socket = tokio::net::TcpSocket::new_v4()?;
                socket.bind((own, 0).into())?;
                let stream = runtime.block_on(socket.connect(server))?.into_std()?;
                stream.set_nonblocking(false)?;
                stream
            }
        };
        stream.set_read_timeout(Some(timeout))?;
        stream.set_write_timeout(Some(timeout))?;
        Ok(stream)
    }

    /// Adds TLS if these clients use it. The handshake begins with the first read or write.
    fn start_tls(&self, stream: TcpStream) -> Result<Box<dyn Socket>> {
        if !self.identity.uses_tls {
            return Ok(Box::new(stream));
        }
        let authorities = fs::read_to_string(self.ca_file())?;
        let config = match &self.identity.certificate {
            None => pyralog_trust::config_for_client(Some(&authorities))?,
            Some(own) => pyralog_trust::config_for_client_with_certificate(
                Some(&authorities),
                &own.chain_pem,
                &own.key_pem,
            )?,
        };
        let session = ClientConnection::new(config.into(), stream.peer_addr()?.ip().into())?;
        Ok(Box::new(StreamOwned::new(session, UnvectoredStream(stream))))
    }
}

/// Hides `write_vectored`, which rustls prefers. On a full socket, it would block outside the scheduler.
struct UnvectoredStream(TcpStream);

impl Read for UnvectoredStream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer)
    }
}

impl Write for UnvectoredStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
