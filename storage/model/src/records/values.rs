//! Visits the values of a batch without the reference counts of `Record`.

use super::{BATCH_RECORDS_BYTES_MAX, RecordsError, decode_records};
use crate::BatchHeader;
use bytes::Bytes;

/// The value of a record, and that of one of its headers.
pub type ValueAndHeader<'a> = (Option<&'a [u8]>, Option<&'a [u8]>);

/// The decompressed records of a batch.
#[derive(Debug)]
pub struct BatchValues {
    records: Bytes,
    count: i32,
}

impl BatchValues {
    /// Opens a verified batch.
    ///
    /// # Errors
    /// The batch cannot be decompressed.
    pub fn of(header: &BatchHeader, batch: &Bytes) -> Result<BatchValues, RecordsError> {
        let records = decode_records(header, batch, BATCH_RECORDS_BYTES_MAX)?;
        Ok(BatchValues { records: records.rest, count: records.count })
    }

    /// For each record: its value, and that of its last header with this name.
    pub fn with_header<'a>(
        &'a self,
        name: &'a str,
    ) -> impl Iterator<Item = Result<ValueAndHeader<'a>, RecordsError>> {
        let mut rest = &self.records[..];
        (0..self.count)
            .map(move |index| next_record(&mut rest, name).ok_or(RecordsError::Short { index }))
    }
}

fn next_record<'a>(records: &mut &'a [u8], name: &str) -> Option<ValueAndHeader<'a>> {
    // The attributes, the two deltas and the key come before the value.
    let rest = &mut field(records)??.get(1..)?;
    varlong(rest)?;
    varlong(rest)?;
    field(rest)?;
    let (value, mut found) = (field(rest)?, None);
    for _ in 0..varlong(rest)? {
        let (key, header) = (field(rest)?, field(rest)?);
        if key == Some(name.as_bytes()) {
            found = header;
        }
    }
    Some((value, found))
}

/// The inner `None` stands for null.
pub(super) fn field<'a>(rest: &mut &'a [u8]) -> Option<Option<&'a [u8]>> {
    match varlong(rest)? {
        -1 => Some(None),
        length => rest.split_off(..usize::try_from(length).ok()?).map(Some),
    }
}

pub(super) fn varlong(rest: &mut &[u8]) -> Option<i64> {
    let mut raw = 0_u64;
    for shift in (0..64).step_by(7) {
        let byte = *rest.split_off_first()?;
        raw |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some((raw >> 1) as i64 ^ -((raw & 1) as i64));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::BatchBuilder;

    #[test]
    fn each_value_comes_with_its_last_header_of_the_name() {
        let header =
            |key: &'static str, value: Option<&'static str>| (key, value.map(str::as_bytes));
        let mut builder = BatchBuilder::new();
        builder.push(1, Some(b"key"), Some(&[7; 300]), &[]);
        builder.push(1 << 40, None, None, &[header("a", Some("1")), header("b", Some("2"))]);
        builder.push(-5, None, Some(b""), &[header("a", Some("1")), header("a", None)]);
        let batch = builder.finish().unwrap();
        let header = BatchHeader::parse(&batch).unwrap();
        let values = BatchValues::of(&header, &batch).unwrap();
        assert_eq!(
            Vec::from_iter(values.with_header("a").map(Result::unwrap)),
            [(Some(&[7; 300][..]), None), (None, Some(&b"1"[..])), (Some(&[]), None)]
        );
    }
}
