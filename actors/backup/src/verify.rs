//! Downloads the objects of a partition and checks them.

use crate::backups::Backups;
use pyralog_model::{ApiError, ErrorCode, Offset, PartitionId};
use pyralog_shen::UploadOrder;
use std::time::Duration;
use tokio::time::Instant;

/// A call begins no further object after this time, so that the caller can show progress.
const CALL_TIME: Duration = Duration::from_secs(5);

/// The result of [`Backups::verify`].
#[derive(Debug, Clone, Default)]
pub struct VerifiedObjects {
    /// The number of objects that were checked.
    pub objects: u64,
    /// Their size.
    pub bytes: u64,
    /// A sentence for each object or manifest that is missing or damaged.
    pub findings: Vec<String>,
    /// Where the next call continues. `None` at the end.
    pub next: Option<Offset>,
}

impl VerifiedObjects {
    /// Turns damage into a finding.
    fn note<T>(&mut self, result: Result<T, ApiError>) -> Result<Option<T>, ApiError> {
        match result {
            Err(error) if error.code == ErrorCode::StorageCorrupt => {
                self.findings.push(error.message);
                Ok(None)
            }
            other => other.map(Some),
        }
    }
}

impl Backups {
    /// Checks some objects of the newest manifest, from an offset on. Any node can do this.
    pub async fn verify(&self, id: PartitionId, from: Offset) -> Result<VerifiedObjects, ApiError> {
        let (folder, mut verified) = (self.folder().partition(id), VerifiedObjects::default());
        let manifest = verified.note(self.load_manifest(id).await)?.unwrap_or_default();
        let began = Instant::now();
        for object in manifest.objects_in(&(from..manifest.end)) {
            if verified.note(folder.verify(object).await)?.is_none() {
                // The leader then keeps its local records, and a cut gives the object up.
                let order = UploadOrder::CheckObject(id, object.offsets.start);
                self.shen.admin().order_uploads(Some(id.log), order).await;
            }
            (verified.objects, verified.bytes) =
                (verified.objects + 1, verified.bytes + object.bytes());
            if began.elapsed() >= CALL_TIME {
                verified.next = Some(object.offsets.end);
                break;
            }
        }
        Ok(verified)
    }
}
