//! The object store of a node. It sends each request to the thread of the run, so a request can take
//! effect after its caller has given up or has died, and no node holds a lock of the bucket.

use async_trait::async_trait;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt, TryFutureExt, TryStreamExt};
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta,
    ObjectStore, ObjectStoreExt, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// The settings of uploads, which all Pyramids of a run share.
#[derive(Debug, Clone, Copy)]
pub struct UploadShape {
    pub interval: Duration,
    pub delete_delay: Duration,
    pub object_bytes: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BucketVerb {
    Get,
    /// Also a copy within the bucket.
    Put,
    List,
    Delete,
}

type SendAnswer = Box<dyn FnOnce() + Send>;

pub struct BucketRequest {
    pub host: usize,
    pub verb: BucketVerb,
    pub path: Path,
    /// Carries out the request. The caller gets an error if this future or its output is dropped.
    pub effect: BoxFuture<'static, SendAnswer>,
}

#[derive(Debug, Clone)]
pub struct BucketClient {
    pub host: usize,
    pub shape: UploadShape,
    pub store: Arc<InMemory>,
    pub requests: mpsc::UnboundedSender<BucketRequest>,
}

impl BucketClient {
    fn send<T, F>(
        &self,
        verb: BucketVerb,
        path: Path,
        call: impl FnOnce(Arc<InMemory>, Path) -> F,
    ) -> BoxFuture<'static, Result<T>>
    where
        T: Send + 'static,
        F: Future<Output = Result<T>> + Send + 'static,
    {
        let (reply, answer) = oneshot::channel();
        let effect = call(self.store.clone(), path.clone())
            .map(|result| Box::new(move || _ = reply.send(result)) as SendAnswer)
            .boxed();
        let _ = self.requests.send(BucketRequest { host: self.host, verb, path, effect });
        let reset = |_| Err(Error::Generic { store: "sim", source: "connection reset".into() });
        answer.unwrap_or_else(reset).boxed()
    }
}

#[async_trait]
impl ObjectStore for BucketClient {
    async fn put_opts(&self, path: &Path, bytes: PutPayload, how: PutOptions) -> Result<PutResult> {
        let put = async |store: Arc<InMemory>, path| store.put_opts(&path, bytes, how).await;
        self.send(BucketVerb::Put, path.clone(), put).await
    }

    async fn put_multipart_opts(
        &self,
        _: &Path,
        _: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        unreachable!("the product writes each object with one request")
    }

    async fn get_opts(&self, path: &Path, options: GetOptions) -> Result<GetResult> {
        let get = async |store: Arc<InMemory>, path| store.get_opts(&path, options).await;
        self.send(BucketVerb::Get, path.clone(), get).await
    }

    fn delete_stream(
        &self,
        paths: BoxStream<'static, Result<Path>>,
    ) -> BoxStream<'static, Result<Path>> {
        let client = self.clone();
        let delete = async |store: Arc<InMemory>, path| store.delete(&path).await.map(|()| path);
        paths.and_then(move |path| client.send(BucketVerb::Delete, path, delete)).boxed()
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        let list = async |store: Arc<InMemory>, path| {
            Ok(stream::iter(store.list(Some(&path)).collect::<Vec<_>>().await))
        };
        let listed = self.send(BucketVerb::List, prefix.cloned().unwrap_or_default(), list);
        listed.try_flatten_stream().boxed()
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        let list = async |store: Arc<InMemory>, path| store.list_with_delimiter(Some(&path)).await;
        self.send(BucketVerb::List, prefix.cloned().unwrap_or_default(), list).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        let from = from.clone();
        let copy = async move |store: Arc<InMemory>, to| store.copy_opts(&from, &to, options).await;
        self.send(BucketVerb::Put, to.clone(), copy).await
    }
}

impl fmt::Display for BucketClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the bucket of host {}", self.host)
    }
}
