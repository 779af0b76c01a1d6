"""Runs scenarios of SQL with real clients and real processes."""

from scenario.runner import Scenario, main

SCENARIOS = {
    "agreement": Scenario(".agreement.all_ways_agree"),
    "faults": Scenario(".agreement.faults_change_no_result"),
    "iceberg": Scenario(".storage.a_log_is_an_iceberg_table"),
    "iceberg-history": Scenario(".iceberg.appends_have_each_row_once"),
    "iceberg-transactions": Scenario(".iceberg.snapshots_have_whole_transactions"),
    "iceberg-upgrade": Scenario(".iceberg.files_that_hide_nan_are_replaced"),
    "psql": Scenario(".tools.psql_describes_logs"),
    "pandas": Scenario(".tools.pandas_reads_logs"),
    "arrow": Scenario(".tools.arrow_clients_read_logs"),
    "grafana": Scenario(".tools.statements_of_grafana_work"),
    "types": Scenario(".drivers.values_keep_their_types"),
    "sessions": Scenario(".drivers.sessions_outlive_errors"),
    "logins": Scenario(".logins.libpq_logs_in"),
    "hostile": Scenario(".hostile.bad_messages_are_refused"),
    "avro": Scenario(".avro.values_are_read_with_their_schemas"),
}

if __name__ == "__main__":
    main("analytics", __doc__, SCENARIOS)
