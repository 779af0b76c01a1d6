//! The scenarios of `tests/clients/long_runs`.

scenarios! { long_runs
    "release check: needs namespaces and the program of an earlier release": upgrade;
    "needs namespaces": paused_node;
    "soak: needs namespaces": all_features, actor_restarts;
    "soak of 240 minutes: needs namespaces": steady_hour, first_commands;
}
