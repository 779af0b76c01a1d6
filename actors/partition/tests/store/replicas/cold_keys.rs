//! The key index of a tiered log, on a replica that gets synthetic markers for what its source has removed.

use super::*;
use pyralog_model::{
    ProducerEpoch, TransactionId, TransactionMarker, TransactionOutcome, with_transactional_bit,
};
use pyralog_partition::ColdKeyRequest;
use pyralog_tier::{BuiltObject, KeySection, ObjectBuilder, ObjectIndex, ObjectPart};
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};

const PRODUCER: ProducerEpoch = ProducerEpoch { id: 7, epoch: 0 };
/// The offsets of the two values of the key `balance`. A transaction has written the new one.
const OLD: Range<Offset> = Offset(0)..Offset(1);
const NEW: Range<Offset> = Offset(1)..Offset(2);
/// The start of the source, which follows the marker of that transaction.
const START: Offset = Offset(3);

/// A bucket with one object.
struct Bucket {
    keys: KeySection,
    requests: AtomicUsize,
}

impl Bucket {
    /// Uploads the stable records of a log.
    fn upload(log: &PartitionLog) -> Arc<Bucket> {
        let mut builder = ObjectBuilder::new(1 << 20);
        while let from = builder.end().unwrap_or_default()
            && from < log.stable_end()
        {
            let read = log.read_for_backup(from, 1 << 20).unwrap();
            read.batches.iter().for_each(|batch| builder.push(batch));
        }
        let BuiltObject { entry, chunks, .. } = builder.finish(1, 0, 0).unwrap();
        let object = chunks.concat();
        let stored = |part: ObjectPart| &object[part.position as usize..][..part.bytes as usize];
        let mut keys = KeySection::until(entry.offsets.end);
        for block in ObjectIndex::decode(&entry, stored(entry.index)).unwrap().blocks {
            keys.add(&block, stored(block.keys)).unwrap();
        }
        log.set_uploaded(entry.offsets.end);
        Arc::new(Bucket { keys, requests: AtomicUsize::new(0) })
    }

    fn requests(&self) -> usize {
        self.requests.load(Ordering::Relaxed)
    }
}

impl Replica {
    /// Makes the log tiered, and lets the bucket answer the requests of its index.
    fn connect(&self, bucket: &Arc<Bucket>) {
        self.writer.log.set_tiered();
        let (source, mut requests) = tokio::sync::mpsc::channel(1);
        self.running.store.set_cold_keys(source);
        let bucket = Arc::clone(bucket);
        tokio::spawn(async move {
            while let Some(ColdKeyRequest { from, reply, .. }) = requests.recv().await {
                bucket.requests.fetch_add(1, Ordering::Relaxed);
                let _ = reply.send(Ok((from < bucket.keys.end()).then(|| bucket.keys.clone())));
            }
        });
    }

    /// Restarts a replica of a tiered log, and tells it the start that it has stored.
    async fn rejoin(self, bucket: &Arc<Bucket>) -> Replica {
        let replica = self.restart().await;
        replica.connect(bucket);
        replica.writer.log.raise_decided_start(replica.writer.log.bounds().0);
        replica
    }

    async fn put_in_transaction(&mut self, key: &str) {
        let mut builder = BatchBuilder::new();
        builder.push(0, Some(key.as_bytes()), Some(b"new"), &[]);
        let batch = builder.finish_for(PRODUCER.id, PRODUCER.epoch, 0).unwrap();
        let batch = with_transactional_bit(&batch, true);
        let batches = vec![(BatchHeader::parse(&batch).unwrap(), batch)];
        self.running.append_all(&mut self.writer, batches).await.unwrap();
    }

    async fn end_transaction(&mut self, outcome: TransactionOutcome) {
        let transaction = TransactionId(1);
        let marker = TransactionMarker { producer: PRODUCER, transaction, coordinator: 0, outcome };
        self.running.append_all(&mut self.writer, vec![marker.encode()]).await.unwrap();
        self.commit_all();
    }

    async fn store_start(&self) {
        let stored = self.running.store.remove_before(&self.writer.log, START).await;
        assert_eq!(stored.unwrap(), START);
    }

    /// Writes the whole index to files. A pass ends after each task that has used the bucket.
    async fn complete_index(&self) {
        for _ in 0..3 {
            self.update_index().await;
        }
        assert_eq!(self.running.store.metrics().key_index.failures, 0);
    }

