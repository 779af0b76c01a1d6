//! The setting `outbound_hosts`: the hosts that a node may call, and the addresses that their names may have.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use url::{Host, Url};

/// The metadata services of clouds that lie outside the link-local ranges.
const METADATA_ADDRESSES: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::new(100, 100, 100, 200)),
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x254)),
];

/// Hosts with their ports. A host without a port has the ports 80 and 443.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OutboundHosts(Vec<(Host, Option<u16>)>);

impl OutboundHosts {
    /// Parses entries such as `api.example.com`, `10.0.0.7:8000` and `[::1]:8000`.
    ///
    /// # Errors
    /// The first entry that is not valid.
    pub fn parse<'a>(entries: impl IntoIterator<Item = &'a str>) -> Result<OutboundHosts, &'a str> {
        let parse = |entry: &str| {
            let (host, port) = match entry.rsplit_once(':').filter(|_| !entry.ends_with(']')) {
                Some((host, port)) => (host, Some(port.parse().ok().filter(|port| *port > 0)?)),
                None => (entry, None),
            };
            Some((Host::parse(host).ok().filter(|_| !host.contains('*'))?, port))
        };
        let hosts = entries.into_iter().map(|entry| parse(entry).ok_or(entry));
        hosts.collect::<Result<_, _>>().map(OutboundHosts)
    }

    pub(crate) fn allows(&self, url: &Url) -> bool {
        let (host, port) = (url.host().map(|host| host.to_owned()), url.port_or_known_default());
        self.0.iter().any(|(allowed, allowed_port)| {
            host.as_ref() == Some(allowed)
                && allowed_port.map_or(matches!(port, Some(80 | 443)), |it| Some(it) == port)
        })
    }

    /// True if each entry names its port.
    pub(crate) fn has_ports(&self) -> bool {
        self.0.iter().all(|(_, port)| port.is_some())
    }

    /// True if the node may connect to this address of a name. Whoever controls the name could otherwise
    /// reach the node's own machine, or the metadata service of its cloud.
    pub fn allows_address(&self, name: &str, address: IpAddr) -> bool {
        let address = address.to_canonical();
        let (host, is_link_local): (Host, bool) = match address {
            IpAddr::V4(it) => (Host::Ipv4(it), it.is_link_local() || it.octets()[0] == 0),
            IpAddr::V6(it) => (Host::Ipv6(it), it.is_unicast_link_local() || it.is_unspecified()),
        };
        let is_local = is_link_local
            || address.is_multicast()
            || METADATA_ADDRESSES.contains(&address)
            || address.is_loopback() && name != "localhost";
        !is_local || self.0.iter().any(|(allowed, _)| *allowed == host)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_listed_hosts_and_ports_are_allowed() {
        let hosts = OutboundHosts::parse(["Pay.example.com", "10.0.0.7:8000", "[::1]:81"]).unwrap();
        for (url, expect) in [
            ("https://pay.example.com/a", true),
            ("http://PAY.example.com:80", true),
            ("http://pay.example.com:8080", false),
            ("https://pay.example.com@other.example.com", false),
            ("https://pay.example.com.other.example.com", false),
            ("http://10.0.0.7:8000", true),
            ("http://10.0.0.7", false),
            ("http://[::1]:81", true),
        ] {
            assert_eq!(hosts.allows(&url.parse().unwrap()), expect, "{url}");
        }
        for entry in ["https://example.com", "example.com/a", "*.example.com", "a:0", "a:", ""] {
            assert_eq!(OutboundHosts::parse([entry]), Err(entry));
        }
    }

    /// This test only compares addresses, and connects to none.
    #[test]
    fn a_name_cannot_stand_for_a_local_address_unless_that_is_listed() {
        let hosts = OutboundHosts::parse(["127.0.0.9:8000"]).unwrap();
        for (name, address, expect) in [
            ("pay.example.com", "192.0.2.1", true),
            ("pay.example.com", "10.0.0.7", true),
            ("pay.example.com", "127.0.0.1", false),
            ("pay.example.com", "::ffff:127.0.0.1", false),
            ("pay.example.com", "0.0.0.0", false),
            ("pay.example.com", "169.254.1.1", false),
            ("pay.example.com", "fe80::1", false),
            ("pay.example.com", "127.0.0.9", true),
            ("localhost", "::1", true),
        ] {
            assert_eq!(hosts.allows_address(name, address.parse().unwrap()), expect, "{address}");
        }
    }
}
