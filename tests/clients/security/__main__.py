"""Runs scenarios of TLS, logins and rules with real processes, each in its own network."""

from scenario.runner import Scenario, main

SCENARIOS = {
    "clients": Scenario(".clients.all_clients_log_in"),
    "logins": Scenario(".logins.real_clients_use_each_method"),
    "passwords": Scenario(".logins.any_password_works_on_any_listener"),
    "older-client": Scenario(".older_client.it_reads_only_written_records"),
    "manual": Scenario(".manual.commands_work_as_typed"),
    "migration": Scenario(".changes.migration_loses_nothing"),
    "rotation": Scenario(".changes.rotation_loses_nothing"),
    "before-login": Scenario(".before_login.limits_hold"),
}

if __name__ == "__main__":
    main("security", __doc__, SCENARIOS)
