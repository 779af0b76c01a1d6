//! The schemas of requests about share groups. The handlers read their arrays in place.

use super::{
    BOOL, FieldSchema, FieldType, I8, I32, I32_ARRAY, I64, NULLABLE_BYTES, NULLABLE_STRING,
    NULLABLE_STRING_ARRAY, STRING, UUID, all_versions, array, from_version,
};
use pyralog_model::PartitionId;
use pyralog_shares::Acknowledgement;

pub(crate) const HEARTBEAT: &[FieldSchema] = &[
    all_versions(STRING),
    all_versions(STRING),                // member id
    all_versions(I32),                   // member epoch
    all_versions(NULLABLE_STRING),       // rack
    all_versions(NULLABLE_STRING_ARRAY), // topics
];

const ACKNOWLEDGED_TOPICS: FieldType = array::<()>(&[
    all_versions(UUID),
    all_versions(array::<PartitionId>(&[
        all_versions(I32),
        all_versions(array::<Acknowledgement>(&[
            all_versions(I64),            // first offset
            all_versions(I64),            // last offset
            all_versions(NULLABLE_BYTES), // types
        ])),
    ])),
]);

pub(crate) const FETCH: &[FieldSchema] = &[
    all_versions(NULLABLE_STRING),
    all_versions(NULLABLE_STRING), // member id
    all_versions(I32),             // session epoch
    all_versions(I32),             // max wait ms
    all_versions(I32),             // min bytes
    all_versions(I32),             // max bytes
    all_versions(I32),             // max records
    all_versions(I32),             // batch size
    from_version(2, I8),           // acquire mode
    from_version(2, BOOL),         // has renewals
    all_versions(ACKNOWLEDGED_TOPICS),
    all_versions(array::<()>(&[all_versions(UUID), all_versions(I32_ARRAY)])), // forgotten topics
];

pub(crate) const ACKNOWLEDGE: &[FieldSchema] = &[
    all_versions(NULLABLE_STRING),
    all_versions(NULLABLE_STRING), // member id
    all_versions(I32),             // session epoch
    from_version(2, BOOL),         // has renewals
    all_versions(ACKNOWLEDGED_TOPICS),
];

pub(crate) const DESCRIBE_OFFSETS: &[FieldSchema] = &[all_versions(array::<(&str, &str)>(&[
    all_versions(STRING),
    all_versions(FieldType::NullableArray(
        size_of::<&str>(),
        &[all_versions(STRING), all_versions(I32_ARRAY)],
    )),
]))];

pub(crate) const ALTER_OFFSETS: &[FieldSchema] = &[
    all_versions(STRING),
    all_versions(array::<i32>(&[
        all_versions(STRING),
        all_versions(array::<(i32, i64)>(&[all_versions(I32), all_versions(I64)])),
    ])),
];

pub(crate) const DELETE_OFFSETS: &[FieldSchema] =
    &[all_versions(STRING), all_versions(array::<i32>(&[all_versions(STRING)]))];
