//! Requests to the store. Each has a deadline, and its error names the bucket, the object and the cause.

use crate::line_share::LineShare;
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use object_store::path::Path;
use object_store::{Error, GetOptions, ObjectStore, ObjectStoreExt, PutMode, PutPayload};
use pyralog_disk::{BackgroundRuntime, BackgroundThreads};
use pyralog_model::{ApiError, ErrorCode};
use pyralog_tier::TierFormatError;
use std::fmt::{self, Display};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::task::JoinSet;

/// The most bytes of one read. A catalog with the most counters is smaller.
const READ_BYTES_MAX: u64 = 512 << 20;
const CONCURRENT_DELETES: usize = 16;
/// A store may answer with a whole web page.
const CAUSE_CHARACTERS_MAX: usize = 600;
/// `object_store` has no type for a range after the end of an object, only these texts.
const RANGE_ERRORS: [&str; 3] = ["InvalidRange", "Range Not Satisfiable", "Wanted range starting"];
/// The codes of S3 and of Azure for a read of an archived object.
const ARCHIVE_ERRORS: [&str; 3] = ["InvalidObjectState", "ObjectNotInActiveTier", "BlobArchived"];

/// The bucket of a node. Names are relative to `tier_url`. Clones share everything.
#[derive(Clone)]
pub struct Bucket(Arc<SharedBucket>);

struct SharedBucket {
    store: RwLock<Arc<dyn ObjectStore>>,
    url: String,
    location: String,
    root: Path,
    folder: Option<PathBuf>,
    counters: BucketCounters,
    line: LineShare,
    runtime: Handle,
    background: BackgroundRuntime,
}

/// Counts since the start of the node.
#[derive(Debug, Default)]
pub struct BucketCounters {
    /// Requests. A listing counts once.
    pub requests: AtomicU64,
    /// Requests that have failed.
    pub failed_requests: AtomicU64,
    /// Bytes that were written.
    pub uploaded_bytes: AtomicU64,
    /// Bytes that were read.
    pub downloaded_bytes: AtomicU64,
}

/// An entry of a listing.
#[derive(Debug, Clone)]
pub struct ListedObject {
    /// Its name below the listed folder.
    pub name: String,
    /// Its size.
    pub bytes: u64,
    /// When it was written, by the clock of the bucket.
    pub written_ms: i64,
}

impl Bucket {
    /// The client of any store. Downloads run on the current runtime.
    pub fn new(store: Arc<dyn ObjectStore>, url: &str) -> std::io::Result<Bucket> {
        Bucket::with_root(store, url, url, Path::default(), None)
    }

    pub(crate) fn with_root(
        store: Arc<dyn ObjectStore>,
        url: &str,
        location: &str,
        root: Path,
        folder: Option<PathBuf>,
    ) -> std::io::Result<Bucket> {
        let threads = BackgroundThreads {
            name: "upload",
            count: 2,
            stack_bytes: 4 << 20,
            alive: Arc::default(),
        };
        Ok(Bucket(Arc::new(SharedBucket {
            store: RwLock::new(store),
            url: url.trim_end_matches('/').to_owned(),
            location: location.trim_end_matches('/').to_owned(),
            root,
            folder,
            counters: BucketCounters::default(),
            line: LineShare::default(),
            runtime: Handle::current(),
            background: BackgroundRuntime::start(threads)?,
        })))
    }

    /// `tier_url`.
    pub fn url(&self) -> &str {
        &self.0.url
    }

    /// The URL in the form that the readers of Iceberg know.
    pub(crate) fn location(&self) -> &str {
        &self.0.location
    }

    /// What it has done.
    pub fn counters(&self) -> &BucketCounters {
        &self.0.counters
    }

    /// 1, or up to 16 after transfers have timed out. Objects should be smaller by this factor.
    pub fn slowdown(&self) -> u64 {
        self.0.line.slowdown()
    }

    /// Runs work on threads of low priority, so that it does not delay clients.
    ///
    /// # Panics
    /// The work has panicked.
    pub async fn in_background<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> T {
        // The set cancels the work if the caller is dropped.
        let mut task = JoinSet::new();
        task.spawn_on(work, self.0.background.handle());
        task.join_all().await.remove(0)
    }

    pub(crate) fn runtime(&self) -> &Handle {
        &self.0.runtime
    }

    /// The path of a name, if the bucket is a local folder.
    pub(crate) fn local_path(&self, name: &str) -> Option<PathBuf> {
        self.0.folder.as_ref().map(|folder| folder.join(name))
    }

    pub(crate) fn replace_store(&self, store: Arc<dyn ObjectStore>) {
        *self.0.store.write().unwrap_or_else(PoisonError::into_inner) = store;
    }

    fn store(&self) -> Arc<dyn ObjectStore> {
        Arc::clone(&self.0.store.read().unwrap_or_else(PoisonError::into_inner))
    }

