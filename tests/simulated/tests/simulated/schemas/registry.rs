//! Requests to the registry of a cluster, and schemas and records for it.

use pyralog_simulated::*;
use pyralog_tests::batch::PlainRecord;
use serde_json::{Value, json};

/// The log in which the registry stores its schemas.
pub const SCHEMAS_LOG: &str = "_schemas";
/// Reads `orders` with the schemas that have one of the fields `a`, `b` and `c`.
pub const FIELDS_QUERY: &str =
    "SELECT _value ->> 'a', _value ->> 'b', _value ->> 'c' FROM orders ORDER BY _offset";
pub const UNAVAILABLE: u16 = 503;

/// The status and the body of a response.
#[derive(Debug)]
pub struct RegistryResponse {
    pub status: u16,
    pub body: Value,
}

impl RegistryResponse {
    #[track_caller]
    pub fn ok(self) -> Value {
        assert_eq!(self.status, 200, "{}", self.body);
        self.body
    }

    #[track_caller]
    pub fn id(self) -> i64 {
        self.ok()["id"].number()
    }
}

/// The registry of a cluster. No request is repeated unless its name says so.
pub trait Registry {
    fn registry_at(&self, node: &str, method: &str, path: &str, body: Value) -> RegistryResponse;

    /// Asks the first running Pyramid.
    fn registry(&self, method: &str, path: &str, body: Value) -> RegistryResponse;

    /// Like `registry`, where a fault of the test makes the registry unavailable for a while.
    #[track_caller]
    fn registry_retrying(&self, method: &str, path: &str, body: Value) -> RegistryResponse {
        let ask = || self.registry(method, path, body.clone());
        eventually(path, ask, |response| response.status != UNAVAILABLE)
    }

    fn try_register(&self, subject: &str, schema: &str) -> RegistryResponse {
        self.registry("POST", &versions(subject), json!({ "schema": schema }))
    }

    /// Registers the [`schema`] with this field, and returns its id.
    #[track_caller]
    fn register(&self, subject: &str, field: &str) -> i64 {
        self.try_register(subject, &schema(field)).id()
    }

    #[track_caller]
    fn register_retrying(&self, subject: &str, field: &str) -> i64 {
        self.registry_retrying("POST", &versions(subject), json!({ "schema": schema(field) })).id()
    }
}

impl Registry for Cluster {
    fn registry_at(&self, node: &str, method: &str, path: &str, body: Value) -> RegistryResponse {
        let body = (!body.is_null()).then(|| body.to_string());
        let response =
            self.exchange_http(node, method, &format!("/registry{path}"), "", body).unwrap();
        note(format_args!("{method} {path} at {node}: {:.300}", response.body));
        RegistryResponse { status: response.status, body: response.json().unwrap() }
    }

    fn registry(&self, method: &str, path: &str, body: Value) -> RegistryResponse {
        self.registry_at(&self.running()[0], method, path, body)
    }
}

pub fn versions(subject: &str) -> String {
    format!("/subjects/{subject}/versions")
}

/// An Avro record with one integer. All such schemas are compatible with each other.
pub fn schema(field: &str) -> String {
    let fields = [json!({ "name": field, "type": "int", "default": 0 })];
    json!({ "type": "record", "name": "R", "fields": fields }).to_string()
}

/// A value in Confluent's framing.
pub fn frame(id: i64, payload: &[u8]) -> Vec<u8> {
    [&[0][..], &(id as i32).to_be_bytes(), payload].concat()
}

/// A value of a [`schema`], with a number below 64.
pub fn framed(id: i64, number: u8) -> Vec<u8> {
    frame(id, &[2 * number])
}

/// Writes a version as another registry does. Without a field, it writes the version's tombstone.
pub fn try_store(
    cluster: &Cluster,
    subject: &str,
    id: i64,
    field: Option<&str>,
) -> Result<(), ErrorNumber> {
    let key = json!({ "keytype": "SCHEMA", "subject": subject, "version": 1, "magic": 1 });
    let value = field.map(|field| {
        json!({ "subject": subject, "version": 1, "id": id, "schema": schema(field), "deleted": false })
    });
    let record = PlainRecord {
        timestamp: now_ms(),
        key: Some(key.to_string().into()),
        value: value.map(|value| value.to_string().into()),
    };
    cluster.producer().send(SCHEMAS_LOG, 0, &[record]).map(drop)
}

#[track_caller]
pub fn store(cluster: &Cluster, subject: &str, id: i64, field: &str) {
    assert_eq!(try_store(cluster, subject, id, Some(field)), Ok(()));
}

#[track_caller]
pub fn delete_registry(cluster: &Cluster) {
    cluster.run(&["schema", "release"]);
    cluster.run(&["log", "delete", SCHEMAS_LOG]);
}

/// The command must fail, and its output must have this text.
#[track_caller]
pub fn assert_refused(cluster: &Cluster, words: &[&str], cause: &str) {
    let ended = cluster.try_run(words);
    let has_cause = ended.stderr.contains(cause) || ended.stdout.contains(cause);
    assert!(ended.code != 0 && has_cause, "{words:?}: {ended:?}");
}

/// The registry must refuse a new schema, and name `pyralog schema adopt` as the remedy.
#[track_caller]
pub fn assert_needs_adoption(cluster: &Cluster, subject: &str, field: &str) {
    let refusal = cluster.try_register(subject, &schema(field)).body;
    assert!(refusal["message"].text().contains("pyralog schema adopt"), "{refusal}");
}
