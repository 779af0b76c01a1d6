//! The client of a source. It sends only requests that read.

mod connection;
mod file;
mod hosts;
mod login;
mod requests;

pub(crate) use connection::BrokerConnection;
pub use file::source_file_of;
pub use requests::read_any_response;
pub(crate) use requests::*;

use file::SourceFile;
use futures::future::join_all;
use pyralog_env::Entropy;
use pyralog_model::{ApiError, ErrorCode, Offset};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A partition of the source, by the name of its topic.
pub(crate) type SourcePartitionId = (String, u32);

pub(crate) struct SourceClient {
    name: String,
    /// `mirror_sources_dir`.
    folder: Option<PathBuf>,
    /// The id that each broker must have. `None` before the mirror exists.
    cluster: Option<String>,
    entropy: Arc<dyn Entropy>,
    /// Connections without a request, by address.
    idle: Mutex<BTreeMap<String, BrokerConnection>>,
    /// The brokers of the last metadata.
    known: Mutex<Vec<String>>,
}

impl SourceClient {
    pub(crate) fn new(
        name: &str,
        folder: Option<PathBuf>,
        cluster: Option<String>,
        entropy: Arc<dyn Entropy>,
    ) -> SourceClient {
        let (idle, known) = Default::default();
        SourceClient { name: name.to_owned(), folder, cluster, entropy, idle, known }
    }

    /// Each connection reads the file again, so that a new password needs no restart.
    pub(crate) fn file(&self) -> Result<SourceFile, ApiError> {
        SourceFile::read(self.folder.as_deref(), &self.name)
    }

    /// A new connection to a broker of the right cluster.
    pub(crate) async fn connect(&self, address: &str) -> Result<BrokerConnection, ApiError> {
        let mut connection = BrokerConnection::open(&self.file()?, address, &*self.entropy).await?;
        let found = connection.call(&AskMetadata { has_topics: false }).await?.cluster;
        match &self.cluster {
            Some(expected) if *expected != found => Err(ApiError::new(
                ErrorCode::MirrorDiverged,
                format!(
                    "{address} belongs to cluster {found:?}, but the mirror copies from {expected:?}; check {}.properties",
                    self.name
                ),
            )),
            _ => Ok(connection),
        }
    }

    pub(crate) async fn call<R: SourceRequest>(
        &self,
        address: &str,
        request: &R,
    ) -> Result<R::Answer, ApiError> {
        let idle = lock(&self.idle).remove(address).filter(|it| !it.is_login_ending());
        // Brokers close idle connections.
        if let Some(connection) = idle
            && let Ok(answer) = self.call_on(connection, request).await
        {
            return Ok(answer);
        }
        self.call_on(self.connect(address).await?, request).await
    }

    async fn call_on<R: SourceRequest>(
        &self,
        mut connection: BrokerConnection,
        request: &R,
    ) -> Result<R::Answer, ApiError> {
        let answer = connection.call(request).await?;
        lock(&self.idle).insert(connection.address().to_owned(), connection);
        Ok(answer)
    }

    /// Asks the brokers in turn, because one that is cut off from its cluster has old metadata.
    pub(crate) async fn metadata(&self) -> Result<SourceMetadata, ApiError> {
        let mut addresses = lock(&self.known).clone();
        if !addresses.is_empty() {
            let first = self.entropy.next_u64() % addresses.len() as u64;
            addresses.rotate_left(first as usize);
        }
        let bootstrap = self.file()?.bootstrap;
        addresses.extend(bootstrap.into_iter().filter(|it| !lock(&self.known).contains(it)));
        let mut failure = None;
        for address in addresses {
            match self.call(&address, &AskMetadata { has_topics: true }).await {
                Ok(metadata) => {
                    *lock(&self.known) = metadata.brokers.values().cloned().collect();
                    return Ok(metadata);
                }
                Err(error) => {
                    lock(&self.known).retain(|known| *known != address);
                    // A refusal says more than a broker that is down.
                    failure = failure
                        .filter(|it: &ApiError| it.code != ErrorCode::SourceUnavailable)
                        .or(Some(error));
                }
            }
        }
        Err(failure.expect("the file has an address"))
    }

    /// One offset of each of these partitions.
    pub(crate) async fn offsets(
        &self,
        metadata: &SourceMetadata,
        partitions: impl IntoIterator<Item = SourcePartitionId>,
        kind: OffsetKind,
    ) -> Result<BTreeMap<SourcePartitionId, Offset>, ApiError> {
        let offsets = self.each_offset(metadata, partitions, kind).await.into_iter();
        offsets.map(|(id, offset)| Ok((id, offset?))).collect()
    }

    /// Like `offsets`, but a partition without an answer fails no other one.
    pub(crate) async fn each_offset(
        &self,
        metadata: &SourceMetadata,
        partitions: impl IntoIterator<Item = SourcePartitionId>,
        kind: OffsetKind,
    ) -> BTreeMap<SourcePartitionId, Result<Offset, ApiError>> {
        let (mut by_broker, mut all) =
            (BTreeMap::<&str, Vec<SourcePartition>>::new(), BTreeMap::new());
        for (topic, number) in partitions {
            match metadata.leader_of(&topic, number) {
                Ok((address, partition)) => by_broker.entry(address).or_default().push(partition),
                Err(error) => _ = all.insert((topic, number), Err(error)),
            }
        }
        let mut calls = Vec::new();
        for (address, partitions) in by_broker {
            calls.push(async move {
                let mut answers =
                    self.call(address, &AskOffsets { partitions: &partitions, kind }).await;
                let mut take = |it: &SourcePartition| {
                    it.take_answer(answers.as_mut().map_err(|error| error.clone())?)
                };
                Vec::from_iter(partitions.iter().map(|it| (it.id(), take(it))))
            });
        }
        all.extend(join_all(calls).await.into_iter().flatten());
        all
    }

    /// True if the login may not see all topics. Kafka then leaves them out of its answers without a word.
    pub(crate) async fn may_hide_topics(&self, address: &str) -> bool {
        let probe = SourcePartition {
            topic: "pyralog-mirror-probe".to_owned(),
            topic_id: [0; 16],
            number: 0,
            leader_epoch: -1,
        };
        let request =
            AskOffsets { partitions: std::slice::from_ref(&probe), kind: OffsetKind::End };
        let answer =
            self.call(address, &request).await.and_then(|mut all| probe.take_answer(&mut all));
        answer.is_err_and(|error| error.code == ErrorCode::SourceInvalid)
    }
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(crate) fn source_unavailable(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::SourceUnavailable, message)
}

pub(crate) fn source_invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::SourceInvalid, message)
}
