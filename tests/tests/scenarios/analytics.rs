//! The scenarios of `tests/clients/analytics`.

scenarios! { analytics
    "needs namespaces": agreement, iceberg, iceberg_history, iceberg_transactions, iceberg_upgrade,
        psql, pandas, arrow, grafana, types, sessions, logins, hostile, avro;
    "soak: needs namespaces": faults;
}
