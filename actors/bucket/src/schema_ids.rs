//! The ranges of schema ids that the clusters in a bucket have claimed. So two restores of one backup get different ids.

use crate::bucket::Bucket;
use object_store::PutMode;
use pyralog_model::{ApiError, ClusterId};
use std::collections::BTreeSet;

const FOLDER: &str = "schema-ids";

impl Bucket {
    /// Claims the first free one of these ranges, each named by the id before it. `None` if all are claimed.
    pub async fn claim_schema_ids(
        &self,
        cluster: ClusterId,
        ranges: impl Iterator<Item = i32>,
    ) -> Result<Option<i32>, ApiError> {
        let listed = self.list(FOLDER, None).await?;
        let claimed: BTreeSet<i32> = listed.iter().filter_map(|it| it.name.parse().ok()).collect();
        for range in ranges {
            if claimed.contains(&range) {
                continue;
            }
            let name = format!("{FOLDER}/{range}");
            let write = self.put_in_store(&name, format!("{cluster}\n").into(), PutMode::Create);
            if self.while_mounted_for(cluster, &name, write).await? {
                return Ok(Some(range));
            }
        }
        Ok(None)
    }
}
