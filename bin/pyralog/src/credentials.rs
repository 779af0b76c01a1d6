//! Reads what a node proves itself with, and checks its clients with: the cookie, certificates, and the keys of an
//! OpenID provider.

use crate::config::NodeSettings;
use pyralog_access::{AccessSettings, OidcProvider};
use pyralog_datadir::host_name;
use pyralog_env::{Clock, Entropy};
use pyralog_text::failure::{Failure, FailureStatus};
use pyralog_trust::{Cookie, Trust, TrustSettings};
use std::net::IpAddr;
use std::path::PathBuf;

/// The checked content of the files that a node's settings name.
pub struct NodeCredentials {
    pub trust: Trust,
    pub access: AccessSettings,
}

impl NodeCredentials {
    pub fn read(
        settings: &NodeSettings,
        clock: &dyn Clock,
        entropy: &dyn Entropy,
    ) -> Result<NodeCredentials, Failure> {
        let (security, is_secure) = (&settings.security, settings.is_secure());
        let (cookie, cookie_file) = node_cookie(settings, is_secure, entropy)?;
        let files = TrustSettings {
            cookie_file,
            names: certificate_names(settings),
            own_files: security.tls_cert_file.clone().zip(security.tls_key_file.clone()),
            client_ca_file: security.tls_client_ca_file.clone(),
            needs_random_cookie: is_secure,
        };
        let invalid = |message: String| Failure::new(FailureStatus::Usage, message);
        let trust = Trust::new(files, cookie, clock.wall().0)
            .map_err(|error| invalid(error.to_string()))?;
        let oidc = security.oidc().map(OidcProvider::new).transpose().map_err(invalid)?;
        let is_secure_with_rules = !is_secure && !security.insecure && !security.is_dev;
        Ok(NodeCredentials {
            trust: trust.clone(),
            access: AccessSettings { is_secure, is_secure_with_rules, trust: Some(trust), oidc },
        })
    }
}

/// Reads the cookie from the configured file, or otherwise from the default file in the user's state directory. The
/// file is created if necessary. A node with both roles needs no other node, so it uses a random cookie if the
/// default file is not usable. A secure node cannot do that, because nobody could log in.
fn node_cookie(
    settings: &NodeSettings,
    is_secure: bool,
    entropy: &dyn Entropy,
) -> Result<(Cookie, Option<PathBuf>), Failure> {
    let roles = settings.roles();
    let needs_file =
        is_secure || settings.cookie_file.is_some() || !(roles.obelisk && roles.pyramid);
    let path = settings.cookie_file.clone().or_else(Cookie::default_path);
    match path.as_ref().map(|path| Cookie::read_or_create(path, entropy)) {
        Some(Ok(cookie)) => Ok((cookie, path)),
        Some(Err(error)) if needs_file => Err(Failure::failed(error)),
        None if needs_file => {
            Err(Failure::failed("no file for the cluster's secret: there is no home directory")
                .help("use --cookie-file FILE with the same content on every node of the cluster"))
        }
        unusable => {
            if let Some(Err(error)) = unusable {
                tracing::warn!("other nodes cannot connect to this one: {error}");
            }
            Ok((Cookie::random(entropy), None))
        }
    }
}

/// The hosts under which clients may reach the node.
fn certificate_names(settings: &NodeSettings) -> Vec<String> {
    let listening = settings
        .listeners()
        .into_iter()
        .filter_map(|(_, address)| Some(address.rsplit_once(':')?.0));
    let advertised = settings.pyramid.iter().flat_map(|pyramid| {
        pyramid
            .advertised
            .iter()
            .chain(pyramid.kafka_listeners.iter().map(|listener| &listener.advertised))
    });
    let (machine, others) = (host_name(), [&settings.http_hosts, &settings.security.tls_names]);
    let configured = advertised
        .map(|(host, _)| host)
        .chain(&settings.advertised_host)
        .chain(others.into_iter().flatten());
    let all = listening.chain(configured.map(String::as_str)).chain([
        "localhost",
        "127.0.0.1",
        "::1",
        &machine,
    ]);
    let is_usable = |host: &&str| {
        !host.is_empty()
            && host.is_ascii()
            && !host.parse::<IpAddr>().is_ok_and(|it| it.is_unspecified())
    };
    all.map(|host| host.trim_matches(['[', ']'])).filter(is_usable).map(str::to_owned).collect()
}
