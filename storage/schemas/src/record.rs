//! The records of the log `_schemas`. Keys and values are JSON. `docs/formats.md` lists them.

use crate::{CompatibilityLevel, RegistryMode, SchemaFormat, SchemaReference, StoredSchema};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_json::{Value, json};

/// A record for the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegistryRecord {
    /// Compaction compares its bytes, so its fields have the order in which other registries write them.
    pub key: String,
    /// `None` is a tombstone.
    pub value: Option<String>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct RecordKey {
    pub(crate) keytype: String,
    pub(crate) subject: Option<String>,
    pub(crate) version: Option<i32>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct SchemaValue {
    pub(crate) subject: String,
    pub(crate) version: i32,
    pub(crate) id: i32,
    /// The GUID in Base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) md5: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) schema_type: Option<SchemaFormat>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) references: Option<Vec<SchemaReference>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) metadata: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) rule_set: Option<Box<RawValue>>,
    pub(crate) schema: String,
    pub(crate) deleted: Option<bool>,
}

impl RegistryRecord {
    pub(crate) fn version(
        subject: &str,
        version: i32,
        stored: &StoredSchema,
        is_deleted: bool,
    ) -> RegistryRecord {
        let raw = |json: &Option<String>| RawValue::from_string(json.clone()?).ok();
        let schema = &stored.schema;
        let value = SchemaValue {
            subject: subject.to_owned(),
            version,
            id: stored.id,
            md5: Some(BASE64_STANDARD.encode(stored.guid.as_bytes())),
            schema_type: Some(schema.format).filter(|format| *format != SchemaFormat::Avro),
            references: Some(schema.references.clone()).filter(|all| !all.is_empty()),
            metadata: raw(&schema.metadata),
            rule_set: raw(&stored.rule_set),
            schema: schema.text.clone(),
            deleted: Some(is_deleted),
        };
        let value = serde_json::to_string(&value).expect("it has no map");
        RegistryRecord { value: Some(value), ..RegistryRecord::purged_version(subject, version) }
    }

    pub(crate) fn purged_version(subject: &str, version: i32) -> RegistryRecord {
        let subject = json!(subject);
        let key =
            format!(r#"{{"keytype":"SCHEMA","subject":{subject},"version":{version},"magic":1}}"#);
        RegistryRecord { key, value: None }
    }

    /// Deletes the versions up to this one.
    pub(crate) fn deleted_subject(subject: &str, version: i32) -> RegistryRecord {
        of_subject(
            "DELETE_SUBJECT",
            Some(subject),
            Some(json!({"subject": subject, "version": version})),
        )
    }

    pub(crate) fn level(
        subject: Option<&str>,
        level: Option<CompatibilityLevel>,
    ) -> RegistryRecord {
        of_subject("CONFIG", subject, level.map(|level| json!({"compatibilityLevel": level})))
    }

    pub(crate) fn mode(subject: Option<&str>, mode: Option<RegistryMode>) -> RegistryRecord {
        of_subject("MODE", subject, mode.map(|mode| json!({"mode": mode})))
    }

    /// No id up to this one is given out. Other registries ignore the record. `restore` names the cluster's last
    /// restore, and is 0 without one.
    pub fn skipped_ids(last: i32, restore: u64) -> RegistryRecord {
        let key = r#"{"keytype":"NOOP","magic":0}"#.to_owned();
        let mut value = json!({"lastSkippedId": last});
        if restore > 0 {
            value["restore"] = restore.into();
        }
        RegistryRecord { key, value: Some(value.to_string()) }
    }
}

fn of_subject(kind: &str, subject: Option<&str>, value: Option<Value>) -> RegistryRecord {
    let key = format!(r#"{{"keytype":"{kind}","subject":{},"magic":0}}"#, json!(subject));
    RegistryRecord { key, value: value.map(|value| value.to_string()) }
}