    /// Where a lookup reads the key `balance` in the bucket, newest first.
    async fn cold_balances(&self) -> Vec<Range<Offset>> {
        let lookup = KeyLookup {
            key: Bytes::from("balance"),
            below: START,
            records_max: usize::MAX,
            bytes_max: usize::MAX,
            deadline: MonotonicTime(u64::MAX),
        };
        self.running.store.cold_candidates(self.writer.log.id(), lookup).await.unwrap()
    }

    fn remove_marker(&self, name: &str) {
        self.fixture.disk.remove_file(&self.writer.log.key_index_dir().join(name)).unwrap();
    }
}

/// A replica that was away while a transaction committed and left the disk of its source. It has caught
/// up, and has not stored the new start yet.
async fn returned_replica() -> (Replica, Arc<Bucket>) {
    let (mut source, mut replica) = (Replica::start().await, Replica::start().await);
    source.put("balance", Some(b"old")).await;
    source.put_in_transaction("balance").await;
    replica.copy_from(&source).await;
    source.end_transaction(TransactionOutcome::Commit).await;
    let bucket = Bucket::upload(&source.writer.log);
    source.store_start().await;
    source.put("later", Some(b"1")).await;
    replica.connect(&bucket);
    replica.copy_from(&source).await;
    (replica, bucket)
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn an_index_has_the_keys_of_a_transaction_whose_marker_the_replica_has_missed() {
    let (replica, _) = returned_replica().await;
    replica.complete_index().await;
    replica.store_start().await;
    assert_eq!(replica.cold_balances().await, [NEW, OLD]);
    assert_eq!(replica.newest("later").await, Some(START));
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn after_a_restart_an_index_waits_for_the_decided_start() {
    let (replica, bucket) = returned_replica().await;
    let replica = replica.restart().await;
    assert!(replica.writer.log.stable_end() > START, "the synthetic marker is committed");
    replica.connect(&bucket);
    replica.complete_index().await;
    assert_eq!(bucket.requests(), 0);
    replica.writer.log.raise_decided_start(START);
    replica.complete_index().await;
    replica.store_start().await;
    assert_eq!(replica.cold_balances().await, [NEW, OLD]);
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn an_abort_after_the_decided_start_needs_no_request_to_the_bucket() {
    let mut replica = Replica::start().await;
    let committed = replica.put("balance", Some(b"old")).await;
    replica.commit_all();
    let bucket = Bucket::upload(&replica.writer.log);
    let mut replica = replica.rejoin(&bucket).await;
    replica.put_in_transaction("balance").await;
    replica.end_transaction(TransactionOutcome::Abort).await;
    replica.complete_index().await;
    assert_eq!((replica.newest("balance").await, bucket.requests()), (Some(committed), 0));
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn an_index_that_has_believed_a_synthetic_marker_is_rebuilt_once() {
    let (replica, bucket) = returned_replica().await;
    // An earlier release compares with the stored start, and does not have the second marker file.
    let mut replica = replica.rejoin(&bucket).await;
    replica.complete_index().await;
    replica.store_start().await;
    replica = replica.rejoin(&bucket).await;
    replica.complete_index().await;
    assert_eq!(replica.cold_balances().await, [OLD]);
    replica.remove_marker("trusted.pphm.run1");
    for is_rebuilt in [true, false] {
        replica = replica.rejoin(&bucket).await;
        replica.complete_index().await;
        assert_eq!(replica.cold_balances().await, [NEW, OLD]);
        assert_eq!(replica.running.store.metrics().key_index.built > 0, is_rebuilt);
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn an_upgrade_keeps_the_index_of_a_log_that_is_not_tiered_or_has_no_transactions() {
    for is_tiered in [false, true] {
        let mut replica = Replica::start().await;
        replica.put_many(3).await;
        if !is_tiered {
            replica.put_in_transaction("balance").await;
            replica.end_transaction(TransactionOutcome::Commit).await;
        }
        let bucket = Bucket::upload(&replica.writer.log);
        replica = replica.restart().await;
        replica.complete_index().await;
        replica.remove_marker("trusted.pphm.run1");
        replica = if is_tiered { replica.rejoin(&bucket).await } else { replica.restart().await };
        replica.complete_index().await;
        assert_eq!(replica.running.store.metrics().key_index.built, 0);
        assert_eq!(replica.newest("k").await, Some(Offset(2)));
        // The index stays trusted if the log later becomes tiered, or gets a transaction.
        replica.put_in_transaction("balance").await;
        replica = replica.rejoin(&bucket).await;
        replica.complete_index().await;
        assert_eq!(replica.running.store.metrics().key_index.built, 0);
    }
}
