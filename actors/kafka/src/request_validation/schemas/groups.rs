//! The schemas of requests about consumer groups. The handlers read offsets in place, so an
//! offset costs only what is stored for the response.

use super::{
    BOOL, FieldSchema, FieldType, I8, I32, I32_ARRAY, I64, NULLABLE_BYTES, NULLABLE_STRING,
    NULLABLE_STRING_ARRAY, STRING, STRING_ARRAY, UUID, all_versions, array, from_version,
    up_to_version,
};
use bytes::Bytes;
use pyralog_groups::{GroupError, LeavingMember, TopicId};

const fn version_range(min_version: i16, max_version: i16, field_type: FieldType) -> FieldSchema {
    FieldSchema { min_version, max_version, field_type }
}

pub(crate) const FIND_COORDINATOR: &[FieldSchema] = &[
    up_to_version(3, STRING), // key
    from_version(1, I8),      // key type
    from_version(4, STRING_ARRAY),
];

pub(crate) const JOIN_GROUP: &[FieldSchema] = &[
    all_versions(STRING),
    all_versions(I32),                // session timeout
    from_version(1, I32),             // rebalance timeout
    all_versions(STRING),             // member id
    from_version(5, NULLABLE_STRING), // group instance id
    all_versions(STRING),             // protocol type
    all_versions(array::<(String, Bytes)>(&[all_versions(STRING), all_versions(NULLABLE_BYTES)])),
    from_version(8, NULLABLE_STRING), // reason
];

pub(crate) const SYNC_GROUP: &[FieldSchema] = &[
    all_versions(STRING),
    all_versions(I32),                // generation
    all_versions(STRING),             // member id
    from_version(3, NULLABLE_STRING), // group instance id
    from_version(5, NULLABLE_STRING), // protocol type
    from_version(5, NULLABLE_STRING), // protocol name
    all_versions(array::<(String, Bytes)>(&[all_versions(STRING), all_versions(NULLABLE_BYTES)])),
];

pub(crate) const HEARTBEAT: &[FieldSchema] = &[
    all_versions(STRING),
    all_versions(I32),                // generation
    all_versions(STRING),             // member id
    from_version(3, NULLABLE_STRING), // group instance id
];

pub(crate) const LEAVE_GROUP: &[FieldSchema] = &[
    all_versions(STRING),
    up_to_version(2, STRING), // member id
    from_version(
        3,
        array::<(LeavingMember, LeavingMember, Result<(), GroupError>)>(&[
            all_versions(STRING),
            all_versions(NULLABLE_STRING),    // group instance id
            from_version(5, NULLABLE_STRING), // reason
        ]),
    ),
];

pub(crate) const OFFSET_COMMIT: &[FieldSchema] = &[
    all_versions(STRING),
    all_versions(I32),                // generation
    all_versions(STRING),             // member id
    from_version(7, NULLABLE_STRING), // group instance id
    up_to_version(4, I64),            // retention time
    all_versions(array::<()>(&[
        all_versions(STRING),
        all_versions(array::<i16>(&[
            all_versions(I32),             // partition
            all_versions(I64),             // offset
            from_version(6, I32),          // leader epoch
            all_versions(NULLABLE_STRING), // metadata
        ])),
    ])),
];

const OFFSET_FETCH_TOPIC: &[FieldSchema] = &[all_versions(STRING), all_versions(I32_ARRAY)];

pub(crate) const OFFSET_FETCH: &[FieldSchema] = &[
    up_to_version(7, STRING),
    up_to_version(1, array::<&str>(OFFSET_FETCH_TOPIC)),
    version_range(2, 7, FieldType::NullableArray(size_of::<&str>(), OFFSET_FETCH_TOPIC)),
    from_version(
        8,
        array::<(&str, u64)>(&[
            all_versions(STRING),
            from_version(9, NULLABLE_STRING), // member id
            from_version(9, I32),             // member epoch
            all_versions(FieldType::NullableArray(size_of::<&str>(), OFFSET_FETCH_TOPIC)),
        ]),
    ),
    from_version(7, BOOL), // require stable
];

pub(crate) const OFFSET_DELETE: &[FieldSchema] = &[
    all_versions(STRING),
    all_versions(array::<()>(&[
        all_versions(STRING),
        all_versions(array::<(i16, i16)>(&[all_versions(I32)])),
    ])),
];

pub(crate) const LIST_GROUPS: &[FieldSchema] =
    &[from_version(4, STRING_ARRAY), from_version(5, STRING_ARRAY)];

pub(crate) const DESCRIBE_GROUPS: &[FieldSchema] = &[
    all_versions(STRING_ARRAY),
    from_version(3, BOOL), // include authorized operations
];

pub(crate) const DELETE_GROUPS: &[FieldSchema] = &[all_versions(STRING_ARRAY)];

pub(crate) const CONSUMER_GROUP_HEARTBEAT: &[FieldSchema] = &[
    all_versions(STRING),
    all_versions(STRING),                // member id
    all_versions(I32),                   // member epoch
    all_versions(NULLABLE_STRING),       // group instance id
    all_versions(NULLABLE_STRING),       // rack
    all_versions(I32),                   // rebalance timeout
    all_versions(NULLABLE_STRING_ARRAY), // topics
    from_version(1, NULLABLE_STRING),    // regular expression
    all_versions(NULLABLE_STRING),       // assignor
    all_versions(FieldType::NullableArray(
        size_of::<(TopicId, Vec<u32>)>(),
        &[all_versions(UUID), all_versions(I32_ARRAY)],
    )),
];

pub(crate) const CONSUMER_GROUP_DESCRIBE: &[FieldSchema] = &[
    all_versions(STRING_ARRAY),
    all_versions(BOOL), // include authorized operations
];
