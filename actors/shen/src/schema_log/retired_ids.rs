//! *Retired* ids are skipped, or belong to a deleted registry or to that of another cluster. Values can still have them, so no new schema may get one.
//!
//! A counter has the greatest of them in its low 32 bits. A restore of the cluster changes only the high ones.

use super::SchemaLog;
use crate::view::ClusterView;
use pyralog_directory::FeatureLevel;
use pyralog_model::{ApiError, CounterMode, CounterName, ErrorCode, RETIRED_SCHEMA_IDS};
use pyralog_schemas::FOREIGN_SCHEMA_IDS;

const ID_BITS: u64 = u32::MAX as u64;
/// The ids that count as used if a registry cannot be read. They leave room for 20 such deletions.
const UNREAD_IDS: i32 = 100_000_000;

/// The greatest retired id among the counters of a backup, or 0.
pub fn last_retired_schema_id_in(counters: &[(CounterName, CounterMode, u64)]) -> i32 {
    counters.iter().find(|it| it.0.as_str() == RETIRED_SCHEMA_IDS).map_or(0, |it| id_in(it.2))
}

fn id_in(value: u64) -> i32 {
    i32::try_from(value & ID_BITS).unwrap_or(i32::MAX)
}

impl ClusterView {
    /// The greatest retired id, or 0.
    ///
    /// # Errors
    /// `obelisk-away`.
    pub async fn last_retired_schema_id(&self) -> Result<i32, ApiError> {
        match self.pharaoh.counter_value(&counter()).await {
            Err(error) if error.code == ErrorCode::CounterNotFound => Ok(0),
            found => Ok(id_in(found?.value)),
        }
    }

    /// The greatest retired id that the directory of this node has, or 0.
    pub fn known_retired_schema_id(&self) -> i32 {
        let directory = self.directory();
        id_in(
            directory.counter(&counter()).map_or(0, |entry| directory.counter_floor(entry.number)),
        )
    }

    /// The greatest id that mirrored values have or may get, or 0. The source of a mirror can register a schema at any time.
    pub fn last_foreign_schema_id(&self) -> i32 {
        // The order matters, because a mirror can be deleted after it has retired its ids.
        let has_mirrors = !self.directory().mirrors().mirrors.is_empty();
        match self.known_retired_schema_id() {
            retired @ FOREIGN_SCHEMA_IDS.. => retired,
            _ if has_mirrors => FOREIGN_SCHEMA_IDS,
            _ => 0,
        }
    }

    /// Retires all ids up to this one. A cluster that can still return to a release without floors of counters cannot store that.
    ///
    /// # Errors
    /// `obelisk-away`.
    pub async fn retire_schema_ids(&self, last: i32) -> Result<(), ApiError> {
        if last <= self.known_retired_schema_id()
            || self.directory().level() < FeatureLevel::PROPERTIES
        {
            return Ok(());
        }
        self.pharaoh.create_counter(counter(), CounterMode::Exact).await?;
        let value = self.pharaoh.counter_value(&counter()).await?.value;
        if id_in(value) < last {
            self.pharaoh.raise_counter(&counter(), value & !ID_BITS | last as u64).await?;
        }
        Ok(())
    }

    /// Comes before the log `_schemas` is copied from another cluster.
    ///
    /// # Errors
    /// `schemas-differ`, `obelisk-away`.
    pub async fn check_no_retired_schema_ids(&self) -> Result<(), ApiError> {
        if self.last_retired_schema_id().await? == 0 {
            return Ok(());
        }
        let message = "values in this cluster may have the ids of a deleted registry, or those of a restored or mirrored log. The other \
            cluster's log _schemas could give these ids wrong schemas. A restore or a mirror accepts that with --accept-other-schemas";
        Err(ApiError::new(ErrorCode::SchemasDiffer, message))
    }
}

impl SchemaLog {
    /// Comes before the deletion of the log, which must also work if the log is damaged.
    pub(crate) async fn retire_all_ids(&self) -> Result<(), ApiError> {
        let (view, read) = (&self.records.view, self.catch_up().await);
        let mut last = self.known().state().last_id().max(1);
        if read.is_err() {
            last = last.max(view.last_retired_schema_id().await?).saturating_add(UNREAD_IDS);
        }
        view.retire_schema_ids(last).await
    }
}

fn counter() -> CounterName {
    RETIRED_SCHEMA_IDS.parse().expect("it is a valid name")
}
