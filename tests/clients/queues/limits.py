"""Queues at the limits of a client, and with many partitions."""

from typing import Any

from confluent_kafka import Producer, ShareConsumer
from scenario.checks import TIMEOUT_S, equal, eventually
from scenario.cluster import Cluster
from scenario.log import Log
from scenario.site import Site

from .group import Group, Job, values


def responses_fit_the_limit_of_a_client(site: Site) -> None:
    cluster = Cluster(site).start()
    Log(cluster, "jobs").create({}, partitions=1)
    group, address = Group(cluster).create("--attempts=1", "--lock=1h"), cluster.bootstrap()
    large, small = ["a" * 400_000, "b" * 400_000, "c" * 400_000], ["d" * 300] * 600
    for jobs, settings in (large, {"compression.type": "gzip"}), (small, {"batch.size": 1}):
        # The flush ends the wait for more records.
        limits = {
            "linger.ms": 1000 * TIMEOUT_S,
            "message.max.bytes": 2_000_000,
            "batch.size": 2_000_000,
        }
        producer = Producer({"bootstrap.servers": address, **limits, **settings})
        for job in jobs:
            producer.produce("jobs", job)
        equal(producer.flush(TIMEOUT_S), 0)
    equal(values(group.work(1)), large[:1])
    limits = {"fetch.max.bytes": 100_000, "message.max.bytes": 100_000}
    limits["receive.message.max.bytes"] = 110_000
    consumer: Any = ShareConsumer({"bootstrap.servers": address, "group.id": "g", **limits})
    consumer.subscribe(["jobs"])
    offsets: list[int] = []

    def poll() -> int:
        offsets.extend(record.offset() for record in consumer.poll(0.5))
        return len(offsets)

    eventually(poll, lambda it: it >= 602, "all jobs")
    consumer.close()
    equal(offsets, list(range(1, 603)))


def one_request_ends_the_locks_of_many_partitions(site: Site) -> None:
    cluster, partitions = Cluster(site, 3, column_files="false").start(), 2_000
    Log(cluster, "jobs").create({}, partitions=partitions, replication_factor=1)
    producer = Producer({"bootstrap.servers": cluster.bootstrap()})
    for partition in range(partitions):
        producer.produce("jobs", "a", partition=partition)
    equal(producer.flush(TIMEOUT_S), 0)
    group = Group(cluster).create("--lock=1h")
    jobs: list[Job] = []
    while (before := len(jobs)) < partitions:
        jobs += eventually(lambda: group.take(partitions - before, 1_000), bool, "a job")
    equal(group.end("accept", jobs), {"acknowledged": partitions})
