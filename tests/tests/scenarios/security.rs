//! The scenarios of `tests/clients/security`.

scenarios! { security
    "soak: needs namespaces": migration, rotation, before_login;
    "needs namespaces": logins, passwords, older_client, manual;
    "needs namespaces and Node": clients;
}