    fn path(&self, name: &str) -> Path {
        let name = Path::parse(name).expect("names come from numbers or from listings");
        self.0.root.parts().chain(name.parts()).collect()
    }
}

/// Requests.
impl Bucket {
    /// An object, or a range of it. `None` if the object does not exist. A range ends with the object.
    pub(crate) async fn get(
        &self,
        name: &str,
        range: Option<Range<u64>>,
    ) -> Result<Option<Bytes>, ApiError> {
        let (path, options) = (self.path(name), GetOptions::new().with_range(range));
        let response =
            match self.request("read", name, 0, self.store().get_opts(&path, options)).await? {
                Ok(response) => response,
                Err(Error::NotFound { .. }) => return Ok(None),
                Err(error) if RANGE_ERRORS.iter().any(|text| error.to_string().contains(text)) => {
                    return Ok(Some(Bytes::new()));
                }
                Err(error) => return Err(self.refused("read", name, &error)),
            };
        let length = response.range.end - response.range.start;
        if length > READ_BYTES_MAX {
            return Err(self.corrupt(name, "is too large"));
        }
        let bytes = self.within_deadline("read", name, length, response.bytes()).await?;
        let bytes = bytes.map_err(|error| self.refused("read", name, &error))?;
        self.0.counters.downloaded_bytes.fetch_add(length, Relaxed);
        Ok(Some(bytes))
    }

    /// Returns false if `mode` is `Create` and the object exists.
    pub(crate) async fn put(
        &self,
        name: &str,
        payload: PutPayload,
        mode: PutMode,
    ) -> Result<bool, ApiError> {
        self.while_mounted(name, self.put_in_store(name, payload, mode)).await
    }

    pub(crate) async fn put_in_store(
        &self,
        name: &str,
        payload: PutPayload,
        mode: PutMode,
    ) -> Result<bool, ApiError> {
        let (path, bytes, may_exist) =
            (self.path(name), payload.content_length() as u64, mode == PutMode::Create);
        match self
            .request("write", name, bytes, self.store().put_opts(&path, payload, mode.into()))
            .await?
        {
            Ok(_) => self.0.counters.uploaded_bytes.fetch_add(bytes, Relaxed),
            Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) if may_exist => {
                return Ok(false);
            }
            Err(error) => return Err(self.refused("write", name, &error)),
        };
        Ok(true)
    }

    /// Lets the store copy an object of this size.
    pub(crate) async fn copy(&self, from: &str, to: &str, bytes: u64) -> Result<(), ApiError> {
        self.while_mounted(to, self.copy_in_store(from, to, bytes)).await
    }

    async fn copy_in_store(&self, from: &str, to: &str, bytes: u64) -> Result<(), ApiError> {
        self.0.counters.requests.fetch_add(1, Relaxed);
        // The bytes do not pass the line of this node.
        let copied = LineShare::default()
            .limit(bytes, self.store().copy(&self.path(from), &self.path(to)))
            .await;
        match copied.map_err(|limit| self.timed_out("copy", from, limit))? {
            Err(Error::NotFound { .. }) => Err(self.corrupt(from, "is missing")),
            copied => copied.map_err(|error| self.refused("copy", from, &error)),
        }
    }

    /// Lists the objects below `folder`. If `after` is given, the list has only the objects whose
    /// names sort after it.
    pub(crate) async fn list(
        &self,
        folder: &str,
        after: Option<&str>,
    ) -> Result<Vec<ListedObject>, ApiError> {
        let (prefix, mut listed) = (self.path(folder), Vec::new());
        let mut objects = match after {
            Some(after) => self
                .store()
                .list_with_offset(Some(&prefix), &self.path(&format!("{folder}/{after}"))),
            None => self.store().list(Some(&prefix)),
        };
        self.0.counters.requests.fetch_add(1, Relaxed);
        while let Some(object) = self.within_deadline("list", folder, 0, objects.next()).await? {
            let object = object.map_err(|error| self.refused("list", folder, &error))?;
            let name =
                object.location.as_ref().get(prefix.as_ref().len() + 1..).unwrap_or_default();
            // Azurite ignores the offset.
            if name > after.unwrap_or_default() {
                let written_ms = object.last_modified.timestamp_millis();
                listed.push(ListedObject { name: name.to_owned(), bytes: object.size, written_ms });
            }
        }
        Ok(listed)
    }

    /// The names of the folders directly below a folder.
    pub(crate) async fn folders(&self, folder: &str) -> Result<Vec<String>, ApiError> {
        let prefix = self.path(folder);
        // The deadline allows for the pages of some 10,000 names.
        let listed = self
            .request("list", folder, 4 << 20, self.store().list_with_delimiter(Some(&prefix)))
            .await?;
        let listed = listed.map_err(|error| self.refused("list", folder, &error))?;
        Ok(listed.common_prefixes.iter().filter_map(Path::filename).map(str::to_owned).collect())
    }

    /// Deletes those of these objects that exist.
    pub(crate) async fn delete(&self, names: Vec<String>) -> Result<(), ApiError> {
        let delete = |name: String| async move {
            match self.request("delete", &name, 0, self.store().delete(&self.path(&name))).await? {
                Ok(()) | Err(Error::NotFound { .. }) => Ok(()),
                Err(error) => Err(self.refused("delete", &name, &error)),
            }
        };
        stream::iter(names).map(Ok).try_for_each_concurrent(CONCURRENT_DELETES, delete).await
    }

    async fn request<T>(
        &self,
        verb: &str,
        name: &str,
        bytes: u64,
        request: impl Future<Output = T>,
    ) -> Result<T, ApiError> {
        self.0.counters.requests.fetch_add(1, Relaxed);
        self.within_deadline(verb, name, bytes, request).await
    }

    pub(crate) async fn within_deadline<T>(
        &self,
        verb: &str,
        name: &str,
        bytes: u64,
        response: impl Future<Output = T>,
    ) -> Result<T, ApiError> {
        let response = self.0.line.limit(bytes, response).await;
        response.map_err(|limit| self.timed_out(verb, name, limit))
    }

    fn timed_out(&self, verb: &str, name: &str, limit: Duration) -> ApiError {
        self.failed(verb, name, format!("no answer within {} s", limit.as_secs()))
    }
}

