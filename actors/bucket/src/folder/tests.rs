//! A local folder whose file system goes away.

use crate::Bucket;
use object_store::local::LocalFileSystem;
use object_store::path::Path as ObjectPath;
use pyralog_directory::BucketId;
use pyralog_model::{ClusterId, ErrorCode, Offset, PartitionId};
use pyralog_tier::ObjectName;
use std::fs;
use std::path::Path;
use std::sync::Arc;

const CLUSTER: ClusterId = ClusterId(1);

async fn mounted_bucket(folder: &Path) -> Bucket {
    fs::create_dir(folder).unwrap();
    let store = Arc::new(LocalFileSystem::new_with_prefix(folder).unwrap());
    let bucket = Bucket::with_root(store, "b", "b", ObjectPath::default(), Some(folder.into()));
    let bucket = bucket.unwrap();
    bucket.cluster(CLUSTER).create_id(BucketId(7)).await.unwrap();
    bucket
}

fn unmount(folder: &Path) {
    fs::rename(folder, folder.with_extension("unmounted")).unwrap();
    fs::create_dir(folder).unwrap();
}

fn mount(folder: &Path) {
    fs::remove_dir_all(folder).unwrap();
    fs::rename(folder.with_extension("unmounted"), folder).unwrap();
}

#[pyralog_scheduler::test]
async fn no_object_is_written_into_the_mount_point() {
    let temporary = tempfile::tempdir().unwrap();
    let folder = temporary.path().join("bucket");
    let partition =
        mounted_bucket(&folder).await.cluster(CLUSTER).partition(PartitionId::new(1, 0));
    let name = ObjectName { manifest: 1, base: Offset(0), random: 7 };

    unmount(&folder);
    let error = partition.put(name, vec!["records".into()]).await.unwrap_err();
    assert_eq!(error.code, ErrorCode::TierUnsupported, "{error}");
    assert_eq!(fs::read_dir(&folder).unwrap().count(), 0);

    mount(&folder);
    partition.put(name, vec!["records".into()]).await.unwrap();
    assert_eq!(partition.objects().await.unwrap()[&name].bytes, 7);
}

#[pyralog_scheduler::test]
async fn a_write_fails_if_the_file_system_goes_away_during_it() {
    for is_mounted_again in [false, true] {
        let temporary = tempfile::tempdir().unwrap();
        let folder = temporary.path().join("bucket");
        let (bucket, name) = (mounted_bucket(&folder).await, format!("{CLUSTER}/object"));
        let write = async {
            unmount(&folder);
            fs::create_dir(folder.join(CLUSTER.to_string())).unwrap();
            fs::write(folder.join(&name), "records").unwrap();
            if is_mounted_again {
                mount(&folder);
            }
            Ok(())
        };
        let error = bucket.while_mounted(&name, write).await.unwrap_err();
        assert!(error.message.contains("still mounted"), "{error}");
    }
}

#[pyralog_scheduler::test]
async fn a_range_of_schema_ids_is_claimed_once_and_never_in_the_mount_point() {
    let temporary = tempfile::tempdir().unwrap();
    let folder = temporary.path().join("bucket");
    let bucket = mounted_bucket(&folder).await;
    let claims = (0..5).map(|_| bucket.claim_schema_ids(CLUSTER, 1..=4));
    let mut claimed = futures::future::try_join_all(claims).await.unwrap();
    claimed.sort_unstable();
    assert_eq!(claimed, [None, Some(1), Some(2), Some(3), Some(4)]);

    unmount(&folder);
    let error = bucket.claim_schema_ids(CLUSTER, 1..=4).await.unwrap_err();
    assert_eq!(error.code, ErrorCode::TierUnsupported, "{error}");
}
