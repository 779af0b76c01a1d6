//! The scenarios of `tests/clients/queues`.

scenarios! { queues
    "needs namespaces": small_client;
    "soak: needs namespaces": kills, many_kills, many_partitions;
}
