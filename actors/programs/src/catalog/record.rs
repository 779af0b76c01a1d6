//! The records of `__programs`, version 1.
//!
//! ```text
//!   key NAME            ├───┼─────────┼────────┼────────┼───────────┼──────────────┤
//!                       │ 1 │ version │ latest │ start? │ replaced? │ rolled back? │
//!
//!   key NAME/VERSION    ├───┼───────┼──────┼──────┼───
//!                       │ 1 │ files │ name │ text │ …    the main file first
//! ```
//!
//! The first byte is the version of the format. The rest is postcard: numbers and lengths are
//! LEB128, a text is its length and its UTF-8, and `?` is the byte 0, or the byte 1 and the value.
//! A record without a value deletes its key. A deployment writes both records in one batch.

use super::ProgramEntry;
use pyralog_batuta::ProgramSource;
use pyralog_model::{ApiError, ErrorCode, from_postcard};
use serde::Serialize;
use serde::de::DeserializeOwned;

const FORMAT_VERSION: u8 = 1;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CatalogRecord {
    pub key: String,
    pub value: Option<Vec<u8>>,
}

impl CatalogRecord {
    pub fn entry(name: &str, entry: Option<&ProgramEntry>) -> CatalogRecord {
        CatalogRecord { key: name.to_owned(), value: entry.map(encode) }
    }

    pub fn sources(name: &str, version: u64, sources: Option<&[ProgramSource]>) -> CatalogRecord {
        let encode = |sources: &[ProgramSource]| {
            encode(&sources.iter().map(|file| (&file.name, &file.text)).collect::<Vec<_>>())
        };
        CatalogRecord { key: sources_key(name, version), value: sources.map(encode) }
    }
}

pub fn sources_key(name: &str, version: u64) -> String {
    format!("{name}/{version}")
}

pub fn decode_entry(value: &[u8]) -> Result<ProgramEntry, ApiError> {
    decode(value)
}

pub fn decode_sources(value: &[u8]) -> Result<Vec<ProgramSource>, ApiError> {
    let files: Vec<(String, String)> = decode(value)?;
    Ok(files.into_iter().map(|(name, text)| ProgramSource { name, text }).collect())
}

fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    postcard::to_vec(&(FORMAT_VERSION, value)).expect("numbers and texts can be encoded")
}

fn decode<T: DeserializeOwned>(value: &[u8]) -> Result<T, ApiError> {
    let Some((&FORMAT_VERSION, rest)) = value.split_first() else {
        let message = "a record of __programs has a newer format; upgrade this node";
        return Err(ApiError::new(ErrorCode::NotSupported, message));
    };
    from_postcard(rest).map_err(|error| {
        ApiError::new(
            ErrorCode::StorageCorrupt,
            format!("a record of __programs is invalid: {error}"),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fixtures_of_version_1_are_read_and_written() {
        let entry = ProgramEntry {
            version: 2,
            latest_version: 300,
            start: Some(7),
            replaced: None,
            rolled_back: Some("boom".to_owned()),
        };
        let stored = include_bytes!("../../fixtures/entry-v1.bin");
        assert_eq!(CatalogRecord::entry("shop", Some(&entry)).value.unwrap(), stored);
        assert_eq!(decode_entry(stored), Ok(entry));
        let sources = vec![ProgramSource { name: "shop.ba".into(), text: "(+ 1 2)".into() }];
        let stored = include_bytes!("../../fixtures/sources-v1.bin");
        let record = CatalogRecord::sources("shop", 2, Some(&sources));
        assert_eq!((record.key.as_str(), record.value.unwrap()), ("shop/2", stored.to_vec()));
        assert_eq!(decode_sources(stored), Ok(sources));
    }

    #[test]
    fn newer_and_truncated_records_are_refused() {
        assert_eq!(decode_entry(&[2, 1, 1, 0, 0, 0]).unwrap_err().code, ErrorCode::NotSupported);
        assert_eq!(decode_sources(&[1, 200, 1]).unwrap_err().code, ErrorCode::StorageCorrupt);
    }
}
