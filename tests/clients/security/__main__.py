"""Runs scenarios of TLS, logins and rules with real processes, each in its own network."""

from scenario.runner import main

from . import before_login, changes, clients, logins, manual, older_client

SCENARIOS = {
    "clients": clients.all_clients_log_in,
    "logins": logins.real_clients_use_each_method,
    "passwords": logins.any_password_works_on_any_listener,
    "older-client": older_client.it_reads_only_written_records,
    "manual": manual.commands_work_as_typed,
    "migration": changes.migration_loses_nothing,
    "rotation": changes.rotation_loses_nothing,
    "before-login": before_login.limits_hold,
}

if __name__ == "__main__":
    main("security", __doc__, SCENARIOS)
