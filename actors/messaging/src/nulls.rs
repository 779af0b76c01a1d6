//! Finds values that would be read as `None`. CBOR and JSON write `Some(x)` as `x`, so `Some(None)` and
//! `Some(())` become null. JSON also writes null for a float that is not finite.

use crate::BodyFormat;
use serde::de::DeserializeOwned;
use serde::ser::{self, Serialize, Serializer};
use std::cell::Cell;
use std::fmt::Error;

/// The parts of a value that this format writes as null, although they are not `None`.
pub fn ambiguous_nulls<T: Serialize + ?Sized>(format: BodyFormat, value: &T) -> usize {
    let count = Cell::new(0);
    if format != BodyFormat::Postcard {
        let is_json = format == BodyFormat::Json;
        // An implementation of `Serialize` that fails here also fails the encoding.
        let _ = value.serialize(NullCheck { is_json, is_in_some: false, count: &count });
    }
    count.get()
}

/// Refuses a value with such a part, unless its type reads that part back, as with `double_option`.
///
/// # Errors
/// The cause, with a remedy.
pub fn check_round_trip<T: Serialize + DeserializeOwned>(
    format: BodyFormat,
    value: &T,
) -> Result<(), &'static str> {
    let copy = || -> Option<T> {
        if format == BodyFormat::Json {
            return serde_json::from_slice(&serde_json::to_vec(value).ok()?).ok();
        }
        let mut bytes = Vec::new();
        ciborium::into_writer(value, &mut bytes).ok()?;
        ciborium::from_reader(&bytes[..]).ok()
    };
    match ambiguous_nulls(format, value) {
        0 => Ok(()),
        count if copy().is_some_and(|copy| ambiguous_nulls(format, &copy) == count) => Ok(()),
        _ => Err(LOST_NULL),
    }
}

/// The cause and the remedy for a part that would be lost.
pub const LOST_NULL: &str =
    "its `Some(None)`, `Some(())`, or NaN or infinity in JSON, would arrive as `None`; use an enum";

/// Writes nothing, and counts such parts.
#[derive(Clone, Copy)]
struct NullCheck<'a> {
    is_json: bool,
    is_in_some: bool,
    count: &'a Cell<usize>,
}

impl NullCheck<'_> {
    fn count_if(self, is_ambiguous: bool) -> Result<(), Error> {
        self.count.set(self.count.get() + usize::from(is_ambiguous));
        Ok(())
    }
}

/// Implements methods of `Serializer` whose result does not depend on their arguments.
macro_rules! constant {
    ($output:ty = |$this:pat_param| $result:expr; $($method:ident($($argument:ty),*))*) => {
        $(fn $method(self, $(_: $argument),*) -> Result<$output, Error> { let $this = self; Ok($result) })*
    };
}

impl Serializer for NullCheck<'_> {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    constant! { () = |_| ();
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64) serialize_i128(i128)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64) serialize_u128(u128)
        serialize_bool(bool) serialize_char(char)
        serialize_str(&str) serialize_bytes(&[u8]) serialize_unit_variant(&'static str, u32, &'static str)
    }

    constant! { Self = |check| NullCheck { is_in_some: false, ..check };
        serialize_seq(Option<usize>) serialize_map(Option<usize>) serialize_tuple(usize)
        serialize_tuple_struct(&'static str, usize) serialize_struct(&'static str, usize)
        serialize_tuple_variant(&'static str, u32, &'static str, usize)
        serialize_struct_variant(&'static str, u32, &'static str, usize)
    }

    fn serialize_f32(self, number: f32) -> Result<(), Error> {
        self.serialize_f64(number.into())
    }

    fn serialize_f64(self, number: f64) -> Result<(), Error> {
        self.count_if(self.is_json && !number.is_finite())
    }

    fn serialize_none(self) -> Result<(), Error> {
        self.count_if(self.is_in_some)
    }

    fn serialize_unit(self) -> Result<(), Error> {
        self.serialize_none()
    }

    fn serialize_unit_struct(self, _: &'static str) -> Result<(), Error> {
        self.serialize_none()
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), Error> {
        value.serialize(NullCheck { is_in_some: true, ..self })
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
        value.serialize(NullCheck { is_in_some: false, ..self })
    }

    fn is_human_readable(&self) -> bool {
        self.is_json
    }
}

/// Implements the traits for the parts of a compound value.
macro_rules! parts {
    ($($name:ident: $($method:ident($($key:ty)?)),+;)*) => {
        $(impl ser::$name for NullCheck<'_> {
            type Ok = ();
            type Error = Error;

            $(fn $method<T: Serialize + ?Sized>(&mut self, $(_: $key,)? part: &T) -> Result<(), Error> {
                part.serialize(*self)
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
