//! Messages in CBOR. It writes `Some(x)` as `x`, so a receiver would read `Some(None)` and `Some(())`
//! as `None`. The sender refuses such values.

use serde::de::DeserializeOwned;
use serde::ser::{self, Serialize, Serializer};
use std::fmt::Error;

const NULL: u8 = 0xf6;

pub(crate) fn encode<T: Serialize + ?Sized>(value: &T) -> Result<Vec<u8>, String> {
    let mut body = Vec::new();
    ciborium::into_writer(value, &mut body).map_err(|error| error.to_string())?;
    if body.contains(&NULL) && value.serialize(OUTSIDE_SOME).is_err() {
        return Err("its `Some(None)` or `Some(())` would arrive as `None`; use an enum, or call \
                    `.postcard()` on the handle"
            .to_owned());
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

/// Writes nothing, and fails at a null that is the content of `Some`.
struct NullCheck {
    is_in_some: bool,
}

const OUTSIDE_SOME: NullCheck = NullCheck { is_in_some: false };

/// Implements methods of `Serializer` whose result does not depend on their arguments.
macro_rules! constant {
    ($output:ty = $result:expr; $($method:ident($($argument:ty),*))*) => {
        $(fn $method(self, $(_: $argument),*) -> Result<$output, Error> { Ok($result) })*
    };
}

impl Serializer for NullCheck {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    constant! { () = ();
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64) serialize_i128(i128)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64) serialize_u128(u128)
        serialize_f32(f32) serialize_f64(f64) serialize_bool(bool) serialize_char(char)
        serialize_str(&str) serialize_bytes(&[u8]) serialize_unit_variant(&'static str, u32, &'static str)
    }

    constant! { Self = OUTSIDE_SOME;
        serialize_seq(Option<usize>) serialize_map(Option<usize>) serialize_tuple(usize)
        serialize_tuple_struct(&'static str, usize) serialize_struct(&'static str, usize)
        serialize_tuple_variant(&'static str, u32, &'static str, usize)
        serialize_struct_variant(&'static str, u32, &'static str, usize)
    }

    fn serialize_none(self) -> Result<(), Error> {
        if self.is_in_some { Err(Error) } else { Ok(()) }
    }

    fn serialize_unit(self) -> Result<(), Error> {
        self.serialize_none()
    }

    fn serialize_unit_struct(self, _: &'static str) -> Result<(), Error> {
        self.serialize_none()
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), Error> {
        value.serialize(NullCheck { is_in_some: true })
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        value: &T,
    ) -> Result<(), Error> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        _: &'static str,
        value: &T,
    ) -> Result<(), Error> {
        value.serialize(OUTSIDE_SOME)
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// Implements the traits for the parts of a compound value.
macro_rules! parts {
    ($($name:ident: $($method:ident($($key:ty)?)),+;)*) => {
        $(impl ser::$name for NullCheck {
            type Ok = ();
            type Error = Error;

            $(fn $method<T: Serialize + ?Sized>(&mut self, $(_: $key,)? part: &T) -> Result<(), Error> {
                part.serialize(OUTSIDE_SOME)
            })+

            fn end(self) -> Result<(), Error> {
                Ok(())
            }
        })*
    };
}

parts! {
    SerializeSeq: serialize_element();
    SerializeTuple: serialize_element();
    SerializeTupleStruct: serialize_field();
    SerializeTupleVariant: serialize_field();
    SerializeMap: serialize_key(), serialize_value();
    SerializeStruct: serialize_field(&'static str);
    SerializeStructVariant: serialize_field(&'static str);
}
