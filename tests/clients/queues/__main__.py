"""Runs scenarios of share groups."""

from scenario.runner import Scenario, main

SCENARIOS = {
    "small-client": Scenario(".limits.responses_fit_the_limit_of_a_client"),
    "many-partitions": Scenario(".limits.one_request_ends_the_locks_of_many_partitions"),
    "kills": Scenario(".faults.workers_share_a_queue_under_faults", 20_000, 2),
    "many-kills": Scenario(".faults.workers_share_a_queue_under_faults", 1_000_000, 9),
}

if __name__ == "__main__":
    main("queues", __doc__, SCENARIOS)
