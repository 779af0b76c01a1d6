//! The supported APIs and their versions.
//!
//! This table does not follow the `kafka_protocol` codec, which claims versions that it does
//! not decode completely. To add an API: a schema in `request_validation`, a handler, and a recording
//! in `tests/hostile`.

use kafka_protocol::messages::ApiKey;

/// An API and its supported versions, both included.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SupportedApi {
    /// The API.
    pub key: ApiKey,
    /// The lowest supported version.
    pub min_version: i16,
    /// The highest supported version.
    pub max_version: i16,
    /// The first flexible version: strings and arrays have compact lengths, and tagged fields
    /// follow every structure.
    pub first_flexible_version: i16,
}

/// For an API without a supported flexible version.
const NEVER: i16 = i16::MAX;

const fn api(key: ApiKey, min: i16, max: i16, first_flexible: i16) -> SupportedApi {
    SupportedApi { key, min_version: min, max_version: max, first_flexible_version: first_flexible }
}

/// All supported APIs, sorted by key.
pub const SUPPORTED_APIS: &[SupportedApi] = &[
    api(ApiKey::Produce, 3, 9, 9),
    api(ApiKey::Fetch, 4, 12, 12),
    api(ApiKey::ListOffsets, 1, 7, 6),
    api(ApiKey::Metadata, 0, 13, 9),
    api(ApiKey::OffsetCommit, 2, 9, 8),
    api(ApiKey::OffsetFetch, 1, 8, 6),
    api(ApiKey::FindCoordinator, 0, 4, 3),
    api(ApiKey::JoinGroup, 0, 9, 6),
    api(ApiKey::Heartbeat, 0, 4, 4),
    api(ApiKey::LeaveGroup, 0, 5, 4),
    api(ApiKey::SyncGroup, 0, 5, 4),
    api(ApiKey::DescribeGroups, 0, 5, 5),
    api(ApiKey::ListGroups, 0, 5, 3),
    api(ApiKey::ApiVersions, 0, 4, 3),
    api(ApiKey::CreateTopics, 2, 7, 5),
    api(ApiKey::DeleteTopics, 1, 6, 4),
    api(ApiKey::DeleteRecords, 0, 2, 2),
    api(ApiKey::InitProducerId, 0, 4, 2),
    api(ApiKey::OffsetForLeaderEpoch, 2, 4, 4),
    api(ApiKey::DescribeAcls, 1, 3, 2),
    api(ApiKey::CreateAcls, 1, 3, 2),
    api(ApiKey::DeleteAcls, 1, 3, 2),
    api(ApiKey::DescribeConfigs, 1, 4, 4),
    api(ApiKey::AlterConfigs, 0, 2, 2),
    api(ApiKey::DescribeLogDirs, 1, 4, 2),
    api(ApiKey::CreatePartitions, 0, 3, 2),
    api(ApiKey::DeleteGroups, 0, 2, 2),
    api(ApiKey::ElectLeaders, 0, 2, 2),
    api(ApiKey::IncrementalAlterConfigs, 0, 1, 1),
    api(ApiKey::AlterPartitionReassignments, 0, 0, 0),
    api(ApiKey::ListPartitionReassignments, 0, 0, 0),
    api(ApiKey::OffsetDelete, 0, 0, NEVER),
    api(ApiKey::DescribeClientQuotas, 0, 1, 1),
    api(ApiKey::DescribeCluster, 0, 1, 0),
];

/// Finds a supported API by its key.
pub fn supported_api(key: i16) -> Option<&'static SupportedApi> {
    SUPPORTED_APIS.iter().find(|api| api.key as i16 == key)
}

impl SupportedApi {
    /// True if `version` is supported.
    pub fn supports(&self, version: i16) -> bool {
        (self.min_version..=self.max_version).contains(&version)
    }

    /// True if `version` is flexible.
    pub fn is_flexible(&self, version: i16) -> bool {
        version >= self.first_flexible_version
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_codec_agrees_with_the_table() {
        for api in SUPPORTED_APIS {
            let codec = api.key.valid_versions();
            assert!(codec.min <= api.min_version && api.max_version <= codec.max, "{:?}", api.key);
            for version in api.min_version..=api.max_version {
                let flexible = api.key.request_header_version(version) == 2;
                assert_eq!(flexible, api.is_flexible(version), "{:?} {version}", api.key);
            }
        }
        assert!(SUPPORTED_APIS.is_sorted_by_key(|api| api.key as i16));
    }
}
