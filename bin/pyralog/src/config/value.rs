//! Parses setting values. The conversion is the same for all sources.

use super::{KafkaListener, ValueKind};
use pyralog_durable::OutboundHosts;
use pyralog_text::size::parse_bytes;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

/// A parsed value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConfigValue {
    /// Not set. Only possible for keys without a default.
    Unset,
    /// Text, an address or an id.
    Text(String),
    /// A list of addresses, host names or listeners.
    List(Vec<String>),
    Path(PathBuf),
    Bytes(u64),
    Duration(Duration),
    Switch(bool),
    Count(u64),
}

/// An unparsed value from a file, a variable or a flag.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RawConfigValue {
    /// A string in a file, or any value from another source.
    Text(String),
    /// An integer or boolean in a file.
    Bare(String),
    /// A list of strings in a file.
    List(Vec<String>),
}

impl ConfigValue {
    /// Parses a value. The error describes valid values.
    pub fn parse(kind: ValueKind, raw: &RawConfigValue) -> Result<ConfigValue, String> {
        let refused = || Err(format!("expected {}", kind.expects()));
        let text = match (kind, raw) {
            (ValueKind::Addresses, RawConfigValue::List(items)) => {
                return addresses(items.iter().map(String::as_str));
            }
            (ValueKind::Hosts, RawConfigValue::List(items)) => {
                return hosts(items.iter().map(String::as_str));
            }
            (ValueKind::Paths, RawConfigValue::List(items))
                if !items.iter().any(String::is_empty) =>
            {
                return Ok(ConfigValue::List(items.clone()));
            }
            (ValueKind::Services, RawConfigValue::List(items)) => {
                return services(items.iter().map(String::as_str));
            }
            (ValueKind::Listeners, RawConfigValue::List(items)) => {
                return listeners(items.iter().map(String::as_str));
            }
            (_, RawConfigValue::List(_)) => return refused(),
            (
                ValueKind::Text
                | ValueKind::Address
                | ValueKind::Path
                | ValueKind::Paths
                | ValueKind::Addresses
                | ValueKind::Host
                | ValueKind::Hosts
                | ValueKind::Services
                | ValueKind::Listeners
                | ValueKind::Identity
                | ValueKind::Duration,
                RawConfigValue::Bare(_),
            ) => {
                return refused();
            }
            (_, RawConfigValue::Text(text) | RawConfigValue::Bare(text)) => text.trim(),
        };
        let items = || text.split(',').map(str::trim).filter(|item| !item.is_empty());
        match kind {
            ValueKind::Addresses => addresses(items()),
            ValueKind::Hosts => hosts(items()),
            ValueKind::Paths => Ok(ConfigValue::List(items().map(str::to_owned).collect())),
            ValueKind::Services => services(items()),
            ValueKind::Listeners => listeners(items()),
            _ if text.is_empty() => Ok(ConfigValue::Unset),
            ValueKind::Text => Ok(ConfigValue::Text(text.to_owned())),
            ValueKind::Path => Ok(ConfigValue::Path(PathBuf::from(text))),
            ValueKind::Address => address(text).map(|()| ConfigValue::Text(text.to_owned())),
            ValueKind::Host => host(text).map(ConfigValue::Text),
            ValueKind::Identity => match u128::from_str_radix(text, 16) {
                Ok(_) if text.len() == 32 => Ok(ConfigValue::Text(text.to_owned())),
                _ => refused(),
            },
            ValueKind::Switch => text.parse().map(ConfigValue::Switch).or_else(|_| refused()),
            ValueKind::Bytes => {
                parse_bytes(text).map_or_else(refused, |bytes| Ok(ConfigValue::Bytes(bytes)))
            }
            ValueKind::Duration => {
                duration(text).map_or_else(refused, |time| Ok(ConfigValue::Duration(time)))
            }
            ValueKind::Count(min, max) => match text.replace('_', "").parse() {
                Ok(count) if (min..=max).contains(&count) => Ok(ConfigValue::Count(count)),
                _ => refused(),
            },
        }
    }
}

fn addresses<'a>(items: impl Iterator<Item = &'a str>) -> Result<ConfigValue, String> {
    let items: Vec<String> = items.map(str::to_owned).collect();
    items.iter().try_for_each(|item| address(item))?;
    Ok(ConfigValue::List(items))
}

fn listeners<'a>(items: impl Iterator<Item = &'a str>) -> Result<ConfigValue, String> {
    let items: Vec<String> = items.map(str::to_owned).collect();
    KafkaListener::parse_all(&items)?;
    Ok(ConfigValue::List(items))
}

fn hosts<'a>(items: impl Iterator<Item = &'a str>) -> Result<ConfigValue, String> {
    let items: Vec<String> = items.map(str::to_owned).collect();
    let is_host = |item: &String| {
        let is_part = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
        !item.is_empty() && item.chars().all(is_part)
    };
    match items.iter().find(|item| !is_host(item)) {
        Some(item) => Err(format!("'{item}' is not a host name; write it without scheme and port")),
        None => Ok(ConfigValue::List(items)),
    }
}

