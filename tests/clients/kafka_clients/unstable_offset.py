"""librdkafka gets a second partition while an open transaction has the offset of its first."""

import json

from confluent_kafka import Consumer, TopicPartition
from scenario.checks import TIMEOUT_S, equal, eventually
from scenario.cluster import Cluster
from scenario.log import Log
from scenario.site import Site
from transactions.clients import (
    idempotent_producer,
    settings,
    transactional_producer,
)

LOG = "events"


def no_record_is_repeated(site: Site) -> None:
    cluster = Cluster(site).start()
    Log(cluster, LOG).create({}, partitions=2)
    servers, fetches = cluster.bootstrap(), [0]
    producer = idempotent_producer(servers)
    for value in ("processed", "new"):
        producer.produce(LOG, value, partition=0)
    equal(producer.flush(TIMEOUT_S), 0)

    def count(statistics: str) -> None:
        brokers = json.loads(statistics)["brokers"].values()
        fetches.append(sum(it["req"]["OffsetFetch"] for it in brokers))

    own = {"group.id": "readers", "auto.offset.reset": "earliest", "enable.auto.commit": False}
    counting = {"stats_cb": count, "statistics.interval.ms": 50}
    consumer = Consumer({**settings(servers), **own, **counting})
    worker, member = transactional_producer(servers, "worker"), consumer.consumer_group_metadata()
    worker.begin_transaction()
    worker.send_offsets_to_transaction([TopicPartition(LOG, 0, 1)], member, TIMEOUT_S)
    seen: list[object] = []

    def poll() -> list[object]:
        seen.extend(it.error() or it.value() for it in consumer.consume(2, 0.1))
        return seen

    for partition in (0, 1):
        consumer.incremental_assign([TopicPartition(LOG, partition)])
        enough = fetches[-1] + 4
        eventually(poll, lambda _: seen or fetches[-1] >= enough, "the fetches of the offset")
    worker.commit_transaction(TIMEOUT_S)
    equal(eventually(poll, lambda all_: b"new" in all_, "the record"), [b"new"])
    consumer.close()
