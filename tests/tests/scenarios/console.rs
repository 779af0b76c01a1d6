//! The scenarios of `tests/clients/console`.

scenarios! { console
    "needs namespaces and Chromium": tour, markup, logins, backups, mirrors, schemas, access, queues;
    "soak: needs namespaces and Chromium": failover;
}
