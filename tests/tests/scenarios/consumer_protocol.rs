//! The scenarios of `tests/clients/consumer_protocol`.

scenarios! { consumer_protocol
    "needs namespaces": patterns;
    "needs namespaces and Node": joining, static_member;
    "soak: needs namespaces and Node": migration;
}
