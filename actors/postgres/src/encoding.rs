//! The character set of a client. psql on Windows asks for that of its system.

use crate::error::{SqlError, SqlResult, UNTRANSLATABLE_CHARACTER};
use encoding_rs::{Encoding, UTF_8};
use std::borrow::Cow;

pub(crate) const ENCODINGS: &str =
    "UTF8, WIN866, WIN874, WIN1250 to WIN1258, LATIN2, LATIN9 and KOI8R";

/// An ASCII-compatible encoding: a byte below 128 is always an ASCII character.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ClientEncoding(&'static Encoding);

impl Default for ClientEncoding {
    fn default() -> ClientEncoding {
        ClientEncoding(UTF_8)
    }
}

impl ClientEncoding {
    /// Also returns the name as PostgreSQL writes it.
    pub(crate) fn named(name: &str) -> Option<(ClientEncoding, String)> {
        let name = name.to_ascii_uppercase().replace(|it: char| !it.is_ascii_alphanumeric(), "");
        let name = name.replace("WINDOWS", "WIN");
        let encoding = match name.as_str() {
            "UTF8" | "UNICODE" | "SQLASCII" => return Some((ClientEncoding(UTF_8), "UTF8".into())),
            "WIN866" => encoding_rs::IBM866,
            "LATIN2" => encoding_rs::ISO_8859_2,
            "LATIN9" => encoding_rs::ISO_8859_15,
            "KOI8R" => encoding_rs::KOI8_R,
            _ => Encoding::for_label(format!("windows-{}", name.strip_prefix("WIN")?).as_bytes())?,
        };
        encoding.is_single_byte().then_some((ClientEncoding(encoding), name))
    }

    /// Converts a text of the client to UTF-8. Invalid bytes stay as they are.
    pub(crate) fn decode(self, text: &[u8]) -> Cow<'_, [u8]> {
        match self.0.decode_without_bom_handling_and_without_replacement(text) {
            Some(Cow::Owned(text)) => Cow::Owned(text.into()),
            _ => Cow::Borrowed(text),
        }
    }

    /// Converts the statement in the body of a Query or a Parse.
    pub(crate) fn decode_statement(self, tag: u8, body: &[u8]) -> Cow<'_, [u8]> {
        if self.0 == UTF_8 {
            return Cow::Borrowed(body);
        }
        let mut parts = body.splitn(3, |byte| *byte == 0);
        match (tag, parts.next(), parts.next(), parts.next()) {
            (b'Q', ..) => self.decode(body),
            (b'P', Some(name), Some(sql), Some(types)) => {
                [name, &self.decode(sql), types].join(&0).into()
            }
            _ => Cow::Borrowed(body),
        }
    }

    /// Converts the text from `start` on. A character that the client lacks becomes `&#…;`.
    pub(crate) fn encode(self, out: &mut Vec<u8>, start: usize) {
        if self.0 != UTF_8 && !out[start..].is_ascii() {
            let text = out.split_off(start);
            out.extend(&*self.0.encode(&String::from_utf8_lossy(&text)).0);
        }
    }

    /// Fails if `encode` would replace a character.
    pub(crate) fn check<'a>(self, mut texts: impl Iterator<Item = &'a str>) -> SqlResult<()> {
        if self.0 != UTF_8 && texts.any(|text| self.0.encode(text).2) {
            let name = self.0.name();
            let message =
                format!("a text has a character that {name} lacks; set client_encoding to UTF8");
            return Err(SqlError::new(UNTRANSLATABLE_CHARACTER, message));
        }
        Ok(())
    }
}
