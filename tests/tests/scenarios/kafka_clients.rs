//! The scenarios of `tests/clients/kafka_clients`.

scenarios! { kafka_clients
    "needs namespaces": unstable_offset;
    "needs namespaces and Node": six_clients, any_node, created_again;
    "needs namespaces and Go": kafka_go;
    "soak: needs namespaces": moved_coordinator, dead_cluster, lost_search;
    "soak: needs namespaces and Node": platformatic_failover, drained_commits;
}
