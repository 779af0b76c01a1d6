"""Runs scenarios of what clients expect, with real processes."""

from scenario.runner import Scenario, main

SCENARIOS = {
    "dead-coordinator": Scenario(".transactional.pipelines_outlive_a_coordinator"),
    "python-timeout": Scenario(".transactional.kafka_python_commits_no_expired_transaction"),
    "kafkajs-restart": Scenario(".kafkajs.transactions_end_after_a_restart"),
}

if __name__ == "__main__":
    main("expectations", __doc__, SCENARIOS)
