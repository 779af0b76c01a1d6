"""A group moves to another node between an assignment and the fetch of its offsets."""

from confluent_kafka import Consumer, TopicPartition
from scenario.checks import TIMEOUT_S, equal, eventually
from scenario.cluster import Cluster
from scenario.log import Log
from scenario.site import Site
from transactions.clients import idempotent_producer, settings

from .connection import connect

GROUP, LOG = "readers", "events"


def coordinator(cluster: Cluster) -> str:
    def find() -> list[str]:
        port = connect(cluster).call("FindCoordinator", 1, {"Key": GROUP})["Port"]
        return [node.name for node in cluster.running() if node.kafka.endswith(f":{port}")]

    return eventually(find, bool, "a coordinator")[0]


def a_new_partition_is_read(site: Site) -> None:
    # A heartbeat would tell the member of the move.
    cluster = Cluster(site, 3, group_heartbeat_interval="30s", group_session_timeout="300s").start()
    Log(cluster, LOG).create({})
    producer = idempotent_producer(cluster.bootstrap())
    producer.produce(LOG, b"first")
    equal(producer.flush(TIMEOUT_S), 0)
    first = coordinator(cluster)
    Log(cluster, "__groups").wait_in_sync()
    cluster.kill(first)
    coordinator(cluster)

    def move_back(_: Consumer, partitions: list[TopicPartition]) -> None:
        if partitions and cluster.away:
            cluster.start_pyramids(first)
            eventually(lambda: coordinator(cluster), first.__eq__, "the return of the group")

    own = {"group.id": GROUP, "group.protocol": "consumer", "auto.offset.reset": "earliest"}
    consumer = Consumer({**settings(cluster.bootstrap()), **own})
    consumer.subscribe([LOG], on_assign=move_back)
    seen: list[object] = []

    def poll() -> list[object]:
        seen.extend(str(it.error()) if it.error() else it.value() for it in consumer.consume(1, 1))
        return seen

    equal(eventually(poll, lambda all_: b"first" in all_, "the record"), [b"first"])
    consumer.close()
