//! The settings of TLS and logins.

use super::check::require;
use super::{ConfigSection, Roles, SectionValues};
use crate::config::ConfigError;
use pyralog_access::{OidcKeySource, OidcSettings};
use std::path::PathBuf;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SecuritySettings {
    /// Accepts clients without a login on any address.
    pub insecure: bool,
    /// Demands logins on loopback too.
    pub secure: bool,
    /// `pyralog dev` runs the node. On loopback, it stays open although its cluster has rules.
    pub is_dev: bool,
    pub tls_names: Vec<String>,
    pub tls_cert_file: Option<PathBuf>,
    pub tls_key_file: Option<PathBuf>,
    pub tls_client_ca_file: Option<PathBuf>,
    pub oidc_jwks_file: Option<PathBuf>,
    pub oidc_issuer: Option<String>,
    pub oidc_audience: Option<String>,
    pub oidc_jwks_url: Option<String>,
    pub oidc_claim: Option<String>,
    pub oidc_other_issuers: Option<String>,
}

impl SecuritySettings {
    pub(super) fn of(keys: &SectionValues<'_>, roles: Roles) -> SecuritySettings {
        SecuritySettings {
            insecure: keys.switch("insecure"),
            secure: keys.switch("secure")
                || roles.obelisk && keys.of(ConfigSection::Obelisk).switch("secure"),
            is_dev: false,
            tls_names: keys.list("tls_names"),
            tls_cert_file: keys.path("tls_cert_file"),
            tls_key_file: keys.path("tls_key_file"),
            tls_client_ca_file: keys.path("tls_client_ca_file"),
            oidc_jwks_file: keys.path("oidc_jwks_file"),
            oidc_issuer: keys.text("oidc_issuer"),
            oidc_audience: keys.text("oidc_audience"),
            oidc_jwks_url: keys.text("oidc_jwks_url"),
            oidc_claim: keys.text("oidc_claim"),
            oidc_other_issuers: keys.text("oidc_other_issuers"),
        }
    }

    /// The OpenID provider, if there is one.
    pub fn oidc(&self) -> Option<OidcSettings> {
        let url = || OidcKeySource::of_url(self.oidc_jwks_url.as_ref()?);
        let others = self.oidc_other_issuers.iter().flat_map(|it| it.split(',')).map(str::trim);
        let issuers = others.filter(|it| !it.is_empty()).chain(self.oidc_issuer.as_deref());
        Some(OidcSettings {
            keys: self.oidc_jwks_file.clone().map(OidcKeySource::File).or_else(url)?,
            issuers: issuers.map(str::to_owned).collect(),
            audience: self.oidc_audience.clone()?,
            claim: self.oidc_claim.clone().unwrap_or_else(|| "sub".to_owned()),
        })
    }

    pub(super) fn check(&self) -> Result<(), ConfigError> {
        require(
            !(self.secure && self.insecure),
            "secure and insecure are both set".into(),
            "remove one of them",
        )?;
        require(
            self.tls_cert_file.is_some() == self.tls_key_file.is_some(),
            "only one of tls_cert_file and tls_key_file is set".into(),
            "set both; without them, the node makes its certificate from the cookie",
        )?;
        if let Some(url) = &self.oidc_jwks_url {
            require(
                self.oidc_jwks_file.is_none(),
                "oidc_jwks_file and oidc_jwks_url are both set".into(),
                "remove one of them",
            )?;
            require(
                OidcKeySource::of_url(url).is_some(),
                "oidc_jwks_url is no HTTPS URL".into(),
                "only a URL on loopback may begin with http://",
            )?;
        }
        let has_keys = self.oidc_jwks_file.is_some() || self.oidc_jwks_url.is_some();
        require(
            self.oidc_issuer.is_some() == has_keys && self.oidc_audience.is_some() == has_keys,
            "only some of oidc_jwks_file (or _url), oidc_issuer and oidc_audience are set".into(),
            "set all three; otherwise the tokens of other applications would log in",
        )
    }
}
