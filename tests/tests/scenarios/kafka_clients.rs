//! The scenarios of `tests/clients/kafka_clients`.

scenarios! { kafka_clients
    "needs namespaces": moved_coordinator, listed_logs, dead_cluster, lost_search, unstable_offset;
    "needs namespaces and Node": six_clients, created_again;
    "needs namespaces and Go": kafka_go;
    "soak: needs namespaces and Node": platformatic_failover, drained_commits;
}
