//! Encoded messages and replies.

use crate::{LOST_NULL, ambiguous_nulls, cbor};
use postcard::SerializerError;
use pyralog_directory::FeatureLevel;
use pyralog_model::{ApiError, ErrorCode, take_postcard};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::any::type_name;

/// The longest encoded message or reply. It fits into one call of a link.
pub const MESSAGE_BYTES_MAX: usize = 1_000_000;

/// A node can decode [`BodyFormat::Cbor`] if it supports this level.
pub const CBOR_LEVEL: FeatureLevel = FeatureLevel(8);

/// The encoding of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum BodyFormat {
    /// Compact and fast, but not self-describing. Both sides must have the same type.
    Postcard,
    /// For HTTP, and for callers whose types differ from those of the actor.
    Json,
    /// The default between Rust types. It has the names of fields like JSON, but also exact floats
    /// and any keys of maps.
    Cbor,
}

/// An encoded message or reply.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Envelope {
    /// The encoding of `body`.
    pub format: BodyFormat,
    /// The encoded value.
    #[serde(with = "byte_string")]
    pub body: Vec<u8>,
}

impl Envelope {
    /// Encodes a value.
    ///
    /// # Errors
    /// `message-invalid` if the format cannot represent the value, or if the result is longer than
    /// [`MESSAGE_BYTES_MAX`].
    pub fn encode<T: Serialize + ?Sized>(
        format: BodyFormat,
        value: &T,
    ) -> Result<Envelope, ApiError> {
        let body = match format {
            BodyFormat::Postcard => postcard::to_vec(value).map_err(|error| match error {
 SerializerError::SeqLengthUnknown => "postcard needs the length of each list and map, so `#[serde(flatten)]` needs JSON".to_owned(),
 _ => "its implementation of `Serialize` has failed".to_owned(),
}),
            BodyFormat::Json => serde_json::to_vec(value).map_err(|error| error.to_string()),
            BodyFormat::Cbor => cbor::encode(value),
        };
        let body = body.map_err(|cause| {
            invalid(format!("a {} cannot be encoded: {cause}", short_name(type_name::<T>())))
        })?;
        let envelope = Envelope { format, body };
        envelope.check_size()?;
        Ok(envelope)
    }

    /// Encodes a value as JSON for a receiver that does not take the format which the sender has `chosen`.
    ///
    /// # Errors
    /// As `encode`, and if JSON was not chosen and would turn a part of the value into null.
    pub fn encode_json_instead<T: Serialize + ?Sized>(
        chosen: BodyFormat,
        value: &T,
    ) -> Result<Envelope, ApiError> {
        if chosen != BodyFormat::Json && ambiguous_nulls(BodyFormat::Json, value) > 0 {
            let name = short_name(type_name::<T>());
            return Err(invalid(format!(
                "a {name} is sent as JSON, because the actor has other types or a node runs an earlier release, and \
                 {LOST_NULL}. `.postcard()` on the handle keeps the value for equal types, and `.json()` sends null"
            )));
        }
        Envelope::encode(BodyFormat::Json, value)
    }

    /// Like `encode`, and refuses a reply of which JSON would turn a part into null. The error says that the actor has run.
    pub(crate) fn encode_reply<T: Serialize>(
        format: BodyFormat,
        value: &T,
    ) -> Result<Envelope, ApiError> {
        let encoded = match format == BodyFormat::Json && ambiguous_nulls(format, value) > 0 {
            true => Err(LOST_NULL.to_owned()),
            false => Envelope::encode(format, value).map_err(|error| error.message),
        };
        encoded.map_err(|cause| {
            invalid(format!(
                "the actor has handled the message, but its reply cannot be sent: {cause}"
            ))
        })
    }

    /// Decodes the value.
    ///
    /// # Errors
    /// `message-invalid` if the body is not exactly one value of this type.
    pub fn decode<T: DeserializeOwned>(&self) -> Result<T, ApiError> {
        self.decode_as("the message")
    }

    /// Like `decode`. The error says that the actor has run.
    pub fn decode_reply<T: DeserializeOwned>(&self) -> Result<T, ApiError> {
        self.decode_as("the actor has handled the message, but its reply")
    }

    fn decode_as<T: DeserializeOwned>(&self, subject: &str) -> Result<T, ApiError> {
        let value = match self.format {
            BodyFormat::Postcard => match take_postcard(&self.body) {
                Ok((value, [])) => Ok(value),
                Ok((_, rest)) => {
                    Err(format!("{} bytes are left over; {POSTCARD_HELP}", rest.len()))
                }
                Err(error) => Err(format!("{error}; {POSTCARD_HELP}")),
            },
            BodyFormat::Json => {
                serde_json::from_slice(&self.body).map_err(|error| error.to_string())
            }
            BodyFormat::Cbor => cbor::decode(&self.body),
        };
        value.map_err(|cause| {
            invalid(format!("{subject} is not a {}: {cause}", short_name(type_name::<T>())))
        })
    }

