//! Writes the numbers and bytes of Avro's binary encoding.

/// Writes an `int` or a `long`.
pub fn put_long(out: &mut Vec<u8>, number: i64) {
    let mut rest = (number << 1 ^ number >> 63).cast_unsigned();
    while rest >= 0x80 {
        out.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.push(rest as u8);
}

/// Writes `bytes` or a `string`.
pub fn put_bytes(out: &mut Vec<u8>, bytes: impl AsRef<[u8]>) {
    put_long(out, bytes.as_ref().len() as i64);
    out.extend(bytes.as_ref());
}
