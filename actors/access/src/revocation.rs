//! Finds the id and the end of a token or a certificate that is to be revoked.

use crate::Access;
use pyralog_directory::Revocation;
use pyralog_model::{AccessRule, ApiError, ErrorCode};
use pyralog_trust::CertificateFacts;

/// No token of the cluster lasts this long.
const TOKEN_MS_MAX: i64 = 367 * 86_400_000;
const ID_DIGITS: usize = 16;

impl Access {
    /// `text` is a token, the id of a token, a JWT, or a certificate in PEM.
    ///
    /// # Errors
    /// `request-invalid` if its revocation would end no login.
    pub async fn revocation_of(&self, text: &str) -> Result<(u64, Revocation), ApiError> {
        let (text, revoked_ms) = (text.trim(), self.now_ms());
        let invalid = |message: &str| ApiError::new(ErrorCode::RequestInvalid, message);
        let (id, mut description, expires_ms) = if let (ID_DIGITS, Ok(id)) =
            (text.len(), u64::from_str_radix(text, 16))
        {
            (id, "token".to_owned(), revoked_ms + TOKEN_MS_MAX)
        } else if text.contains("-----BEGIN") {
            let facts = CertificateFacts::read_pem(text)
                .ok_or_else(|| invalid("the text has no certificate in PEM, or a damaged one"))?;
            if facts.is_authority {
                return Err(invalid(
                    "the first certificate is that of an authority; give that of the client, or change tls_client_ca_file",
                ));
            }
            (facts.id, format!("certificate of {}", facts.subject), facts.expires_ms)
        } else {
            // A JWT can be revoked before it is valid.
            let token =
                self.verify_token(text, i64::MAX).await.map_err(|error| match error.code {
                    ErrorCode::Unauthenticated => invalid(&error.message),
                    _ => error,
                })?;
            let id = token.ids.last().ok_or_else(|| invalid("the token has no id"))?;
            (*id, format!("token of {}", token.user), token.expires_ms)
        };
        description.truncate(description.floor_char_boundary(AccessRule::PRINCIPAL_BYTES_MAX));
        Ok((id, Revocation { description, revoked_ms, expires_ms }))
    }
}
