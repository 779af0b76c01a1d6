//! The settings of TLS and logins.

use super::SectionValues;
use super::check::require;
use crate::config::ConfigError;
use std::path::PathBuf;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SecuritySettings {
    /// Accepts clients without a login on any address.
    pub insecure: bool,
    /// Demands logins on loopback too.
    pub secure: bool,
    pub tls_names: Vec<String>,
    pub tls_cert_file: Option<PathBuf>,
    pub tls_key_file: Option<PathBuf>,
    pub tls_client_ca_file: Option<PathBuf>,
    pub oidc_jwks_file: Option<PathBuf>,
    pub oidc_issuer: Option<String>,
    pub oidc_audience: Option<String>,
}

impl SecuritySettings {
    pub(super) fn of(keys: &SectionValues<'_>) -> SecuritySettings {
        SecuritySettings {
            insecure: keys.switch("insecure"),
            secure: keys.switch("secure"),
            tls_names: keys.list("tls_names"),
            tls_cert_file: keys.path("tls_cert_file"),
            tls_key_file: keys.path("tls_key_file"),
            tls_client_ca_file: keys.path("tls_client_ca_file"),
            oidc_jwks_file: keys.path("oidc_jwks_file"),
            oidc_issuer: keys.text("oidc_issuer"),
            oidc_audience: keys.text("oidc_audience"),
        }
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
        let has_keys = self.oidc_jwks_file.is_some();
        require(
            self.oidc_issuer.is_some() == has_keys && self.oidc_audience.is_some() == has_keys,
            "only some of oidc_jwks_file, oidc_issuer and oidc_audience are set".into(),
            "set all three; otherwise the tokens of other applications would log in",
        )
    }
}