/// Errors.
impl Bucket {
    /// The error of a read that has waited for this time.
    pub fn too_slow(&self, waited: Duration) -> ApiError {
        let message = format!(
            "the bucket {} has not answered within {} s; try again",
            self.url(),
            waited.as_secs()
        );
        ApiError::new(ErrorCode::TierUnavailable, message)
    }

    pub(crate) fn corrupt(&self, name: &str, what: impl Display) -> ApiError {
        ApiError::new(ErrorCode::StorageCorrupt, format!("{}/{name} {what}", self.url()))
    }

    /// `what` is wrong with the object `id`.
    pub(crate) fn not_of_cluster(&self, id: &str, what: &str) -> ApiError {
        let message = format!(
            "{} is not the bucket of this cluster, because {id} {what}; give all Pyramids the same tier_url, \
             or run `pyralog backup reset` if the bucket is lost",
            self.url()
        );
        ApiError::new(ErrorCode::TierUnsupported, message)
    }

    pub(crate) fn unreadable(&self, name: &str, error: TierFormatError) -> ApiError {
        match error {
            TierFormatError::Damaged(_) => self.corrupt(name, error),
            TierFormatError::Version(_) => {
                ApiError { code: ErrorCode::TierUnsupported, ..self.corrupt(name, error) }
            }
        }
    }

    pub(crate) fn failed(&self, verb: &str, name: &str, cause: impl Display) -> ApiError {
        self.0.counters.failed_requests.fetch_add(1, Relaxed);
        ApiError::new(
            ErrorCode::TierUnavailable,
            format!("cannot {verb} {}/{name}: {cause}", self.url()),
        )
    }

    /// The innermost error has the cause. The others repeat the URL.
    fn refused(&self, verb: &str, name: &str, error: &Error) -> ApiError {
        let chain =
            std::iter::successors(Some(error as &dyn std::error::Error), |error| error.source());
        let cause = chain.last().unwrap_or(error).to_string().replace(char::is_control, " ");
        let cause: String =
            without_xml(&cause).unwrap_or(cause).chars().take(CAUSE_CHARACTERS_MAX).collect();
        let hint = match error {
            _ if ARCHIVE_ERRORS.iter().any(|code| cause.contains(code)) => {
                "; the object is in an archive class, so move it back and remove the lifecycle rule"
            }
            _ if cause.contains("UnknownIssuer") => {
                "; name the store's CA certificate in tier_ca_file"
            }
            Error::PermissionDenied { .. } | Error::Unauthenticated { .. } => {
                "; check the credentials and their permissions"
            }
            Error::NotFound { .. } => "; check that the bucket exists",
            _ => "",
        };
        self.failed(verb, name, format!("{}{hint}", cause.trim_end_matches(['.', ' ', ':'])))
    }
}

/// Replaces the XML of an error by its code and message. Its other elements can contain a session token.
fn without_xml(cause: &str) -> Option<String> {
    let element = |tag: &str| Some(cause.split_once(tag)?.1.split_once('<')?.0);
    Some(format!(
        "{}{}: {}",
        cause.split_once('<')?.0,
        element("<Code>")?,
        element("<Message>").unwrap_or_default()
    ))
}

impl fmt::Debug for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Bucket").field(&self.0.url).finish()
    }
}
