//! Finds and damages the objects of a log.

use pyralog_simulated::*;
use std::collections::BTreeMap;

/// The sorted names in a folder of the log's first partition, such as `manifests/`.
#[track_caller]
pub fn names_in(log: &Log, folder: &str) -> Vec<String> {
    log.cluster.bucket().names(&(log.prefix() + folder))
}

/// The part of a name after its last slash.
pub fn file_name(name: &str) -> &str {
    name.rsplit('/').next().unwrap()
}

/// The first offset of an object.
pub fn base_offset(name: &str) -> i64 {
    name.rsplit('-').nth(1).unwrap().parse().unwrap()
}

/// The name of the object that begins at this offset, and the first offset of the next object.
#[track_caller]
pub fn object_at(log: &Log, offset: i64) -> (String, i64) {
    let objects = snapshot(&log.cluster.bucket(), &(log.prefix() + "objects/"));
    // A start mark is empty.
    let names = objects.into_iter().filter(|(_, object)| !object.content.is_empty());
    let bases = BTreeMap::from_iter(names.map(|(name, _)| (base_offset(&name), name)));
    (bases[&offset].clone(), *bases.range(offset + 1..).next().unwrap().0)
}

/// The objects whose names begin with `prefix`.
pub fn snapshot(bucket: &Bucket, prefix: &str) -> BTreeMap<String, StoredObject> {
    let mut objects = bucket.objects().clone();
    objects.retain(|name, _| name.starts_with(prefix));
    objects
}

/// Writes an object again with a changed content. Returns the earlier object.
#[track_caller]
pub fn rewrite(bucket: &Bucket, name: &str, change: impl FnOnce(&mut Vec<u8>)) -> StoredObject {
    let mut content = bucket.objects()[name].content.clone();
    change(&mut content);
    bucket.objects().insert(name.to_owned(), StoredObject::new(content)).unwrap()
}

/// Changes one byte of an object, which a listing does not show. Returns the intact object.
#[track_caller]
pub fn damage(bucket: &Bucket, name: &str) -> StoredObject {
    rewrite(bucket, name, |content| content[100] ^= 1)
}

pub fn flip_middle_bit(content: &mut [u8]) {
    content[content.len() / 2] ^= 1;
}

/// From now on, each PUT of a name that begins with `prefix` has this fault.
pub fn fail_writes(bucket: &Bucket, prefix: &str, fault: BucketFault) {
    let prefix = prefix.to_owned();
    bucket.set_faults(move |call| call.matches("PUT", &prefix).then_some(fault));
}

/// Waits for one more request of this kind.
#[track_caller]
pub fn wait_for_call(bucket: &Bucket, verb: &'static str, prefix: &str) {
    bucket.hold(verb, prefix).release();
}
