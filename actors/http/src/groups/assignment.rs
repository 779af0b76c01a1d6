//! Decodes the assignment of a group member. Kafka's assignors encode it like this:
//!
//! ```text
//!   version i16 │ topics i32 × ( name i16+bytes │ partitions i32 × i32 ) │ user data …
//! ```
//!
//! The leader of a classic group can send any bytes as an assignment. Counts in them cannot
//! make the decoder allocate more than the bytes justify.

use pyralog_api::AssignedLog;

/// Returns the assigned logs by name. Returns `None` if the bytes have another format.
pub fn decode(assignment: &[u8]) -> Option<Vec<AssignedLog>> {
    if assignment.is_empty() {
        return Some(Vec::new());
    }
    let mut rest = assignment;
    take::<2>(&mut rest)?; // version
    let mut logs = Vec::new();
    for _ in 0..count(&mut rest)? {
        let length = u16::from_be_bytes(take(&mut rest)?);
        let name = split(&mut rest, length.into())?;
        let log = std::str::from_utf8(name).ok()?.to_owned();
        let numbers = count(&mut rest)?.checked_mul(4)?;
        let (numbers, _) = split(&mut rest, numbers)?.as_chunks();
        let mut partitions: Vec<u32> = numbers.iter().copied().map(u32::from_be_bytes).collect();
        partitions.sort_unstable();
        logs.push(AssignedLog { log, partitions });
    }
    logs.sort_unstable_by(|a, b| a.log.cmp(&b.log));
    Some(logs)
}

fn split<'a>(rest: &mut &'a [u8], length: usize) -> Option<&'a [u8]> {
    let (first, remaining) = rest.split_at_checked(length)?;
    *rest = remaining;
    Some(first)
}

fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    split(rest, N)?.try_into().ok()
}

/// Reads the number of elements of an array. The caller must not reserve memory for so many.
fn count(rest: &mut &[u8]) -> Option<usize> {
    usize::try_from(i32::from_be_bytes(take(rest)?)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flights() -> Vec<u8> {
        [
            &[0, 1, 0, 0, 0, 2][..],
            &[0, 7],
            b"flights",
            &[0, 0, 0, 2, 0, 0, 0, 3, 0, 0, 0, 1],
            &[0, 3],
            b"dep",
            &[0, 0, 0, 0],
            // No user data.
            &[0xff; 4],
        ]
        .concat()
    }

    #[test]
    fn assignment_is_decoded_and_sorted() {
        let flights = flights();
        let decoded = decode(&flights).unwrap();
        let logs: Vec<_> = decoded.iter().map(|log| (&*log.log, &log.partitions[..])).collect();
        assert_eq!(logs, [("dep", &[][..]), ("flights", &[1, 3][..])]);
        assert_eq!(decode(&[]), Some(Vec::new()));
    }

    #[test]
    fn malformed_assignment_is_none() {
        let flights = flights();
        for length in 1..flights.len() - 4 {
            assert_eq!(decode(&flights[..length]), None, "{length}");
        }
        for at in 0..flights.len() {
            for byte in [0, 0x7f, 0x80, 0xff] {
                let mut forged = flights.clone();
                forged[at] = byte;
                // It must not panic, nor return more partitions than the bytes can encode.
                let logs = decode(&forged).unwrap_or_default();
                let partitions: usize = logs.iter().map(|log| log.partitions.len()).sum();
                assert!(logs.len() <= flights.len() / 6 && partitions <= flights.len() / 4);
            }
        }
        assert_eq!(decode(&[0, 1, 0x7f, 0xff, 0xff, 0xff]), None);
        assert_eq!(decode(&[0, 1, 0, 0, 0, 1, 0, 0, 0x7f, 0xff, 0xff, 0xff]), None);
    }
}
