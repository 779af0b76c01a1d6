//! The server's side of SCRAM (RFC 5802, RFC 7677), without I/O.
//!
//! ```text
//!   client: n,,n=USER,r=NONCE1                  ClientFirst::parse
//!   server: r=NONCE1NONCE2,s=SALT,i=4096        ScramChallenge::new
//!   client: c=biws,r=NONCE1NONCE2,p=PROOF       ScramChallenge::verify
//!   server: v=SIGNATURE
//! ```
//!
//! There is no channel binding. Kafka's clients do not normalise passwords, and PostgreSQL's do. Both forms log in.

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::{digest, hmac, pbkdf2};
use base64::Engine;
use base64::prelude::BASE64_STANDARD as BASE64;
use pyralog_directory::{ScramMechanism, ScramVerifier};
use std::num::NonZeroU32;

/// The iterations of new passwords. They are those of Kafka's tools, so they do not show whether a user exists.
pub(crate) const ITERATIONS: u32 = 4_096;

/// The first message of a client.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ClientFirst<'a> {
    pub(crate) user: String,
    header: &'a str,
    bare: &'a str,
    nonce: &'a str,
}

/// The state after the first message of the server.
pub(crate) struct ScramChallenge {
    mechanism: ScramMechanism,
    verifier: ScramVerifier,
    /// The verifier of the password after SASLprep.
    pub(crate) normalised: Option<ScramVerifier>,
    header: String,
    client_first_bare: String,
    client_nonce: String,
    /// Both nonces.
    nonce: String,
    pub(crate) message: String,
}

impl<'a> ClientFirst<'a> {
    /// `None` for a malformed message, and for one that needs channel binding or an extension.
    /// PostgreSQL knows the `user` before this message, and asyncpg repeats that name without escapes.
    pub(crate) fn parse(message: &'a str, user: Option<&str>) -> Option<ClientFirst<'a>> {
        let mut parts = message.splitn(3, ',');
        let (binding, authorization, bare) = (parts.next()?, parts.next()?, parts.next()?);
        let named = bare.strip_prefix("n=")?;
        let verbatim_user =
            user.filter(|user| named.strip_prefix(user).is_some_and(|it| it.starts_with(",r=")));
        let (name, rest) =
            named.split_at(verbatim_user.map_or_else(|| named.find(','), |it| Some(it.len()))?);
        let nonce = rest.strip_prefix(",r=")?.split(',').next()?;
        // `y` says that the client could bind the channel, and has seen that the server cannot.
        let is_valid = matches!(binding, "n" | "y")
            && (authorization.is_empty() || authorization.strip_prefix("a=") == Some(name))
            && !nonce.is_empty()
            && nonce.bytes().all(|byte| byte.is_ascii_graphic());
        let header = &message[..message.len() - bare.len()];
        let user = user.map_or_else(|| unescape(name), |user| Some(user.to_owned()))?;
        is_valid.then_some(ClientFirst { user, header, bare, nonce })
    }
}

pub(crate) fn unescape(name: &str) -> Option<String> {
    let mut parts = name.split('=');
    let first = parts.next()?.to_owned();
    parts.try_fold(first, |name, part| match part.split_at_checked(2)? {
        ("2C", rest) => Some(name + "," + rest),
        ("3D", rest) => Some(name + "=" + rest),
        _ => None,
    })
}

impl ScramChallenge {
    /// `server_nonce` must be random and printable, without a comma.
    pub(crate) fn new(
        first: &ClientFirst<'_>,
        mechanism: ScramMechanism,
        verifier: ScramVerifier,
        server_nonce: &str,
    ) -> ScramChallenge {
        let nonce = format!("{}{server_nonce}", first.nonce);
        ScramChallenge {
            message: format!(
                "r={nonce},s={},i={}",
                BASE64.encode(&verifier.salt),
                verifier.iterations
            ),
            mechanism,
            verifier,
            normalised: None,
            header: first.header.to_owned(),
            client_first_bare: first.bare.to_owned(),
            client_nonce: first.nonce.to_owned(),
            nonce,
        }
    }

    /// Returns the last message of the server, if the client has proven the password.
    pub(crate) fn verify(self, client_final: &str) -> Option<String> {
        let (without_proof, proof) = client_final.rsplit_once(",p=")?;
        let mut attributes = without_proof.split(',');
        let (binding, nonce) =
            (attributes.next()?.strip_prefix("c=")?, attributes.next()?.strip_prefix("r=")?);
        // librdkafka before 2.6.1 sends its own nonce twice.
        let has_nonce = nonce
            .strip_suffix(&self.nonce)
            .is_some_and(|rest| rest.is_empty() || rest == self.client_nonce);
        let proof =
            BASE64.decode(proof).ok().filter(|proof| proof.len() == self.mechanism.key_bytes())?;
        if !has_nonce || BASE64.decode(binding).ok()? != self.header.as_bytes() {
            return None;
        }
        let exchange = format!("{},{},{without_proof}", self.client_first_bare, self.message);
        let is_proven = |verifier: &&ScramVerifier| {
            let signature = mac(self.mechanism, &verifier.stored_key, exchange.as_bytes());
            let client_key: Vec<u8> = proof.iter().zip(signature).map(|(a, b)| a ^ b).collect();
            verify_slices_are_equal(&hash(self.mechanism, &client_key), &verifier.stored_key)
                .is_ok()
        };
        let verifier = [&self.verifier].into_iter().chain(&self.normalised).find(is_proven)?;
        Some(format!(
            "v={}",
            BASE64.encode(mac(self.mechanism, &verifier.server_key, exchange.as_bytes()))
        ))
    }
}

pub(crate) fn verifier_of(
    mechanism: ScramMechanism,
    password: &[u8],
    salt: &[u8],
    iterations: u32,
) -> ScramVerifier {
    let algorithm = match mechanism {
        ScramMechanism::Sha256 | ScramMechanism::NormalisedSha256 => pbkdf2::PBKDF2_HMAC_SHA256,
        ScramMechanism::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
    };
    let mut salted = vec![0; mechanism.key_bytes()];
    pbkdf2::derive(
        algorithm,
        NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN),
        salt,
        password,
        &mut salted,
    );
    verifier_of_salted(mechanism, &salted, salt, iterations)
}

