//! Messages in CBOR.

use crate::{BodyFormat, LOST_NULL, ambiguous_nulls};
use serde::Serialize;
use serde::de::DeserializeOwned;

const NULL: u8 = 0xf6;

pub(crate) fn encode<T: Serialize + ?Sized>(value: &T) -> Result<Vec<u8>, String> {
    let mut body = Vec::new();
    ciborium::into_writer(value, &mut body).map_err(|error| error.to_string())?;
    if body.contains(&NULL) && ambiguous_nulls(BodyFormat::Cbor, value) > 0 {
        return Err(format!("{LOST_NULL}, or call `.postcard()` on the handle"));
    }
    Ok(body)
}

pub(crate) fn decode<T: DeserializeOwned>(mut body: &[u8]) -> Result<T, String> {
    match ciborium::from_reader(&mut body) {
        Ok(value) if body.is_empty() => Ok(value),
        Ok(_) => Err(format!("{} bytes are left over", body.len())),
        Err(ciborium::de::Error::Semantic(_, cause)) => Err(cause),
        Err(error) => Err(error.to_string()),
    }
}
