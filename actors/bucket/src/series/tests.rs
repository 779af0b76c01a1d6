//! Two writers of one series, and its pages.

use crate::Bucket;
use object_store::memory::InMemory;
use pyralog_model::{ClusterId, Offset, PartitionId};
use pyralog_tier::{ObjectName, TierManifest};
use std::sync::Arc;

#[pyralog_scheduler::test]
async fn an_old_writer_commits_neither_a_used_number_nor_a_deleted_one() {
    let bucket = Bucket::new(Arc::new(InMemory::new()), "memory").unwrap();
    let series = bucket.cluster(ClusterId(1)).partition(PartitionId::new(1, 0)).manifests();
    let manifest = |number| TierManifest { number, ..TierManifest::default() };
    for number in 1..=3 {
        assert!(series.commit(&manifest(number)).await.unwrap());
    }
    assert!(!series.commit(&TierManifest { rewrites: 1, ..manifest(3) }).await.unwrap());
    series.delete_before(&series.versions().await.unwrap(), 3).await.unwrap();
    assert_eq!(series.versions().await.unwrap().len(), 1);
    assert!(!series.commit(&manifest(2)).await.unwrap());
    assert_eq!(series.newest().await.unwrap(), Some(manifest(3)));
}

#[pyralog_scheduler::test]
async fn the_error_of_a_damaged_page_names_that_page() {
    let bucket = Bucket::new(Arc::new(InMemory::new()), "memory").unwrap();
    let series = bucket.cluster(ClusterId(1)).partition(PartitionId::new(1, 0)).manifests();
    let name = ObjectName { manifest: 1, base: Offset(0), random: 7 };
    series.pages().put(vec![(name, b"other bytes".to_vec())]).await.unwrap();
    let error = series.pages().load(&[name]).await.unwrap_err();
    assert!(error.message.contains(&format!("manifests-pages/{name} is damaged")), "{error}");
}
