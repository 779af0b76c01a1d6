"""No connection takes the share of the others."""

import json
import resource
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from http.client import HTTPSConnection

from nodes import TIMEOUT_S
from scenario.checks import equal, eventually
from scenario.site import Site

from .cluster import Cluster, basic
from .wire import KafkaConnection, error_codes, fetch_fields, produce_fields

RATE = 100_000


def connections_share_a_quota(site: Site) -> None:
    cluster = Cluster(site).start()
    cluster.run("log", "create", "orders", "--partitions=2")
    cluster.add_user("slow", "--produce --consume --log orders")
    connections = [KafkaConnection("10.0.0.1", cluster.tls()).login("slow") for _ in range(8)]
    for _ in range(200):
        connections[0].call("Produce", 8, produce_fields("orders", b"x" * 5_000))
    connections[0].call("Produce", 8, {**produce_fields("orders", b"y" * 20_000), "Index": 1})
    cluster.run("quota", "set", "slow", "--produce=1000", f"--consume={RATE}")

    def consume(connection: KafkaConnection) -> int:
        sizes: list[int] = []
        while len(sizes) < 6:
            assert time.monotonic() - began < TIMEOUT_S, f"a connection has only got {sizes}"
            for topic in connection.call("Fetch", 11, fetch_fields("orders"))["Responses"]:
                sizes.append(len(topic["Partitions"][0]["Records"]))
                assert 0 < sizes[-1] <= RATE / 4, sizes
        # A connection waits for a response only at its next request.
        return sum(sizes[:-1])

    began = time.monotonic()
    with ThreadPoolExecutor(len(connections)) as pool:
        total = sum(pool.map(consume, connections))
    assert total <= RATE * (time.monotonic() - began + 1), total

    both = {**fetch_fields("orders"), "Partitions": [{"Partition": 0}, {"Partition": 1}]}
    eventually(
        lambda: "yyyyyyyy" in repr(connections[0].call("Fetch", 11, both)),
        bool,
        "the second partition",
    )

    large = produce_fields("orders", b"x" * 200_000)
    equal(error_codes(connections[0].call("Produce", 8, large)), set())
    for connection in connections[1:]:
        with suppress(ConnectionError):
            raise AssertionError(f"the node has answered: {connection.call('Produce', 8, large)}")
    equal(cluster.sql("SELECT count(*) FROM orders"), ["202"])
    assert "pause for its quota exceeds" in cluster.pyramids[0].log.read_text()

    # Strimzi names all four quotas of Kafka in each change.
    unused = ["consumer_byte_rate", "request_percentage", "controller_mutation_rate"]
    removals = [{"Key": key, "Remove": True} for key in unused]
    fields = {
        "EntityType": "user",
        "EntityName": "slow",
        "Ops": [{"Key": "producer_byte_rate", "Value": 7_654_321}, *removals],
    }
    cluster.add_user("operator", "--operation all --cluster")
    operator = KafkaConnection("10.0.0.1", cluster.tls()).login("operator")
    equal(error_codes(operator.call("AlterClientQuotas", 0, fields)), set())
    assert "7654321" in str(cluster.get("/v1/quotas"))


def waiting_appends_leave_a_share(site: Site) -> None:
    cluster = Cluster(site).start()
    cluster.run("log", "create", "orders")
    cluster.add_user("slow", "--produce --log orders")
    cluster.run("quota", "set", "slow", "--produce=1000")
    waiting = HTTPSConnection("10.0.0.1", 8080, timeout=TIMEOUT_S, context=cluster.tls())
    line = json.dumps({"value": "x" * 500_000})
    waiting.request("POST", "/v1/logs/orders/records", line, {"Authorization": basic("slow")})
    # Nothing shows when the node has charged the append.
    time.sleep(1)
    connection = KafkaConnection("10.0.0.1", cluster.tls()).login("slow")
    for _ in range(2):
        equal(error_codes(connection.call("Produce", 8, produce_fields("orders", b"y"))), set())
    waiting.close()
    time.sleep(1)
    equal(
        cluster.open(basic("slow"), "POST", "/v1/logs/orders/records", {"value": "z"}).status, 200
    )
    equal(cluster.sql("SELECT text(_value) FROM orders ORDER BY _offset"), ["y", "y", "z"])

    # An error would let a later request overtake. The client hears of at most 10 s of its pause.
    others = [KafkaConnection("10.0.0.1", cluster.tls()).login("slow") for _ in range(2)]
    large, began = produce_fields("orders", b"x" * 15_000), time.monotonic()
    for sender in [connection, *others]:
        answer = sender.call("Produce", 8, large)
        equal((error_codes(answer), answer["ThrottleTimeMs"]), (set(), 10_000))
    connection.call("Produce", 8, large)
    assert time.monotonic() - began >= 14, "the first connection has not paused for its whole debt"


def strangers_keep_no_user_out(site: Site) -> None:
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    cluster = Cluster(site, kafka_connections_max="80").start()
    cluster.add_user("shop")
    early = KafkaConnection("10.0.0.1", cluster.tls()).login("shop")
    for port, count in [(9092, 100), (8080, 1_000)]:
        # Without a displacement, the first one would stay for ten seconds.
        idle = [socket.create_connection(("10.0.0.1", port), 5) for _ in range(count)]
        equal(idle[0].recv(1), b"")
        cluster.get("/v1/login")
        KafkaConnection("10.0.0.1", cluster.tls()).login("shop")
    assert not error_codes(early.call("DescribeCluster", 0, {}))
