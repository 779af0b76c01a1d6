//! The scenarios of `tests/clients/security`.

scenarios! { security
    "release check: needs namespaces and the program of an earlier release": upgrade;
    "needs namespaces": migration, rotation, no_rights, programs, revocation, management,
        transactional_ids, quotas, logins, own_certificate, before_login, manual, restore, subjects,
        monitor, older_client, revoked_logins, oidc_url, chains, passwords, even_quotas, mixed_quotas, idle_strangers,
        cut_links;
    "needs namespaces and Node": clients;
}
