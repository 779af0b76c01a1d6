"""Runs scenarios of TLS, logins and rules with real processes, each in its own network."""

from scenario.runner import main

from . import (
    before_login,
    changes,
    clients,
    company_logins,
    cut_links,
    fair_shares,
    logins,
    management,
    manual,
    narrow_rights,
    no_rights,
    older_client,
    programs,
    restore,
    revocation,
    transactional_ids,
)

SCENARIOS = {
    "clients": clients.all_clients_log_in,
    "migration": changes.migration_loses_nothing,
    "rotation": changes.rotation_loses_nothing,
    "no-rights": no_rights.nothing_changes_or_leaks,
    "programs": programs.effects_need_rights,
    "revocation": revocation.rights_end_on_open_connections,
    "management": management.changes_reach_the_audit_log_and_stopped_nodes,
    "transactional-ids": transactional_ids.transactions_need_rights,
    "quotas": revocation.quotas_limit_rates,
    "logins": logins.all_methods_work_without_obelisks,
    "own-certificate": logins.own_certificates_are_reloaded,
    "before-login": before_login.limits_hold,
    "restore": restore.users_and_rules_return,
    "subjects": narrow_rights.rules_name_subjects,
    "monitor": narrow_rights.a_monitor_sees_names_but_no_records,
    "older-client": older_client.it_reads_only_written_records,
    "revoked-logins": company_logins.a_revocation_ends_one_login_and_its_tokens,
    "oidc-url": company_logins.keys_come_from_a_url,
    "chains": company_logins.chains_work_and_refusals_are_logged,
    "passwords": company_logins.any_password_works_on_any_listener,
    "mixed-quotas": fair_shares.waiting_appends_leave_a_share,
    "even-quotas": fair_shares.connections_share_a_quota,
    "idle-strangers": fair_shares.strangers_keep_no_user_out,
    "cut-links": cut_links.it_stays_unready_and_status_says_why,
    "manual": manual.commands_work_as_typed,
    "upgrade": changes.migration_from_the_last_release,
}

if __name__ == "__main__":
    main("security", __doc__, SCENARIOS)
