//! Writes jobs, also with headers or with compression.

use pyralog_simulated::*;
use pyralog_tests::batch;

pub const IN_MEMORY: Settings<'static> = &[("pyralog.durability", "memory")];
const ZSTD: i16 = 4;
const BATCH_RECORDS_MAX: usize = 1_000;

/// What all jobs of a batch have in common.
#[derive(Default, Clone, Copy)]
pub struct JobForm<'a> {
    pub key: Option<&'a str>,
    pub header: Option<(&'a str, &'a str)>,
    pub is_compressed: bool,
}

impl JobForm<'_> {
    /// Appends jobs to the first partition. A transactional producer must have added that partition.
    #[track_caller]
    pub fn send(self, producer: &mut Producer, log: &str, values: &[impl AsRef<str>]) {
        for values in values.chunks(BATCH_RECORDS_MAX) {
            let mut payload = Vec::new();
            for (delta, value) in values.iter().enumerate() {
                put_bytes(&mut payload, Some(&self.encode(delta as i64, value.as_ref())));
            }
            if self.is_compressed {
                payload = zstd::encode_all(&payload[..], 1).unwrap();
            }
            let (attributes, count) =
                (if self.is_compressed { ZSTD } else { 0 }, values.len() as i32);
            let batch = batch::assemble(attributes, count, (now_ms(), now_ms()), &payload);
            producer.send_batch(log, 0, batch, count).unwrap();
        }
    }

    fn encode(self, offset_delta: i64, value: &str) -> Vec<u8> {
        // The attributes and the delta of the timestamp.
        let mut record = vec![0, 0];
        put_varint(&mut record, offset_delta);
        put_bytes(&mut record, self.key.map(str::as_bytes));
        put_bytes(&mut record, Some(value.as_bytes()));
        put_varint(&mut record, self.header.is_some().into());
        for text in self.header.into_iter().flat_map(<[&str; 2]>::from) {
            put_bytes(&mut record, Some(text.as_bytes()));
        }
        record
    }
}

fn put_varint(out: &mut Vec<u8>, number: i64) {
    let mut rest = ((number << 1) ^ (number >> 63)) as u64;
    while rest >= 0x80 {
        out.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.push(rest as u8);
}

fn put_bytes(out: &mut Vec<u8>, bytes: Option<&[u8]>) {
    put_varint(out, bytes.map_or(-1, |bytes| bytes.len() as i64));
    out.extend(bytes.unwrap_or_default());
}

/// Appends jobs that are due at this time.
#[track_caller]
pub fn schedule(cluster: &Cluster, log: &str, values: &[&str], due_ms: i64) {
    let due = due_ms.to_string();
    let form = JobForm { header: Some(("pyralog.deliver.at", &due)), ..JobForm::default() };
    form.send(&mut cluster.producer(), log, values);
}

/// Appends jobs to any partition of `jobs`.
#[track_caller]
pub fn produce_to(cluster: &Cluster, partition: i32, values: &[&str]) {
    cluster.producer().send_values("jobs", partition, values).unwrap();
}

/// Creates `jobs` with one replica of each partition.
#[track_caller]
pub fn create_unreplicated(cluster: &Cluster, partitions: usize) -> Log {
    let fields = serde_json::json!({ "partitions": partitions, "replication_factor": 1 });
    cluster.log("jobs").create_with(BACKED_UP, fields)
}
