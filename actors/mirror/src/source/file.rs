//! `NAME.properties`: the addresses and the login of a source, with librdkafka's keys.
//!
//! Errors reach users who may not read the file. So they have no value, and no text that may be part of a secret.

use super::hosts::AllowedHosts;
use super::login::{LoginMechanism, SourceLogin};
use super::source_invalid;
use pyralog_model::ApiError;
use pyralog_text::text_file::read_text;
use pyralog_trust::{config_for_client, config_for_client_with_certificate};
use rustls::ClientConfig;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

const BOOTSTRAP: &str = "bootstrap.servers";
const PROTOCOL: &str = "security.protocol";
const MECHANISM: &str = "sasl.mechanism";
const USER: &str = "sasl.username";
const PASSWORD: &str = "sasl.password";
const AUTHORITY: &str = "ssl.ca.location";
const CERTIFICATE: &str = "ssl.certificate.location";
const KEY: &str = "ssl.key.location";
const CLIENT_ID: &str = "client.id";
const ALLOWED_HOSTS: &str = "allowed.hosts";
const KEYS: [&str; 10] = [
    BOOTSTRAP,
    PROTOCOL,
    MECHANISM,
    USER,
    PASSWORD,
    AUTHORITY,
    CERTIFICATE,
    KEY,
    CLIENT_ID,
    ALLOWED_HOSTS,
];
const DEFAULT_PORT: u16 = 9092;

type Properties<'a> = BTreeMap<&'static str, &'a str>;

pub(crate) struct SourceFile {
    /// Each is `HOST:PORT`.
    pub(super) bootstrap: Vec<String>,
    pub(super) hosts: AllowedHosts,
    pub(super) client_id: String,
    pub(super) tls: Option<Arc<ClientConfig>>,
    pub(super) login: Option<SourceLogin>,
}

/// The text of a file for a source without TLS and login, which may name any brokers.
///
/// # Errors
/// `bootstrap` is no list of addresses.
pub fn source_file_of(bootstrap: &str) -> Result<String, String> {
    Ok(format!("{BOOTSTRAP}={}\n{ALLOWED_HOSTS}=*\n", addresses(bootstrap)?.join(",")))
}

impl SourceFile {
    pub(super) fn read(folder: Option<&Path>, name: &str) -> Result<SourceFile, ApiError> {
        let folder = folder.ok_or_else(|| {
            source_invalid(format!(
                "this node has no mirror_sources_dir; set it, and put {name}.properties there"
            ))
        })?;
        let path = folder.join(format!("{name}.properties"));
        let text = read_text(&path).map_err(|error| format!("cannot be read: {error}"));
        let parsed = text.and_then(|text| SourceFile::parse(&text, folder));
        parsed.map_err(|cause| source_invalid(format!("{}: {cause}", path.display())))
    }

    /// Relative paths begin in `folder`.
    fn parse(text: &str, folder: &Path) -> Result<SourceFile, String> {
        let properties = properties(text)?;
        let value = |key| properties.get(key).copied().unwrap_or_default();
        let bootstrap = addresses(value(BOOTSTRAP))?;
        let (has_tls, has_login) = match value(PROTOCOL).to_ascii_lowercase().as_str() {
            "" | "plaintext" => (false, false),
            "ssl" => (true, false),
            "sasl_plaintext" => (false, true),
            "sasl_ssl" => (true, true),
            _ => {
                return Err(format!(
                    "{PROTOCOL} must be plaintext, ssl, sasl_plaintext or sasl_ssl"
                ));
            }
        };
        let is_unused = |key: &&&str| {
            key.starts_with("ssl.") && !has_tls || key.starts_with("sasl.") && !has_login
        };
        if let Some(key) = properties.keys().find(is_unused) {
            return Err(format!(
                "{key} has no effect with this {PROTOCOL}; for TLS and a login, set it to sasl_ssl"
            ));
        }
        Ok(SourceFile {
            hosts: AllowedHosts::new(&bootstrap, items(value(ALLOWED_HOSTS))),
            bootstrap,
            client_id: properties.get(CLIENT_ID).copied().unwrap_or("pyralog-mirror").to_owned(),
            tls: has_tls.then(|| tls(&properties, folder)).transpose()?.map(Arc::new),
            login: has_login.then(|| login(&properties)).transpose()?,
        })
    }
}

fn properties(text: &str) -> Result<Properties<'_>, String> {
    let mut all = Properties::new();
    for (number, line) in (1..).zip(text.lines().map(str::trim)) {
        if line.is_empty() || line.starts_with(['#', '!']) {
            continue;
        }
        let (key, value) =
            line.split_once('=').ok_or_else(|| format!("line {number} is not KEY=VALUE"))?;
        let key = known_key(key.trim()).map_err(|cause| format!("line {number}: {cause}"))?;
        if all.insert(key, value.trim()).is_some() {
            return Err(format!("line {number}: {key} is given twice"));
        }
    }
    Ok(all)
}

