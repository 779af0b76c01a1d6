//! The scenarios of `tests/clients/queues`.

scenarios! { queues
    "needs namespaces": commands, scheduled, limits, kinds_of_logs, restored, rolled_back, secure,
        no_uploads, after_rollback, old_catalog, dead_memory, small_client, lost_shard,
        paused_node, stale_node, evicted, new_epochs, new_leader, mixed_errors, partial_retry,
        added_partitions, diverged, slow_read, idle_workers, kills;
    "soak: needs namespaces": many_kills, slow_restore, many_partitions;
}
