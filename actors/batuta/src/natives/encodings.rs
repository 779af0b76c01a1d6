//! Conversions between bytes and text, and hashes.

use super::{Native, Outcome, pure};
use crate::machine::meter::Meter;
use crate::value::Value;
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use hmac::{Hmac, KeyInit, Mac};
use sha2::{Digest, Sha256, Sha512};

#[rustfmt::skip]
pub(super) static NATIVES: &[Native] = &[
    pure("bytes->text", (1, 1), "(bytes->text data)\n{:ok text} for bytes in UTF-8, or {:error :not-utf-8}.", |a, m| Ok(result(str::from_utf8(data(&a[0], m)?).ok().map(Value::string), "not-utf-8"))),
    pure("bytes->hex", (1, 1), "(bytes->hex data)\nBytes or a string as hexadecimal digits.", |a, m| Ok(to_hex(data(&a[0], m)?))),
    pure("hex->bytes", (1, 1), "(hex->bytes text)\n{:ok bytes}, or {:error :not-hex}.", |a, m| Ok(result(from_hex(data(&a[0], m)?), "not-hex"))),
    pure("base64/encode", (1, 1), "(base64/encode data)\nBytes or a string in Base64.", |a, m| Ok(STANDARD.encode(data(&a[0], m)?).into())),
    pure("base64/encode-url", (1, 1), "(base64/encode-url data)\nBytes or a string in the Base64 of URLs, without padding.", |a, m| Ok(URL_SAFE_NO_PAD.encode(data(&a[0], m)?).into())),
    pure("base64/decode", (1, 1), "(base64/decode text)\n{:ok bytes} for both kinds of Base64, or {:error :not-base64}.", |a, m| Ok(result(from_base64(data(&a[0], m)?), "not-base64"))),
    pure("sha256", (1, 1), "(sha256 data)\nThe SHA-256 of bytes or a string, as hexadecimal digits.", |a, m| Ok(to_hex(&Sha256::digest(data(&a[0], m)?)))),
    pure("sha512", (1, 1), "(sha512 data)\nThe SHA-512 of bytes or a string, as hexadecimal digits.", |a, m| Ok(to_hex(&Sha512::digest(data(&a[0], m)?)))),
    pure("hmac-sha256", (2, 2), "(hmac-sha256 key data)\nThe HMAC of bytes or a string, as hexadecimal digits.", authenticate),
    pure("hash", (1, 1), "(hash value)\nAn integer from 0 on. Equal values have the same one, on every node and in every release.", hash),
];

/// The bytes of a string or of bytes. Pays for a result of twice their size.
fn data<'v>(value: &'v Value, meter: &mut Meter) -> Outcome<&'v [u8]> {
    let bytes = value.as_bytes().or(value.as_str().map(str::as_bytes));
    let bytes = bytes.ok_or_else(|| meter.needs("bytes or a string", value))?;
    meter.check_size(bytes.len().saturating_mul(3))?;
    meter.charge(32 + bytes.len() / 2).map(|()| bytes)
}

fn result(value: Option<Value>, reason: &str) -> Value {
    value.map_or_else(|| Value::error(Value::keyword(reason)), Value::ok)
}

fn to_hex(bytes: &[u8]) -> Value {
    let digit = |half: u8| char::from(b"0123456789abcdef"[usize::from(half)]);
    bytes.iter().flat_map(|byte| [digit(byte >> 4), digit(byte & 15)]).collect::<String>().into()
}

fn from_hex(digits: &[u8]) -> Option<Value> {
    let (pairs, []) = digits.as_chunks() else { return None };
    let half = |digit: u8| char::from(digit).to_digit(16);
    let byte = |&[high, low]: &[u8; 2]| Some((half(high)? << 4 | half(low)?) as u8);
    Some(Value::bytes(&pairs.iter().map(byte).collect::<Option<Vec<u8>>>()?))
}

/// Takes both alphabets, with or without padding and line breaks.
fn from_base64(text: &[u8]) -> Option<Value> {
    let for_urls = |byte: &u8| match byte {
        b'+' => b'-',
        b'/' => b'_',
        other => *other,
    };
    let mut digits: Vec<u8> =
        text.iter().filter(|byte| !byte.is_ascii_whitespace()).map(for_urls).collect();
    while digits.pop_if(|last| *last == b'=').is_some() {}
    URL_SAFE_NO_PAD.decode(digits).ok().map(|bytes| Value::bytes(&bytes))
}

fn authenticate(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    let hmac = Hmac::<Sha256>::new_from_slice(data(&arguments[0], meter)?);
    let hmac = hmac.expect("HMAC takes keys of any length");
    Ok(to_hex(&hmac.chain_update(data(&arguments[1], meter)?).finalize().into_bytes()))
}

/// Programs store hashes, so this function must never change.
fn hash(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    meter.charge(32 + arguments[0].size_bytes())?;
    let mut digest = Sha256::new();
    add_to_hash(&arguments[0], &mut digest, meter)?;
    let first = digest.finalize()[..8].try_into().expect("a digest has 32 bytes");
    Ok(Value::Int((u64::from_be_bytes(first) >> 1) as i64))
}

fn add_to_hash(value: &Value, digest: &mut Sha256, meter: &Meter) -> Outcome<()> {
    let mut add = |kind: u8, length: usize| {
        digest.update([kind]);
        digest.update((length as u64).to_be_bytes());
    };
    match value {
        // A list equals the vector with the same elements.
        Value::List(items) | Value::Vector(items) => {
            add(b'[', items.len());
            items.iter().try_for_each(|item| add_to_hash(item, digest, meter))
        }
        Value::Map(table) | Value::Set(table) => {
            add(if matches!(value, Value::Map(_)) { b'{' } else { b'#' }, table.len());
            let mut parts = table.iter().flat_map(|(key, value)| [key, value]);
            parts.try_for_each(|part| add_to_hash(part, digest, meter))
        }
        Value::Function(_) | Value::Native(_) => {
            Err(meter.needs("a value without functions", value))
        }
        _ => {
            add_atom(value, digest);
            Ok(())
        }
    }
}

#[inline(never)]
fn add_atom(value: &Value, digest: &mut Sha256) {
    let printed;
    let (kind, content) = match (value.as_bytes(), value.as_str()) {
        (Some(bytes), _) => (b'b', bytes),
        (_, Some(text)) => (b'"', text.as_bytes()),
        _ => {
            printed = value.to_string();
            (b'=', printed.as_bytes())
        }
    };
    digest.update([kind]);
    digest.update((content.len() as u64).to_be_bytes());
    digest.update(content);
}
