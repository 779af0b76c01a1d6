//! The entries of `kafka_listeners`.

use super::value::{address, host};

/// A node advertises at most 16 entries, and needs the others itself.
const LISTENERS_MAX: usize = 8;
const NAME_BYTES_MAX: usize = 64;

/// A named listener for Kafka clients.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KafkaListener {
    /// In lower case.
    pub name: String,
    pub listen_addr: String,
    pub advertised: (String, u16),
}

impl KafkaListener {
    /// Parses entries of the form `NAME=LISTEN/ADVERTISED`.
    pub fn parse_all(entries: &[String]) -> Result<Vec<KafkaListener>, String> {
        if entries.len() > LISTENERS_MAX {
            return Err(format!("at most {LISTENERS_MAX} listeners are allowed"));
        }
        let mut all: Vec<KafkaListener> = Vec::new();
        for entry in entries {
            let listener =
                KafkaListener::parse(entry).map_err(|why| format!("'{entry}': {why}"))?;
            if all.iter().any(|other| other.name == listener.name) {
                return Err(format!("two listeners have the name '{}'", listener.name));
            }
            all.push(listener);
        }
        Ok(all)
    }

    fn parse(entry: &str) -> Result<KafkaListener, String> {
        let form = "expected NAME=LISTEN/ADVERTISED, such as host=0.0.0.0:19092/localhost:19092";
        let (name, addresses) = entry.split_once('=').ok_or(form)?;
        let (listen, advertised) =
            addresses.split_once('/').filter(|_| !entry.contains("://")).ok_or(form)?;
        let (name, listen, advertised) = (name.trim(), listen.trim(), advertised.trim());
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_');
        if !(1..=NAME_BYTES_MAX).contains(&name.len()) || !name.chars().all(is_allowed) {
            return Err(format!("a name has 1 to {NAME_BYTES_MAX} letters, digits, '-' and '_'"));
        }
        address(listen).and_then(|()| address(advertised))?;
        let advertised =
            split_address(advertised).filter(|(_, port)| *port != 0 && !listen.ends_with(":0"));
        let advertised = advertised.ok_or("a port must not be 0")?;
        host(&advertised.0)?;
        Ok(KafkaListener { name: name.to_lowercase(), listen_addr: listen.to_owned(), advertised })
    }
}

/// The host, without brackets, and the port.
pub(super) fn split_address(address: &str) -> Option<(String, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    Some((host.trim_matches(['[', ']']).to_owned(), port.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(entries: &[&str]) -> Result<Vec<KafkaListener>, String> {
        KafkaListener::parse_all(&entries.iter().map(|it| (*it).to_owned()).collect::<Vec<_>>())
    }

    #[test]
    fn a_listener_has_a_name_and_two_addresses() {
        let expected = KafkaListener {
            name: "host".to_owned(),
            listen_addr: "[::]:19092".to_owned(),
            advertised: ("fd00::1".to_owned(), 29092),
        };
        assert_eq!(parse(&["HOST = [::]:19092 / [fd00::1]:29092"]), Ok(vec![expected]));
        for (entries, cause) in [
            (&["EXTERNAL://0.0.0.0:19092"][..], "expected NAME=LISTEN/ADVERTISED"),
            (&["a=PLAINTEXT://0.0.0.0:1/h:1"], "expected NAME=LISTEN/ADVERTISED"),
            (&["a=0.0.0.0:19092"], "expected NAME=LISTEN/ADVERTISED"),
            (&["a b=h:1/h:1"], "a name has"),
            (&["a=h:1/h"], "expected a host and a port"),
            (&["a=h:0/h:1"], "must not be 0"),
            (&["a=h:1/0.0.0.0:1"], "can connect to 0.0.0.0"),
            (&["a=h:1/h:1", "A=h:2/h:2"], "two listeners"),
            (&["a=h:1/h:1"; 9], "at most 8"),
        ] {
            let error = parse(entries).unwrap_err();
            assert!(error.contains(cause), "{entries:?}: {error}");
        }
    }
}
