//! The SASL mechanisms: SCRAM, PLAIN (RFC 4616) and OAUTHBEARER (RFC 7628).

use crate::login::unauthenticated;
use crate::scram::{self, ClientFirst, ScramChallenge};
use crate::{Access, Caller, ClientInfo, oidc};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use pyralog_directory::ScramMechanism;
use pyralog_model::ApiError;

/// The names of the mechanisms.
pub const SASL_MECHANISMS: [&str; 4] = ["SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN", "OAUTHBEARER"];
/// Enough for a JWT with many claims.
const MESSAGE_BYTES_MAX: usize = 32 << 10;

/// A login that waits for the next message of its client.
pub struct SaslExchange(ExchangeState);

enum ExchangeState {
    Plain,
    Bearer,
    /// The name replaces the one in the client's message.
    ScramFirst(ScramMechanism, Option<String>),
    /// `generation` is `None` if the user or its verifier does not exist.
    ScramFinal {
        challenge: Box<ScramChallenge>,
        user: String,
        generation: Option<u64>,
    },
}

/// The result of a message. Both variants have the answer for the client.
pub enum SaslStep {
    /// The client must send another message.
    Continue(SaslExchange, String),
    /// The client has logged in.
    Done(Caller, String),
}

impl SaslExchange {
    /// `None` for an unknown mechanism.
    pub fn new(mechanism: &str) -> Option<SaslExchange> {
        Some(SaslExchange(match mechanism {
            "PLAIN" => ExchangeState::Plain,
            "OAUTHBEARER" => ExchangeState::Bearer,
            _ => ExchangeState::ScramFirst(
                ScramMechanism::ALL.into_iter().find(|it| it.as_str() == mechanism)?,
                None,
            ),
        }))
    }

    /// SCRAM-SHA-256 as in PostgreSQL, whose clients name their user before the exchange.
    pub fn scram_sha_256_of(user: &str) -> SaslExchange {
        SaslExchange(ExchangeState::ScramFirst(ScramMechanism::Sha256, Some(user.to_owned())))
    }

    /// Takes a message of the client.
    ///
    /// # Errors
    /// The login has failed, and the connection must end.
    pub async fn step(
        self,
        access: &Access,
        client: &ClientInfo,
        message: &[u8],
    ) -> Result<SaslStep, ApiError> {
        let message = str::from_utf8(message)
            .ok()
            .filter(|it| it.len() <= MESSAGE_BYTES_MAX)
            .unwrap_or_default();
        match self.0 {
            ExchangeState::Plain if let Some((user, password)) = parse_plain(message) => {
                return Ok(SaslStep::Done(
                    access.login_with_password(client, user, password.as_bytes()).await?,
                    String::new(),
                ));
            }
            ExchangeState::Bearer if let Some((wanted, token)) = parse_bearer(message) => {
                let caller = access.login_with_token(client, token).await?;
                // Kafka's clients name the subject of a JWT without the prefix of its principal.
                if wanted.is_none_or(|it| {
                    [format!("User:{it}"), format!("User:oidc:{it}")]
                        .iter()
                        .any(|it| it == caller.principal())
                        || oidc::subject_of(token) == Some(it)
                }) {
                    return Ok(SaslStep::Done(caller, String::new()));
                }
            }
            ExchangeState::ScramFirst(mechanism, user)
                if let Some(first) = ClientFirst::parse(message, user.as_deref()) =>
            {
                access.wait_for_rules().await?;
                let state = access.state();
                let found = state
                    .users()
                    .get(&first.user)
                    .and_then(|it| Some((it.generation, it.verifiers.get(&mechanism)?)));
                let fake = access.fake_verifier(&first.user, mechanism);
                let (verifier, generation) =
                    (found.map_or(fake, |it| it.1.clone()), found.map(|it| it.0));
                let nonce = BASE64_URL_SAFE_NO_PAD.encode(access.random_bytes::<24>());
                let mut challenge =
                    Box::new(ScramChallenge::new(&first, mechanism, verifier, &nonce));
                let user =
                    state.users().get(&first.user).filter(|_| mechanism == ScramMechanism::Sha256);
                challenge.normalised = user
                    .and_then(|it| it.verifiers.get(&ScramMechanism::NormalisedSha256))
                    .cloned();
                let answer = challenge.message.clone();
                return Ok(SaslStep::Continue(
                    SaslExchange(ExchangeState::ScramFinal {
                        challenge,
                        user: first.user,
                        generation,
                    }),
                    answer,
                ));
            }
            ExchangeState::ScramFinal { challenge, user, generation } => {
                access.wait_for_turn(client, &user).await?;
                let answer = challenge.verify(message);
                let caller =
                    access.end_attempt(client, &user, answer.as_ref().and(generation)).await?;
                return Ok(SaslStep::Done(caller, answer.unwrap_or_default()));
            }
            _ => {}
        }
        let error = unauthenticated(
            "the SASL message is malformed, needs channel binding, or names another user",
        );
        Err(access.refuse(client, None, error).await)
    }
}

/// The user and the password. Nobody may act as another user.
fn parse_plain(message: &str) -> Option<(&str, &str)> {
    let (wanted, rest) = message.split_once('\0')?;
    rest.split_once('\0').filter(|(user, password)| {
        (wanted.is_empty() || wanted == *user) && !password.contains('\0')
    })
}

/// The user that the client wants to be, and its token.
fn parse_bearer(message: &str) -> Option<(Option<String>, &str)> {
    let (header, pairs) = message.strip_suffix("\x01\x01")?.split_once(",\x01")?;
    let wanted = match header.strip_prefix("n,").or(header.strip_prefix("y,"))? {
        "" => None,
        wanted => Some(scram::unescape(wanted.strip_prefix("a=")?)?),
    };
    let (scheme, token) =
        pairs.split('\x01').find_map(|pair| pair.strip_prefix("auth="))?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then_some((wanted, token.trim()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_parsed() {
        assert_eq!(parse_plain("\0a\0b"), Some(("a", "b")));
        assert_eq!(parse_plain("a\0a\0b"), Some(("a", "b")));
        assert!(["admin\0a\0b", "\0a", "\0a\0b\0", ""].iter().all(|it| parse_plain(it).is_none()));
        assert_eq!(parse_bearer("n,,\x01auth=Bearer t\x01\x01"), Some((None, "t")));
        assert_eq!(
            parse_bearer("n,a=u,\x01host=h\x01auth=bearer t\x01\x01"),
            Some((Some("u".into()), "t"))
        );
        assert!(
            ["n,,\x01auth=Basic t\x01\x01", "n,,\x01auth=Bearer t", "\x01"]
                .iter()
                .all(|it| parse_bearer(it).is_none())
        );
    }

    proptest::proptest! {
        #[test]
        fn no_message_causes_a_panic(message in "(n,|y,|a=|=2C|=|,|\\x01|\\x00|auth=|Bearer |n=|r=|é){0,12}") {
            let _ = (parse_plain(&message), parse_bearer(&message), ClientFirst::parse(&message, None));
        }
    }
}
