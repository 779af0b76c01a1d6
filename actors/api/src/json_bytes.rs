//! Bytes in JSON. They are a string if they are UTF-8, else base64.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// A key, a value, or the value of a header.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    untagged,
    expecting = "expected a text, null or {\"base64\": …}; a JSON document is written as a text, \
                 such as \"{\\\"a\\\":1}\""
)]
pub enum JsonBytes {
    /// UTF-8.
    Utf8(String),
    /// Other bytes: `{"base64": "…"}`.
    Base64 {
        /// The standard alphabet, with padding.
        base64: String,
    },
}

/// The text is not valid base64.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("not base64 with the standard alphabet and padding: {0}")]
pub struct Base64Error(String);

impl JsonBytes {
    /// Encodes `bytes`.
    pub fn from_bytes(bytes: &[u8]) -> JsonBytes {
        match std::str::from_utf8(bytes) {
            Ok(text) => JsonBytes::Utf8(text.to_owned()),
            Err(_) => JsonBytes::Base64 { base64: STANDARD.encode(bytes) },
        }
    }

    /// Decodes the bytes.
    pub fn into_bytes(self) -> Result<Vec<u8>, Base64Error> {
        match self {
            JsonBytes::Utf8(text) => Ok(text.into_bytes()),
            JsonBytes::Base64 { base64 } => {
                STANDARD.decode(base64).map_err(|error| Base64Error(error.to_string()))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_decoded_as_they_were_encoded() {
        for bytes in [&b"plain"[..], b"", &[0xff, 0x00, 0xfe], "ä\n\u{0}".as_bytes()] {
            let json = serde_json::to_string(&JsonBytes::from_bytes(bytes)).unwrap();
            let text: JsonBytes = serde_json::from_str(&json).unwrap();
            assert_eq!(text.into_bytes().unwrap(), bytes, "{json}");
        }
        assert!(JsonBytes::Base64 { base64: "?".into() }.into_bytes().is_err());
        let error = serde_json::from_str::<JsonBytes>("{\"a\":1}").unwrap_err().to_string();
        assert!(error.contains(r#"written as a text, such as "{\"a\":1}""#), "{error}");
    }
}
