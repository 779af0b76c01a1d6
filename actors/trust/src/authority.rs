//! The certificate authority (CA) of a cluster. Every node derives the same key from the cookie, and signs its own
//! certificates in memory.

use crate::cookie::Secret;
use crate::{Cookie, TrustError};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::time::Duration;

/// The only name in the certificates of links. No certificate for clients has it.
pub(crate) const LINK_NAME: &str = "link.pyralog.invalid";
pub(crate) const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// How long a certificate for clients is valid.
pub(crate) const VALID_DAYS: u32 = 90;
/// The DER before and after the 32 bytes of a P-256 key (RFC 5915).
const KEY_START: &[u8] = b"\x30\x31\x02\x01\x01\x04\x20";
const KEY_END: &[u8] = b"\xa0\x0a\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07";

/// A certificate with its key.
pub(crate) type Identity = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

pub(crate) struct Authority {
    parameters: CertificateParams,
    key: KeyPair,
}

impl Authority {
    pub(crate) fn of(secret: &Secret) -> Authority {
        // About one of four billion numbers is no valid key.
        let key = (0..=u8::MAX).find_map(|attempt| {
            let der = [KEY_START, &secret.derive(&[b"pyralog ca", &[attempt]]), KEY_END].concat();
            KeyPair::from_der_and_sign_algo(
                &PrivateKeyDer::Sec1(der.into()),
                &PKCS_ECDSA_P256_SHA256,
            )
            .ok()
        });
        let key = key.expect("one of 256 numbers is a valid key");
        // Clients have two authorities during a rotation, and find the right one by its name.
        let id: String =
            key.public_key_raw()[1..9].iter().map(|byte| format!("{byte:02x}")).collect();
        let mut parameters = with_common_name(&format!("Pyralog CA {id}"));
        parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        Authority { parameters, key }
    }

    pub(crate) fn certificate(&self) -> Result<CertificateDer<'static>, TrustError> {
        Ok(self.parameters.self_signed(&self.key)?.into())
    }

    /// It is valid from 1975 to 4096, so that a wrong clock does not split the cluster.
    pub(crate) fn issue_for_links(&self) -> Result<Identity, TrustError> {
        let mut parameters = with_common_name("Pyralog link");
        parameters.extended_key_usages.push(ExtendedKeyUsagePurpose::ClientAuth);
        self.issue(parameters, vec![LINK_NAME.to_owned()])
    }

    /// It is valid from the day before `day`, which counts from 1970.
    pub(crate) fn issue_for_clients(
        &self,
        names: Vec<String>,
        day: u32,
    ) -> Result<Identity, TrustError> {
        let (mut parameters, start) =
            (with_common_name("Pyralog node"), rcgen::date_time_ymd(1970, 1, 1));
        parameters.not_before = start + DAY * day.saturating_sub(1);
        parameters.not_after = start + DAY * (day + VALID_DAYS);
        self.issue(
            parameters,
            names.into_iter().filter(|name| name.is_ascii() && name != LINK_NAME).collect(),
        )
    }

    fn issue(
        &self,
        mut parameters: CertificateParams,
        names: Vec<String>,
    ) -> Result<Identity, TrustError> {
        parameters.subject_alt_names = CertificateParams::new(names)?.subject_alt_names;
        parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        parameters.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
        parameters.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let certificate =
            parameters.signed_by(&key, &Issuer::from_params(&self.parameters, &self.key))?;
        Ok((vec![certificate.into()], PrivateKeyDer::Pkcs8(key.serialize_der().into())))
    }
}

fn with_common_name(name: &str) -> CertificateParams {
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name = DistinguishedName::new();
    parameters.distinguished_name.push(DnType::CommonName, name);
    parameters
}

impl Cookie {
    /// The certificates that clients must trust, in PEM. There are two during a rotation.
    pub fn authorities_pem(&self) -> Result<String, TrustError> {
        let mut pem = String::new();
        for secret in self.secrets() {
            pem += "-----BEGIN CERTIFICATE-----\n";
            for line in Authority::of(secret).certificate()?.chunks(48) {
                pem += &(BASE64_STANDARD.encode(line) + "\n");
            }
            pem += "-----END CERTIFICATE-----\n";
        }
        Ok(pem)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Clients keep the certificate of the authority, so no release may derive another key.
    #[test]
    fn the_key_of_the_authority_never_changes() {
        let authority = Authority::of(&Cookie::from_bytes([1; 32]).signing);
        // Python's hmac and OpenSSL have computed this key.
        let expect = "BBPX0ZygWHthL85mdn/61yVnGlGpWwm1OuD87LZQNsWf/e0a3x/77VQ0bEy/wlLk3pF+cnURocm/Exm/waayijQ=";
        assert_eq!(BASE64_STANDARD.encode(authority.key.public_key_raw()), expect);
    }
}
