//! The logins of Kafka clients and PostgreSQL sessions.

use super::{LoginSecret, PasswordMechanism};
use crate::{Cluster, PATIENCE};
use anyhow::{Context, Result, ensure};
use aws_lc_rs::{digest, hmac, pbkdf2};
use base64::prelude::{BASE64_STANDARD, Engine};
use kafka_protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use kafka_protocol::protocol::StrBytes;
use pyralog_tests::kafka::KafkaClient;
use pyralog_tests::postgres::{self, Client};
use std::io::{Read, Write};

/// The message with which a PostgreSQL client asks for TLS.
const SSL_REQUEST: [u8; 8] = [0, 0, 0, 8, 4, 210, 22, 47];
/// The kinds of PostgreSQL's requests for authentication.
const CLEARTEXT: u32 = 3;
const SASL: u32 = 10;
const SASL_CONTINUE: u32 = 11;
const SASL_FINAL: u32 = 12;

impl Cluster {
    /// Logs a new connection in, if these clients have a password or a token.
    pub fn log_in_kafka(&self, client: &mut KafkaClient) -> Result<()> {
        let LoginSecret::Password { user, password } = &self.identity.secret else {
            let Some(token) = self.bearer_token() else { return Ok(()) };
            choose_mechanism(client, "OAUTHBEARER")?;
            let reply = authenticate(client, format!("n,,\x01auth=Bearer {token}\x01\x01"))?;
            ensure!(reply.is_empty(), "the login has failed: {reply}");
            return Ok(());
        };
        let (name, mut scram) = match self.identity.mechanism {
            PasswordMechanism::Plain => {
                choose_mechanism(client, "PLAIN")?;
                return authenticate(client, format!("\0{user}\0{password}")).map(drop);
            }
            PasswordMechanism::ScramSha256 => ("SCRAM-SHA-256", ScramLogin::sha256(user, password)),
            PasswordMechanism::ScramSha512 => ("SCRAM-SHA-512", ScramLogin::sha512(user, password)),
        };
        choose_mechanism(client, name)?;
        let challenge = authenticate(client, scram.first_message())?;
        let verifier = authenticate(client, scram.proof(&challenge)?)?;
        scram.verify(&verifier)
    }

    /// A PostgreSQL session with a Pyramid.
    #[track_caller]
    pub fn postgres(&self, node: &str) -> Client {
        self.try_postgres(node).expect("the session must begin")
    }

    /// Like `postgres`. An error of the node begins with its SQLSTATE.
    #[track_caller]
    pub fn try_postgres(&self, node: &str) -> Result<Client> {
        let mut stream = self.connect_tcp(self.sql_address(node), PATIENCE)?;
        if self.identity.uses_tls {
            let mut reply = [0];
            stream.write_all(&SSL_REQUEST)?;
            stream.read_exact(&mut reply)?;
            ensure!(reply == *b"S", "the node offers no TLS");
        }
        let (user, password) = match (&self.identity.secret, &self.identity.certificate) {
            (LoginSecret::Password { user, password }, _) => (user.as_str(), password.clone()),
            (LoginSecret::None, Some(certificate)) => (certificate.name.as_str(), String::new()),
            (LoginSecret::None, None) => ("stranger", String::new()),
            _ => (":token", self.token()),
        };
        let mut scram = ScramLogin::sha256("", &password);
        Client::log_in_as(self.start_tls(stream)?, user, |kind, text| {
            let body = match kind {
                CLEARTEXT => format!("{password}\0").into_bytes(),
                SASL => {
                    let first = scram.first_message();
                    let length = (first.len() as u32).to_be_bytes();
                    [b"SCRAM-SHA-256\0", &length[..], first.as_bytes()].concat()
                }
                SASL_CONTINUE => scram.proof(text)?.into_bytes(),
                SASL_FINAL => return scram.verify(text).map(|()| Vec::new()),
                _ => return Ok(Vec::new()),
            };
            Ok(postgres::message(b'p', &body))
        })
    }
}

fn choose_mechanism(client: &mut KafkaClient, name: &'static str) -> Result<()> {
    let request = SaslHandshakeRequest::default().with_mechanism(StrBytes::from_static_str(name));
    let code = client.call(1, &request)?.error_code;
    ensure!(code == 0, "the node refuses {name} with error {code}");
    Ok(())
}

fn authenticate(client: &mut KafkaClient, message: String) -> Result<String> {
    let reply =
        client.call(1, &SaslAuthenticateRequest::default().with_auth_bytes(message.into()))?;
    let (code, cause) = (reply.error_code, reply.error_message.unwrap_or_default());
    ensure!(code == 0, "the login has failed with error {code}: {cause}");
    Ok(String::from_utf8(reply.auth_bytes.into())?)
}

/// The client's side of RFC 5802. It does not normalise the password.
struct ScramLogin<'a> {
    mac: hmac::Algorithm,
    derivation: pbkdf2::Algorithm,
    password: &'a str,
    /// The first message without its header.
    greeting: String,
    /// The last message of a server that knows the password.
    expected: Option<String>,
}

impl<'a> ScramLogin<'a> {
    fn sha256(user: &str, password: &'a str) -> ScramLogin<'a> {
        let user = user.replace('=', "=3D").replace(',', "=2C");
        ScramLogin {
            mac: hmac::HMAC_SHA256,
            derivation: pbkdf2::PBKDF2_HMAC_SHA256,
            password,
            greeting: format!("n={user},r=fyko+d2lbbFgONRv9qkxdawL"),
            expected: None,
        }
    }

    fn sha512(user: &str, password: &'a str) -> ScramLogin<'a> {
        let (mac, derivation) = (hmac::HMAC_SHA512, pbkdf2::PBKDF2_HMAC_SHA512);
        ScramLogin { mac, derivation, ..ScramLogin::sha256(user, password) }
    }

    fn first_message(&self) -> String {
        format!("n,,{}", self.greeting)
    }

    fn proof(&mut self, challenge: &str) -> Result<String> {
        let field = |name: &str| {
            let found = challenge.split(',').find_map(|field| field.strip_prefix(name));
            found.with_context(|| format!("no {name} in {challenge}"))
        };
        let sign = |key: &[u8], text: &str| {
            hmac::sign(&hmac::Key::new(self.mac, key), text.as_bytes()).as_ref().to_vec()
        };
        let (salt, iterations) = (BASE64_STANDARD.decode(field("s=")?)?, field("i=")?.parse()?);
        let mut salted = vec![0; self.mac.digest_algorithm().output_len()];
        pbkdf2::derive(self.derivation, iterations, &salt, self.password.as_bytes(), &mut salted);
        let start = format!("c=biws,r={}", field("r=")?);
        let signed = format!("{},{challenge},{start}", self.greeting);
        let key = sign(&salted, "Client Key");
        let signature = sign(digest::digest(self.mac.digest_algorithm(), &key).as_ref(), &signed);
        let proof = Vec::from_iter(key.iter().zip(signature).map(|(left, right)| left ^ right));
        let verifier = sign(&sign(&salted, "Server Key"), &signed);
        self.expected = Some(format!("v={}", BASE64_STANDARD.encode(verifier)));
        Ok(format!("{start},p={}", BASE64_STANDARD.encode(proof)))
    }

    fn verify(&self, verifier: &str) -> Result<()> {
        ensure!(self.expected.as_deref() == Some(verifier), "the node does not know the password");
        Ok(())
    }
}