fn known_key(key: &str) -> Result<&'static str, String> {
    let instead = match key {
        "metadata.broker.list" => return Ok(BOOTSTRAP),
        "sasl.mechanisms" => return Ok(MECHANISM),
        "sasl.jaas.config" => format!("use {USER} and {PASSWORD}"),
        _ if key.starts_with("ssl.truststore.") => format!("use {AUTHORITY}, with a file in PEM"),
        _ if key.starts_with("ssl.keystore.") => {
            format!("use {CERTIFICATE} and {KEY}, with files in PEM")
        }
        _ => match KEYS.into_iter().find(|known| *known == key) {
            Some(known) => return Ok(known),
            None => format!("the keys are {}", KEYS.join(", ")),
        },
    };
    let is_like_a_key =
        key.contains('.') && key.bytes().all(|it| it == b'.' || it.is_ascii_lowercase());
    Err(format!("{} is not supported; {instead}", if is_like_a_key { key } else { "this key" }))
}

fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty())
}

fn addresses(list: &str) -> Result<Vec<String>, String> {
    let address = |item: &str| {
        let item = item.split_once("://").map_or(item, |(_, address)| address);
        let (host, port) = match item.rsplit_once(':').filter(|_| !item.ends_with(']')) {
            Some((host, port)) => (host, port.parse().ok()?),
            None => (item, DEFAULT_PORT),
        };
        let is_valid = |it: u8| it.is_ascii_alphanumeric() || b".-_[]:".contains(&it);
        (!host.is_empty() && host.bytes().all(is_valid)).then(|| format!("{host}:{port}"))
    };
    let all = items(list).map(address).collect::<Option<Vec<_>>>().filter(|all| !all.is_empty());
    all.ok_or_else(|| format!("{BOOTSTRAP} must be a list such as kafka-1:9092,kafka-2:9092"))
}

fn tls(properties: &Properties<'_>, folder: &Path) -> Result<ClientConfig, String> {
    let read = |key| {
        let text = properties.get(key).map(|path| read_text(&folder.join(path))).transpose();
        text.map_err(|error| format!("the file of {key} cannot be read: {error}"))
    };
    let authority = read(AUTHORITY)?;
    let config = match (read(CERTIFICATE)?, read(KEY)?) {
        (None, None) => config_for_client(authority.as_deref()),
        (Some(certificate), Some(key)) => {
            config_for_client_with_certificate(authority.as_deref(), &certificate, &key)
        }
        _ => return Err(format!("{CERTIFICATE} and {KEY} need each other")),
    };
    config.map_err(|error| error.to_string())
}

fn login(properties: &Properties<'_>) -> Result<SourceLogin, String> {
    let name = properties.get(MECHANISM).copied().unwrap_or_default();
    let mechanism = LoginMechanism::ALL.into_iter().find(|it| it.name().eq_ignore_ascii_case(name));
    let mechanism = mechanism.ok_or_else(|| {
        format!("{MECHANISM} must be PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512; Kerberos, OAuth and cloud logins are not supported")
    })?;
    let value = |key| {
        properties.get(key).map(|it| (*it).to_owned()).ok_or_else(|| format!("{key} is missing"))
    };
    Ok(SourceLogin { mechanism, user: value(USER)?, password: value(PASSWORD)? })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<SourceFile, String> {
        SourceFile::parse(text, Path::new("/nowhere"))
    }

    #[test]
    fn a_file_is_read_as_people_write_it() {
        let text = "# old\r\n bootstrap.servers = SASL_PLAINTEXT://a:1, b ,[::1]\r\n\r\nsecurity.protocol=SASL_PLAINTEXT\r\n\
                    sasl.mechanisms=scram-sha-512\r\nsasl.username=u\r\nsasl.password=a=b#c\r\n";
        let file = parse(text).unwrap();
        assert_eq!(file.bootstrap, ["a:1", "b:9092", "[::1]:9092"]);
        assert_eq!(file.login.unwrap().password, "a=b#c");
        assert_eq!(parse(&source_file_of("a").unwrap()).unwrap().bootstrap, ["a:9092"]);
        assert!(source_file_of("a\nclient.id=b").is_err());
    }

    #[test]
    fn an_error_names_its_cause_and_no_secret() {
        for (rest, cause) in [
            ("S3cret", "line 2 is not KEY=VALUE"),
            ("S3cret==", "line 2: this key is not supported"),
            ("acks.all=S3cret", "line 2: acks.all is not supported; the keys are"),
            ("sasl.jaas.config=S3cret", "use sasl.username"),
            ("sasl.password=S3cret", "sasl.password has no effect"),
            ("bootstrap.servers=b", "given twice"),
            ("security.protocol=sasl_plaintext\nsasl.mechanism=GSSAPI", "Kerberos"),
            ("security.protocol=sasl_plaintext\nsasl.mechanism=PLAIN", "sasl.username is missing"),
            ("security.protocol=ssl\nssl.ca.location=ca.pem", "ssl.ca.location cannot be read"),
        ] {
            let error = parse(&format!("bootstrap.servers=a\n{rest}")).err().unwrap();
            assert!(error.contains(cause) && !error.contains("S3cret"), "{error}");
        }
        assert!(parse("").err().unwrap().contains("bootstrap.servers must be"));
    }
}
