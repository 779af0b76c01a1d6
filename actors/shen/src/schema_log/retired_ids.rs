//! *Retired* ids belong to a deleted registry, or to that of another cluster. Values can still have them, so no new schema may get one.
//!
//! A counter has the greatest of them in its low 32 bits. A restore of the cluster changes only the high ones.

use crate::view::ClusterView;
use pyralog_directory::FeatureLevel;
use pyralog_model::{ApiError, CounterMode, CounterName, ErrorCode};

const COUNTER: &str = "pyralog.retired-schema-ids";
const ID_BITS: u64 = u32::MAX as u64;

impl ClusterView {
    /// The greatest retired id, or 0.
    ///
    /// # Errors
    /// `obelisk-away`.
    pub async fn last_retired_schema_id(&self) -> Result<i32, ApiError> {
        match self.pharaoh.counter_value(&counter()).await {
            Err(error) if error.code == ErrorCode::CounterNotFound => Ok(0),
            found => Ok(i32::try_from(found?.value & ID_BITS).unwrap_or(i32::MAX)),
        }
    }

    /// Retires all ids up to this one. A cluster that can still return to a release without floors of counters cannot store that.
    ///
    /// # Errors
    /// `obelisk-away`.
    pub async fn retire_schema_ids(&self, last: i32) -> Result<(), ApiError> {
        if last <= 0 || self.directory().level() < FeatureLevel::PROPERTIES {
            return Ok(());
        }
        self.pharaoh.create_counter(counter(), CounterMode::Exact).await?;
        let value = self.pharaoh.counter_value(&counter()).await?.value;
        self.pharaoh.raise_counter(&counter(), value & !ID_BITS | last as u64).await.map(drop)
    }

    /// Comes before the log `_schemas` is copied from another cluster.
    ///
    /// # Errors
    /// `schemas-differ`, `obelisk-away`.
    pub async fn check_no_retired_schema_ids(&self) -> Result<(), ApiError> {
        if self.last_retired_schema_id().await? == 0 {
            return Ok(());
        }
        let message = "values in this cluster may have the ids of a deleted registry, or those of a restored log. The other \
            cluster's log _schemas could give these ids wrong schemas. A restore or a new mirror accepts that with --accept-other-schemas";
        Err(ApiError::new(ErrorCode::SchemasDiffer, message))
    }

    /// Comes before the deletion of the log `_schemas`. A node that lags misses fewer ids than a new registry skips.
    pub(crate) async fn retire_known_schema_ids(&self) -> Result<(), ApiError> {
        self.retire_schema_ids(self.schemas.schemas.state().last_id().max(1)).await
    }
}

fn counter() -> CounterName {
    COUNTER.parse().expect("it is a valid name")
}
