//! The GUID that Confluent's registry gives to a record without one.

use crate::{SchemaReference, SchemaText};
use md5::{Digest, Md5};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use uuid::Uuid;

#[derive(Deserialize)]
struct ConfluentMetadata {
    tags: Option<BTreeMap<String, BTreeSet<String>>>,
    properties: Option<BTreeMap<String, String>>,
    sensitive: Option<BTreeSet<String>>,
}

pub(crate) fn guid_of_text(schema: &SchemaText) -> Uuid {
    let mut digest = Md5::new_with_prefix(&schema.text);
    for SchemaReference { name, subject, version } in &schema.references {
        [name.as_bytes(), subject.as_bytes(), &version.to_be_bytes()]
            .iter()
            .for_each(|part| digest.update(part));
    }
    if let Some(Ok(metadata)) =
        schema.metadata.as_deref().map(serde_json::from_str::<ConfluentMetadata>)
    {
        digest.update([1]);
        for (path, tags) in metadata.tags.into_iter().flatten() {
            [path].into_iter().chain(tags).for_each(|part| digest.update(part));
        }
        metadata
            .properties
            .into_iter()
            .flatten()
            .flat_map(<[String; 2]>::from)
            .chain(metadata.sensitive.into_iter().flatten())
            .for_each(|part| digest.update(part));
    }
    Uuid::from_bytes(digest.finalize().into())
}
