"""Runs scenarios of SQL with real clients and real processes."""

from scenario.runner import Scenarios, main

from . import (
    agreement,
    avro,
    drivers,
    hostile,
    iceberg,
    logins,
    storage,
    tools,
)

SCENARIOS: Scenarios = {
    "agreement": lambda site: agreement.all_ways_agree(site.seed, site),
    "faults": lambda site: agreement.faults_change_no_result(site.seed, site),
    "iceberg": storage.a_log_is_an_iceberg_table,
    "iceberg-history": iceberg.appends_have_each_row_once,
    "iceberg-transactions": iceberg.snapshots_have_whole_transactions,
    "iceberg-upgrade": iceberg.files_that_hide_nan_are_replaced,
    "psql": tools.psql_describes_logs,
    "pandas": tools.pandas_reads_logs,
    "arrow": tools.arrow_clients_read_logs,
    "grafana": tools.statements_of_grafana_work,
    "types": drivers.values_keep_their_types,
    "sessions": drivers.sessions_outlive_errors,
    "logins": logins.libpq_logs_in,
    "hostile": hostile.bad_messages_are_refused,
    "avro": avro.values_are_read_with_their_schemas,
}

if __name__ == "__main__":
    main("analytics", __doc__, SCENARIOS)
