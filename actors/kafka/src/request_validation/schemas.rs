//! The schema of every request that is served: its fields in their order.

pub(crate) mod access;
pub(crate) mod admin;
pub(crate) mod groups;
pub(crate) mod shares;
pub(crate) mod transactions;

use super::{FieldSchema, FieldType};
use crate::handlers::{fetch, produce};
use pyralog_model::PartitionId;

const ANY_VERSION: i16 = i16::MAX;
const BOOL: FieldType = FieldType::FixedSize(1);
const I8: FieldType = FieldType::FixedSize(1);
const I16: FieldType = FieldType::FixedSize(2);
const I32: FieldType = FieldType::FixedSize(4);
const I64: FieldType = FieldType::FixedSize(8);
const UUID: FieldType = FieldType::FixedSize(16);
const STRING: FieldType = FieldType::String;
const NULLABLE_STRING: FieldType = FieldType::NullableString;
const NULLABLE_BYTES: FieldType = FieldType::NullableBytes;
const STRING_ARRAY: FieldType = FieldType::StringArray;
const NULLABLE_STRING_ARRAY: FieldType = FieldType::NullableStringArray;
const I32_ARRAY: FieldType = FieldType::I32Array;
const NULLABLE_I32_ARRAY: FieldType = FieldType::NullableI32Array;

const fn all_versions(field_type: FieldType) -> FieldSchema {
    FieldSchema { min_version: 0, max_version: ANY_VERSION, field_type }
}

const fn from_version(min_version: i16, field_type: FieldType) -> FieldSchema {
    FieldSchema { min_version, max_version: ANY_VERSION, field_type }
}

const fn up_to_version(max_version: i16, field_type: FieldType) -> FieldSchema {
    FieldSchema { min_version: 0, max_version, field_type }
}

const fn array<Element>(fields: &'static [FieldSchema]) -> FieldType {
    FieldType::Array(size_of::<Element>(), fields)
}

pub(crate) const PRODUCE: &[FieldSchema] = &[
    from_version(3, NULLABLE_STRING), // transactional id
    all_versions(I16),                // acks
    all_versions(I32),                // timeout
    all_versions(array::<produce::ProduceTopic>(&[
        all_versions(STRING),
        all_versions(array::<produce::ProducePartition>(&[
            all_versions(I32),
            all_versions(NULLABLE_BYTES),
        ])),
    ])),
];

pub(crate) const FETCH: &[FieldSchema] = &[
    up_to_version(14, I32), // replica id
    all_versions(I32),      // max wait ms
    all_versions(I32),      // min bytes
    all_versions(I32),      // max bytes
    all_versions(I8),       // isolation level
    from_version(7, I32),   // session id
    from_version(7, I32),   // session epoch
    all_versions(array::<fetch::FetchTopic>(&[
        up_to_version(12, STRING),
        from_version(13, UUID),
        all_versions(array::<fetch::FetchPartition>(&[
            all_versions(I32),     // partition
            from_version(9, I32),  // leader epoch
            all_versions(I64),     // offset
            from_version(12, I32), // last fetched epoch
            from_version(5, I64),  // log start
            all_versions(I32),     // max bytes
        ])),
    ])),
    from_version(
        7,
        array::<fetch::ForgottenTopic>(&[
            up_to_version(12, STRING),
            from_version(13, UUID),
            all_versions(I32_ARRAY),
        ]),
    ),
    from_version(11, STRING), // rack
];

pub(crate) const LIST_OFFSETS: &[FieldSchema] = &[
    all_versions(I32),   // replica id
    from_version(2, I8), // isolation level
    all_versions(array::<()>(&[
        all_versions(STRING),
        all_versions(array::<PartitionId>(&[
            all_versions(I32),
            from_version(4, I32),
            all_versions(I64),
        ])),
    ])),
    from_version(10, I32), // timeout
];

pub(crate) const METADATA: &[FieldSchema] = &[
    // A topic is stored as a name or as an id, which take the same memory.
    all_versions(FieldType::NullableArray(
        size_of::<&str>(),
        &[from_version(10, UUID), from_version(10, NULLABLE_STRING), up_to_version(9, STRING)],
    )),
    from_version(4, BOOL), // allow auto topic creation
    FieldSchema { min_version: 8, max_version: 10, field_type: BOOL }, // include cluster authorized operations
    from_version(8, BOOL), // include topic authorized operations
];

pub(crate) const API_VERSIONS: &[FieldSchema] = &[from_version(3, STRING), from_version(3, STRING)];

pub(crate) const CREATE_TOPICS: &[FieldSchema] = &[
    all_versions(array::<&str>(&[
        all_versions(STRING),
        all_versions(I32), // partitions
        all_versions(I16), // replication factor
        all_versions(array::<i32>(&[all_versions(I32), all_versions(I32_ARRAY)])),
        all_versions(array::<(String, String)>(&[
            all_versions(STRING),
            all_versions(NULLABLE_STRING),
        ])),
    ])),
    all_versions(I32),  // timeout
    all_versions(BOOL), // validate only
];

pub(crate) const DELETE_TOPICS: &[FieldSchema] = &[
    from_version(6, array::<()>(&[all_versions(NULLABLE_STRING), all_versions(UUID)])),
    up_to_version(5, STRING_ARRAY),
    all_versions(I32), // timeout
];

pub(crate) const INIT_PRODUCER_ID: &[FieldSchema] = &[
    all_versions(NULLABLE_STRING), // transactional id
    all_versions(I32),             // transaction timeout
    from_version(3, I64),          // producer id
    from_version(3, I16),          // producer epoch
];
