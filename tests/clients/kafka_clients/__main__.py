"""Runs scenarios of Kafka clients against three Pyramids."""

from scenario.runner import Scenario, main

SCENARIOS = {
    "six-clients": Scenario(".features.all_work_as_the_manual_says"),
    "any-node": Scenario(".any_node.each_client_works"),
    "kafka-go": Scenario(".kafka_go.it_reads_what_was_written"),
    "created-again": Scenario(".created_again.a_consumer_begins_anew"),
    "platformatic-failover": Scenario(".platformatic.a_consumer_outlives_a_node"),
    "moved-coordinator": Scenario(".moved_coordinator.a_new_partition_is_read"),
    "dead-cluster": Scenario("expectations.transactional.pipelines_outlive_all_nodes"),
    "lost-search": Scenario(".lost_search.each_pipeline_goes_on"),
    "unstable-offset": Scenario(".unstable_offset.no_record_is_repeated"),
    "drained-commits": Scenario(".drains.each_partition_gets_commits"),
}

if __name__ == "__main__":
    main("kafka_clients", __doc__, SCENARIOS)
