//! Mutual TLS under the preamble. Both nodes have a certificate of the authority that their cookie gives.

use crate::LinkRefusal;
use crate::connect::{ConnectError, HANDSHAKE_TIMEOUT};
use pyralog_listener::Connection;
use pyralog_trust::Trust;
use rustls::{AlertDescription, CertificateError};
use std::io;
use tokio::time::timeout;

pub(crate) struct LinkTls {
    pub(crate) trust: Trust,
    /// True if the node has no link without TLS.
    pub(crate) is_required: bool,
}

impl LinkTls {
    pub(crate) async fn connect(&self, connection: Connection) -> Result<Connection, ConnectError> {
        let configs = self.trust.for_links().map_err(io::Error::other)?;
        in_time(connection.connect_tls(configs.client, configs.name)).await
    }

    /// Returns the connection unchanged if the peer does not begin with TLS.
    pub(crate) async fn accept(&self, connection: Connection) -> Result<Connection, ConnectError> {
        in_time(async {
            match connection.begins_with_tls().await? {
                true => {
                    connection
                        .accept_tls(self.trust.for_links().map_err(io::Error::other)?.server)
                        .await
                }
                false => Ok(connection),
            }
        })
        .await
    }
}

async fn in_time(
    handshake: impl Future<Output = io::Result<Connection>>,
) -> Result<Connection, ConnectError> {
    let connection =
        timeout(HANDSHAKE_TIMEOUT, handshake).await.map_err(|_| ConnectError::TimedOut)?;
    connection.map_err(|error| match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(
            rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer)
            | rustls::Error::AlertReceived(AlertDescription::UnknownCA),
        ) => LinkRefusal::WrongCookie.into(),
        _ => error.into(),
    })
}
