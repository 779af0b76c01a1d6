//! Decoding with postcard. Its own errors only name their variant, and these describe the cause.

use postcard::{DecodeError, DeserializerError, UnexpectedEnd};
use serde::Deserialize;
use std::convert::Infallible;
use thiserror::Error;

/// Decodes the value at the start of the bytes, and ignores the rest.
///
/// # Errors
/// The bytes begin with no such value.
pub fn from_postcard<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, Malformed> {
    postcard::from_bytes(bytes).map_err(Malformed::of)
}

/// Like [`from_postcard`], but also returns the rest.
///
/// # Errors
/// The bytes begin with no such value.
pub fn take_postcard<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<(T, &'a [u8]), Malformed> {
    postcard::take_from_bytes(bytes).map_err(Malformed::of)
}

/// The bytes are not the postcard encoding of a value of the expected type.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum Malformed {
    /// The value needs more bytes.
    #[error("the data ends too early")]
    EndsEarly,
    /// The type has refused a value. A later release may have written it.
    #[error("a variant is unknown, or a value is not allowed")]
    UnknownValue,
    /// The bytes break the rules of postcard.
    #[error("a number, a flag or a text has an invalid encoding")]
    InvalidEncoding,
    /// The type needs a format that describes itself, as `serde_json::Value` does.
    #[error("postcard cannot decode this type")]
    UnsupportedType,
}

impl Malformed {
    fn of(error: DeserializerError<UnexpectedEnd, Infallible>) -> Malformed {
        match error {
            DeserializerError::Decode(DecodeError::Pop(_)) => Malformed::EndsEarly,
            DeserializerError::Custom(_) => Malformed::UnknownValue,
            DeserializerError::UnsupportedDeserAny
            | DeserializerError::UnsupportedDeserIdent
            | DeserializerError::UnsupportedDeserIgnoredAny => Malformed::UnsupportedType,
            _ => Malformed::InvalidEncoding,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::de::{DeserializeOwned, IgnoredAny};

    fn cause<T: DeserializeOwned>(bytes: &[u8]) -> Option<Malformed> {
        from_postcard::<T>(bytes).err()
    }

    #[test]
    fn each_error_of_postcard_has_its_cause() {
        assert_eq!(cause::<String>(&[2, b'a']), Some(Malformed::EndsEarly));
        assert_eq!(cause::<Result<u8, u8>>(&[2, 0]), Some(Malformed::UnknownValue));
        assert_eq!(cause::<String>(&[1, 0xff]), Some(Malformed::InvalidEncoding));
        assert_eq!(cause::<IgnoredAny>(&[0]), Some(Malformed::UnsupportedType));
    }
}
