//! Removes what the listings of a local folder do not show. A write goes to `NAME#1` first, and a kill can
//! leave that file. Other stores have neither such files nor empty directories.

use crate::bucket::Bucket;
use pyralog_model::ApiError;
use std::io::{self, ErrorKind};
use std::path::PathBuf;

impl Bucket {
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

    async fn change_local(
        &self,
        folder: &str,
        change: impl FnOnce(PathBuf) -> io::Result<()> + Send + 'static,
    ) -> Result<(), ApiError> {
        let Some(path) = self.local_path(folder) else { return Ok(()) };
        match tokio::task::spawn_blocking(move || change(path))
            .await
            .map_err(io::Error::other)
            .flatten()
        {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(self.failed("clean up", folder, error))
            }
            _ => Ok(()),
        }
    }
}
