"""Rules, passwords and quotas apply to connections that are open already."""

import json
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from nodes import TIMEOUT_S
from scenario.checks import equal
from scenario.site import Site

from .cluster import Cluster, basic
from .wire import Codec, KafkaConnection, error_codes, fetch_fields, produce_fields

END_WITHIN_S = 1.0
TOPIC_AUTHORIZATION_FAILED = 29
# A request gets this code if its login ends while it waits.
REQUEST_TIMED_OUT = 7


def fetch_until_refused(connection: KafkaConnection, wait_ms: int) -> float:
    try:
        while not (
            codes := error_codes(connection.call("Fetch", 11, fetch_fields("orders", 1, wait_ms)))
        ):
            pass
        assert codes in ({TOPIC_AUTHORIZATION_FAILED}, {REQUEST_TIMED_OUT}), codes
    except ConnectionError:
        pass
    return time.monotonic()


def rights_end_on_open_connections(site: Site) -> None:
    cluster = Cluster(site, 3).start()
    cluster.run("log", "create", "orders")
    cluster.run("produce", "orders", stdin="first")
    changes = {
        "revoked": ("revoke {} --consume --log orders", "forbidden"),
        "denied": ("grant {} --deny --consume --log ord*", "forbidden"),
        "renewed": ("user password {}", "unauthenticated"),
        "deleted": ("user delete {}", "unauthenticated"),
    }
    for user, (command, code) in changes.items():
        cluster.add_user(user, "--consume --log orders")
        token = "Bearer " + json.load(cluster.open(basic(user), "POST", "/v1/tokens"))["token"]
        streams = [
            cluster.open(token, "GET", "/v1/logs/orders/records", host=node.host)
            for node in cluster.pyramids
        ]
        assert all(b"first" in stream.readline() for stream in streams)

        def stream_ends(index: int) -> float:
            equal(json.loads(streams[index].read())["error"]["code"], code)
            return time.monotonic()

        waits = [partial(stream_ends, index) for index in range(len(streams))]
        for wait_ms in (50, 60_000):
            connection = KafkaConnection(cluster.leader("orders"), cluster.tls()).login(user)
            waits.append(partial(fetch_until_refused, connection, wait_ms))
        with ThreadPoolExecutor(len(waits)) as pool:
            ends = [pool.submit(wait) for wait in waits]
            time.sleep(0.3)
            assert not any(end.done() for end in ends)
            cluster.run(*command.format(user).split())
            changed = time.monotonic()
            delays = [round(end.result(TIMEOUT_S) - changed, 2) for end in ends]
        assert max(delays) < END_WITHIN_S, (user, delays)
        assert cluster.open(token, "GET", "/v1/logs/orders/records?until_end=true").status in (
            401,
            403,
        )


def quotas_limit_rates(site: Site) -> None:
    """Each transfer has 400 KB, of which one second's worth is free."""
    cluster = Cluster(site).start()
    cluster.run("log", "create", "orders")
    cluster.add_user("slow", "--produce --consume --log orders")
    cluster.run("quota", "set", "--default", "--produce=100KB", "--consume=100KB")
    connection, began = KafkaConnection("10.0.0.1", cluster.tls()).login("slow"), time.monotonic()
    responses = [
        connection.call("Produce", 8, produce_fields("orders", b"x" * 100_000)) for _ in range(4)
    ]
    assert not error_codes(responses) and responses[-1]["ThrottleTimeMs"] > 0, responses
    # Kafka and HTTP share the quota.
    equal(
        cluster.open(basic("slow"), "POST", "/v1/logs/orders/records", {"value": "y"}).status, 200
    )
    assert time.monotonic() - began > 2.5
    began = time.monotonic()
    assert (
        len(cluster.open(basic("slow"), "GET", "/v1/logs/orders/records?until_end=true").read())
        > 400_000
    )
    assert time.monotonic() - began > 2.5
    cluster.run("quota", "set", "slow", "--produce=1GB")
    equal(
        connection.call("Produce", 8, produce_fields("orders", b"x" * 500_000))["ThrottleTimeMs"], 0
    )
    check_slow_reader(cluster)


def check_slow_reader(cluster: Cluster) -> None:
    """TLS keeps bytes that the socket has not taken. The end of a response must not stay there."""
    cluster.run("quota", "set", "--default", "--consume=0")
    cluster.run("produce", "orders", stdin=("z" * 100_000 + "\n") * 100 + "last")
    connection = KafkaConnection("10.0.0.1", cluster.tls()).login("slow")
    connection.socket.sendall(Codec("Fetch", 11).request(fetch_fields("orders")))
    stream = cluster.open(basic("slow"), "GET", "/v1/logs/orders/records?until_end=true")
    time.sleep(1)
    fetched = Codec("Fetch", 11).response(connection.receive())
    assert len(fetched["Responses"][0]["Partitions"][0]["Records"]) > 1_000_000
    assert b"last" in stream.read()[-200:]
