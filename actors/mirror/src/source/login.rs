//! The login at a broker: PLAIN (RFC 4616) and SCRAM (RFC 5802).

use super::requests::AskHandshake;
use super::{BrokerConnection, source_invalid};
use aws_lc_rs::{digest, hmac, pbkdf2};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use pyralog_env::Entropy;
use pyralog_model::ApiError;
use std::num::NonZeroU32;
use std::ops::RangeInclusive;

/// Kafka allows 4,096 to 16,384. Fewer would weaken the proof, and many more would block a thread.
const ITERATIONS: RangeInclusive<u32> = 4_096..=100_000;

pub(crate) struct SourceLogin {
    pub(super) mechanism: LoginMechanism,
    pub(super) user: String,
    pub(super) password: String,
}

#[derive(Clone, Copy)]
pub(super) enum LoginMechanism {
    Plain,
    ScramSha256,
    ScramSha512,
}

/// The second message of a client, and the answer that proves that the broker knows the password.
struct ScramProof {
    client_final: String,
    server_final: String,
}

impl LoginMechanism {
    pub(super) const ALL: [LoginMechanism; 3] =
        [LoginMechanism::Plain, LoginMechanism::ScramSha256, LoginMechanism::ScramSha512];

    pub(super) fn name(self) -> &'static str {
        match self {
            LoginMechanism::Plain => "PLAIN",
            LoginMechanism::ScramSha256 => "SCRAM-SHA-256",
            LoginMechanism::ScramSha512 => "SCRAM-SHA-512",
        }
    }
}

impl SourceLogin {
    pub(super) async fn perform(
        &self,
        connection: &mut BrokerConnection,
        entropy: &dyn Entropy,
    ) -> Result<(), ApiError> {
        connection.call(&AskHandshake(self.mechanism.name())).await??;
        if matches!(self.mechanism, LoginMechanism::Plain) {
            let message = format!("\0{}\0{}", self.user, self.password);
            return connection.login_step(&message).await.map(drop);
        }
        let nonce = format!("{:016x}{:016x}", entropy.next_u64(), entropy.next_u64());
        let server_first =
            connection.login_step(&format!("n,,{}", self.client_first(&nonce))).await?;
        let proof = self.prove(&nonce, &server_first);
        let proof = proof
            .ok_or_else(|| source_invalid("the source has sent an invalid SCRAM challenge"))?;
        match connection.login_step(&proof.client_final).await? == proof.server_final {
            true => Ok(()),
            false => Err(source_invalid("the source has not proved that it knows the password")),
        }
    }

    fn client_first(&self, nonce: &str) -> String {
        format!("n={},r={nonce}", self.user.replace('=', "=3D").replace(',', "=2C"))
    }

    fn prove(&self, nonce: &str, server_first: &str) -> Option<ScramProof> {
        let field = |name| server_first.split(',').find_map(|it| it.strip_prefix(name));
        let both_nonces = field("r=").filter(|it| it.starts_with(nonce))?;
        let iterations = field("i=")?.parse().ok().filter(|it| ITERATIONS.contains(it))?;
        let (derivation, algorithm) = match self.mechanism {
            LoginMechanism::ScramSha512 => (pbkdf2::PBKDF2_HMAC_SHA512, hmac::HMAC_SHA512),
            _ => (pbkdf2::PBKDF2_HMAC_SHA256, hmac::HMAC_SHA256),
        };
        let mac =
            |key: &[u8], text: &str| hmac::sign(&hmac::Key::new(algorithm, key), text.as_bytes());
        let (salt, hash) = (BASE64.decode(field("s=")?).ok()?, algorithm.digest_algorithm());
        let mut salted = vec![0; hash.output_len()];
        pbkdf2::derive(
            derivation,
            NonZeroU32::new(iterations)?,
            &salt,
            self.password.as_bytes(),
            &mut salted,
        );
        let without_proof = format!("c=biws,r={both_nonces}");
        let exchange = format!("{},{server_first},{without_proof}", self.client_first(nonce));
        let client_key = mac(&salted, "Client Key");
        let signature = mac(digest::digest(hash, client_key.as_ref()).as_ref(), &exchange);
        let proof: Vec<u8> =
            client_key.as_ref().iter().zip(signature.as_ref()).map(|(a, b)| a ^ b).collect();
        Some(ScramProof {
            client_final: format!("{without_proof},p={}", BASE64.encode(proof)),
            server_final: format!(
                "v={}",
                BASE64.encode(mac(mac(&salted, "Server Key").as_ref(), &exchange))
            ),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_weak_or_foreign_challenge_gets_no_proof() {
        let login = SourceLogin {
            mechanism: LoginMechanism::ScramSha256,
            user: "a,b".into(),
            password: "p".into(),
        };
        assert_eq!(login.client_first("abc"), "n=a=2Cb,r=abc");
        assert!(login.prove("abc", "r=abcd,s=AA==,i=4096").is_some());
        for challenge in [
            "r=xabc,s=AA==,i=4096",
            "r=abcd,s=AA==,i=1",
            "r=abcd,s=AA==,i=4000000000",
            "r=abcd,i=4096",
        ] {
            assert!(login.prove("abc", challenge).is_none(), "{challenge}");
        }
    }
}
