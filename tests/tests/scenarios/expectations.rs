//! The scenarios of `tests/clients/expectations`.

scenarios! { expectations
    "needs namespaces": repeated_appends, ignored_settings, newer_requests, dead_coordinator,
        aborted_times, dead_receiver, early_witness, dead_giver, kept_reassignment, late_abort,
        changed_limit, logged_timeout, python_timeout;
    "needs namespaces and Node": kafkajs_restart, kafkajs_batches;
    "soak: needs namespaces": idle_failover, next_planner, restored_giver, restored_receiver,
        silent_receiver;
    "soak: needs namespaces and root": stale_directory, stale_controller;
}
