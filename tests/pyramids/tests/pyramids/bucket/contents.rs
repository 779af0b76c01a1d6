//! Follows what the bucket has of each partition. Fails the run if the newest manifest lacks an object,
//! or if an object is deleted before `tier_delete_delay` has passed.

use crate::report::{count, fail, require};
use crate::world::BucketVerb;
use object_store::ObjectStoreExt;
use object_store::memory::InMemory;
use object_store::path::Path;
use pyralog_model::{LogNumber, PartitionId};
use pyralog_scheduler::elapsed;
use pyralog_tier::{BucketDocument, ObjectName, RestorePoint, TierManifest};
use std::cell::{RefCell, RefMut};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

/// The times of the bucket are whole milliseconds.
const ROUNDING: Duration = Duration::from_millis(2);

#[derive(Clone, Copy)]
pub enum PartitionEntry {
    Manifest(u64),
    Object(ObjectName),
    Page(ObjectName),
    Folder,
}

/// `None` for a path outside the folders of partitions.
pub fn parse_path(path: &Path) -> Option<(PartitionId, PartitionEntry)> {
    let parts: Vec<_> = path.as_ref().split('/').collect();
    let [_, "logs", log, partition, rest @ ..] = &parts[..] else { return None };
    let entry = match rest {
        ["manifests", number] => PartitionEntry::Manifest(number.parse().ok()?),
        ["objects", name] => PartitionEntry::Object(ObjectName::parse(name)?),
        ["manifests-pages", name] => PartitionEntry::Page(ObjectName::parse(name)?),
        _ => PartitionEntry::Folder,
    };
    Some((PartitionId::new(log.parse().ok()?, partition.parse().ok()?), entry))
}

async fn add_pages(store: &InMemory, path: &Path, manifest: &mut TierManifest) {
    let (folder, _) = path.as_ref().rsplit_once('/').expect("a manifest has a folder");
    let mut pages = Vec::new();
    for name in manifest.pages() {
        let page = store.get(&format!("{folder}-pages/{name}").into()).await;
        let page =
            page.unwrap_or_else(|_| fail(format_args!("{path} names the missing page {name}")));
        pages.push(page.bytes().await.expect("it is in memory"));
    }
    manifest.add_pages(&pages).expect("valid pages");
}

#[derive(Default)]
struct PartitionContents {
    newest: Rc<TierManifest>,
    manifests: BTreeSet<u64>,
    objects: BTreeSet<ObjectName>,
    pages: BTreeSet<ObjectName>,
    /// When the last manifest that named an object was replaced.
    named_until: BTreeMap<ObjectName, Duration>,
    /// The manifest that the last restore point names.
    of_last_point: u64,
    /// When the deletion of the log was first requested.
    deleted_at: Option<Duration>,
}

impl PartitionContents {
    fn names(&self, name: ObjectName) -> bool {
        self.newest.objects.iter().any(|object| object.name == name)
    }

    fn needs_start_mark(&self, name: &ObjectName) -> bool {
        let has_deleted = self.newest.objects.first().is_some_and(|it| it.name.base < name.base);
        name.deletion_ms(0).is_some() && has_deleted && name.base <= self.newest.start
    }
}

pub struct BucketContents {
    delete_delay: Duration,
    partitions: RefCell<BTreeMap<PartitionId, PartitionContents>>,
}

impl BucketContents {
    pub fn new(delete_delay: Duration) -> BucketContents {
        BucketContents { delete_delay, partitions: RefCell::default() }
    }

    /// The newest manifest, or an empty one.
    pub fn manifest(&self, id: PartitionId) -> Rc<TierManifest> {
        self.partition(id).newest.clone()
    }

    /// The backup of this log must stay for the delay, and must then go.
    pub fn expect_deletion(&self, log: LogNumber) {
        for (_, contents) in self.partitions.borrow_mut().iter_mut().filter(|(id, _)| id.log == log)
        {
            contents.deleted_at = Some(elapsed());
        }
    }

    /// The manifests of this point must exist, and must stay until there is a later one.
    pub fn expect_manifests_of(&self, point: &RestorePoint) {
        for (id, contents) in self.partitions.borrow_mut().iter_mut() {
            let number = point.first_needed_manifest(*id);
            let exists = number == 0 || contents.manifests.contains(&number);
            require!(
                exists,
                "restore point {} names the missing manifest {number} of {id}",
                point.number
            );
            contents.of_last_point = number;
        }
    }

