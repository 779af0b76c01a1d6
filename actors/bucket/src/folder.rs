//! What only a bucket in a local folder needs. Its file system can be unmounted. And a write goes to `NAME#1` first,
//! which a kill can leave and no listing shows. Other stores have neither such files nor empty directories.
//! `modes` keeps the other users of the machine out.

mod modes;

use crate::bucket::Bucket;
use crate::cluster_folder::ID_NAME;
use pyralog_model::ApiError;
use std::fmt::Display;
use std::io::{self, ErrorKind};
use std::path::PathBuf;

#[cfg(test)]
mod tests;

impl Bucket {
    /// Runs the write of an object only beside the id of its cluster. Without the file system, the write would succeed
    /// in the mount point, and the next mount would hide it.
    pub(crate) async fn while_mounted<T>(
        &self,
        name: &str,
        write: impl Future<Output = Result<T, ApiError>>,
    ) -> Result<T, ApiError> {
        let cluster = name.split_once('/').filter(|(_, rest)| *rest != ID_NAME);
        match cluster {
            Some((cluster, _)) => self.while_mounted_for(cluster, name, write).await,
            None => write.await,
        }
    }

    /// The same for an object that need not be in the folder of the cluster.
    pub(crate) async fn while_mounted_for<T>(
        &self,
        cluster: impl Display,
        name: &str,
        write: impl Future<Output = Result<T, ApiError>>,
    ) -> Result<T, ApiError> {
        if self.local_path(name).is_none() {
            return write.await;
        }
        let id = format!("{cluster}/{ID_NAME}");
        if !self.has_local_file(&id).await? {
            return Err(self.not_of_cluster(&id, "is missing or damaged"));
        }
        let (root, object) = (self.local_path("").unwrap_or_default(), name.to_owned());
        let created = blocking(move || modes::create_private_folder(&root, &object));
        let created = self.within_deadline("write", name, 0, created).await?;
        created.map_err(|error| self.failed("write", name, error))?;
        let written = write.await?;
        match self.has_local_file(&id).await? && self.has_local_file(name).await? {
            true => Ok(written),
            false => {
                Err(self.failed("write", name, "it is gone; is its file system still mounted?"))
            }
        }
    }

    /// Closes the folders of a cluster that were created with the default modes.
    pub(crate) async fn make_private(&self, cluster: &str) -> Result<(), ApiError> {
        let Some(path) = self.local_path(cluster) else { return Ok(()) };
        let closed = blocking(move || modes::close_cluster(&path)).await;
        closed.map_err(|error| self.failed("set the modes of", cluster, error))
    }

    /// Removes the incomplete files whose names begin with a number up to `number_max`.
    pub(crate) async fn remove_incomplete_files(
        &self,
        folder: &str,
        number_max: u64,
    ) -> Result<(), ApiError> {
        self.change_local(folder, move |path| {
            for entry in std::fs::read_dir(&path)? {
                let name = entry?.file_name();
                let number = name
                    .to_str()
                    .filter(|it| it.contains('#'))
                    .and_then(|it| it.split(['-', '#']).next()?.parse().ok());
                if number.is_some_and(|number: u64| number <= number_max) {
                    std::fs::remove_file(path.join(name))?;
                }
            }
            Ok(())
        })
        .await
    }

    /// Deletes everything below a folder.
    pub(crate) async fn remove_folder(&self, folder: &str) -> Result<(), ApiError> {
        let listed = self.list(folder, None).await?;
        self.delete(listed.iter().map(|object| format!("{folder}/{}", object.name)).collect())
            .await?;
        self.change_local(folder, std::fs::remove_dir_all).await
    }

    async fn has_local_file(&self, name: &str) -> Result<bool, ApiError> {
        let Some(path) = self.local_path(name) else { return Ok(false) };
        let found = self.within_deadline("look at", name, 0, blocking(move || path.try_exists()));
        found.await?.map_err(|error| self.failed("look at", name, error))
    }

    async fn change_local(
        &self,
        folder: &str,
        change: impl FnOnce(PathBuf) -> io::Result<()> + Send + 'static,
    ) -> Result<(), ApiError> {
        let Some(path) = self.local_path(folder) else { return Ok(()) };
        match blocking(move || change(path)).await {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(self.failed("clean up", folder, error))
            }
            _ => Ok(()),
        }
    }
}

async fn blocking<T: Send + 'static>(
    call: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    tokio::task::spawn_blocking(call).await.map_err(io::Error::other).flatten()
}
