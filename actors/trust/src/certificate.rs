//! Reads the fields of an X.509 certificate that a node needs. rustls verifies certificates, but shows no fields.

mod subject;

pub use subject::{is_misspelled_subject, subjects_meant_by};

use crate::credential_id;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

const VERSION_TAG: u8 = 0xa0;
const EXTENSIONS_TAG: u8 = 0xa3;
const BOOLEAN_TAG: u8 = 1;
const UTC_TIME_TAG: u8 = 0x17;
/// UTF8String, PrintableString, TeletexString and IA5String.
const TEXT_TAGS: [u8; 4] = [0x0c, 0x13, 0x14, 0x16];
/// The object identifier 2.5.4.3.
const COMMON_NAME: &[u8] = &[0x55, 4, 3];
/// The object identifier 2.5.29.19.
const BASIC_CONSTRAINTS: &[u8] = &[0x55, 29, 19];

/// What a certificate says.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateFacts {
    /// The common name of its subject, if it has exactly one.
    pub common_name: Option<String>,
    /// Its whole subject as Kafka names it, such as `CN=shop,O=Acme`.
    pub subject: String,
    /// When it ends, in milliseconds since 1970.
    pub expires_ms: i64,
    /// The id under which it can be revoked.
    pub id: u64,
    /// True if it may sign other certificates.
    pub is_authority: bool,
}

impl CertificateFacts {
    /// The first certificate of a text in PEM.
    pub fn read_pem(pem: &str) -> Option<CertificateFacts> {
        CertificateFacts::read(&CertificateDer::from_pem_slice(pem.as_bytes()).ok()?)
    }

    /// `None` if the bytes are no certificate in DER.
    pub fn read(der: &[u8]) -> Option<CertificateFacts> {
        let (_, certificate) = elements(der).next()?;
        let (_, signed) = elements(certificate).next()?;
        // The serial number, the algorithm and the issuer come first.
        let mut fields = elements(signed).skip_while(|(tag, _)| *tag == VERSION_TAG).skip(3);
        let ((_, validity), (_, subject)) = (fields.next()?, fields.next()?);
        let attributes = elements(subject).flat_map(|(_, set)| elements(set));
        let mut names = attributes.filter_map(|(_, attribute)| {
            let mut parts = elements(attribute);
            parts.next().filter(|(_, kind)| *kind == COMMON_NAME).and(parts.next())
        });
        let common_name = match (names.next(), names.next()) {
            (Some((tag, name)), None) if TEXT_TAGS.contains(&tag) => {
                str::from_utf8(name).ok().map(str::to_owned)
            }
            _ => None,
        };
        Some(CertificateFacts {
            common_name,
            subject: subject::subject_text(subject)?,
            expires_ms: time_ms(elements(validity).nth(1)?)?,
            id: credential_id(signed),
            is_authority: fields.any(|(tag, list)| tag == EXTENSIONS_TAG && allows_signing(list)),
        })
    }
}

/// True if the extensions have basic constraints with `cA`.
fn allows_signing(extensions: &[u8]) -> bool {
    let constraints = |(_, extension)| {
        let mut parts = elements(extension);
        parts.next().filter(|(_, kind)| *kind == BASIC_CONSTRAINTS)?;
        elements(elements(parts.last()?.1).next()?.1).next()
    };
    let first = elements(extensions).flat_map(|(_, list)| elements(list)).find_map(constraints);
    matches!(first, Some((BOOLEAN_TAG, [1..=0xff])))
}

/// The tags and contents of the DER elements in `bytes`, up to the first invalid one.
fn elements(mut bytes: &[u8]) -> impl Iterator<Item = (u8, &[u8])> {
    std::iter::from_fn(move || {
        let (&[tag, first], rest) = bytes.split_first_chunk()?;
        let (length, rest) = match first {
            ..=0x7f => (usize::from(first), rest),
            0x81..=0x83 => {
                let (digits, rest) = rest.split_at_checked(usize::from(first & 3))?;
                (digits.iter().fold(0, |length, digit| length << 8 | usize::from(*digit)), rest)
            }
            _ => return None,
        };
        let content;
        (content, bytes) = rest.split_at_checked(length)?;
        Some((tag, content))
    })
}

fn time_ms((tag, text): (u8, &[u8])) -> Option<i64> {
    let text = str::from_utf8(text).ok()?;
    let century = match tag {
        UTC_TIME_TAG if text < "50" => "20",
        UTC_TIME_TAG => "19",
        _ => "",
    };
    let time = DateTime::strptime("%Y%m%d%H%M%SZ", format!("{century}{text}")).ok()?;
    // The last day of 9999 means "no end", and is beyond the range of timestamps.
    Some(TimeZone::UTC.to_timestamp(time).map_or(i64::MAX, |time| time.as_millisecond()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Cookie;
    use crate::authority::Authority;

    fn certificate() -> Vec<u8> {
        let authority = Authority::of(&Cookie::from_bytes([1; 32]).signing);
        authority.issue_for_clients(vec!["a".into()], 20_000).unwrap().0[0].to_vec()
    }

    #[test]
    fn the_name_and_the_end_are_read() {
        let read = CertificateFacts::read(&certificate()).unwrap();
        let expect = CertificateFacts {
            common_name: Some("Pyralog node".into()),
            subject: "CN=Pyralog node".into(),
            expires_ms: 20_090 * 86_400_000,
            id: read.id,
            is_authority: false,
        };
        assert_eq!(read, expect);
        assert_eq!(time_ms((0x18, b"99991231235959Z")), Some(i64::MAX));
    }

    proptest::proptest! {
        #[test]
        fn changed_bytes_cause_no_panic(changes in proptest::collection::vec((0..200_usize, 0..=255_u8), 1..4)) {
            let mut der = certificate();
            changes.into_iter().for_each(|(at, byte)| der[at] = byte);
            CertificateFacts::read(&der);
        }
    }
}
