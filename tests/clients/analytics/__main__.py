"""Runs scenarios of SQL with real clients and real processes."""

from scenario.runner import Scenarios, main

from . import (
    agreement,
    avro,
    distribution,
    drivers,
    hostile,
    iceberg,
    logins,
    pins,
    shuffles,
    snapshots,
    storage,
    tools,
)

SCENARIOS: Scenarios = {
    "agreement": lambda site: agreement.all_ways_agree(site.seed, site),
    "faults": lambda site: agreement.faults_change_no_result(site.seed, site),
    "stages": distribution.stages_change_no_result,
    "failed-tasks": distribution.failed_tasks_are_repeated_or_reported,
    "open-in-tasks": distribution.tasks_hide_open_transactions,
    "shuffles": shuffles.shuffles_change_no_result,
    "skew": shuffles.a_skewed_shuffle_spills,
    "pins": pins.a_snapshot_lasts_as_long_as_its_leader,
    "snapshot-follower": snapshots.a_compacted_follower_is_not_read,
    "snapshot-policy": snapshots.a_snapshot_outlasts_a_short_compaction,
    "snapshot-lookups": snapshots.lookups_notice_deleted_records,
    "snapshot-recovery": snapshots.reused_offsets_are_not_read,
    "snapshot-without-begin": snapshots.each_transaction_keeps_its_snapshot,
    "cursor-warnings": snapshots.a_cursor_warns_before_its_end,
    "iceberg-reset": iceberg.an_idle_table_returns_to_a_new_bucket,
    "iceberg-cut": iceberg.a_cut_removes_rows_from_files,
    "iceberg": storage.a_log_is_an_iceberg_table,
    "iceberg-history": iceberg.appends_have_each_row_once,
    "iceberg-transactions": iceberg.snapshots_have_whole_transactions,
    "iceberg-open": iceberg.a_commit_behind_an_open_transaction_is_published,
    "iceberg-removal": iceberg.removed_records_leave_the_table,
    "iceberg-behind": iceberg.status_names_a_table_that_is_behind,
    "iceberg-upgrade": iceberg.files_that_hide_nan_are_replaced,
    "tiered": storage.cold_records_keep_their_files,
    "reused-offsets": storage.a_restore_refuses_later_files,
    "transactions": storage.files_hide_what_the_snapshot_hides,
    "psql": tools.psql_describes_logs,
    "pandas": tools.pandas_reads_logs,
    "arrow": tools.arrow_clients_read_logs,
    "grafana": tools.statements_of_grafana_work,
    "types": drivers.values_keep_their_types,
    "sessions": drivers.sessions_outlive_errors,
    "logins": logins.rules_apply,
    "hostile": hostile.bad_messages_are_refused,
    "avro": avro.values_are_read_with_their_schemas,
}

if __name__ == "__main__":
    main("analytics", __doc__, SCENARIOS)
