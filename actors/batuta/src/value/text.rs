//! The text of strings and keywords. Short text is stored in the value itself.

use triomphe::Arc;

const SHORT_BYTES: usize = 14;

/// Text of at most 14 bytes. Such text is never stored as [`LongText`] in a string or a keyword.
#[derive(Clone, Copy)]
pub struct ShortText {
    /// Filled up with zeros.
    bytes: [u8; SHORT_BYTES],
    length: u8,
}

impl ShortText {
    #[inline]
    pub(crate) fn new(text: &str) -> Option<ShortText> {
        let mut bytes = [0; SHORT_BYTES];
        bytes.get_mut(..text.len())?.copy_from_slice(text.as_bytes());
        Some(ShortText { bytes, length: text.len() as u8 })
    }

    #[inline]
    pub(crate) fn as_str(&self) -> &str {
        str::from_utf8(&self.bytes[..usize::from(self.length)]).expect("it was copied from a str")
    }

    /// A number that sorts as the text does.
    #[inline]
    pub(crate) fn sort_key(&self) -> u128 {
        let mut key = [0; 16];
        key[..SHORT_BYTES].copy_from_slice(&self.bytes);
        key[SHORT_BYTES] = self.length;
        u128::from_be_bytes(key)
    }
}

/// Shared text that knows its number of characters.
pub struct LongText {
    text: Box<str>,
    characters: usize,
}

impl LongText {
    pub(crate) fn new(text: impl Into<Box<str>>) -> Arc<LongText> {
        let text = text.into();
        Arc::new(LongText { characters: text.chars().count(), text })
    }

    #[inline]
    pub(crate) fn as_str(&self) -> &str {
        &self.text
    }

    pub(crate) fn characters(&self) -> usize {
        self.characters
    }
}
