//! The scenarios of `tests/clients/expectations`.

scenarios! { expectations
    "needs namespaces": python_timeout;
    "needs namespaces and Node": kafkajs_restart;
    "soak: needs namespaces": dead_coordinator;
}