    pub(crate) fn check_size(&self) -> Result<(), ApiError> {
        match self.body.len() {
            0..=MESSAGE_BYTES_MAX => Ok(()),
            bytes => Err(invalid(format!(
                "a message or reply may have {MESSAGE_BYTES_MAX} bytes, and this one has {bytes}; \
                 append large data to a log and send its offset"
            ))),
        }
    }
}

const POSTCARD_HELP: &str =
    "use the same type on both sides, or remove `.postcard()` from the handle";

fn invalid(message: String) -> ApiError {
    ApiError::new(ErrorCode::MessageInvalid, message)
}

/// The types of an actor's messages and replies without module paths, such as
/// `Transfer -> Result<i64, String>`.
///
/// Postcard would decode a `u32` as a different `i32` without an error. So a caller uses postcard
/// or CBOR only if the actor has the caller's signature, and JSON otherwise.
pub fn signature<Q, A>() -> String {
    format!("{} -> {}", short_name(type_name::<Q>()), short_name(type_name::<A>()))
}

/// Removes the module paths from the name of a type.
fn short_name(name: &str) -> String {
    let mut parts: Vec<&str> = name.split("::").collect();
    let last = parts.pop().unwrap_or_default();
    let is_in_identifier = |c: char| c.is_alphanumeric() || c == '_';
    parts.iter().map(|part| part.trim_end_matches(is_in_identifier)).chain([last]).collect()
}

/// Copies a body at once. serde would treat it as a sequence of single bytes.
mod byte_string {
    use serde::{Deserialize, Deserializer, Serializer};

    pub fn serialize<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(bytes)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
        <&[u8]>::deserialize(deserializer).map(<[u8]>::to_vec)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[test]
    fn signatures_have_no_module_paths() {
        assert_eq!(signature::<String, Result<i64, String>>(), "String -> Result<i64, String>");
        assert_eq!(
            signature::<(Envelope, Vec<u8>), BTreeMap<String, ()>>(),
            "(Envelope, Vec<u8>) -> BTreeMap<String, ()>"
        );
    }

    /// Without the feature `float_roundtrip`, serde_json changes the last digit of this number.
    #[test]
    fn json_keeps_every_digit_of_a_float() {
        let number = 51.248_178_375_505_404_f64;
        let copy = Envelope::encode(BodyFormat::Json, &number).unwrap().decode::<f64>();
        assert_eq!(copy.unwrap().to_bits(), number.to_bits());
    }

    #[test]
    fn a_body_of_another_type_is_refused_with_the_cause() {
        let pair = Envelope::encode(BodyFormat::Postcard, &(1_u8, 2_u8)).unwrap();
        let error = pair.decode::<u8>().unwrap_err();
        assert_eq!(error.code, ErrorCode::MessageInvalid);
        assert!(error.message.contains("not a u8: 1 bytes are left over"), "{error}");
        let text = Envelope::encode(BodyFormat::Json, "seven").unwrap();
        assert!(text.decode::<u64>().unwrap_err().message.contains("expected u64"));
    }

    #[test]
    fn a_value_that_postcard_cannot_encode_is_refused_with_the_cause() {
        #[derive(Serialize)]
        struct Flattened {
            #[serde(flatten)]
            fields: std::collections::BTreeMap<String, u8>,
        }
        let value = Flattened { fields: [("a".to_owned(), 1)].into() };
        let error = Envelope::encode(BodyFormat::Postcard, &value).unwrap_err();
        assert!(error.to_string().contains("`#[serde(flatten)]` needs JSON"), "{error}");
        Envelope::encode(BodyFormat::Json, &value).unwrap();
    }

    #[test]
    fn cbor_keeps_a_value_exactly_or_refuses_it() {
        // serde_json reads the first float as its neighbour.
        let floats = vec![Some(0.945_270_695_553_922_3_f64), Some(f64::INFINITY), None];
        let value = (floats, BTreeMap::from([((1_u8, 2_u8), u128::MAX)]), Some([None::<u8>]));
        assert_eq!(Envelope::encode(BodyFormat::Cbor, &value).unwrap().decode(), Ok(value));
        let nested = Envelope::encode(BodyFormat::Cbor, &[Ok::<_, ()>(Some(None::<u8>))]);
        assert!(nested.unwrap_err().message.contains("would arrive as `None`"));
        Envelope::encode(BodyFormat::Cbor, &BTreeMap::from([(1, Some(()))])).unwrap_err();
    }

    #[test]
    fn a_body_over_the_limit_is_refused() {
        let encode = |bytes| Envelope::encode(BodyFormat::Json, &"x".repeat(bytes));
        assert!(encode(MESSAGE_BYTES_MAX - 2).is_ok());
        assert!(encode(MESSAGE_BYTES_MAX - 1).unwrap_err().message.contains("has 1000001"));
    }
}
