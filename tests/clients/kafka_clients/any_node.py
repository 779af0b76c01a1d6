"""Each real client works through each of three Pyramids.

A client knows one address. It writes to partitions on all nodes, and reads them as a
member of a group whose coordinator is another node. Then it commits its offsets.
"""

import subprocess
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import count
from pathlib import Path
from typing import Any

import confluent_kafka
import kafka
from confluent_kafka.admin import AdminClient
from scenario.checks import TIMEOUT_S
from scenario.cluster import STEADY, Cluster
from scenario.javascript import copy_script
from scenario.node import Node
from scenario.site import Site

PARTITIONS = 6
RECORDS = 60
# It gets an address, a log and a group, and returns the values that it has read.
Client = Callable[[str, str, str], list[Any]]


def poll_all(poll: Callable[[], list[Any]]) -> list[Any]:
    values, deadline = list[Any](), time.monotonic() + TIMEOUT_S
    while len(values) < RECORDS and time.monotonic() < deadline:
        values += poll()
    return values


def librdkafka(address: str, log: str, group: str) -> list[Any]:
    producer = confluent_kafka.Producer({"bootstrap.servers": address, "enable.idempotence": True})
    for number in range(RECORDS):
        producer.produce(log, b"%d" % number, partition=number % PARTITIONS)
    producer.flush(TIMEOUT_S)
    settings = {"bootstrap.servers": address, "group.id": group, "auto.offset.reset": "earliest"}
    consumer = confluent_kafka.Consumer(settings)
    consumer.subscribe([log])
    values = poll_all(lambda: [message.value() for message in consumer.consume(RECORDS, 0.2)])
    consumer.close()
    return values


def kafka_python(address: str, log: str, group: str) -> list[Any]:
    producer = kafka.KafkaProducer(bootstrap_servers=address, acks="all")
    for number in range(RECORDS):
        producer.send(log, b"%d" % number, partition=number % PARTITIONS)
    producer.flush(TIMEOUT_S)
    producer.close()
    consumer = kafka.KafkaConsumer(
        log, bootstrap_servers=address, group_id=group, auto_offset_reset="earliest"
    )
    values = poll_all(lambda: [one.value for some in consumer.poll(200).values() for one in some])
    consumer.commit()
    consumer.close()
    return values


def kafkajs(script: Path, address: str, log: str, group: str) -> list[Any]:
    command = ["node", "--no-warnings", script, address, log, group, PARTITIONS, RECORDS]
    return subprocess.check_output(list(map(str, command)), timeout=TIMEOUT_S).split()


def group_elsewhere(pyramid: Node, prefix: str) -> str:
    """The name of a group that another node coordinates."""
    admin = AdminClient({"bootstrap.servers": pyramid.kafka})

    def is_elsewhere(group: str) -> bool:
        described = admin.describe_consumer_groups([group], request_timeout=TIMEOUT_S)
        return bool(described[group].result().coordinator.id != pyramid.number())

    return next(filter(is_elsewhere, (f"{prefix}-{number}" for number in count())))


def check(name: str, client: Client, pyramid: Node) -> None:
    log = f"{name}-{pyramid.number()}"
    pyramid.request("/v1/logs", {"name": log, "partitions": PARTITIONS, "replication_factor": 3})
    group = group_elsewhere(pyramid, log)
    values = client(pyramid.kafka, log, group)
    assert sorted(map(int, values)) == list(range(RECORDS)), f"{log}: {values}"
    offsets = pyramid.request(f"/v1/groups/{group}")["offsets"]
    assert sum(offset["committed"] for offset in offsets) == RECORDS, f"{log}: {offsets}"
    print(f"ok {name} through node {pyramid.number()}", flush=True)


def each_client_works(site: Site) -> None:
    pyramids, script = (
        Cluster(site, 3, **STEADY).start().running(),
        copy_script(site.folder, "kafkajs/any_node.mjs"),
    )
    clients: dict[str, Client] = {
        "librdkafka": librdkafka,
        "kafka_python": kafka_python,
        "kafkajs": partial(kafkajs, script),
    }
    with ThreadPoolExecutor(len(pyramids)) as pool:
        for name, client in clients.items():
            list(pool.map(partial(check, name, client), pyramids))
