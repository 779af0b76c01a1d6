//! The settings of rustls for links, for the listeners of clients, and for the command line.

use crate::CookieError;
use crate::authority::Identity;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::version::TLS13;
use rustls::{CertificateError, ClientConfig, RootCertStore, ServerConfig};
use std::sync::Arc;

/// Why certificates cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TrustError {
    /// The cookie file is invalid.
    #[error(transparent)]
    Cookie(#[from] CookieError),
    /// A file is missing or invalid. The text names it.
    #[error("{0}")]
    File(String),
    /// No certificate could be made.
    #[error("cannot make a certificate: {0}")]
    Certificate(#[from] rcgen::Error),
    /// rustls refuses a certificate or a key.
    #[error("cannot use the certificate and its key: {0}")]
    Tls(#[from] rustls::Error),
}

/// Each configuration gets its provider. A default for the process would affect programs that embed a node.
fn provider() -> Arc<CryptoProvider> {
    let mut provider = aws_lc_rs::default_provider();
    // AES-128 is the fastest cipher on processors with AES instructions.
    provider
        .cipher_suites
        .sort_by_key(|it| !it.suite().as_str().is_some_and(|name| name.contains("AES_128")));
    Arc::new(provider)
}

/// `setting` names the source of the text in errors.
fn certificates(pem: &[u8], setting: &str) -> Result<Vec<CertificateDer<'static>>, TrustError> {
    let found: Option<Vec<_>> = CertificateDer::pem_slice_iter(pem).map(Result::ok).collect();
    let missing =
        || TrustError::File(format!("{setting} has no certificate in PEM, or a damaged one"));
    found.filter(|found| !found.is_empty()).ok_or_else(missing)
}

pub(crate) fn roots(pem: &[u8], setting: &str) -> Result<Arc<RootCertStore>, TrustError> {
    let mut roots = RootCertStore::empty();
    match roots.add_parsable_certificates(certificates(pem, setting)?) {
        (0, _) => Err(TrustError::File(format!("{setting} has no valid certificate"))),
        _ => Ok(Arc::new(roots)),
    }
}

pub(crate) fn identity(certificate_pem: &[u8], key_pem: &[u8]) -> Result<Identity, TrustError> {
    let key = PrivateKeyDer::from_pem_slice(key_pem).map_err(|_| {
        TrustError::File("tls_key_file has no private key in PEM, or one with a password".into())
    })?;
    Ok((certificates(certificate_pem, "tls_cert_file")?, key))
}

/// Both sides of a link: TLS 1.3, and a certificate of the cluster from the peer.
pub(crate) fn for_links(
    roots: Arc<RootCertStore>,
    (chain, key): Identity,
) -> Result<(ServerConfig, ClientConfig), TrustError> {
    let verifier =
        WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), provider()).build();
    let server = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])?
        .with_client_cert_verifier(verifier.expect("there is a root"))
        .with_single_cert(chain.clone(), key.clone_key())?;
    let client = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])?
        .with_root_certificates(roots)
        .with_client_auth_cert(chain, key)?;
    Ok((without_resumption(server), client))
}

/// The listeners of clients. With `client_roots`, a client may present a certificate.
pub(crate) fn for_listeners(
    (chain, key): Identity,
    client_roots: Option<Arc<RootCertStore>>,
) -> Result<ServerConfig, TrustError> {
    let verifier = client_roots.map_or_else(WebPkiClientVerifier::no_client_auth, |roots| {
        let builder = WebPkiClientVerifier::builder_with_provider(roots, provider());
        builder.allow_unauthenticated().build().expect("there is a root")
    });
    let server = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()?
        .with_client_cert_verifier(verifier)
        .with_single_cert(chain, key)?;
    Ok(without_resumption(server))
}

/// Why a listener has refused the certificate of a client, if that has ended the handshake.
pub fn certificate_refusal(error: &std::io::Error) -> Option<String> {
    let rustls::Error::InvalidCertificate(cause) = error.get_ref()?.downcast_ref()? else {
        return None;
    };
    Some(match cause {
        CertificateError::UnknownIssuer => {
            "no authority of tls_client_ca_file has signed it; the client must send the intermediate certificates too".to_owned()
        }
        // rustls has no variant for this error of webpki.
        CertificateError::Other(other) if other.to_string() == "UnsupportedCertVersion" => {
            "it has X.509 version 1; sign it again with an extension, such as extendedKeyUsage=clientAuth".to_owned()
        }
        other => other.to_string(),
    })
}

/// A resumed session would skip the check of the peer's certificate.
fn without_resumption(mut server: ServerConfig) -> ServerConfig {
    server.session_storage = Arc::new(NoServerSessionStorage {});
    server.send_tls13_tickets = 0;
    server.ignore_client_order = true;
    server
}

/// For a client that trusts the authorities in `ca_pem`, or those of the system.
pub fn config_for_client(ca_pem: Option<&str>) -> Result<ClientConfig, TrustError> {
    Ok(client_builder(ca_pem)?.with_no_client_auth())
}

/// Like `config_for_client`, for a client that presents a certificate.
pub fn config_for_client_with_certificate(
    ca_pem: Option<&str>,
    certificate_pem: &str,
    key_pem: &str,
) -> Result<ClientConfig, TrustError> {
    let key = PrivateKeyDer::from_pem_slice(key_pem.as_bytes()).map_err(|_| {
        TrustError::File("the key file has no private key in PEM, or one with a password".into())
    })?;
    let chain = certificates(certificate_pem.as_bytes(), "the certificate file")?;
    Ok(client_builder(ca_pem)?.with_client_auth_cert(chain, key)?)
}

fn client_builder(
    ca_pem: Option<&str>,
) -> Result<rustls::ConfigBuilder<ClientConfig, rustls::client::WantsClientCert>, TrustError> {
    let of_system = || {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        Ok(Arc::new(roots))
    };
    let roots = ca_pem.map_or_else(of_system, |pem| roots(pem.as_bytes(), "the CA file"))?;
    let builder =
        ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions()?;
    Ok(builder.with_root_certificates(roots))
}
