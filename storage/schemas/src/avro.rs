//! Apache Avro.
//!
//! - `schema` parses a schema, and `rules` checks a new one.
//! - `compatibility`: the rules of schema resolution. `resolution` adds what other versions say about the fields.
//! - `datum`: converts the data of one value to JSON.

mod compatibility;
mod datum;
pub mod encoding;
mod resolution;
mod rules;
mod schema;

pub(crate) use compatibility::compare;
pub(crate) use datum::to_json;
pub(crate) use resolution::{add_earlier_names, resolve};
pub(crate) use rules::{canonical_form, resolved_form, text_to_store};
pub(crate) use schema::AvroSchema;
