//! Which restore points stay: the newest one that is older than `tier_delete_delay`, and all later ones.

use crate::backups::Backups;
use pyralog_model::ApiError;
use pyralog_tier::{RestorePoint, newest_until};
use std::sync::Arc;
use tokio::time::Instant;

impl Backups {
    /// Sweeps must keep what this point or a later one can name. If the bucket has no readable point, it is an
    /// empty one, which keeps everything: the first point may be on its way.
    pub(crate) async fn oldest_point(&self) -> Arc<RestorePoint> {
        let mut known = self.points.oldest.lock().await;
        // An outdated point only keeps more.
        let lifetime = self.options.interval.min(self.options.sweep_interval());
        if let Some((point, _)) = known.as_ref().filter(|(_, at)| at.elapsed() < lifetime) {
            return Arc::clone(point);
        }
        let point = self.folder().points().oldest().await.unwrap_or_else(|error| {
            tracing::debug!(%error, "sweeps keep everything, because the oldest restore point is unknown");
            None
        });
        Arc::clone(&known.insert((Arc::new(point.unwrap_or_default()), Instant::now())).0)
    }

    pub(crate) async fn sweep_points(&self) -> Result<(), ApiError> {
        let points = self.folder().points();
        let versions = points.versions().await?;
        match newest_until(&versions, self.deletion_horizon_ms().await?) {
            Some(kept) => points.delete_before(&versions, kept).await,
            None => Ok(()),
        }
    }
}
