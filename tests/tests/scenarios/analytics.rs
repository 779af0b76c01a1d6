//! The scenarios of `tests/clients/analytics`.

scenarios! { analytics
    "needs namespaces": agreement, faults, stages, failed_tasks, open_in_tasks,
        shuffles, skew, pins, iceberg,
        snapshot_follower, snapshot_policy, snapshot_lookups, snapshot_recovery,
        snapshot_without_begin, cursor_warnings, iceberg_reset, iceberg_cut,
        iceberg_history, iceberg_transactions, iceberg_removal, iceberg_open,
        iceberg_behind, iceberg_upgrade, tiered, reused_offsets,
        transactions, psql, pandas, arrow, grafana, types, sessions, logins, hostile, avro;
}
