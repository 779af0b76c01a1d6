//! Reads an Iceberg table from the bucket, as an engine without a catalog does.

use super::avro_reader::read_avro;
use arrow::array::AsArray;
use arrow::datatypes::Int64Type;
use bytes::Bytes;
use parquet::arrow::arrow_reader::ParquetRecordBatchReader;
use pyralog_simulated::{Bucket, JsonValue, Log, eventually};
use serde_json::Value;

/// The status of a manifest's entry whose file has left the table.
const DELETED: i64 = 2;

pub struct Table {
    bucket: Bucket,
    /// The URL of its folder.
    pub location: String,
}

/// One version of a table.
#[derive(Debug)]
pub struct TableVersion {
    /// The sorted `_offset` of all rows.
    pub offsets: Vec<i64>,
    /// The operation of each snapshot.
    pub operations: Vec<String>,
}

/// The name of an object in the bucket.
pub fn object_name(url: &str) -> &str {
    &url[url.find(Bucket::PREFIX).expect("the URL is in the bucket")..]
}

impl Table {
    #[track_caller]
    pub fn of(log: &Log) -> Table {
        let query =
            format!("SELECT DISTINCT iceberg FROM sys.column_files WHERE log = '{}'", log.name);
        let [location] = log.cluster.sql(&query).try_into().unwrap();
        Table { bucket: log.cluster.bucket(), location }
    }

    /// `None` before the first version. The bucket must have all files of the current snapshot.
    fn read(&self) -> Option<TableVersion> {
        let objects = self.bucket.objects();
        let content = |url: &str| match objects.get(object_name(url)) {
            Some(object) => &object.content,
            None => panic!("the table needs {url}"),
        };
        let folder = format!("{}/metadata", self.location);
        let hint = objects.get(object_name(&format!("{folder}/version-hint.text")))?;
        let version = str::from_utf8(&hint.content).unwrap();
        let metadata: Value =
            serde_json::from_slice(content(&format!("{folder}/v{version}.metadata.json"))).unwrap();
        let snapshots = metadata["snapshots"].items();
        let current =
            snapshots.iter().find(|one| one["snapshot-id"] == metadata["current-snapshot-id"]);
        let manifests = read_avro(content(current.unwrap()["manifest-list"].text()));
        let entries =
            manifests.iter().flat_map(|one| read_avro(content(one["manifest_path"].text())));
        let mut offsets = Vec::new();
        for entry in entries.filter(|entry| entry["status"] != DELETED) {
            let file = Bytes::from(content(entry["data_file"]["file_path"].text()).clone());
            for rows in ParquetRecordBatchReader::try_new(file, 1_024).unwrap() {
                offsets.extend(rows.unwrap()["_offset"].as_primitive::<Int64Type>().values());
            }
        }
        offsets.sort();
        let operations = snapshots.iter().map(|one| one["summary"]["operation"].text().to_owned());
        Some(TableVersion { offsets, operations: operations.collect() })
    }

    /// Waits until the table has exactly the rows with these offsets.
    #[track_caller]
    pub fn wait_for(&self, offsets: impl IntoIterator<Item = i64>) -> TableVersion {
        let offsets = Vec::from_iter(offsets);
        let has_rows = |version: &Option<TableVersion>| {
            version.as_ref().is_some_and(|version| version.offsets == offsets)
        };
        eventually("the rows of the table", || self.read(), has_rows).unwrap()
    }
}
