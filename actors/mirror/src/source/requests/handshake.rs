//! The first requests of a connection: ApiVersions, SaslHandshake and SaslAuthenticate.

use super::{Parsed, ResponseBody, SourceRequest, check, check_with};
use crate::source::source_invalid;
use kafka_protocol::messages::{ApiVersionsRequest, SaslAuthenticateRequest, SaslHandshakeRequest};
use pyralog_model::ApiError;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

pub(crate) struct AskVersions;

impl SourceRequest for AskVersions {
    type Message = ApiVersionsRequest;
    type Answer = Result<BTreeMap<i16, RangeInclusive<i16>>, ApiError>;

    fn versions(&self) -> RangeInclusive<i16> {
        0..=0
    }

    fn message(&self, _: i16) -> ApiVersionsRequest {
        ApiVersionsRequest::default()
    }

    fn read(&self, body: &mut ResponseBody<'_>) -> Parsed<Self::Answer> {
        let (code, mut versions) = (body.reader.i16()?, BTreeMap::new());
        body.each(|body| {
            versions.insert(body.reader.i16()?, body.reader.i16()?..=body.reader.i16()?);
            Ok(())
        })?;
        Ok(check(code).map(|()| versions))
    }
}

/// Names the mechanism of the login.
pub(crate) struct AskHandshake(pub(crate) &'static str);

impl SourceRequest for AskHandshake {
    type Message = SaslHandshakeRequest;
    type Answer = Result<(), ApiError>;

    fn versions(&self) -> RangeInclusive<i16> {
        1..=1
    }

    fn message(&self, _: i16) -> SaslHandshakeRequest {
        SaslHandshakeRequest::default().with_mechanism(self.0.into())
    }

    fn read(&self, body: &mut ResponseBody<'_>) -> Parsed<Self::Answer> {
        let (code, mut offered) = (body.reader.i16()?, Vec::new());
        body.each(|body| body.text().map(|name| offered.push(name)))?;
        Ok(check_with(
            code,
            &format!(
                "it offers the logins {offered:?}; check security.protocol and sasl.mechanism"
            ),
        ))
    }
}

/// A message of the login. The answer is the broker's next one, and for how long the login holds.
pub(crate) struct AskLoginStep<'a>(pub(crate) &'a str);

impl SourceRequest for AskLoginStep<'_> {
    type Message = SaslAuthenticateRequest;
    type Answer = Result<(String, Option<Duration>), ApiError>;

    fn versions(&self) -> RangeInclusive<i16> {
        0..=1
    }

    fn message(&self, _: i16) -> SaslAuthenticateRequest {
        SaslAuthenticateRequest::default().with_auth_bytes(self.0.to_owned().into())
    }

    fn read(&self, body: &mut ResponseBody<'_>) -> Parsed<Self::Answer> {
        let checked = check_with(body.reader.i16()?, &body.text()?);
        let next =
            String::from_utf8_lossy(body.reader.nullable_bytes()?.unwrap_or_default()).into_owned();
        let lifetime_ms = if body.version >= 1 { body.reader.i64()? } else { 0 };
        Ok(checked
            .map(|()| (next, (lifetime_ms > 0).then(|| Duration::from_millis(lifetime_ms as u64))))
            .map_err(|error| source_invalid(format!("the login has failed: {error}"))))
    }
}
