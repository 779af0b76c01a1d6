"""Runs scenarios of Kafka clients against three Pyramids."""

from expectations import transactional
from scenario.runner import main

from . import (
    created_again,
    drains,
    features,
    kafka_go,
    lost_search,
    moved_coordinator,
    platformatic,
    unstable_offset,
)

SCENARIOS = {
    "six-clients": features.all_work_as_the_manual_says,
    "kafka-go": kafka_go.it_reads_what_was_written,
    "created-again": created_again.a_consumer_begins_anew,
    "platformatic-failover": platformatic.a_consumer_outlives_a_node,
    "moved-coordinator": moved_coordinator.a_new_partition_is_read,
    "dead-cluster": transactional.pipelines_outlive_all_nodes,
    "lost-search": lost_search.each_pipeline_goes_on,
    "unstable-offset": unstable_offset.no_record_is_repeated,
    "drained-commits": drains.each_partition_gets_commits,
}

if __name__ == "__main__":
    main("kafka_clients", __doc__, SCENARIOS)
