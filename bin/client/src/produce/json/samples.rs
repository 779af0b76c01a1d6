//! Collects the fields of documents, to infer a schema.

use crate::produce::infer::{self, ColumnSamples};
use crate::produce::record::{InferredSchema, InputError};
use serde_json::value::RawValue;
use std::collections::BTreeMap;

/// More than a schema can have. Documents that use ids as names could otherwise fill the memory.
const FIELDS_MAX: usize = 10_000;

/// For each name, its position among all names, and its values.
#[derive(Default)]
pub struct FieldSamples(BTreeMap<String, (usize, ColumnSamples)>);

impl FieldSamples {
    pub fn add(&mut self, document: &[u8], line: u64) {
        let fields: BTreeMap<String, &RawValue> =
            serde_json::from_slice(document).unwrap_or_default();
        let mut fields = Vec::from_iter(fields);
        // The values are slices of the document, so this is its order.
        fields.sort_by_key(|(_, value)| value.get().as_ptr());
        for (name, value) in fields {
            let position = self.0.len();
            if position < FIELDS_MAX && !name.is_empty() {
                let (_, samples) =
                    self.0.entry(name).or_insert((position, ColumnSamples::default()));
                samples.add_json(value.get(), line);
            }
        }
    }

    pub fn schema(&self) -> Result<InferredSchema, InputError> {
        let mut fields = Vec::from_iter(&self.0);
        fields.sort_by_key(|(_, (position, _))| position);
        infer::schema(fields.into_iter().map(|(name, (_, samples))| (&**name, samples)).collect())
    }
}
