//! The file `outbound_secrets_file`: values of headers that requests name, so that no log stores them.
//!
//! ```toml
//! ["pay.example.com"]
//! payments = "Bearer 7f3a…"
//! ```
//!
//! A secret belongs to one service, so a program cannot send it to another one.

use crate::OutboundHosts;
use pyralog_text::text_file::read_text;
use reqwest::header::HeaderValue;
use std::collections::BTreeMap;
use std::path::Path;
use toml::Spanned;
use url::Url;

/// The secrets of all services. Errors never quote the file, because any text in it may be a secret.
#[derive(Debug)]
pub struct OutboundSecrets(Vec<ServiceSecrets>);

#[derive(Debug)]
struct ServiceSecrets {
    service: OutboundHosts,
    /// The values are marked as sensitive, so `Debug` hides them.
    by_name: BTreeMap<String, HeaderValue>,
}

impl OutboundSecrets {
    /// Reads the file. This blocks.
    ///
    /// # Errors
    /// Why the file cannot be read, or its line that is wrong.
    pub fn read(path: &Path) -> Result<OutboundSecrets, String> {
        let text = read_text(path).map_err(|error| error.to_string());
        text.and_then(|text| OutboundSecrets::parse(&text)).map_err(|cause| {
            format!("cannot read outbound_secrets_file {}: {cause}", path.display())
        })
    }

    fn parse(text: &str) -> Result<OutboundSecrets, String> {
        type Tables = BTreeMap<Spanned<String>, BTreeMap<String, Spanned<String>>>;
        let at = |start: usize, cause: &str| {
            let line = text.bytes().take(start).filter(|byte| *byte == b'\n').count() + 1;
            format!("line {line} {cause}")
        };
        let tables: Tables = toml::from_str(text).map_err(|error| {
            let cause = "must be [\"HOST\"] with its quotes, or NAME = \"VALUE\" below that";
            at(error.span().map_or(0, |span| span.start), cause)
        })?;
        let mut services = Vec::new();
        for (host, secrets) in tables {
            let service = OutboundHosts::parse([host.get_ref().as_str()])
                .map_err(|_| at(host.span().start, "must name a HOST or a HOST:PORT"))?;
            let mut by_name = BTreeMap::new();
            for (name, secret) in secrets {
                let mut value = HeaderValue::try_from(secret.get_ref())
                    .map_err(|_| at(secret.span().start, "has a control character in its value"))?;
                value.set_sensitive(true);
                by_name.insert(name, value);
            }
            services.push(ServiceSecrets { service, by_name });
        }
        Ok(OutboundSecrets(services))
    }

    /// A host without a port gets its secrets only over HTTPS.
    pub(crate) fn find(&self, url: &Url, name: &str) -> Option<HeaderValue> {
        let may_get = |it: &&ServiceSecrets| {
            it.service.allows(url) && (url.scheme() == "https" || it.service.has_ports())
        };
        self.0.iter().filter(may_get).find_map(|it| it.by_name.get(name)).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_reaches_only_its_own_service() {
        let text = "# keys\r\n[\"pay.example.com\"]\r\nkey = \"a\"\r\n[\"10.0.0.7:8000\"]\r\nkey = 'b'\r\n";
        let secrets = OutboundSecrets::parse(text).unwrap();
        for (url, name, expect) in [
            ("https://PAY.example.com/charges", "key", Some("a")),
            ("https://pay.example.com/", "other", None),
            ("http://pay.example.com/", "key", None),
            ("http://pay.example.com:443/", "key", None),
            ("https://pay.example.com:8443/", "key", None),
            ("https://pay.example.com.evil.example/", "key", None),
            ("http://10.0.0.7:8000/", "key", Some("b")),
            ("http://10.0.0.7:8001/", "key", None),
        ] {
            let found = secrets.find(&url.parse().unwrap(), name);
            assert_eq!(found, expect.map(HeaderValue::from_static), "{url}");
        }
    }

    #[test]
    fn no_error_and_no_debug_text_has_a_secret() {
        for (text, expect) in [
            ("[\"a\"]\nkey = hunter2", "line 2 must be"),
            ("key = \"hunter2\"", "line 1 must be"),
            ("\n[pay.example.com]\nkey = \"hunter2\"", "with its quotes"),
            ("\n\n[\"https://hunter2\"]", "line 3 must name"),
            ("[\"a\"]\nkey = \"hunter2\\n\"", "line 2 has a control character"),
        ] {
            let error = OutboundSecrets::parse(text).unwrap_err();
            assert!(error.contains(expect) && !error.contains("hunter2"), "{error}");
        }
        let secrets = OutboundSecrets::parse("[\"a\"]\nkey = \"hunter2\"").unwrap();
        assert!(!format!("{secrets:?}").contains("hunter2"));
    }
}
