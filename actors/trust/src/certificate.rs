//! Reads the fields of an X.509 certificate that a node needs. rustls verifies certificates, but shows no fields.

mod subject;

use jiff::civil::DateTime;
use jiff::tz::TimeZone;

const VERSION_TAG: u8 = 0xa0;
const UTC_TIME_TAG: u8 = 0x17;
/// UTF8String, PrintableString, TeletexString and IA5String.
const TEXT_TAGS: [u8; 4] = [0x0c, 0x13, 0x14, 0x16];
/// The object identifier 2.5.4.3.
const COMMON_NAME: &[u8] = &[0x55, 4, 3];

/// What a certificate says.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateFacts {
    /// The common name of its subject, if it has exactly one.
    pub common_name: Option<String>,
    /// Its whole subject as Kafka names it, such as `CN=shop,O=Acme`.
    pub subject: String,
    /// When it ends, in milliseconds since 1970.
    pub expires_ms: i64,
}

impl CertificateFacts {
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
        })
    }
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
        let expect = CertificateFacts {
            common_name: Some("Pyralog node".into()),
            subject: "CN=Pyralog node".into(),
            expires_ms: 20_090 * 86_400_000,
        };
        assert_eq!(CertificateFacts::read(&certificate()), Some(expect));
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
