//! Logs, consumer groups and counters: their paths in the API, and suggestions for names that do
//! not exist.

use super::{ApiClient, block_on, encode_path_segment};
use pyralog_api::{CounterList, GroupList, LogList};
use pyralog_model::ErrorCode;
use pyralog_text::failure::{Failure, FailureStatus};
use pyralog_text::suggest;
use serde::de::DeserializeOwned;

/// Kinds of objects that have a name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resource {
    Log,
    Group,
    Counter,
}

impl Resource {
    /// The path of all objects of this kind.
    fn collection(self) -> &'static str {
        match self {
            Resource::Log => "/v1/logs",
            Resource::Group => "/v1/groups",
            Resource::Counter => "/v1/counters",
        }
    }

    pub fn path(self, name: &str) -> String {
        format!("{}/{}", self.collection(), encode_path_segment(name))
    }

    /// Returns true if the failure means that the object does not exist.
    fn is_missing(self, failure: &Failure) -> bool {
        match self {
            Resource::Log => {
                failure.status == FailureStatus::NotFound
                    && !failure.has_help()
                    && failure.code != Some(ErrorCode::PartitionNotFound)
            }
            Resource::Group => failure.code == Some(ErrorCode::GroupNotFound),
            Resource::Counter => failure.status == FailureStatus::NotFound,
        }
    }
}

impl ApiClient {
    /// Gets one object.
    pub fn get_one<T: DeserializeOwned>(
        &self,
        resource: Resource,
        name: &str,
    ) -> Result<T, Failure> {
        self.run(resource, name, self.get(&resource.path(name)))
    }

    pub fn delete_one<T: DeserializeOwned>(
        &self,
        resource: Resource,
        name: &str,
    ) -> Result<T, Failure> {
        self.run(resource, name, self.delete(&resource.path(name)))
    }

    /// Runs a request for one object to completion. If the object does not exist, the failure
    /// suggests a similar name.
    pub fn run<T>(
        &self,
        resource: Resource,
        name: &str,
        request: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        block_on(async {
            match request.await {
                Err(failure) => Err(self.with_suggestion(resource, name, failure).await),
                done => done,
            }
        })
    }

    /// Adds a suggestion to a failure if the object does not exist.
    pub async fn with_suggestion(
        &self,
        resource: Resource,
        name: &str,
        failure: Failure,
    ) -> Failure {
        if !resource.is_missing(&failure) {
            return failure;
        }
        let Ok(names) = self.names(resource).await else { return failure };
        match suggest::nearest_word(name, names.iter().map(String::as_str)) {
            Some(near) if near != name => failure.help(format!("did you mean '{near}'?")),
            _ => failure.help(match resource {
                Resource::Log => format!(
                    "`pyralog log create {name}` creates it; `pyralog log list` shows all logs"
                ),
                Resource::Group => "`pyralog group list` shows all groups".to_owned(),
                Resource::Counter => format!("`pyralog counter create {name}` creates it"),
            }),
        }
    }

    /// The names of all objects of a kind. For counters the first page is enough for a suggestion.
    async fn names(&self, resource: Resource) -> Result<Vec<String>, Failure> {
        let path = resource.collection();
        Ok(match resource {
            Resource::Log => {
                self.get::<LogList>(path).await?.logs.into_iter().map(|log| log.name).collect()
            }
            Resource::Group => {
                let groups = self.get::<GroupList>(path).await?.groups;
                groups.into_iter().map(|group| group.name).collect()
            }
            Resource::Counter => {
                let counters = self.get::<CounterList>(path).await?.counters;
                counters.into_iter().map(|counter| counter.name).collect()
            }
        })
    }
}
