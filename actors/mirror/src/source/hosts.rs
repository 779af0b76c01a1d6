//! `allowed.hosts`: the brokers to which a source may send its client. They get the login.

use crate::patterns::matches;
use pyralog_outbound::OutboundHosts;
use std::net::IpAddr;

/// Patterns for `HOST` or `HOST:PORT`, in lower case.
#[derive(Debug, Clone)]
pub(crate) struct AllowedHosts(Vec<String>);

impl AllowedHosts {
    /// The hosts of the bootstrap servers are always allowed, with any port.
    pub(super) fn new<'a>(
        bootstrap: &'a [String],
        listed: impl Iterator<Item = &'a str>,
    ) -> AllowedHosts {
        let hosts = bootstrap.iter().map(|address| host_of(address));
        AllowedHosts(hosts.chain(listed).map(str::to_ascii_lowercase).collect())
    }

    pub(super) fn allows(&self, address: &str) -> bool {
        let address = address.to_ascii_lowercase();
        let host = host_of(&address);
        let is_allowed = |pattern: &String| matches(pattern, host) || matches(pattern, &address);
        self.0.iter().any(is_allowed) || is_loopback(host) && self.has_loopback()
    }

    /// A name or a pattern cannot stand for a link-local address, nor for this machine unless that is listed too.
    pub(super) fn allows_resolved(&self, host: &str, address: IpAddr) -> bool {
        let literal =
            self.0.iter().map(String::as_str).filter(|it| OutboundHosts::parse([*it]).is_ok());
        let listed = OutboundHosts::parse(literal).unwrap_or_default();
        listed.allows_address(host, address) || address.is_loopback() && self.has_loopback()
    }

    fn has_loopback(&self) -> bool {
        self.0.iter().any(|host| is_loopback(host))
    }
}

/// The part of `HOST:PORT` before the port. An IPv6 address keeps its brackets.
pub(super) fn host_of(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

fn is_loopback(host: &str) -> bool {
    host == "localhost"
        || host.trim_matches(['[', ']']).parse().is_ok_and(|it: IpAddr| it.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_can_name_only_listed_brokers() {
        let bootstrap = ["Kafka-1:9092".to_owned()];
        let hosts =
            AllowedHosts::new(&bootstrap, ["*.eu.example.com", "10.0.0.7:9093"].into_iter());
        for (address, expect) in [
            ("kafka-1:19092", true),
            ("kafka-2:9092", false),
            ("b0.EU.example.com:9092", true),
            ("b0.eu.example.com.example.org:9092", false),
            ("10.0.0.7:9093", true),
            ("10.0.0.7:22", false),
            ("localhost:9092", false),
        ] {
            assert_eq!(hosts.allows(address), expect, "{address}");
        }
        for (address, expect) in [("192.0.2.1", true), ("127.0.0.1", false), ("169.254.1.1", false)]
        {
            assert_eq!(
                hosts.allows_resolved("kafka-1", address.parse().unwrap()),
                expect,
                "{address}"
            );
        }
        let local = AllowedHosts::new(&["127.0.0.1:9092".to_owned()], [].into_iter());
        assert!(local.allows("localhost:9093") && local.allows("[::1]:9093"));
    }
}
