//! The text of strings and keywords. Short text is stored in the value itself.

use triomphe::Arc;

const SHORT_BYTES: usize = 14;

/// Text of at most 14 bytes. A string or a keyword has such text as [`LongText`] only with a namespace.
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
    /// Whether the text before the slash is the namespace of a keyword. Comparisons ignore this.
    pub(crate) has_namespace: bool,
}

impl LongText {
    pub(crate) fn new(text: impl Into<Box<str>>) -> Arc<LongText> {
        let text = text.into();
        Arc::new(LongText { characters: text.chars().count(), text, has_namespace: false })
    }

    pub(crate) fn with_namespace(text: &str) -> Arc<LongText> {
        Arc::new(LongText {
            characters: text.chars().count(),
            text: text.into(),
            has_namespace: true,
        })
    }

    #[inline]
    pub(crate) fn as_str(&self) -> &str {
        &self.text
    }

    pub(crate) fn characters(&self) -> usize {
        self.characters
    }
}

/// The namespace and the name in `namespace/name`. A text with several slashes has no namespace.
pub(crate) fn split_namespace(text: &str) -> Option<(&str, &str)> {
    text.split_once('/').filter(|(namespace, name)| {
        !namespace.is_empty() && !name.is_empty() && !name.contains('/')
    })
}
