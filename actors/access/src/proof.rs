//! What a caller has logged in with, and when that login ends.

use crate::Access;
use crate::login::unauthenticated;
use pyralog_directory::{AccessState, FeatureLevel};
use pyralog_model::ApiError;
use pyralog_trust::{CertificateFacts, LoginToken};
use std::sync::atomic::{AtomicI64, Ordering};

/// A token names all logins before it, so their number needs a limit.
const IDS_MAX: usize = 64;

/// The default never ends.
#[derive(Default)]
pub(crate) struct LoginProof {
    /// `User:SUBJECT` if the login began with a certificate.
    pub(crate) subject: Option<String>,
    /// The generation of the user's password, or 0.
    pub(crate) generation: u64,
    pub(crate) expires_ms: Option<i64>,
    /// The caller has set up work earlier, or on another node. That node has decided whether it needs a login.
    pub(crate) is_stored: bool,
    /// As in [`LoginToken::ids`].
    ids: Vec<u64>,
    /// A token of the cluster, and the last second in which the cookie has accepted it.
    token: Option<(String, AtomicI64)>,
}

impl LoginProof {
    pub(crate) fn of_password(generation: u64) -> LoginProof {
        LoginProof { generation, ..LoginProof::default() }
    }

    pub(crate) fn of_certificate(certificate: &CertificateFacts) -> LoginProof {
        LoginProof {
            subject: Some(format!("User:{}", certificate.subject)),
            expires_ms: Some(certificate.expires_ms),
            ids: vec![certificate.id],
            ..LoginProof::default()
        }
    }

    pub(crate) fn of_token(token: &LoginToken, text: &str, now_ms: i64) -> LoginProof {
        LoginProof {
            subject: token.subject.as_ref().map(|it| format!("User:{it}")),
            generation: token.generation,
            expires_ms: Some(token.expires_ms),
            is_stored: false,
            ids: token.ids.clone(),
            token: text
                .starts_with(LoginToken::PREFIX)
                .then(|| (text.to_owned(), AtomicI64::new(now_ms / 1_000))),
        }
    }

    /// Why the login of this principal has ended.
    pub(crate) fn end(
        &self,
        access: &Access,
        state: &AccessState,
        principal: &str,
    ) -> Option<&'static str> {
        let user = || state.users().get(principal.strip_prefix("User:")?);
        if self.generation != 0
            && user().is_none_or(|user| {
                user.generation != self.generation
                    && access.generation_in_tokens(user.generation) != self.generation
            })
        {
            Some("the user was deleted, or has another password now")
        } else if self.expires_ms.is_some_and(|end| end <= access.now_ms()) {
            Some("the token or certificate has expired")
        } else if self.ids.iter().any(|id| access.is_revoked(*id)) {
            Some("the token or certificate was revoked")
        } else {
            self.has_old_cookie(access).then_some("the cluster has another cookie now")
        }
    }

    fn has_old_cookie(&self, access: &Access) -> bool {
        let Some((text, accepted_s)) = &self.token else { return false };
        let second = access.now_ms() / 1_000;
        let is_accepted = accepted_s.load(Ordering::Relaxed) == second
            || LoginToken::verify(text, &access.cookie()).is_some();
        if is_accepted {
            accepted_s.store(second, Ordering::Relaxed);
        }
        !is_accepted
    }

    /// The ids for a token that this login requests. Earlier releases refuse a token that has any.
    pub(crate) fn ids_of_next_token(&self, access: &Access) -> Result<Vec<u64>, ApiError> {
        if !access.supports(FeatureLevel::REVOCATIONS) {
            return Ok(Vec::new());
        } else if self.ids.len() >= IDS_MAX {
            return Err(unauthenticated(
                "this token ends a chain of 64 tokens; log in without a token",
            ));
        }
        let own = u64::from_be_bytes(access.random_bytes());
        Ok([&self.ids[..], &[own]].concat())
    }
}