/// The verifier of a password to which a client has applied PBKDF2, as Kafka's clients do.
pub fn verifier_of_salted(
    mechanism: ScramMechanism,
    salted: &[u8],
    salt: &[u8],
    iterations: u32,
) -> ScramVerifier {
    let stored_key = hash(mechanism, &mac(mechanism, salted, b"Client Key"));
    ScramVerifier {
        salt: salt.to_vec(),
        iterations,
        stored_key,
        server_key: mac(mechanism, salted, b"Server Key"),
    }
}

pub(crate) fn is_password(
    mechanism: ScramMechanism,
    verifier: &ScramVerifier,
    password: &[u8],
) -> bool {
    let given = verifier_of(mechanism, password, &verifier.salt, verifier.iterations);
    verify_slices_are_equal(&given.stored_key, &verifier.stored_key).is_ok()
}

fn algorithm(mechanism: ScramMechanism) -> hmac::Algorithm {
    match mechanism {
        ScramMechanism::Sha256 | ScramMechanism::NormalisedSha256 => hmac::HMAC_SHA256,
        ScramMechanism::Sha512 => hmac::HMAC_SHA512,
    }
}

fn mac(mechanism: ScramMechanism, key: &[u8], message: &[u8]) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(algorithm(mechanism), key), message).as_ref().to_vec()
}

fn hash(mechanism: ScramMechanism, bytes: &[u8]) -> Vec<u8> {
    digest::digest(algorithm(mechanism).digest_algorithm(), bytes).as_ref().to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::LazyLock;

    /// The example of RFC 7677.
    const FIRST: &str = "n,,n=user,r=rOprNGfwEbeRWgbNEkqO";
    const SERVER_NONCE: &str = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
    const FINAL: &str = "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";

    fn exchange(first: &str, server_nonce: &str, last: &str) -> Option<String> {
        static VERIFIER: LazyLock<ScramVerifier> = LazyLock::new(|| {
            verifier_of(
                ScramMechanism::Sha256,
                b"pencil",
                &BASE64.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap(),
                4_096,
            )
        });
        ScramChallenge::new(
            &ClientFirst::parse(first, None)?,
            ScramMechanism::Sha256,
            VERIFIER.clone(),
            server_nonce,
        )
        .verify(last)
    }

    #[test]
    fn the_example_of_the_rfc_passes_and_its_replay_fails() {
        let signature = "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=";
        assert_eq!(exchange(FIRST, SERVER_NONCE, FINAL).as_deref(), Some(signature));
        assert_eq!(exchange(FIRST, "another", FINAL), None);
        assert_eq!(exchange(&FIRST.replacen('n', "y", 1), SERVER_NONCE, FINAL), None);
    }

    #[test]
    fn first_messages_are_parsed() {
        for (message, user) in [
            ("y,,n=a=2Cb=3D,r=x,ext=1", Some("a,b=")),
            ("n,a=a,n=a,r=x", Some("a")),
            ("n,a=admin,n=a,r=x", None),
            ("p=tls-unique,,n=a,r=x", None),
            ("n,,m=x,n=a,r=x", None),
            ("n,,n=a=,r=x", None),
            ("n,,n=a=é,r=x", None),
            ("n,,n=a,r=", None),
        ] {
            assert_eq!(
                ClientFirst::parse(message, None).map(|it| it.user).as_deref(),
                user,
                "{message}"
            );
        }
        for message in ["n,,n=a,b=c,r=x", "n,,n=a=2Cb=3Dc,r=x", "n,,n=,r=x"] {
            let first = ClientFirst::parse(message, Some("a,b=c")).unwrap();
            assert_eq!((first.user.as_str(), first.nonce), ("a,b=c", "x"), "{message}");
        }
    }

    proptest::proptest! {
        #[test]
        fn a_changed_message_logs_nobody_in(at in 0..FIRST.len() + FINAL.len(), length in 0..3_usize, text in "[a-z,=é]{0,3}") {
            let (mut first, mut last) = (FIRST.to_owned(), FINAL.to_owned());
            let (message, at) = if at < FIRST.len() { (&mut first, at) } else { (&mut last, at - FIRST.len()) };
            message.replace_range(at..message.len().min(at + length), &text);
            assert_eq!(exchange(&first, SERVER_NONCE, &last).is_some(), (&*first, &*last) == (FIRST, FINAL));
        }
    }
}
