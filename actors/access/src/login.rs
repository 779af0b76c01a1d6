//! Logins with a password, a token or a certificate.

use crate::access::lock;
use crate::audit::{AuditEvent, AuditOutcome};
use crate::login_limit::FAILURE_DELAY;
use crate::proof::LoginProof;
use crate::{Access, Caller, ClientInfo, scram};
use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use pyralog_directory::{FeatureLevel, ScramMechanism, ScramVerifier, UserEntry};
use pyralog_model::{ADMIN, ANONYMOUS, AccessRule, ApiError, ErrorCode};
use pyralog_trust::LoginToken;
use std::collections::{BTreeMap, HashSet};
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex};
use tokio::time::sleep;

const PASSWORD_BYTES: RangeInclusive<usize> = 8..=1_024;
const CACHED_PASSWORDS_MAX: usize = 20_000;

/// Keyed hashes of the passwords that were right. HTTP clients send theirs with each request.
#[derive(Default)]
pub(crate) struct PasswordCache(Mutex<HashSet<Vec<u8>>>);

/// The same error for an unknown user and a wrong password.
pub(crate) fn wrong_password() -> ApiError {
    unauthenticated("the user or the password is wrong")
}

pub(crate) fn invalid_token(cause: &str) -> ApiError {
    unauthenticated(format!("the token is invalid: {cause}"))
}

pub(crate) fn unauthenticated(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::Unauthenticated, message)
}

impl Access {
    /// The caller of a client that has sent no password and no token: the user of its certificate, or
    /// `ANONYMOUS` if the node is not secure.
    ///
    /// # Errors
    /// `unauthenticated`; `unavailable` while the node starts.
    pub async fn login_without_credentials(&self, client: &ClientInfo) -> Result<Caller, ApiError> {
        let Some(certificate) = &client.certificate else {
            self.check_accepts_anonymous()?;
            return Ok(self.caller(
                format!("User:{ANONYMOUS}"),
                LoginProof::default(),
                Some(client),
            ));
        };
        let is_usable = |name: &&str| {
            // A name with `CN=` would get the rules of the certificate that has this subject.
            is_plain_name(name)
                && !name.contains(':')
                && !name.contains("CN=")
                && ![ADMIN, ANONYMOUS].contains(name)
        };
        let name = certificate.common_name.as_deref().filter(is_usable).ok_or_else(|| {
            self.audit_failure(client, None);
            unauthenticated("the certificate needs one common name, without ':', '*' and 'CN=', and not admin or ANONYMOUS")
        })?;
        self.wait_for_rules().await?;
        self.accept(client, name, LoginProof::of_certificate(certificate))
            .inspect_err(|_| self.audit_failure(client, Some(name)))
    }

    /// Logs in with a token of the cluster, or with a JWT.
    ///
    /// # Errors
    /// `unauthenticated`; `tls-required`; `unavailable` while the node starts, except for `admin`.
    pub async fn login_with_token(
        &self,
        client: &ClientInfo,
        text: &str,
    ) -> Result<Caller, ApiError> {
        client.check_is_private()?;
        let token = match self.verify_token(text, self.now_ms()).await {
            Ok(token) => token,
            Err(error) => return Err(self.refuse(client, None, error).await),
        };
        match token.user == ADMIN {
            true => self.wait_once_for_rules().await,
            false => self.wait_for_rules().await?,
        }
        match self.accept(client, &token.user, LoginProof::of_token(&token, text, self.now_ms())) {
            Ok(caller) => Ok(caller),
            Err(error) => Err(self.refuse(client, Some(&token.user), error).await),
        }
    }

    /// Checks who has signed a token. It may have ended.
    pub(crate) async fn verify_token(
        &self,
        text: &str,
        now_ms: i64,
    ) -> Result<LoginToken, ApiError> {
        match &self.0.settings.oidc {
            // The box keeps the futures of all other logins small.
            Some(oidc) if !text.starts_with(LoginToken::PREFIX) => {
                Box::pin(oidc.verify(text, now_ms)).await
            }
            _ => LoginToken::verify(text, &self.cookie()).ok_or_else(|| {
                invalid_token("this cluster has not issued it, or has another cookie now")
            }),
        }
    }

    /// Logs in with a password in plain text.
    ///
    /// # Errors
    /// `unauthenticated`; `tls-required`; `overloaded` after many failures of the address; `unavailable`
    /// while the node starts.
    pub async fn login_with_password(
        &self,
        client: &ClientInfo,
        user: &str,
        password: &[u8],
    ) -> Result<Caller, ApiError> {
        client.check_is_private()?;
        self.wait_for_rules().await?;
        self.wait_for_turn(client, user).await?;
        let entry = self.state().users().get(user).cloned();
        let is_right = self.is_password(user, entry.as_ref(), password).await;
        self.end_attempt(client, user, entry.filter(|_| is_right).map(|it| it.generation)).await
    }

    async fn is_password(&self, user: &str, entry: Option<&UserEntry>, password: &[u8]) -> bool {
        let generation = entry.map_or(0, |entry| entry.generation).to_be_bytes();
        let key = self.cookie().derive(&[b"pyralog password cache"]);
        let hash = digest(
            &SHA256,
            &[&key[..], &generation, &user.len().to_be_bytes(), user.as_bytes(), password].concat(),
        );
        if lock(&self.0.passwords.0).contains(hash.as_ref()) {
            return true;
        }
        // An unknown user takes as long as a known one.
        let fakes = || ScramMechanism::ALL.map(|it| (it, self.fake_verifier(user, it))).into();
        let (verifiers, password) =
            (entry.map_or_else(fakes, |entry| entry.verifiers.clone()), password.to_vec());
        let matches = move || {
            verifiers
                .iter()
                .any(|(mechanism, verifier)| scram::is_password(*mechanism, verifier, &password))
        };
        let is_right = self.hash(matches).await && entry.is_some();
        if is_right {
            let mut cache = lock(&self.0.passwords.0);
            if cache.len() >= CACHED_PASSWORDS_MAX {
                cache.clear();
            }
            cache.insert(hash.as_ref().to_vec());
        }
        is_right
    }

