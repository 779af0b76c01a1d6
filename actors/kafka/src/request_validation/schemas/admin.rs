//! The schemas of requests of admin tools. The handlers read their elements in place, so an
//! element costs only what is stored to find duplicates.

use super::{
    BOOL, FieldSchema, FieldType, I8, I32, I32_ARRAY, I64, NULLABLE_I32_ARRAY, NULLABLE_STRING,
    NULLABLE_STRING_ARRAY, STRING, all_versions, array, from_version,
};
use kafka_protocol::messages::ApiKey;
use pyralog_model::PartitionId;

/// The type and the name of a resource.
type ConfigResource<'a> = (i8, &'a str);

/// A setting. It is copied when its resource is handled.
type Config = (String, String);

/// The fields of the request body of `key`.
pub(super) fn request_schema(key: ApiKey) -> Option<&'static [FieldSchema]> {
    Some(match key {
        ApiKey::CreatePartitions => CREATE_PARTITIONS,
        ApiKey::DescribeConfigs => DESCRIBE_CONFIGS,
        ApiKey::IncrementalAlterConfigs => INCREMENTAL_ALTER_CONFIGS,
        ApiKey::AlterConfigs => ALTER_CONFIGS,
        ApiKey::DescribeCluster => DESCRIBE_CLUSTER,
        ApiKey::DescribeLogDirs => DESCRIBE_LOG_DIRS,
        ApiKey::DeleteRecords => DELETE_RECORDS,
        ApiKey::OffsetForLeaderEpoch => OFFSET_FOR_LEADER_EPOCH,
        ApiKey::DescribeAcls => ACL_FILTER,
        ApiKey::CreateAcls => CREATE_ACLS,
        ApiKey::DeleteAcls => DELETE_ACLS,
        ApiKey::ElectLeaders => ELECT_LEADERS,
        ApiKey::AlterPartitionReassignments => ALTER_PARTITION_REASSIGNMENTS,
        ApiKey::ListPartitionReassignments => LIST_PARTITION_REASSIGNMENTS,
        ApiKey::DescribeClientQuotas => DESCRIBE_CLIENT_QUOTAS,
        _ => return None,
    })
}

const CREATE_PARTITIONS: &[FieldSchema] = &[
    all_versions(array::<&str>(&[
        all_versions(STRING),
        all_versions(I32), // total partitions
        all_versions(FieldType::NullableArray(0, &[all_versions(I32_ARRAY)])),
    ])),
    all_versions(I32),  // timeout
    all_versions(BOOL), // validate only
];

const DESCRIBE_CONFIGS: &[FieldSchema] = &[
    all_versions(array::<ConfigResource<'_>>(&[
        all_versions(I8), // resource type
        all_versions(STRING),
        all_versions(NULLABLE_STRING_ARRAY), // keys
    ])),
    all_versions(BOOL),    // include synonyms
    from_version(3, BOOL), // include documentation
];

const INCREMENTAL_ALTER_CONFIGS: &[FieldSchema] = &[
    all_versions(array::<ConfigResource<'_>>(&[
        all_versions(I8), // resource type
        all_versions(STRING),
        all_versions(array::<Config>(&[
            all_versions(STRING),
            all_versions(I8), // operation
            all_versions(NULLABLE_STRING),
        ])),
    ])),
    all_versions(BOOL), // validate only
];

const ALTER_CONFIGS: &[FieldSchema] = &[
    all_versions(array::<ConfigResource<'_>>(&[
        all_versions(I8), // resource type
        all_versions(STRING),
        all_versions(array::<Config>(&[all_versions(STRING), all_versions(NULLABLE_STRING)])),
    ])),
    all_versions(BOOL), // validate only
];

const DESCRIBE_CLUSTER: &[FieldSchema] = &[
    all_versions(BOOL),  // include cluster authorized operations
    from_version(1, I8), // endpoint type
];

const DESCRIBE_LOG_DIRS: &[FieldSchema] = &[all_versions(FieldType::NullableArray(
    size_of::<&str>(),
    &[all_versions(STRING), all_versions(I32_ARRAY)],
))];

const DELETE_RECORDS: &[FieldSchema] = &[
    all_versions(array::<&str>(&[
        all_versions(STRING),
        all_versions(array::<PartitionId>(&[all_versions(I32), all_versions(I64)])),
    ])),
    all_versions(I32), // timeout
];

const OFFSET_FOR_LEADER_EPOCH: &[FieldSchema] = &[
    from_version(3, I32), // replica
    all_versions(array::<&str>(&[
        all_versions(STRING),
        all_versions(array::<PartitionId>(&[
            all_versions(I32), // partition
            all_versions(I32), // current leader epoch
            all_versions(I32), // leader epoch
        ])),
    ])),
];

const ACL_FILTER: &[FieldSchema] = &[
    all_versions(I8), // resource type
    all_versions(NULLABLE_STRING),
    all_versions(I8),              // pattern type
    all_versions(NULLABLE_STRING), // principal
    all_versions(NULLABLE_STRING), // host
    all_versions(I8),              // operation
    all_versions(I8),              // permission
];

const DELETE_ACLS: &[FieldSchema] = &[all_versions(FieldType::Array(0, ACL_FILTER))];

const CREATE_ACLS: &[FieldSchema] = &[all_versions(array::<()>(&[
    all_versions(I8), // resource type
    all_versions(STRING),
    all_versions(I8),     // pattern type
    all_versions(STRING), // principal
    all_versions(STRING), // host
    all_versions(I8),     // operation
    all_versions(I8),     // permission
]))];

const ELECT_LEADERS: &[FieldSchema] = &[
    from_version(1, I8), // election type
    all_versions(FieldType::NullableArray(
        size_of::<&str>(),
        &[all_versions(STRING), all_versions(I32_ARRAY)],
    )),
    all_versions(I32), // timeout
];

const ALTER_PARTITION_REASSIGNMENTS: &[FieldSchema] = &[
    all_versions(I32), // timeout
    all_versions(array::<&str>(&[
        all_versions(STRING),
        all_versions(array::<PartitionId>(&[all_versions(I32), all_versions(NULLABLE_I32_ARRAY)])),
    ])),
];

const LIST_PARTITION_REASSIGNMENTS: &[FieldSchema] = &[
    all_versions(I32), // timeout
    all_versions(FieldType::NullableArray(
        size_of::<&str>(),
        &[all_versions(STRING), all_versions(I32_ARRAY)],
    )),
];

const DESCRIBE_CLIENT_QUOTAS: &[FieldSchema] = &[
    all_versions(array::<()>(&[
        all_versions(STRING), // entity type
        all_versions(I8),
        all_versions(NULLABLE_STRING),
    ])),
    all_versions(BOOL), // strict
];
