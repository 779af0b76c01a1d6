//! The schema registry without I/O. Its only store is the log `_schemas`, with the records of Confluent's registry.
//!
//! | module | job |
//! |---|---|
//! | `record`, `state` | the records of the log, and what they add up to |
//! | `reads`, `changes` | the answers of the API, and the records for a change |
//! | `parsed` | a schema of any format: `avro`, `protobuf` or `json_schema` |
//! | `registry`, `writers` | the state that the parts of a node share, and the schemas that have written a value |
//! | `framing`, `value` | finds the id in a record, and converts its value to JSON |

mod changes;
mod error;
mod foreign_guid;
mod reads;
mod record;
mod schema;
mod state;

mod avro;
mod json_schema;
mod json_text;
mod parsed;
mod protobuf;

mod framing;
mod limited_json;
mod registry;
mod value;
mod writers;

pub use avro::encoding as avro_encoding;
pub use changes::{
    ChangeOutcome, ChangePlan, FOREIGN_SCHEMA_IDS, Registration, RegistryChange, SKIPPED_IDS,
};
pub use error::{RegistryCode, RegistryError};
pub use framing::{SchemaPointer, unframed};
pub use protobuf::{is_builtin_import, protobuf_imports};
pub use reads::{ChosenVersion, SubjectVersion};
pub use record::RegistryRecord;
pub use registry::{SchemaRegistry, UsedSchemas};
pub use schema::{CompatibilityLevel, RegistryMode, SchemaFormat, SchemaReference, SchemaText};
pub use state::{REGISTRY_BYTES_MAX, RegistryState, StoredSchema};
pub use value::{ReadValue, ValueReader};
