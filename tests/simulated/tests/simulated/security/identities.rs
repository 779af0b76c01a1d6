//! Certificates and JWTs, as an operator's own tools make them.

use super::write_file;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::rsa;
use aws_lc_rs::signature::{self, EcdsaKeyPair, KeyPair};
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine};
use pyralog_simulated::{ClientCertificate, ClusterPlan, now_ms};
use serde_json::{Value, json};

/// The object ids of the attributes of a subject.
pub const COMMON_NAME: &[u8] = &[85, 4, 3];
pub const ORGANISATION: &[u8] = &[85, 4, 10];
pub const UNIT: &[u8] = &[85, 4, 11];
pub const USER_ID: &[u8] = &[9, 146, 38, 137, 147, 242, 44, 100, 1, 1];
pub const DOMAIN: &[u8] = &[9, 146, 38, 137, 147, 242, 44, 100, 1, 25];
pub const EMAIL: &[u8] = &[42, 134, 72, 134, 247, 13, 1, 9, 1];

const ECDSA_WITH_SHA256: &[u8] = &[42, 134, 72, 206, 61, 4, 3, 2];
const EC_PUBLIC_KEY: &[u8] = &[42, 134, 72, 206, 61, 2, 1];
const P256: &[u8] = &[42, 134, 72, 206, 61, 3, 1, 7];
const BASIC_CONSTRAINTS: &[u8] = &[85, 29, 19];
const ALTERNATIVE_NAMES: &[u8] = &[85, 29, 17];

/// The parts of a subject in the order of the certificate. A part can have several attributes.
pub type SubjectParts<'a> = &'a [&'a [(&'a [u8], &'a str)]];

#[derive(Clone, Copy)]
pub enum CertificateKind {
    Authority,
    /// For a client, or for a server at 127.0.0.1.
    Leaf,
    /// A leaf of X.509 version 1.
    Obsolete,
}

/// A certificate with its key. It is encoded here, because no library writes version 1 or a part with two attributes.
pub struct TestCertificate {
    pub der: Vec<u8>,
    name: String,
    subject: Vec<u8>,
    key: EcdsaKeyPair,
}

fn der(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let length = match (content.len() as u16).to_be_bytes() {
        [0, low @ ..128] => vec![low],
        [0, low] => vec![0x81, low],
        [high, low] => vec![0x82, high, low],
    };
    [vec![tag], length, content].concat()
}

fn sequence(parts: &[&[u8]]) -> Vec<u8> {
    der(0x30, parts)
}

fn object_id(id: &[u8]) -> Vec<u8> {
    der(6, &[id])
}

fn time_in_days(days: i64) -> Vec<u8> {
    // A certificate ends a minute early, so that no test depends on the rounding of days.
    let time = jiff::Timestamp::from_millisecond(now_ms() + days * 86_400_000 - 60_000).unwrap();
    der(0x17, &[time.strftime("%y%m%d%H%M%SZ").to_string().as_bytes()])
}

fn encode_subject(parts: SubjectParts<'_>) -> Vec<u8> {
    let attribute = |(id, value): &(&[u8], &str)| {
        let string_tag = if [DOMAIN, EMAIL].contains(id) { 0x16 } else { 0x0c };
        sequence(&[&object_id(id), &der(string_tag, &[value.as_bytes()])])
    };
    let set =
        |part: &&[(&[u8], &str)]| der(0x31, &[&Vec::from_iter(part.iter().flat_map(attribute))]);
    sequence(&[&Vec::from_iter(parts.iter().flat_map(set))])
}

fn pem(label: &str, der: &[u8]) -> String {
    let lines = String::from_iter(der.chunks(48).map(|line| BASE64_STANDARD.encode(line) + "\n"));
    format!("-----BEGIN {label}-----\n{lines}-----END {label}-----\n")
}

impl TestCertificate {
    /// An authority that signs itself.
    pub fn authority(name: &str) -> TestCertificate {
        TestCertificate::new(&[&[(COMMON_NAME, name)]], CertificateKind::Authority, 30, None)
    }

    /// A leaf for 30 days.
    pub fn issue(&self, name: &str) -> TestCertificate {
        self.issue_as(name, CertificateKind::Leaf, 30)
    }

    pub fn issue_as(&self, name: &str, kind: CertificateKind, days: i64) -> TestCertificate {
        TestCertificate::new(&[&[(COMMON_NAME, name)]], kind, days, Some(self))
    }

    /// The subject begins with the common name.
    pub fn new(
        parts: SubjectParts<'_>,
        kind: CertificateKind,
        days: i64,
        issuer: Option<&TestCertificate>,
    ) -> TestCertificate {
        let key = EcdsaKeyPair::generate(&signature::ECDSA_P256_SHA256_ASN1_SIGNING).unwrap();
        let (subject, point) = (encode_subject(parts), key.public_key().as_ref());
        let (issuer, signer) = issuer.map_or((&subject, &key), |own| (&own.subject, &own.key));
        let version_3 = |id, value: &[u8]| {
            let extension = sequence(&[&object_id(id), &der(4, &[&sequence(&[value])])]);
            (der(0xa0, &[&[2, 1, 2]]), der(0xa3, &[&sequence(&[&extension])]))
        };
        let (version, extensions) = match kind {
            CertificateKind::Authority => version_3(BASIC_CONSTRAINTS, &[1, 1, 255]),
            CertificateKind::Leaf => version_3(ALTERNATIVE_NAMES, &[0x87, 4, 127, 0, 0, 1]),
            CertificateKind::Obsolete => Default::default(),
        };
        let algorithm = sequence(&[&object_id(ECDSA_WITH_SHA256)]);
        let key_type = sequence(&[&object_id(EC_PUBLIC_KEY), &object_id(P256)]);
        let signed = sequence(&[
            &version,
            &der(2, &[&point[..9]]),
            &algorithm,
            issuer,
            &sequence(&[&time_in_days(-1), &time_in_days(days)]),
            &subject,
            &sequence(&[&key_type, &der(3, &[&[0], point])]),
            &extensions,
        ]);
        let proof = signer.sign(&SystemRandom::new(), &signed).unwrap();
        let der = sequence(&[&signed, &algorithm, &der(3, &[&[0], proof.as_ref()])]);
        TestCertificate { der, name: parts[0][0].1.to_owned(), subject, key }
    }

    pub fn pem(&self) -> String {
        pem("CERTIFICATE", &self.der)
    }

    pub fn key_der(&self) -> Vec<u8> {
        self.key.to_pkcs8v1().unwrap().as_ref().to_vec()
    }

    pub fn key_pem(&self) -> String {
        pem("PRIVATE KEY", &self.key_der())
    }

    /// What a client presents, without an intermediate certificate.
    pub fn client(&self) -> ClientCertificate {
        ClientCertificate {
            name: self.name.clone(),
            chain_pem: self.pem(),
            key_pem: self.key_pem(),
        }
    }

    /// Lets the clients of this authority log in.
    pub fn trust_in(&self, plan: ClusterPlan) -> ClusterPlan {
        plan.set("tls_client_ca_file", write_file("clients-ca.pem", &self.pem()))
    }
}

/// The keys of an OpenID provider.
pub struct TestProvider {
    ec: EcdsaKeyPair,
    rsa: Option<rsa::KeyPair>,
}

fn encode(bytes: impl AsRef<[u8]>) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}

