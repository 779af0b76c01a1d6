"""Runs scenarios of transactions with real clients and real processes.

    PYTHONPATH=tests/clients python -m transactions BINARY [SCENARIO …]

A name can be a pattern, such as 'bank-*'. Its number is the seed of the faults. Runs with an even
seed have no Obelisk. Further seeds run if they are named, or with PYRALOG_FULL=1.
"""

from collections.abc import Callable
from functools import partial

from scenario.runner import Suite
from scenario.site import Site

from . import full_disk, programs, readers, storage
from .bank import planted
from .bank.run import transfers_are_atomic
from .pipeline.run import each_input_has_one_output

Scenarios = dict[str, Callable[[Site], None]]


def seeded(bank: range, pipeline: range) -> Scenarios:
    return {
        **{f"bank-{seed}": partial(transfers_are_atomic, seed) for seed in bank},
        **{f"pipeline-{seed}": partial(each_input_has_one_output, seed) for seed in pipeline},
    }


FURTHER_SEEDS = seeded(bank=range(3, 21), pipeline=range(2, 7))
SCENARIOS: Scenarios = {
    "checker": planted.each_anomaly_is_found,
    **seeded(bank=range(1, 3), pipeline=range(1, 2)),
    "readers": readers.only_committed_records_are_read,
    "waiting-readers": readers.a_commit_wakes_readers,
    "trigger": programs.a_trigger_gets_each_committed_record,
    "outputs": programs.outputs_are_not_doubled,
    "compacted": storage.compaction_keeps_committed_values,
    "tiered": storage.cold_records_keep_their_outcomes,
    "restored": storage.a_restore_keeps_outcomes,
    "restored-cluster": storage.a_restored_cluster_aborts_open_transactions,
    "full-disk": full_disk.retention_frees_a_full_disk,
    **FURTHER_SEEDS,
}

if __name__ == "__main__":
    Suite("transactions", __doc__, SCENARIOS, dict.fromkeys(FURTHER_SEEDS, "a further seed")).main()
