"""Transactional producers of librdkafka, and their readers."""

import threading
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from confluent_kafka import Consumer, TopicPartition
from kafka import KafkaProducer
from kafka.errors import KafkaError
from nodes import TIMEOUT_S
from scenario.checks import equal, eventually
from scenario.site import Site
from security.wire import error_codes
from tiering import kafka
from tiering.cluster import Cluster
from tiering.log import Log
from transactions.clients import (
    LONG_TIMEOUT_MS,
    repeat,
    settings,
    transactional_producer,
)

from .admin_requests import connect

PIPELINES = 16
INVALID_TXN_STATE = 48


def pipelines_outlive_a_coordinator(site: Site) -> None:
    check_pipelines(site, lambda cluster: cluster.kill("pyramid-2"))


def pipelines_outlive_all_nodes(site: Site) -> None:
    def kill_and_start(cluster: Cluster) -> None:
        for name in cluster.pyramids:
            cluster.kill(name)
        cluster.start(*cluster.pyramids)

    check_pipelines(site, kill_and_start)


def check_pipelines(site: Site, fault: Callable[[Cluster], None]) -> None:
    cluster = Cluster(site, None, 3)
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


def a_lookup_by_time_skips_aborts(site: Site) -> None:
    cluster = Cluster(site, None)
    Log(cluster, "orders").create({})
    producer, now_ms = transactional_producer(cluster.bootstrap(), "shop"), int(time.time() * 1e3)
    for value, age_ms in [("aborted", 0), ("early", 9_000), ("late", 0)]:
        producer.begin_transaction()
        producer.produce("orders", value, timestamp=now_ms - age_ms)
        producer.flush(TIMEOUT_S)
        repeat(producer.abort_transaction if value == "aborted" else producer.commit_transaction)
    found = eventually(lambda: kafka.kcat(cluster, "orders", f"s@{now_ms}"), bool, "the records")
    equal([line.split()[-1] for line in found], ["late"])


def a_commit_is_never_reported_as_aborted(site: Site) -> None:
    """librdkafka aborts if a TLS error follows a commit whose answer was lost."""
    cluster = Cluster(site, None)
    Log(cluster, "orders").create({})
    producer = transactional_producer(cluster.bootstrap(), "shop")
    producer.begin_transaction()
    producer.produce("orders", "paid")
    repeat(producer.commit_transaction)
    cluster.restart()
    [state] = eventually(
        lambda: connect(cluster).call("DescribeTransactions", 0, {"TransactionalIds": ["shop"]}),
        lambda it: "CompleteCommit" in repr(it),
        "the coordinator",
    )["TransactionStates"]
    connection = connect(cluster)
    connection.call("ApiVersions", 3, {"ClientSoftwareName": "librdkafka"})
    aborted = connection.call("EndTxn", 1, {**state, "Committed": False})
    equal(error_codes(aborted), {INVALID_TXN_STATE})
    equal(cluster.sql("SELECT _value FROM orders"), ["paid"])


def a_timeout_is_logged(site: Site) -> None:
    cluster = Cluster(site, None)
    Log(cluster, "orders").create({})
    producer = transactional_producer(cluster.bootstrap(), "slow", 2_000)
    producer.begin_transaction()
    producer.produce("orders", b"x")
    warning = 'restart its producer if that hangs transactional_id="slow"'
    eventually(cluster.running()[0].log.read_text, lambda it: warning in it, "the warning")


def kafka_python_commits_no_expired_transaction(site: Site) -> None:
    cluster = Cluster(site, None)
    Log(cluster, "orders").create({})

    def begin(timeout_ms: int) -> KafkaProducer:
        own = {"transactional_id": "slow", "transaction_timeout_ms": timeout_ms}
        producer = KafkaProducer(bootstrap_servers=cluster.bootstrap(), **own)
        producer.init_transactions()
        producer.begin_transaction()
        producer.send("orders", b"first").get(TIMEOUT_S)
        return producer

    expired, query = begin(3_000), "SELECT state FROM sys.transactions"
    eventually(lambda: cluster.sql(query), ["CompleteAbort"].__eq__, "the timeout")
    expired.send("orders", b"second")
    with suppress(KafkaError):
        expired.commit_transaction()
        raise AssertionError("the client reports the commit of an aborted transaction")
    begin(LONG_TIMEOUT_MS).commit_transaction()
    equal(cluster.sql("SELECT _value FROM orders"), ["first"])