    /// Describes an object or a manifest that a sweep has yet to delete.
    pub fn find_garbage(&self) -> Option<String> {
        self.partitions.borrow().iter().find_map(|(id, contents)| {
            let exists = contents.deleted_at.is_none();
            let is_needed =
                |name: &ObjectName| contents.names(*name) || contents.needs_start_mark(name);
            let orphan = contents.objects.iter().find(|name| !(exists && is_needed(name)));
            // The page of a failed commit becomes garbage only with the next manifest.
            let unused_pages = contents.newest.unused_pages(contents.pages.iter().copied());
            let orphan = orphan.or(unused_pages.first());
            (orphan.is_some() || contents.manifests.len() > usize::from(exists)).then(|| {
                format!("{id} has the manifests {:?} and the orphan {orphan:?}", contents.manifests)
            })
        })
    }

    /// Notes a request that has taken effect. Returns its partition if that has a newer manifest now.
    pub async fn follow(
        &self,
        store: &InMemory,
        verb: BucketVerb,
        path: &Path,
    ) -> Option<PartitionId> {
        let (id, entry) = parse_path(path)?;
        match (verb, entry) {
            (BucketVerb::Put, PartitionEntry::Manifest(number)) => {
                let bytes = store.get(path).await.ok()?.bytes().await.ok()?;
                let mut manifest = TierManifest::decode(&bytes, number).expect("a valid manifest");
                if number > self.manifest(id).number {
                    add_pages(store, path, &mut manifest).await;
                }
                return self.add_manifest(id, manifest).then_some(id);
            }
            (BucketVerb::Put, PartitionEntry::Object(name)) => {
                // A copy fails if its source is gone.
                store.head(path).await.ok()?;
                count("bucket: uploaded objects");
                self.partition(id).objects.insert(name);
            }
            (BucketVerb::Delete, PartitionEntry::Manifest(number)) => {
                let mut contents = self.partition(id);
                let is_garbage = number < contents.newest.number || self.has_expired(&contents);
                require!(is_garbage, "the newest manifest of {id} is deleted");
                require!(
                    number != contents.of_last_point,
                    "the last restore point needs manifest {number} of {id}"
                );
                contents.manifests.remove(&number);
            }
            (BucketVerb::Put, PartitionEntry::Page(name)) => {
                count("bucket: pages");
                self.partition(id).pages.insert(name);
            }
            (BucketVerb::Delete, PartitionEntry::Page(name)) => {
                let mut contents = self.partition(id);
                let is_garbage =
                    !contents.newest.pages().contains(&name) || self.has_expired(&contents);
                require!(is_garbage, "page {name} is deleted, but the manifest of {id} names it");
                contents.pages.remove(&name);
            }
            (BucketVerb::Delete, PartitionEntry::Object(name)) => self.delete_object(id, name),
            _ => {}
        }
        None
    }

    fn add_manifest(&self, id: PartitionId, next: TierManifest) -> bool {
        let (mut contents, number) = (self.partition(id), next.number);
        let last = contents.newest.clone();
        contents.manifests.insert(number);
        if number <= last.number {
            count("bucket: overtaken manifests");
            return false;
        }
        for name in next.objects.iter().map(|object| object.name) {
            let exists = contents.objects.contains(&name);
            require!(exists, "manifest {number} of {id} names {name}, which is missing");
        }
        let keeps_start = contents.deleted_at.is_none() || next.start == last.start;
        require!(keeps_start, "the deletion of {id} has removed records from its backup");
        count("bucket: manifests");
        if next.rewrites > last.rewrites {
            count("bucket: rewrites");
        } else if next.start == last.start && next.objects.len() < last.objects.len() {
            count("bucket: merges");
        }
        contents.named_until.extend(last.objects.iter().map(|object| (object.name, elapsed())));
        contents.newest = Rc::new(next);
        true
    }

    fn delete_object(&self, id: PartitionId, name: ObjectName) {
        let mut contents = self.partition(id);
        if self.has_expired(&contents) {
            contents.objects.remove(&name);
            return;
        }
        require!(!contents.names(name), "{name} is deleted, but the manifest of {id} names it");
        if !contents.objects.remove(&name) {
            return;
        }
        let Some(named_until) = contents.named_until.remove(&name) else {
            return count("bucket: deleted orphans");
        };
        let age = elapsed() - named_until;
        require!(age + ROUNDING >= self.delete_delay, "{name} of {id} is deleted after {age:?}");
        count("bucket: deleted objects");
    }

    fn has_expired(&self, contents: &PartitionContents) -> bool {
        contents.deleted_at.is_some_and(|at| elapsed() + ROUNDING >= at + self.delete_delay)
    }

    fn partition(&self, id: PartitionId) -> RefMut<'_, PartitionContents> {
        RefMut::map(self.partitions.borrow_mut(), |all| all.entry(id).or_default())
    }
}
