//! The scenarios of `tests/clients/long_runs`.

scenarios! { long_runs
    "soak: needs namespaces": all_features;
    "soak of 240 minutes: needs namespaces": steady_hour, first_commands;
}
