//! The scenarios of `tests/clients/consumer_protocol`.

scenarios! { consumer_protocol
    "needs namespaces": patterns, feature_level;
    "needs namespaces and Node": migration, joining, static_member;
}
