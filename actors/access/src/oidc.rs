//! Checks the JWTs of an OpenID Connect provider (RFC 7515, RFC 7519), with the keys in a JWKS file.

use crate::access::lock;
use crate::login::is_plain_name;
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_FIXED, RSA_PKCS1_2048_8192_SHA256, RsaPublicKeyComponents, UnparsedPublicKey,
};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use pyralog_trust::LoginToken;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

/// The clock of the provider may be ahead by this many seconds.
const CLOCK_SKEW_S: f64 = 60.0;

/// The provider. Clones share its keys.
#[derive(Debug, Clone)]
pub struct OidcProvider {
    jwks_file: PathBuf,
    issuer: String,
    audience: String,
    keys: Arc<Mutex<Arc<[SigningKey]>>>,
}

#[derive(Debug)]
struct SigningKey {
    id: Option<String>,
    key: PublicKey,
}

#[derive(Debug)]
enum PublicKey {
    Rsa {
        modulus: Vec<u8>,
        exponent: Vec<u8>,
    },
    /// An uncompressed point.
    P256(Vec<u8>),
}

#[derive(Deserialize)]
struct JwtHeader {
    alg: String,
    kid: Option<String>,
    crit: Option<Value>,
}

#[derive(Deserialize)]
struct JwtClaims {
    iss: String,
    sub: String,
    aud: Value,
    exp: f64,
    nbf: Option<f64>,
}

impl OidcProvider {
    /// Reads the keys.
    ///
    /// # Errors
    /// The file cannot be read, or has no usable key.
    pub fn new(
        jwks_file: PathBuf,
        issuer: String,
        audience: String,
    ) -> Result<OidcProvider, String> {
        let provider = OidcProvider { jwks_file, issuer, audience, keys: Arc::default() };
        provider.reload().map(|()| provider)
    }

    /// After an error, the earlier keys stay.
    pub(crate) fn reload(&self) -> Result<(), String> {
        let invalid = |cause: &dyn std::fmt::Display| {
            format!("cannot use oidc_jwks_file {}: {cause}", self.jwks_file.display())
        };
        let text = std::fs::read_to_string(&self.jwks_file).map_err(|error| invalid(&error))?;
        let set: Value = serde_json::from_str(text.trim_start_matches('\u{feff}'))
            .map_err(|error| invalid(&error))?;
        let keys: Arc<[_]> =
            set["keys"].as_array().into_iter().flatten().filter_map(SigningKey::of).collect();
        if keys.is_empty() {
            return Err(invalid(&"its list \"keys\" has no key for RS256 or ES256"));
        }
        *lock(&self.keys) = keys;
        Ok(())
    }

    /// Returns the user and the end of a JWT, or why it is invalid. The caller checks the end.
    pub(crate) fn verify(&self, jwt: &str, now_ms: i64) -> Result<LoginToken, &'static str> {
        let malformed = "it is no JWT";
        let (signed, signature) = jwt.rsplit_once('.').ok_or(malformed)?;
        let (header, claims) = signed.split_once('.').ok_or(malformed)?;
        let (header, signature): (JwtHeader, _) =
            (decode(header).ok_or(malformed)?, BASE64.decode(signature).or(Err(malformed))?);
        let keys = Arc::clone(&lock(&self.keys));
        let mut keys = keys
            .iter()
            .filter(|key| header.kid.is_none() || key.id.is_none() || key.id == header.kid);
        if header.crit.is_some()
            || !keys.any(|it| it.key.has_signed(&header.alg, signed.as_bytes(), &signature))
        {
            return Err("no key of oidc_jwks_file has signed it with RS256 or ES256");
        }
        let JwtClaims { iss, sub, aud, exp, nbf } =
            decode(claims).ok_or("it lacks iss, sub, aud or exp")?;
        let (audiences, user) = (
            aud.as_array().map_or(std::slice::from_ref(&aud), Vec::as_slice),
            format!("oidc:{sub}"),
        );
        if iss != self.issuer {
            Err("its issuer is not oidc_issuer")
        } else if !audiences.iter().any(|it| *it == *self.audience) {
            Err("its audience is not oidc_audience")
        } else if nbf.is_some_and(|start| start > now_ms as f64 / 1_000.0 + CLOCK_SKEW_S) {
            Err("it is not valid yet")
        } else if sub.is_empty() || !is_plain_name(&user) {
            Err("its subject cannot be the name of a user")
        } else {
            Ok(LoginToken {
                user,
                subject: None,
                generation: 0,
                expires_ms: (exp * 1_000.0) as i64,
            })
        }
    }
}

impl SigningKey {
    /// `None` for a key of another kind or purpose.
    fn of(jwk: &Value) -> Option<SigningKey> {
        let bytes = |name: &str| BASE64.decode(jwk[name].as_str()?.trim_end_matches('=')).ok();
        let allows = |name: &str, value: &str| jwk[name].is_null() || jwk[name] == value;
        let key = match jwk["kty"].as_str()? {
            "RSA" if allows("alg", "RS256") => {
                // Some providers write a sign byte before the modulus.
                let modulus = bytes("n")?.into_iter().skip_while(|byte| *byte == 0).collect();
                PublicKey::Rsa { modulus, exponent: bytes("e")? }
            }
            "EC" if allows("alg", "ES256") && jwk["crv"] == "P-256" => {
                PublicKey::P256([vec![4], bytes("x")?, bytes("y")?].concat())
            }
            _ => return None,
        };
        allows("use", "sig").then(|| SigningKey { id: jwk["kid"].as_str().map(str::to_owned), key })
    }
}

impl PublicKey {
    fn has_signed(&self, algorithm: &str, message: &[u8], signature: &[u8]) -> bool {
        match (self, algorithm) {
            (PublicKey::Rsa { modulus, exponent }, "RS256") => {
                RsaPublicKeyComponents { n: modulus, e: exponent }
                    .verify(&RSA_PKCS1_2048_8192_SHA256, message, signature)
                    .is_ok()
            }
            (PublicKey::P256(point), "ES256") => {
                UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, point)
                    .verify(message, signature)
                    .is_ok()
            }
            _ => false,
        }
    }
}

fn decode<T: DeserializeOwned>(part: &str) -> Option<T> {
    serde_json::from_slice(&BASE64.decode(part).ok()?).ok()
}
