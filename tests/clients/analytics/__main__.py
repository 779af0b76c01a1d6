"""Runs scenarios of SQL with real clients and real processes.

    PYTHONPATH=tests/clients python -m analytics BINARY [SCENARIO …]

A name can be a pattern, such as 'faults-*'. Its number is the seed of the records and the queries.
Further seeds run if they are named, or with PYRALOG_FULL=1.
"""

from collections.abc import Callable
from functools import partial

from scenario.runner import Suite
from scenario.site import Site

from . import agreement, avro, distribution, drivers, hostile, logins, storage, tools

Scenarios = dict[str, Callable[[Site], None]]


def seeded(seeds: range) -> Scenarios:
    return {
        **{f"agreement-{seed}": partial(agreement.all_ways_agree, seed) for seed in seeds},
        **{f"faults-{seed}": partial(agreement.faults_change_no_result, seed) for seed in seeds},
    }


FURTHER_SEEDS = seeded(range(2, 11))
SCENARIOS: Scenarios = {
    **seeded(range(1, 2)),
    "stages": distribution.stages_change_no_result,
    "failed-tasks": distribution.failed_tasks_are_repeated_or_reported,
    "iceberg": storage.a_log_is_an_iceberg_table,
    "tiered": storage.cold_records_keep_their_files,
    "reused-offsets": storage.a_restore_refuses_later_files,
    "transactions": storage.files_hide_what_the_snapshot_hides,
    "psql": tools.psql_describes_logs,
    "pandas": tools.pandas_reads_logs,
    "grafana": tools.statements_of_grafana_work,
    "types": drivers.values_keep_their_types,
    "sessions": drivers.sessions_outlive_errors,
    "logins": logins.rules_apply,
    "hostile": hostile.bad_messages_are_refused,
    "avro": avro.values_are_read_with_their_schemas,
    **FURTHER_SEEDS,
}

if __name__ == "__main__":
    Suite("analytics", __doc__, SCENARIOS, dict.fromkeys(FURTHER_SEEDS, "a further seed")).main()
