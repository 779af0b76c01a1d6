//! The folder of a cluster in the bucket.

use crate::bucket::Bucket;
use crate::partition_folder::PartitionFolder;
use crate::series::DocumentSeries;
use crate::table_folder::TableFolder;
use object_store::PutMode;
use pyralog_directory::BucketId;
use pyralog_model::{ApiError, ClusterId, ErrorCode, LogNumber, NodeNumber, PartitionId};
use pyralog_tier::{BackupCatalog, LogPoint, RestoreChoice, RestorePoint};

/// The object in the folder of a cluster that has the id of the bucket.
pub(crate) const ID_NAME: &str = "id";

/// Everything that one cluster has in the bucket.
#[derive(Debug, Clone)]
pub struct ClusterFolder {
    bucket: Bucket,
    cluster: ClusterId,
}

impl Bucket {
    /// The folder of a cluster, which need not exist.
    pub fn cluster(&self, cluster: ClusterId) -> ClusterFolder {
        ClusterFolder { bucket: self.clone(), cluster }
    }

    /// The clusters that have a folder.
    pub async fn clusters(&self) -> Result<Vec<ClusterId>, ApiError> {
        let parse =
            |name: &String| name.parse().ok().filter(|id: &ClusterId| id.to_string() == *name);
        Ok(self.folders("").await?.iter().filter_map(parse).collect())
    }
}

impl ClusterFolder {
    /// Its catalogs.
    pub fn catalogs(&self) -> DocumentSeries<BackupCatalog> {
        DocumentSeries::new(&self.bucket, self.path("catalogs"))
    }

    /// Its restore points.
    pub fn points(&self) -> DocumentSeries<RestorePoint> {
        DocumentSeries::new(&self.bucket, self.path("points"))
    }

    /// What it restores of the cluster `source`. The series has at most one document.
    pub fn restore_choice(&self, source: ClusterId) -> DocumentSeries<RestoreChoice> {
        DocumentSeries::new(&self.bucket, self.path(&format!("restores/{source}")))
    }

    /// The point that it restores of a log of the cluster `source`. The series has at most one document.
    pub fn log_choice(
        &self,
        source: ClusterId,
        log: LogNumber,
        time_ms: i64,
    ) -> DocumentSeries<LogPoint> {
        let folder = self.path(&format!("restores/{source}-{}-{time_ms}", log.0));
        DocumentSeries::new(&self.bucket, folder)
    }

    /// The points that were taken before the deletion of a log.
    pub fn log_points(&self, log: LogNumber) -> DocumentSeries<LogPoint> {
        DocumentSeries::new(&self.bucket, self.path(&format!("logs/{}/points", log.0)))
    }

    /// The folder with the objects that only log points name. It has no manifests.
    pub fn tails(&self, id: PartitionId) -> PartitionFolder {
        let folder = self.path(&format!("logs/{}/tails/{}", id.log.0, id.partition.0));
        PartitionFolder::new(&self.bucket, folder)
    }

    /// The folder of a partition, which need not exist.
    pub fn partition(&self, id: PartitionId) -> PartitionFolder {
        PartitionFolder::new(&self.bucket, self.path(&format!("logs/{id}")))
    }

    /// The folder with the column files of a log, which need not exist.
    pub fn table(&self, log: LogNumber) -> TableFolder {
        TableFolder {
            bucket: self.bucket.clone(),
            folder: self.path(&format!("logs/{}/table", log.0)),
        }
    }

    /// The logs that have a folder.
    pub async fn logs(&self) -> Result<Vec<LogNumber>, ApiError> {
        let folders = self.bucket.folders(&self.path("logs")).await?;
        Ok(folders.iter().filter_map(|name| name.parse().ok().map(LogNumber)).collect())
    }

    /// Deletes the manifests and objects of a log.
    pub async fn remove_log(&self, log: LogNumber) -> Result<(), ApiError> {
        self.bucket.remove_folder(&self.path(&format!("logs/{}", log.0))).await
    }

    /// Gives the folder this id, unless it has one. Returns the id that it has then.
    pub async fn create_id(&self, id: BucketId) -> Result<BucketId, ApiError> {
        if let Some(existing) = self.read_id().await? {
            return Ok(existing);
        }
        self.write_id(id).await?;
        self.read_id()
            .await?
            .ok_or_else(|| self.bucket.corrupt(&self.path(ID_NAME), "is damaged; delete it"))
    }

    /// Checks that this is the folder that the cluster has used so far. A file system that is not mounted,
    /// or a bucket that was emptied, would otherwise look like one without records.
    pub async fn check_id(&self, expected: BucketId) -> Result<(), ApiError> {
        let what = match self.read_id().await? {
            Some(id) if id == expected => return Ok(()),
            Some(_) => "has another content",
            None => "is missing or damaged",
        };
        Err(self.bucket.not_of_cluster(&self.path(ID_NAME), what))
    }

    /// Checks that the store refuses to create an object twice. `id` is the id that the folder has.
    /// A local folder is then closed to other users.
    pub async fn probe(&self, id: BucketId) -> Result<(), ApiError> {
        if !self.write_id(id).await? {
            return self.bucket.make_private(&self.cluster.to_string()).await;
        }
        let message = format!(
            "the store of {} ignores \"create if absent\", so two leaders could overwrite each other's \
             uploads; upgrade it or use another one",
            self.bucket.url()
        );
        Err(ApiError::new(ErrorCode::TierUnsupported, message))
    }

    /// The current time by the clock of the bucket, in milliseconds since 1970.
    pub async fn time_ms(&self, node: NodeNumber) -> Result<i64, ApiError> {
        let (folder, name) = (self.path("clocks"), node.0.to_string());
        self.bucket.put(&format!("{folder}/{name}"), "\n".into(), PutMode::Overwrite).await?;
        let written = self.bucket.list(&folder, None).await?.into_iter().find(|it| it.name == name);
        written
            .map(|it| it.written_ms)
            .ok_or_else(|| self.bucket.failed("list", &folder, "a new object is not listed"))
    }

    async fn read_id(&self) -> Result<Option<BucketId>, ApiError> {
        let bytes = self.bucket.get(&self.path(ID_NAME), None).await?.unwrap_or_default();
        Ok(u128::from_str_radix(String::from_utf8_lossy(&bytes).trim(), 16).ok().map(BucketId))
    }

    async fn write_id(&self, id: BucketId) -> Result<bool, ApiError> {
        self.bucket
            .put(&self.path(ID_NAME), format!("{:032x}\n", id.0).into(), PutMode::Create)
            .await
    }

    fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.cluster)
    }
}
