"""Runs scenarios of what clients expect, with real processes."""

from scenario.runner import main

from . import kafkajs, transactional

SCENARIOS = {
    "dead-coordinator": transactional.pipelines_outlive_a_coordinator,
    "python-timeout": transactional.kafka_python_commits_no_expired_transaction,
    "kafkajs-restart": kafkajs.transactions_end_after_a_restart,
}

if __name__ == "__main__":
    main("expectations", __doc__, SCENARIOS)
