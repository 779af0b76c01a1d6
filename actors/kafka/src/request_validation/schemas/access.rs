//! The schemas of logins, and of the requests about users and quotas.

use super::{
    BOOL, FieldSchema, FieldType, I8, I32, I64, NULLABLE_BYTES, NULLABLE_STRING, STRING,
    all_versions, array,
};

pub(crate) const SASL_HANDSHAKE: &[FieldSchema] = &[all_versions(STRING)];

pub(crate) const SASL_AUTHENTICATE: &[FieldSchema] = &[all_versions(NULLABLE_BYTES)];

pub(crate) const ALTER_CLIENT_QUOTAS: &[FieldSchema] = &[
    all_versions(array::<()>(&[
        all_versions(array::<()>(&[all_versions(STRING), all_versions(NULLABLE_STRING)])), // entity
        all_versions(array::<()>(&[
            all_versions(STRING), // key
            all_versions(I64),    // value, a float
            all_versions(BOOL),   // remove
        ])),
    ])),
    all_versions(BOOL), // validate only
];

pub(crate) const DESCRIBE_SCRAM: &[FieldSchema] =
    &[all_versions(FieldType::NullableArray(size_of::<&str>(), &[all_versions(STRING)]))];

pub(crate) const ALTER_SCRAM: &[FieldSchema] = &[
    all_versions(array::<()>(&[all_versions(STRING), all_versions(I8)])), // deletions
    all_versions(array::<()>(&[
        all_versions(STRING),
        all_versions(I8),             // mechanism
        all_versions(I32),            // iterations
        all_versions(NULLABLE_BYTES), // salt
        all_versions(NULLABLE_BYTES), // salted password
    ])),
];
