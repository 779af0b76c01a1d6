//! The schemas of the requests about transactions.

use super::*;

const TOPICS: FieldType = array::<()>(&[all_versions(STRING), all_versions(I32_ARRAY)]);
/// A producer id and its epoch.
const PRODUCER: FieldType = FieldType::FixedSize(10);

pub(crate) const ADD_PARTITIONS: &[FieldSchema] =
    &[all_versions(STRING), all_versions(PRODUCER), all_versions(TOPICS)];

pub(crate) const ADD_OFFSETS: &[FieldSchema] =
    &[all_versions(STRING), all_versions(PRODUCER), all_versions(STRING)];

pub(crate) const END: &[FieldSchema] =
    &[all_versions(STRING), all_versions(PRODUCER), all_versions(BOOL)];

pub(crate) const OFFSET_COMMIT: &[FieldSchema] = &[
    all_versions(STRING), // transactional id
    all_versions(STRING), // group
    all_versions(PRODUCER),
    from_version(3, I32),             // generation
    from_version(3, STRING),          // member
    from_version(3, NULLABLE_STRING), // instance
    all_versions(array::<()>(&[
        all_versions(STRING),
        all_versions(array::<i16>(&[
            all_versions(I32),             // partition
            all_versions(I64),             // offset
            from_version(2, I32),          // leader epoch
            all_versions(NULLABLE_STRING), // metadata
        ])),
    ])),
];

pub(crate) const DESCRIBE_PRODUCERS: &[FieldSchema] = &[all_versions(TOPICS)];

pub(crate) const DESCRIBE: &[FieldSchema] = &[all_versions(STRING_ARRAY)];

pub(crate) const LIST: &[FieldSchema] = &[
    all_versions(STRING_ARRAY),        // states
    all_versions(FieldType::I64Array), // producer ids
    from_version(1, I64),              // least duration
];
