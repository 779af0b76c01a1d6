"""Runs scenarios of share groups."""

from functools import partial

from scenario.runner import Scenarios, main

from . import faults, limits

SCENARIOS: Scenarios = {
    "small-client": limits.responses_fit_the_limit_of_a_client,
    "many-partitions": limits.one_request_ends_the_locks_of_many_partitions,
    "kills": partial(faults.workers_share_a_queue_under_faults, 20_000, 2),
    "many-kills": partial(faults.workers_share_a_queue_under_faults, 1_000_000, 9),
}

if __name__ == "__main__":
    main("queues", __doc__, SCENARIOS)
