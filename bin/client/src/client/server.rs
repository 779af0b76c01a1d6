//! The address of a server.

use pyralog_text::failure::{Failure, FailureStatus};
use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::str::FromStr;
use thiserror::Error;

/// An HTTP address of the form `http://host:port` or `https://host:port`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerAddress {
    authority: String,
    has_tls: bool,
}

/// Why an address is invalid.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ServerAddressError {
    /// An abbreviated IPv4 address. The system would expand it to an unexpected address.
    #[error("'{0}' is an abbreviated IPv4 address; write all four numbers")]
    ShortIpv4(String),
    /// Any other mistake.
    #[error("'{0}' is not a valid server address; write http://host:port")]
    Malformed(String),
}

impl ServerAddress {
    /// The address as `host:port`.
    pub fn authority(&self) -> &str {
        &self.authority
    }

    /// The name or the IP address.
    pub fn host(&self) -> &str {
        self.authority.rsplit_once(':').map_or("", |(host, _)| host).trim_matches(['[', ']'])
    }

    pub fn has_tls(&self) -> bool {
        self.has_tls
    }

    /// True if no other machine can read what is sent there.
    pub fn is_private(&self) -> bool {
        self.has_tls
            || self.host() == "localhost"
            || self.host().parse::<IpAddr>().is_ok_and(|it| it.is_loopback())
    }

    /// Parses a comma-separated list.
    pub fn parse_list(list: &str) -> Result<Vec<ServerAddress>, Failure> {
        let servers =
            list.split(',').map(str::trim).filter(|text| !text.is_empty()).map(str::parse);
        let servers: Vec<_> =
            servers.collect::<Result<_, ServerAddressError>>().map_err(|error| {
                Failure::new(FailureStatus::Usage, error.to_string())
                    .help("for example --server http://127.0.0.1:8080")
            })?;
        if servers.is_empty() {
            return Err(Failure::new(FailureStatus::Usage, "--server contains no address"));
        }
        Ok(servers)
    }
}

/// Accepts `host:port`, a host with the default port, or a port of this machine.
impl FromStr for ServerAddress {
    type Err = ServerAddressError;
    fn from_str(text: &str) -> Result<ServerAddress, ServerAddressError> {
        let malformed = || ServerAddressError::Malformed(text.to_owned());
        let has_tls = text.starts_with("https://");
        let authority = text
            .strip_prefix(if has_tls { "https://" } else { "http://" })
            .unwrap_or(text)
            .trim_end_matches('/');
        if authority.is_empty() || authority.contains(['/', '?', '@', ' ']) {
            return Err(malformed());
        }
        if let Ok(port) = authority.parse::<u16>() {
            return Ok(ServerAddress { authority: format!("127.0.0.1:{port}"), has_tls });
        }
        let has_port =
            authority.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
        let authority = if has_port { authority.to_owned() } else { format!("{authority}:8080") };
        let host = authority.rsplit_once(':').map_or(authority.as_str(), |(host, _)| host);
        if is_short_ipv4(host) {
            return Err(ServerAddressError::ShortIpv4(text.to_owned()));
        }
        Ok(ServerAddress { authority, has_tls })
    }
}

/// Returns true for `99999`, `127.1` and `0x7f.1`. Name lookups accept them as IPv4 addresses:
/// `99999` becomes 0.1.134.159.
fn is_short_ipv4(host: &str) -> bool {
    let last = host.rsplit('.').next().unwrap_or_default();
    let is_number = !last.is_empty() && last.bytes().all(|byte| byte.is_ascii_digit())
        || last.starts_with("0x")
        || last.starts_with("0X");
    is_number && host.parse::<Ipv4Addr>().is_err()
}

impl fmt::Display for ServerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", if self.has_tls { "https" } else { "http" }, self.authority)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(text: &str, expect: Option<&str>) {
        assert_eq!(
            text.parse::<ServerAddress>().ok().map(|server| server.authority),
            expect.map(str::to_owned)
        );
    }

    #[test]
    fn addresses_are_parsed() {
        check("http://127.0.0.1:9", Some("127.0.0.1:9"));
        check("localhost", Some("localhost:8080"));
        check("http://[::1]:8080/", Some("[::1]:8080"));
        check("39449", Some("127.0.0.1:39449"));
        check("127.0.0.1", Some("127.0.0.1:8080"));
        check("10.0.0.7:81", Some("10.0.0.7:81"));
        check("node-7.example", Some("node-7.example:8080"));
        for short in ["99999", "99999:80", "127.1", "1.2.3:80", "0x7f000001", "1.2.3.456"] {
            check(short, None);
        }
        check("https://a:1", Some("a:1"));
        check("http://a/b", None);
        check("", None);
    }
}
