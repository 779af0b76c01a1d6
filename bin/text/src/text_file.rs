//! Reads text files in UTF-8, or in the encoding of their byte-order mark. Notepad adds a
//! byte-order mark, and PowerShell redirects output as UTF-16.
//!

use encoding_rs::Encoding;
use std::io;
use std::path::Path;

/// Reads a text file.
///
/// # Errors
/// Fails if the file cannot be read or decoded.
pub fn read_text(path: &Path) -> io::Result<String> {
    decode_text(std::fs::read(path)?)
}

/// Decodes text and removes its byte-order mark.
///
/// # Errors
/// Fails if the bytes are not valid text.
pub fn decode_text(bytes: Vec<u8>) -> io::Result<String> {
    let invalid = |encoding: &str| {
        io::Error::new(io::ErrorKind::InvalidData, format!("the text is not valid {encoding}"))
    };
    match Encoding::for_bom(&bytes) {
        None => String::from_utf8(bytes).map_err(|_| invalid("UTF-8")),
        Some((encoding, mark)) => {
            let text = encoding.decode_without_bom_handling_and_without_replacement(&bytes[mark..]);
            text.map(|text| text.into_owned()).ok_or_else(|| invalid(encoding.name()))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn byte_order_marks_are_removed() {
        let utf16: Vec<u8> = "\u{feff}Zoë".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [utf16.clone(), "\u{feff}Zoë".into(), "Zoë".into()] {
            assert_eq!(decode_text(bytes).unwrap(), "Zoë");
        }
        assert!(decode_text(b"Zo\xeb".to_vec()).unwrap_err().to_string().contains("UTF-8"));
        assert!(decode_text(utf16[..5].to_vec()).unwrap_err().to_string().contains("UTF-16"));
    }
}