fn services<'a>(items: impl Iterator<Item = &'a str> + Clone) -> Result<ConfigValue, String> {
    match OutboundHosts::parse(items.clone()) {
        Ok(_) => Ok(ConfigValue::List(items.map(str::to_owned).collect())),
        Err(item) => {
            Err(format!("'{item}' is not HOST or HOST:PORT; write it without scheme, path and '*'"))
        }
    }
}

/// The host as it stands before `:port`, so an IPv6 address gets brackets.
pub(super) fn host(text: &str) -> Result<String, String> {
    match text.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(address) if address.is_unspecified() => Err(format!("no node can connect to {text}")),
        Ok(IpAddr::V6(address)) => Ok(format!("[{address}]")),
        _ => hosts([text].into_iter()).map(|_| text.to_owned()),
    }
}

pub(super) fn address(text: &str) -> Result<(), String> {
    if let Some((scheme, _)) = text.split_once("://") {
        return Err(format!("expected HOST:PORT without '{scheme}://'"));
    }
    let (host, port) =
        text.rsplit_once(':').ok_or("expected a host and a port with ':' between them")?;
    if host.is_empty() {
        return Err("expected a host before ':'".into());
    }
    port.parse::<u16>().map(|_| ()).map_err(|_| format!("'{port}' is not a port from 0 to 65535"))
}

fn duration(text: &str) -> Option<Duration> {
    let time: jiff::SignedDuration = text.parse().ok()?;
    Duration::try_from(time).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(kind: ValueKind, text: &str, expect: Option<ConfigValue>) {
        assert_eq!(
            ConfigValue::parse(kind, &RawConfigValue::Text(text.into())).ok(),
            expect,
            "{text:?} as {kind:?}"
        );
    }

    #[test]
    fn sizes_are_parsed() {
        check(ValueKind::Bytes, "1GB", Some(ConfigValue::Bytes(1_000_000_000)));
        check(ValueKind::Bytes, "1GiB", Some(ConfigValue::Bytes(1 << 30)));
        check(ValueKind::Bytes, "16 GB", Some(ConfigValue::Bytes(16_000_000_000)));
        check(ValueKind::Bytes, "1TB", Some(ConfigValue::Bytes(1_000_000_000_000)));
        check(ValueKind::Bytes, "1048588", Some(ConfigValue::Bytes(1_048_588)));
        for bad in ["1 gigs", "GB", "1XB", "-1", "1e9GBs"] {
            check(ValueKind::Bytes, bad, None);
        }
    }

    #[test]
    fn other_types_are_validated() {
        check(ValueKind::Switch, "true", Some(ConfigValue::Switch(true)));
        check(ValueKind::Switch, "yes", None);
        check(ValueKind::Count(1, 5), "5", Some(ConfigValue::Count(5)));
        check(ValueKind::Count(1, 5), "6", None);
        check(ValueKind::Duration, "24h", Some(ConfigValue::Duration(Duration::from_secs(86_400))));
        check(ValueKind::Duration, "24 fortnights", None);
        check(
            ValueKind::Address,
            "localhost:9092",
            Some(ConfigValue::Text("localhost:9092".into())),
        );
        check(ValueKind::Address, "[::1]:9092", Some(ConfigValue::Text("[::1]:9092".into())));
        check(ValueKind::Address, "localhost", None);
        check(ValueKind::Address, "http://localhost:7070", None);
        check(ValueKind::Address, "localhost:99999", None);
        check(
            ValueKind::Addresses,
            "a:1, b:2",
            Some(ConfigValue::List(vec!["a:1".into(), "b:2".into()])),
        );
        let hosts = ConfigValue::List(vec!["logs.example.com".into(), "b".into()]);
        check(ValueKind::Hosts, "logs.example.com, b", Some(hosts));
        check(ValueKind::Hosts, "https://logs.example.com", None);
        check(ValueKind::Hosts, "logs.example.com:8080", None);
        check(ValueKind::Identity, "abc", None);
    }

    #[test]
    fn a_host_has_no_port_and_can_be_reached() {
        for (text, expect) in [
            ("pod-1.pyralog.default.svc", Some("pod-1.pyralog.default.svc")),
            ("10.0.0.1", Some("10.0.0.1")),
            ("fd00::1", Some("[fd00::1]")),
            ("[fd00::1]", Some("[fd00::1]")),
            ("pod-1:9093", None),
            ("http://pod-1", None),
            ("0.0.0.0", None),
            ("::", None),
        ] {
            check(ValueKind::Host, text, expect.map(|host| ConfigValue::Text(host.into())));
        }
    }
}
