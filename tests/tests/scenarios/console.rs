//! The scenarios of `tests/clients/console`.

scenarios! { console
    "needs namespaces": pages, monitoring;
    "needs namespaces and Chromium": tour, failover, markup, logins, backups, mirrors,
        schemas, access, queues;
}