impl TestProvider {
    /// It signs only with ES256, because a key for RSA takes long to make.
    pub fn generate() -> TestProvider {
        let ec = EcdsaKeyPair::generate(&signature::ECDSA_P256_SHA256_FIXED_SIGNING).unwrap();
        TestProvider { ec, rsa: None }
    }

    pub fn with_rsa(self) -> TestProvider {
        TestProvider { rsa: Some(rsa::KeyPair::generate(rsa::KeySize::Rsa2048).unwrap()), ..self }
    }

    /// The document with its public keys.
    pub fn jwks(&self) -> String {
        let (x, y) = self.ec.public_key().as_ref()[1..].split_at(32);
        let ec = json!({ "kty": "EC", "crv": "P-256", "x": encode(x), "y": encode(y) });
        // Nine bytes of DER come before the modulus.
        let modulus = self.rsa.as_ref().map(|key| encode(&key.public_key().as_ref()[9..265]));
        let rsa = modulus.map(|modulus| json!({ "kty": "RSA", "n": modulus, "e": "AQAB" }));
        json!({ "keys": Vec::from_iter(rsa.into_iter().chain([ec])) }).to_string()
    }

    /// Lets its users log in.
    pub fn trust_in(&self, plan: ClusterPlan) -> ClusterPlan {
        plan.set("oidc_jwks_file", write_file("jwks.json", &self.jwks()))
            .set("oidc_issuer", "issuer")
            .set("oidc_audience", "pyralog")
    }

    /// A token for `robot`, unless `claims` say otherwise.
    pub fn jwt(&self, claims: Value) -> String {
        self.jwt_with("ES256", claims)
    }

    pub fn jwt_with(&self, algorithm: &str, claims: Value) -> String {
        let mut all =
            json!({ "iss": "issuer", "aud": ["pyralog"], "sub": "robot", "exp": now_s() + 600 });
        all.as_object_mut().unwrap().extend(claims.as_object().unwrap().clone());
        let header = json!({ "alg": algorithm });
        let signed = format!("{}.{}", encode(header.to_string()), encode(all.to_string()));
        let (bytes, random) = (signed.as_bytes(), SystemRandom::new());
        let with_rsa = |padding: &'static dyn signature::RsaEncoding| {
            let mut proof = vec![0; 256];
            self.rsa.as_ref().unwrap().sign(padding, &random, bytes, &mut proof).unwrap();
            proof
        };
        let proof = match algorithm {
            "none" => Vec::new(),
            "ES256" => self.ec.sign(&random, bytes).unwrap().as_ref().to_vec(),
            "RS512" => with_rsa(&signature::RSA_PKCS1_SHA512),
            "PS256" => with_rsa(&signature::RSA_PSS_SHA256),
            _ => with_rsa(&signature::RSA_PKCS1_SHA256),
        };
        format!("{signed}.{}", encode(proof))
    }
}

/// The time as a JWT has it.
pub fn now_s() -> i64 {
    now_ms() / 1_000
}
