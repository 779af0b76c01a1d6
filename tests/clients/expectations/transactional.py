"""Transactional producers of librdkafka and kafka-python."""

import threading
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from confluent_kafka import Consumer, TopicPartition
from kafka import KafkaProducer
from kafka.errors import KafkaError
from scenario.checks import TIMEOUT_S, equal, eventually
from scenario.cluster import Cluster
from scenario.log import Log
from scenario.site import Site
from transactions.clients import (
    LONG_TIMEOUT_MS,
    repeat,
    settings,
    transactional_producer,
)

PIPELINES = 16


def pipelines_outlive_a_coordinator(site: Site) -> None:
    check_pipelines(site, lambda cluster: cluster.kill("pyramid-2"))


def pipelines_outlive_all_nodes(site: Site) -> None:
    def kill_and_start(cluster: Cluster) -> None:
        for name in cluster.pyramids:
            cluster.kill(name)
        cluster.start_pyramids(*cluster.pyramids)

    check_pipelines(site, kill_and_start)


def check_pipelines(site: Site, fault: Callable[[Cluster], None]) -> None:
    cluster = Cluster(site, 3).start()
    Log(cluster, "orders").create({}, partitions=3)
    servers, commits, ended = cluster.bootstrap(), [0] * PIPELINES, threading.Event()

    def run(at: int) -> None:
        group = Consumer({**settings(servers), "group.id": f"group-{at}"}).consumer_group_metadata()
        producer = transactional_producer(servers, f"worker-{at}")
        while not ended.wait(0.1):
            producer.begin_transaction()
            producer.produce("orders", "x", partition=at % 3)
            offsets = [TopicPartition("orders", 0, commits[at])]
            repeat(partial(producer.send_offsets_to_transaction, offsets, group))
            repeat(producer.commit_transaction)
            commits[at] += 1

    def wait_for_all() -> None:
        before = commits[:]
        eventually(
            lambda: [now - then for now, then in zip(commits, before)],
            lambda news: min(news) >= 3,
            "the commits",
        )

    threads = [threading.Thread(target=run, args=[at], daemon=True) for at in range(PIPELINES)]
    for thread in threads:
        thread.start()
    wait_for_all()
    Log(cluster, "__groups").wait_in_sync()
    fault(cluster)
    wait_for_all()
    ended.set()
    for thread in threads:
        thread.join(TIMEOUT_S)


def kafka_python_commits_no_expired_transaction(site: Site) -> None:
    cluster = Cluster(site).start()
    Log(cluster, "orders").create({})

    def begin(timeout_ms: int) -> KafkaProducer:
        own = {"transactional_id": "slow", "transaction_timeout_ms": timeout_ms}
        producer = KafkaProducer(bootstrap_servers=cluster.bootstrap(), **own)
        producer.init_transactions()
        producer.begin_transaction()
        # On a slow machine, the transaction can expire before this record arrives.
        producer.send("orders", b"first")
        producer.flush(TIMEOUT_S)
        return producer

    expired, query = begin(3_000), "SELECT state FROM sys.transactions"
    eventually(lambda: cluster.sql(query), ["CompleteAbort"].__eq__, "the timeout")
    with suppress(KafkaError):
        expired.send("orders", b"second")
        expired.commit_transaction()
        raise AssertionError("the client reports the commit of an aborted transaction")
    begin(LONG_TIMEOUT_MS).commit_transaction()
    equal(cluster.sql("SELECT _value FROM orders"), ["first"])
