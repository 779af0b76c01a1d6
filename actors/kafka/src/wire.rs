//! Kafka's primitive types, read without allocating and written without intermediate
//! structures.
//!
//! The `kafka_protocol` codec decodes and encodes small messages. Messages that would take much
//! more memory decoded than on the wire (a fetch of thousands of partitions, the metadata of
//! thousands of topics) are read and written here, field by field.

mod array;
mod writer;

pub(crate) use array::{TopicPartitions, WireArray, WireElement};
pub(crate) use pyralog_wire::{MalformedMessage, WireReader};
pub(crate) use writer::WireWriter;