    /// PBKDF2 takes milliseconds, so it runs on no thread that commits records.
    async fn hash<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        let permit = Arc::clone(&self.0.hashes).acquire_owned().await;
        let hashed = tokio::task::spawn_blocking(move || (work(), permit).0).await;
        hashed.expect("hashing does not panic, and a runtime that stops polls no task")
    }

    /// The verifier of a user who does not exist. Its salt is the same each time and on each node, as a real one.
    pub(crate) fn fake_verifier(&self, user: &str, mechanism: ScramMechanism) -> ScramVerifier {
        let name = digest(&SHA256, user.as_bytes());
        let salt = self.cookie().derive(&[b"pyralog salt", name.as_ref()]).to_vec();
        let key = vec![0; mechanism.key_bytes()];
        ScramVerifier {
            salt,
            iterations: scram::ITERATIONS,
            stored_key: key.clone(),
            server_key: key,
        }
    }

    /// A password of 144 random bits. It needs no quotes in a shell or a file of settings.
    pub fn random_password(&self) -> String {
        BASE64_URL_SAFE_NO_PAD.encode(self.random_bytes::<18>()).replace('-', ".")
    }

    pub(crate) fn random_bytes<const N: usize>(&self) -> [u8; N] {
        let mut bytes = [0; N];
        self.0.entropy.fill(&mut bytes);
        bytes
    }

    /// The verifiers of a new password, for both mechanisms. Their common salt shows that they belong together.
    ///
    /// # Errors
    /// `request-invalid` if the password is too short or too long.
    pub async fn verifiers_of(
        &self,
        password: String,
    ) -> Result<BTreeMap<ScramMechanism, ScramVerifier>, ApiError> {
        if !PASSWORD_BYTES.contains(&password.len()) || password.contains(char::is_control) {
            let message = "a password has 8 to 1,024 bytes, and no control characters";
            return Err(ApiError::new(ErrorCode::RequestInvalid, message));
        }
        let salt = self.random_bytes::<32>();
        let normalised = stringprep::saslprep(&password).ok().map(String::from);
        let normalised = normalised.filter(|it| {
            *it != password && !it.is_empty() && self.supports(FeatureLevel::NORMALISED_PASSWORDS)
        });
        let forms = ScramMechanism::ALL.map(|it| (it, password.clone()));
        let forms =
            forms.into_iter().chain(normalised.map(|it| (ScramMechanism::NormalisedSha256, it)));
        let verifier = move |(mechanism, form): (_, String)| {
            (mechanism, scram::verifier_of(mechanism, form.as_bytes(), &salt, scram::ITERATIONS))
        };
        Ok(self.hash(move || forms.map(verifier).collect()).await)
    }

    pub(crate) async fn wait_for_turn(
        &self,
        client: &ClientInfo,
        user: &str,
    ) -> Result<(), ApiError> {
        match self.0.login_limit.take_turn(client.address, user, self.0.clock.monotonic()) {
            Some(wait) if wait.is_zero() => Ok(()),
            Some(wait) => {
                sleep(wait).await;
                Ok(())
            }
            None => {
                let message =
                    "too many logins from this address have failed; try again in a few seconds";
                Err(self.refuse(client, None, ApiError::new(ErrorCode::Overloaded, message)).await)
            }
        }
    }

    /// Ends an attempt that has had its turn. `generation` is that of the password, if it was right.
    pub(crate) async fn end_attempt(
        &self,
        client: &ClientInfo,
        user: &str,
        generation: Option<u64>,
    ) -> Result<Caller, ApiError> {
        if let Some(generation) = generation {
            self.0.login_limit.give_back(client.address, user, self.0.clock.monotonic());
            return self.accept(client, user, LoginProof::of_password(generation));
        }
        // An unknown name may be a password in the wrong field, and must not reach the audit log.
        let is_known = self.state().users().contains_key(user);
        Err(self.refuse(client, is_known.then_some(user), wrong_password()).await)
    }

    fn accept(
        &self,
        client: &ClientInfo,
        user: &str,
        proof: LoginProof,
    ) -> Result<Caller, ApiError> {
        let caller = self.caller(format!("User:{user}"), proof, Some(client));
        caller.check_login()?;
        caller.record_login();
        Ok(caller)
    }

    /// Records a failed login, and delays its answer.
    pub(crate) async fn refuse(
        &self,
        client: &ClientInfo,
        user: Option<&str>,
        error: ApiError,
    ) -> ApiError {
        self.audit_failure(client, user);
        sleep(FAILURE_DELAY).await;
        error
    }

    fn audit_failure(&self, client: &ClientInfo, user: Option<&str>) {
        let principal = user.map(|user| format!("User:{user}")).unwrap_or_default();
        self.audit(AuditEvent::new(
            &principal,
            Some(client.address),
            client.protocol,
            "login",
            "",
            AuditOutcome::Denied,
        ));
    }
}

/// True if a rule can name exactly this user.
pub(crate) fn is_plain_name(name: &str) -> bool {
    (1..=AccessRule::PRINCIPAL_BYTES_MAX).contains(&name.len())
        && !name.contains(|c: char| c.is_control() || c == '*')
}
